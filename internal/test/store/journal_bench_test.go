package store

import (
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/stats"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// The benchmarks of this file show what a mechanism of the journal gains. Each iteration is one round with it and one
// without it, and the results are the medians of their ratios. Run them with -benchtime 9x.

// BenchmarkOverlapGain has 64 writers on a disk in memory whose syncs take 2 ms. Without overlap, the flights get no
// descriptors.
func BenchmarkOverlapGain(b *testing.B) {
	compareRounds(b, func(overlaps bool) appendRound {
		var started atomic.Bool
		fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
			switch {
			case !started.Load() || !strings.HasSuffix(op.Name, ".journal"):
			case op.Kind == faultfs.Sync:
				time.Sleep(2 * time.Millisecond)
			case op.Kind == faultfs.Open && !overlaps:
				return syscall.EPERM
			}
			return nil
		}})
		round := openForRound(b, "data", oncelog.Options{FS: fsys})
		started.Store(true)
		return round(64, time.Millisecond)
	})
}

// BenchmarkWakingInStepsGain has 1,024 writers on two cores and the disk of TMPDIR. Without steps, all waiters are
// woken at once, as on many cores.
func BenchmarkWakingInStepsGain(b *testing.B) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	compareRounds(b, func(inSteps bool) appendRound {
		var o oncelog.Options
		if !inSteps {
			o.FS = vfs.Tuned(vfs.Machine(), vfs.Tuning{CutBytes: 1 << 30}) // No backlog is that large.
		}
		return openForRound(b, b.TempDir(), o)(1024, 0)
	})
}

// appendRound is the result of one round of appends.
type appendRound struct {
	appends     int
	median, p99 time.Duration
}

// compareRounds alternates between rounds with a mechanism and without it, and reports the ratios.
func compareRounds(b *testing.B, round func(with bool) appendRound) {
	ratios := map[string][]float64{}
	for withFirst := true; b.Loop(); withFirst = !withFirst {
		with, without := round(withFirst), round(!withFirst)
		if !withFirst {
			with, without = without, with
		}
		ratios["rate-ratio"] = append(ratios["rate-ratio"], float64(with.appends)/float64(without.appends))
		ratios["p50-ratio"] = append(ratios["p50-ratio"], float64(with.median)/float64(without.median))
		ratios["p99-ratio"] = append(ratios["p99-ratio"], float64(with.p99)/float64(without.p99))
	}
	for name, list := range ratios {
		b.ReportMetric(stats.Median(list), name)
	}
}

// openForRound opens a store, and returns the function that measures it and closes it. Each writer of a round appends
// batches of 100 bytes, and pauses for up to a given time before each.
func openForRound(b *testing.B, dir string, o oncelog.Options) func(writers int, pauseMax time.Duration) appendRound {
	const warmUp, length = 200 * time.Millisecond, 500 * time.Millisecond
	ctx := context.Background()
	s := must(oncelog.Open(dir, o))
	succeed(b, s.CreateTopic(ctx, "t", oncelog.TopicConfig{Partitions: 4}))
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(time.Now().UnixMilli(), nil, make([]byte, 100))
	raw := must(builder.Finish())
	must(s.Append(ctx, partition(0), raw, oncelog.AppendOptions{}))
	time.Sleep(warmUp) // The new journal is being filled.

	return func(writers int, pauseMax time.Duration) appendRound {
		measured := time.Now().Add(warmUp)
		end := measured.Add(length)
		times := make([][]time.Duration, writers)
		var all sync.WaitGroup
		for i := range writers {
			all.Go(func() {
				for time.Now().Before(end) {
					time.Sleep(rand.N(pauseMax + 1))
					began := time.Now()
					must(s.Append(ctx, partition(i%4), raw, oncelog.AppendOptions{}))
					if began.After(measured) {
						times[i] = append(times[i], time.Since(began))
					}
				}
			})
		}
		all.Wait()
		succeed(b, s.Close(ctx))
		sorted := slices.Concat(times...)
		slices.Sort(sorted)
		return appendRound{len(sorted), sorted[len(sorted)/2], sorted[len(sorted)*99/100]}
	}
}
