package model

import (
	"syscall"
	"time"
)

// SleepUntil sleeps in the kernel, because time.Sleep can be a millisecond late.
func SleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		_ = syscall.Nanosleep(new(syscall.NsecToTimespec(int64(left))), nil) // A signal ends it early.
	}
}
