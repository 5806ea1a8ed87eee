//go:build !linux

package raftlog

func wishHugePage([]byte) {}
