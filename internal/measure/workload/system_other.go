//go:build !linux

package workload

import (
	"math"
	"time"
)

type timer struct{}

func newTimer() (*timer, error) { return &timer{}, nil }
func (*timer) close()           {}

func (*timer) sleep(d time.Duration) error {
	time.Sleep(d)
	return nil
}

func machineMemory() float64 { return math.Inf(1) }
