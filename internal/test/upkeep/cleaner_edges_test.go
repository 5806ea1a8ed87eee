package upkeep

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestCompact_DeletedWhileMapped: the index of a segment goes with it, which is no damage.
func TestCompact_DeletedWhileMapped(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete}, direct)
	r.write(plain, "a="+strings.Repeat("x", 600_000))
	r.write(plain, "a="+strings.Repeat("y", 600_000)) // progress is reported after it
	r.write(transactional, "b=aborted")
	r.end(transactional, false)
	r.roll()
	r.committed = nil
	r.write(plain, "b=1", "b=2")
	_, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{Active: true, Progress: func(_, _ int64) {
		_, err := r.log().DeleteRecords(t.Context(), 4)
		must(t, err)
	}})
	must(t, err)
	r.expect(newest(r.committed, true))
}

// TestPolicy_SetBackByAProgram: a zero is the default, also in a topic that a client has configured.
func TestPolicy_SetBackByAProgram(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{Settings: `{"oncelog":1,"configs":{"cleanup.policy":"compact","delete.retention.ms":"1"}}`}, direct)
	must(t, owner.Inside(r.Store).Configure(t.Context(), oncelog.KafkaOptions{}))
	info, _ := r.Topic(tp.Topic)
	if info.Config.TombstoneAge != time.Millisecond {
		t.Fatalf("%+v", info.Config)
	}
	info.Config.TombstoneAge = 0
	must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(info.Config)))
	r.write(plain, "a=1", "a")
	r.compact()
	r.now.Add(1000)
	r.compact()
	r.expect(newest(r.committed, true))
}

// TestCompact_Extremes: the table stays with the least and the greatest value of each setting.
func TestCompact_Extremes(t *testing.T) {
	for i, configs := range []string{
		`"delete.retention.ms":"0","min.cleanable.dirty.ratio":"0","max.compaction.lag.ms":"1","segment.bytes":"14","index.interval.bytes":"0"`,
		`"delete.retention.ms":"9223372036854775807","min.cleanable.dirty.ratio":"1","segment.bytes":"2147483647","index.interval.bytes":"2147483647"`,
		`"min.compaction.lag.ms":"9223372036854775807","max.compaction.lag.ms":"1"`, // release 0.2.0 took that
	} {
		r := newRig(t, oncelog.TopicConfig{Extra: `{"configs":{"cleanup.policy":"compact"}}`}, func(r *rig) {
			direct(r)
			r.options.Compaction = oncelog.CompactionOptions{MapBytes: []int64{1024, math.MaxInt64, 0}[i], BytesPerSecond: math.MaxInt64, Interval: math.MaxInt64, Parallelism: 256}
		})
		must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, Settings: `{"oncelog":1,"configs":{"cleanup.policy":"compact",` + configs + `}}`})))
		r.fill(rand.New(rand.NewPCG(7, 7)), 30, 8)
		must(t, owner.Inside(r.Store).Configure(t.Context(), oncelog.KafkaOptions{}))
		for range 3 {
			r.compact()
			r.now.Add(1000)
		}
		if r.restart(); i == 2 {
			got, err := read(t.Context(), r.Store, oncelog.ReadCommitted)
			if err != nil || !slices.Equal(got, r.committed) {
				t.Fatalf("with the greatest lag: %v, %v", got, err)
			}
			continue
		}
		r.expect(newest(r.committed, i == 1))
	}
}

// TestCompact_KeysOfOldData: an empty key is a key, and a null one is none.
func TestCompact_KeysOfOldData(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete}, direct)
	r.write(plain, "=1", "=2", "a=1")
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{Producer: batch.NoProducer, BaseSequence: batch.None, BaseOffset: 3})
	b.Add(r.now.Load(), nil, []byte("no key"))
	b.Add(r.now.Load(), nil, nil)
	raw, err := b.Finish()
	must(t, err)
	r.append(raw)
	must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})))
	r.compact()
	r.expect(r.committed[1:])
}

// TestCompact_EveryOffsetAndTime searches and reads a log with gaps and empty batches.
func TestCompact_EveryOffsetAndTime(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{SegmentBytes: 500, IndexIntervalBytes: 1}, direct)
	random, began := rand.New(rand.NewPCG(8, 8)), r.now.Load()
	for i := range 60 {
		r.now.Add(random.Int64N(30) - 10)
		r.write([]int64{plain, 1, 2}[i%3], fmt.Sprint(random.IntN(9), "=v"), fmt.Sprint(random.IntN(40)))
	}
	r.write(transactional, "a=aborted")
	r.end(transactional, false)
	r.compact()
	kept := newest(r.committed, true)
	for ms := began - 150; ms <= r.now.Load(); ms++ {
		want := r.log().Frontiers().LogEnd - 1 // the marker
		if i := slices.IndexFunc(kept, func(e record) bool { return e.time >= ms }); i >= 0 {
			want = kept[i].offset
		}
		if got, err := r.log().OffsetForTime(ms, oncelog.ReadCommitted); err != nil || got.Offset != want {
			t.Fatalf("time %d: %+v, %v; want offset %d", ms, got, err, want)
		}
	}
	for from := range r.log().Frontiers().LogEnd {
		reader, err := r.NewReader(oncelog.ReaderOptions{Topic: tp.Topic, BytesMax: 1, Start: oncelog.AtOffset(from)})
		must(t, err)
		want := slices.DeleteFunc(slices.Clone(kept), func(e record) bool { return e.offset < from })
		must(t, reader.Scan(t.Context(), func(e *oncelog.Record) error {
			if len(want) == 0 || want[0].offset != e.Offset {
				return fmt.Errorf("from %d: offset %d, want %v", from, e.Offset, want)
			}
			want = want[1:]
			return nil
		}))
		if lag, err := reader.Lag(); len(want) > 0 || lag != 0 || err != nil {
			t.Fatalf("from %d: %v are missing; lag %d, %v", from, want, lag, err)
		}
		reader.Close()
	}
}

// TestCompact_PowerLossAfterKill: at level os, the opening after a kill leaves records unsynced. None
// is removed for them until they are on the device.
func TestCompact_PowerLossAfterKill(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{SegmentBytes: 900}, func(r *rig) {
		r.options.Durability, r.options.TailBytes, r.options.Manual = oncelog.DurabilityOS, 1<<20, true
	})
	random := rand.New(rand.NewPCG(9, 9))
	r.fill(random, 10, 8)
	must(t, r.Sync(t.Context()))
	synced := r.log().Frontiers().LogEnd
	r.fill(random, 20, 8)
	killed := r.mem.KillClone()
	must(t, r.Close(t.Context()))
	faults := faultfs.New(killed, faultfs.Plan{})
	r.mem, r.options.FS = killed, faults
	r.open()
	var left []*vfs.Mem
	faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.SyncDir {
			left = append(left, killed.CrashClone(vfs.CrashOptions{}))
		}
		return nil
	}})
	r.compact()
	faults.SetPlan(faultfs.Plan{})
	for i, mem := range append(left, killed.CrashClone(vfs.CrashOptions{})) {
		s, err := oncelog.Open("d", oncelog.Options{FS: mem, Direct: true, Now: r.options.Now})
		must(t, err)
		l, err := owner.Inside(s).Log(tp)
		must(t, err)
		f := l.Frontiers()
		got, err := read(t.Context(), s, oncelog.ReadCommitted)
		want := slices.DeleteFunc(slices.Clone(r.committed), func(e record) bool { return e.offset >= f.LastStable })
		if err = errors.Join(err, consistent(got, want), s.Close(t.Context())); err != nil || f.LogEnd < synced {
			t.Fatalf("power loss %d leaves %+v: %v", i, f, err)
		}
	}
}

// TestCompact_ReopenMeanwhile: the run ends, and leaves the new log alone.
func TestCompact_ReopenMeanwhile(t *testing.T) {
	for at := range 3 {
		r, faults := twiceFilled(t, direct)
		steps := 0
		_, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{Progress: func(_, _ int64) {
			if steps++; steps == at+1 {
				faults.SetPlan(faultfs.FailFrom(0, syscall.EIO, faultfs.Write, faultfs.Sync))
				marker := batch.Batch(batch.AppendMarker(nil, batch.Marker{Producer: batch.Producer{ID: 7}}))
				marker.Stamp(r.log().Frontiers().LogEnd, 0)
				if _, err := r.log().AppendReplica(t.Context(), marker, log.ReplicaOptions{}); errors.Join(err, r.Sync(t.Context())) == nil {
					t.Fatal("the partition has not failed")
				}
				faults.SetPlan(faultfs.Plan{})
				must(t, r.Reopen(t.Context(), tp))
			}
		}})
		if err == nil || len(files(t, r.mem, ".cleaned", ".swap")) > 0 || len(r.reported(oncelog.EventCompactionFailed)) > 0 {
			t.Fatalf("at step %d: %v; files:%s", at, err, describe(t, r.mem))
		}
		r.compact()
		must(t, errors.Join(r.check(r.Store), r.Close(t.Context()), verify(t.Context(), r.mem, "d")))
	}
}

// TestPolicy_RaisedMeanwhile: what a topic keeps longer from now on is not removed by a run that has begun.
func TestPolicy_RaisedMeanwhile(t *testing.T) {
	raising := func(r *rig, c oncelog.TopicConfig) {
		c.Cleanup = oncelog.CleanupCompact
		_, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{Active: true, Progress: func(_, _ int64) {
			must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(c)))
		}})
		if must(t, err); len(files(t, r.mem, ".cleaned")) > 0 {
			t.Fatalf("files:%s", describe(t, r.mem))
		}
	}
	r := newRig(t, oncelog.TopicConfig{TombstoneAge: time.Second}, direct)
	r.write(plain, "a=1", "a=2")
	r.roll()
	r.now.Add(20_000)
	r.write(plain, "b=1", "b")
	raising(r, oncelog.TopicConfig{TombstoneAge: time.Second, CompactionLagMin: 10 * time.Second})
	r.expect(r.committed[1:])

	r.now.Add(20_000)
	raising(r, oncelog.TopicConfig{TombstoneAge: time.Hour})
	r.now.Add(20_000)
	r.compact()
	r.expect(newest(r.committed, true))
}

// TestCompact_FullDevice: with any small amount of space, at each level, only the cleaner stops.
func TestCompact_FullDevice(t *testing.T) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		for pages, done := int64(0), false; !done; pages++ {
			r, _ := twiceFilled(t, func(r *rig) { r.options.Durability, r.options.TailBytes = level, 1<<20 })
			must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})))
			r.write(plain, "before=1")
			r.mem.SetCapacity(r.mem.Used() + pages<<12)
			_, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{})
			if done = err == nil; !done && !errors.Is(err, oncelog.ErrNoSpace) || r.Metrics().Latched > 0 {
				t.Fatalf("%v, %d pages: %v; %+v", level, pages, err, r.Metrics())
			}
			r.write(plain, "full=1")
			must(t, r.check(r.Store))
			r.mem.SetCapacity(1 << 40)
			r.compact()
			r.expect(newest(r.committed, true))
			must(t, r.Close(t.Context()))
		}
	}
}

// TestCompact_DryRunBesideAppends: what is appended meanwhile is neither missing nor freed.
func TestCompact_DryRunBesideAppends(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, func(r *rig) { r.options.Compaction.MapBytes = 1024 })
	for i := range 100 {
		r.write(plain, fmt.Sprint(i, "=1"))
	}
	res, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{DryRun: true, Active: true, Progress: func(_, _ int64) {
		r.write(plain, "later=1")
		r.roll()
	}})
	if err != nil || res.Rounds < 2 || res.To != 100 || res.BytesAfter != res.BytesBefore {
		t.Fatalf("%+v, %v", res, err)
	}
}
