//go:build !linux

package broker

import "syscall"

// quickWriter writes nothing, so all responses take the usual way.
type quickWriter struct{}

func newQuickWriter(syscall.RawConn) *quickWriter { return nil }

func (*quickWriter) write([]byte) int { return 0 }

// unread knows nothing of the bytes that a connection has received.
type unread struct{}

func newUnread(syscall.RawConn) *unread { return nil }

func (*unread) atLeast() int { return 0 }

func hasUnsentBytes(syscall.RawConn) bool { return false }
