//go:build !linux

package broker

import "syscall"

// unread knows nothing of the bytes that a connection has received.
type unread struct{}

func newUnread(syscall.RawConn) *unread { return nil }

func (*unread) atLeast() int { return 0 }

func hasQueuedBytes(syscall.RawConn) bool { return false }
