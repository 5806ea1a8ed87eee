package catalog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
)

func TestParallelism_FitsMemoryLimit(t *testing.T) {
	for _, c := range []struct {
		processors int
		limit      int64
		want       int
	}{
		{2, math.MaxInt64, 16},
		{2, 64 << 20, 16},
		{192, 96 << 20, 16},
		{192, 512 << 20, 32},
		{192, 8 << 30, 384},
		{192, math.MaxInt64, 384},
	} {
		got := defaultParallelism(c.processors, func() int64 { return c.limit })
		if want := withinDescriptors(c.want); got != want {
			t.Errorf("%d processors and %d MiB give %d logs at once, want %d", c.processors, c.limit>>20, got, want)
		}
	}
}

func TestParallelism_FollowsRuntimeLimit(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(64))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(512 << 20))
	if got := (Options{}).withDefaults().Parallelism; got > 32 {
		t.Errorf("%d logs are recovered at once, want at most 32", got)
	}
}

func TestInParallel_ManyErrors(t *testing.T) {
	for _, limit := range []int{1, 8} {
		err := inParallel(2000, limit, func(i int) error {
			if i == 1999 {
				return fmt.Errorf("partition %d: %w", i, fs.ErrPermission)
			}
			return fmt.Errorf("partition %d: %w", i, io.ErrUnexpectedEOF)
		})
		if !errors.Is(err, fs.ErrPermission) || !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Error("an error is not found")
		}
		if text := err.Error(); len(text) > 300 || !strings.Contains(text, "1997 more") {
			t.Errorf("%d bytes: %s", len(text), text[:min(len(text), 300)])
		}
	}
	if err := inParallel(10, 2, func(int) error { return nil }); err != nil {
		t.Error(err)
	}
}
