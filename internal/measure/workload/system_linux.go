package workload

import (
	"fmt"
	"math"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timer sleeps for short times. An idle Go program waits for its timers in whole milliseconds, and that lateness would be
// charged to every record. So a timer of the kernel ends that wait in time. A sleep in a system call would be as exact,
// but would keep a processor from other goroutines.
type timer struct {
	descriptor int
	file       *os.File // Go's runtime watches the descriptor while this is open.
}

func newTimer() (*timer, error) {
	descriptor, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a timer: %w", err)
	}
	return &timer{descriptor: descriptor, file: os.NewFile(uintptr(descriptor), "timer")}, nil
}

func (t *timer) sleep(d time.Duration) error {
	const slack = 5 * time.Microsecond // Go's timer is set second, and must be due first.
	if err := unix.TimerfdSettime(t.descriptor, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d + slack))}, nil); err != nil {
		return fmt.Errorf("set a timer: %w", err)
	}
	time.Sleep(d)
	return nil
}

func (t *timer) close() { _ = t.file.Close() } // Nothing was written.

// machineMemory returns the size of the machine's memory in bytes, or infinity if it is not known.
func machineMemory() float64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return math.Inf(1)
	}
	return float64(info.Totalram) * float64(info.Unit)
}
