//go:build !(amd64 || (arm64 && linux)) || purego

package crc32c

var folds = false

func fold(uint32, []byte) uint32             { panic("crc32c: this build cannot fold") }
func foldCopy(uint32, []byte, []byte) uint32 { panic("crc32c: this build cannot fold") }
