//go:build !linux

package broker

import "syscall"

// quickWriter writes nothing, so all responses take the usual way.
type quickWriter struct{}

func newQuickWriter(syscall.RawConn) *quickWriter { return nil }

func (*quickWriter) write([]byte) int { return 0 }
