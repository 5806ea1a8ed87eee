package transport

import (
	"time"

	"golang.org/x/sys/unix"
)

// unacknowledgedMax is how long the other machine may leave bytes without an acknowledgement. TCP
// alone would wait for minutes, and send again ever more rarely after a cut link has come back.
const unacknowledgedMax = 5 * time.Second

func limitUnacknowledged(fd uintptr) {
	// Without the option the deadlines of writes still end the wait.
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unacknowledgedMax.Milliseconds()))
}
