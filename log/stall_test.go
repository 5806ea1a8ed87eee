package log

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
)

// TestStalled checks the reason and start that are reported for each kind of wait.
func TestStalled(t *testing.T) {
	for on, keep := range map[storage.WaitsFor]func(l *Log) (release func()){
		storage.WaitsForFlush: func(l *Log) func() {
			l.flushMu.Lock() // a flush that the device does not finish
			return l.flushMu.Unlock
		},
		storage.WaitsForThaw: func(l *Log) func() {
			owner.Inside(l).Freeze(context.Background())
			return owner.Inside(l).Thaw
		},
	} {
		t.Run(on.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newDirectBed(t, Config{})
				b.append(plain(1, "first"))
				var reader Watch // a reader that waits for new records does not count
				reader.Start(b.l, FrontierHighWatermark, b.l.Frontiers().HighWatermark, make(chan int, 1), 0)
				defer reader.Stop()
				release := keep(b.l)
				result := ended(t, context.Background(), b.l)
				if err := result(); err != nil {
					t.Fatal(err)
				}
				for _, now := range []time.Duration{time.Second, 7 * time.Second} {
					if got, since := b.l.stalledOn(now); got != on || since != time.Second {
						t.Errorf("at %v it waits for %v since %v", now, got, since)
					}
				}
				release()
				if err := result(); err != nil {
					t.Fatal(err)
				}
				if got, _ := b.l.stalledOn(8 * time.Second); got != storage.WaitsForNothing {
					t.Errorf("after the end it waits for %v", got)
				}
			})
		})
	}
}
