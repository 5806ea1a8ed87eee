package load

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/servermodel/nvme"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]Work{"1024/16/64": {1024, 16, 64, 0, false}, "txn10/16/2+small": {100, 16, 2, 10, true}} {
		if got, err := Parse(text); err != nil || got != want || got.String() != text {
			t.Errorf("%s: got %#v and %v, want %#v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "1/2", "1/2/3/4", "0/1/1", "1/-1/1", "1k/1/1", "1/1/99999", "txn/1/1", "txn2/1/1"} {
		if got, err := Parse(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}

func TestBareRate(t *testing.T) {
	costs := nvme.Server(5)
	// A writer of 20,000 bytes prepares for 6 µs, transfers for 4 µs, and waits for 50 µs.
	for writers, want := range map[int]float64{3: 3 / 60e-6, 64: 1 / 4e-6} {
		got := Work{ValueBytes: 20_000, Partitions: 1, Writers: writers}.BareRate(&costs)
		if math.Abs(got-want) > 1 {
			t.Errorf("%d writers: got %.0f, want %.0f", writers, got, want)
		}
	}
}

func TestDrive_LeavesOutTheWarmUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := Work{ValueBytes: 4, Partitions: 1, Writers: 1} // It prepares for 1 µs.
		op := func(_ context.Context, _, n int) error {
			switch {
			case n < 10:
				time.Sleep(time.Second)
			case n%50 == 0:
				time.Sleep(59 * time.Microsecond)
			default:
				time.Sleep(9 * time.Microsecond)
			}
			return nil
		}
		m := &meter{warmUp: phase{10, time.Hour}, measured: phase{math.MaxInt, 5500 * time.Microsecond}}
		got, err := w.drive(t.Context(), op, &nvme.Costs{Tick: time.Microsecond}, m)
		if err != nil || math.Round(got.Rate) != math.Round(1/11e-6) || got.P99 != 59*time.Microsecond {
			t.Errorf("got %+v and %v, want an operation every 11 µs and a p99 of 59 µs", got, err)
		}
	})
}

func TestDrive_ReportsAFailedOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		op := func(_ context.Context, writer, _ int) error {
			if writer == 2 {
				return broken
			}
			return nil
		}
		endless := phase{math.MaxInt, math.MaxInt64}
		_, err := Work{ValueBytes: 1, Partitions: 1, Writers: 4}.drive(t.Context(), op, &nvme.Costs{}, &meter{warmUp: endless})
		if !errors.Is(err, broken) {
			t.Errorf("got %v, want %v", err, broken)
		}
	})
}

// TestRun_RealClock checks that the engine works on the modelled file system. Its figures mean nothing.
func TestRun_RealClock(t *testing.T) {
	for _, w := range []Work{{64 << 10, 2, 8, 0, false}, {100, 4, 4, 2, false}} {
		t.Run(w.String(), func(t *testing.T) {
			t.Parallel()
			costs := nvme.Server(0.1)
			s, err := oncelog.Open("/store", oncelog.Options{FS: nvme.NewFS(costs), JournalBytes: 4 << 20})
			if err != nil {
				t.Fatal(err)
			}
			got, err := w.Run(t.Context(), s, &costs)
			if err := errors.Join(err, s.Close(t.Context())); err != nil || got.Rate <= 0 || got.P99 < costs.Flush {
				t.Errorf("got %+v and %v, want operations that wait for a flush", got, err)
			}
		})
	}
}
