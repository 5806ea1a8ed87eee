package log

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// crowdedBed returns a log whose journal takes some time for each sync, and then returns the result of synced.
func crowdedBed(t *testing.T, synced func() error) *bed {
	return journalBed(t, func() error {
		time.Sleep(100 * time.Microsecond)
		return synced()
	})
}

// journalBed returns a log whose journal returns the result of synced for each sync.
func journalBed(t *testing.T, synced func() error) *bed {
	b := newDirectBed(t, Config{})
	fsys := faultfs.New(b.fs, faultfs.Plan{})
	b.backBy(newRoom(t, fsys, 8<<20, 8<<20, false))
	b.append(plain(1, "starts the journal"))
	synctest.Wait()
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Sync || !strings.HasSuffix(op.Name, ".journal") {
			return nil
		}
		return synced()
	}})
	return b
}

const crowdWriters = 1000

// TestAppend_Crowd checks that each of very many writers is acknowledged only for durable records, and that a
// reader which waits among them is woken too. Only on few cores are the writers woken in steps.
func TestAppend_Crowd(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	appendInCrowd(t, true)
	runtime.GOMAXPROCS(64)
	appendInCrowd(t, false)
}

func appendInCrowd(t *testing.T, inSteps bool) {
	synctest.Test(t, func(t *testing.T) {
		const appends = 5
		b := crowdedBed(t, func() error { return nil })
		var yields atomic.Int64
		b.o.Workers.wakes = frontier.NewWakeQueue(func() { yields.Add(1); runtime.Gosched() })
		var all sync.WaitGroup
		all.Go(func() {
			if err := b.l.Wait(t.Context(), FrontierHighWatermark, crowdWriters/2); err != nil {
				t.Error(err)
			}
			if seen := b.l.Frontiers().HighWatermark; seen > 2*crowdWriters {
				t.Errorf("the reader was woken only at offset %d", seen)
			}
		})
		for range crowdWriters {
			all.Go(func() {
				for range appends {
					a, err := b.l.Append(context.Background(), plain(1, "value"), AppendOptions{})
					if durable := b.l.Frontiers().Durable; err != nil || durable <= a.LastOffset {
						t.Errorf("offset %d was acknowledged with %v while the log is durable below %d", a.LastOffset, err, durable)
					}
				}
			})
		}
		all.Wait()
		if got := len(b.read(0, ReadOptions{})); got != 1+crowdWriters*appends || (yields.Load() > 0) != inSteps {
			t.Errorf("the log has %d batches, and the waiters were woken in %d steps", got, yields.Load())
		}
	})
}

// TestAppend_CrowdSharesFlushesOnOneProcessor has a disk whose syncs keep the processor, as short system calls do. No
// writer can then append during a flush, so only the flusher's yielding lets them share one.
func TestAppend_CrowdSharesFlushesOnOneProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const flushes, perFlushMin = 40, 50
	for _, writers := range []int{250, 300, crowdWriters} {
		synctest.Test(t, func(t *testing.T) {
			var syncs, appends atomic.Int64
			b := journalBed(t, func() error {
				if syncs.Add(1) == 1 {
					time.Sleep(100 * time.Microsecond) // All writers begin to wait meanwhile.
				}
				return nil
			})
			var all sync.WaitGroup
			for range writers {
				all.Go(func() {
					for syncs.Load() < flushes {
						if _, err := b.l.Append(context.Background(), plain(1, "value"), AppendOptions{}); err != nil {
							t.Error(err)
							return
						}
						appends.Add(1)
					}
				})
			}
			all.Wait()
			if perFlush := appends.Load() / syncs.Load(); perFlush < perFlushMin {
				t.Errorf("%d writers have %d appends for each flush, want at least %d", writers, perFlush, perFlushMin)
			}
		})
	}
}

// TestAppend_CrowdWhenJournalFails checks that every wait ends, and that no durable append gets the error.
func TestAppend_CrowdWhenJournalFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var syncs, acknowledged atomic.Int64
		b := crowdedBed(t, func() error {
			if syncs.Add(1) > 4 {
				return errors.New("the disk has failed")
			}
			return nil
		})
		var all sync.WaitGroup
		for range crowdWriters {
			all.Go(func() {
				for {
					if _, err := b.l.Append(context.Background(), plain(1, "value"), AppendOptions{}); err != nil {
						return
					}
					acknowledged.Add(1)
				}
			})
		}
		all.Wait()
		if got, want := acknowledged.Load(), b.l.Frontiers().Durable-1; got != want || got < crowdWriters {
			t.Errorf("%d appends were acknowledged, and %d are durable", got, want)
		}
	})
}
