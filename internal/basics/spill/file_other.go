//go:build !linux

package spill

import "os"

// mapFile returns memory, because these systems are only for development.
func mapFile(_ string, n int) ([]byte, *os.File, error) { return make([]byte, n), nil, nil }

func writeBackErr(*os.File) error { return nil }

func unmap([]byte, *os.File) {}
