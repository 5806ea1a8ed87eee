//go:build !race

package crc32c

const raceDetector = false
