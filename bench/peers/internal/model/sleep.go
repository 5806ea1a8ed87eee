package model

import (
	"runtime"
	"syscall"
	"time"
)

// SleepUntil sleeps in the kernel, because time.Sleep can be a millisecond late.
func SleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		_ = syscall.Nanosleep(new(syscall.NsecToTimespec(int64(left))), nil) // A signal ends it early.
	}
}

// sleepersMax is the number of goroutines that can sleep at the same time without delaying others.
const sleepersMax = 64

// ReserveThreads raises GOMAXPROCS for a program that runs models. A goroutine in SleepUntil keeps its
// place in the scheduler for up to 10 ms. With few places, overlapping flushes would delay each other.
func ReserveThreads() { runtime.GOMAXPROCS(runtime.NumCPU() + sleepersMax) }
