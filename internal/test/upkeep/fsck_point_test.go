package upkeep

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// These tests check that a recovery point which oncelog has recorded is a fact, whatever the cleanup policy is.

var pointModes = map[string]oncelog.Options{"fsync": {}, "os": {Durability: oncelog.DurabilityOS}, "direct": {Direct: true}}

// losePower replaces the files by what a power loss leaves right after the kernel has written everything.
func (d *directory) losePower() {
	d.mem = d.mem.CrashClone(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll})
}

// writeBelowPoint lets write add batches, and leaves them below the recovery point, with no snapshot and no copy in the
// journal. The store has lost its power twice.
func (d *directory) writeBelowPoint(o oncelog.Options, write func(s *oncelog.Store)) {
	write(d.open(o))
	d.losePower()
	d.open(o)
	d.losePower()
}

func (d *directory) appendMany(s *oncelog.Store, n int) {
	for range n {
		_, err := d.appendOne(s)
		d.ok(err)
	}
}

// changeLastSegment changes the content of the last segment. last is the position of its last batch.
func (d *directory) changeLastSegment(change func(content []byte, last int64) []byte) {
	segments := d.listing().Segments
	f := segments[len(segments)-1]
	places := d.batches(f)
	content, err := vfs.ReadFile(d.mem, f.Paths[segment.KindLog], f.Size)
	d.ok(err)
	d.ok(vfs.Replace(d.mem, f.Paths[segment.KindLog], change(content, places[len(places)-1].Pos)))
}

// raiseLastOffset adds 65,536 to the base offset of the last batch.
func (d *directory) raiseLastOffset() {
	d.changeLastSegment(func(b []byte, last int64) []byte { b[last+5] ^= 1; return b })
}

// wantRefusedAndRepaired checks that all tools see damage, and that a repair gives out no offset below end again.
func (d *directory) wantRefusedAndRepaired(end int64) {
	d.Helper()
	recovered, verified := d.recover(), d.verify()
	if !errors.Is(recovered.refused, log.ErrCorrupt) {
		d.Fatalf("the startup finds %+v; the log ended at %d", recovered, end)
	}
	d.compareVerify(&verified, recovered)
	d.ok(d.image().Stable(uint64(end)))
	d.restart()
	if report, _ := d.repair(d.mem, true); !report.Sound {
		d.Fatalf("not repaired: %+v", report)
	}
	for range 2 {
		if r := d.recover(); r.refused != nil || r.end < end || r.end > end+10 { // A coordinator may add records.
			d.Fatalf("after the repair the startup finds %+v; the log ended at %d", r, end)
		}
		d.restart()
	}
	d.ok(d.image().Sound())
}

func TestOwnPoint_ShowsDamage(t *testing.T) {
	sample.Slow(t)
	ordinary := func(cleanup oncelog.Cleanup) func(*testing.T, oncelog.Options) *directory {
		return func(t *testing.T, o oncelog.Options) *directory {
			d := &directory{T: t, mem: vfs.NewMem(), tp: refusedTP}
			d.writeBelowPoint(o, func(s *oncelog.Store) {
				d.ok(s.CreateTopic(t.Context(), d.tp.Topic, oncelog.TopicConfig{Cleanup: cleanup}))
				d.appendMany(s, 5)
			})
			return d
		}
	}
	internal := func(name string) func(*testing.T, oncelog.Options) *directory {
		return func(t *testing.T, o oncelog.Options) *directory {
			d := &directory{T: t, mem: vfs.NewMem(), tp: oncelog.TopicPartition{Topic: name}}
			d.writeBelowPoint(o, func(s *oncelog.Store) {
				d.ok(s.CreateTopic(t.Context(), refusedTP.Topic, oncelog.TopicConfig{}))
				for range 3 {
					_, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "shop"})
					d.ok(err)
					d.ok(s.Groups().Commit(t.Context(), "shop", []oncelog.OffsetCommit{oncelog.OffsetOf(refusedTP, 0)}, oncelog.CommitOptions{}))
				}
			})
			return d
		}
	}
	logs := map[string]func(*testing.T, oncelog.Options) *directory{
		"plain":        ordinary(oncelog.CleanupDelete),
		"compacted":    ordinary(oncelog.CleanupCompact),
		"offsets":      internal(topic.ConsumerOffsets),
		"transactions": internal(topic.TransactionState),
		"adopted": func(t *testing.T, o oncelog.Options) *directory {
			if o.Direct {
				t.Skip("without a journal, nothing shows that Kafka was not the last writer")
			}
			from := kafkas(t, "4.1.2/compact")
			d := &directory{T: t, mem: from.mem, tp: from.tp}
			d.writeBelowPoint(o, func(s *oncelog.Store) { d.appendMany(s, 5) })
			return d
		},
	}
	damages := map[string]func(d *directory){
		"missing": func(d *directory) {
			segments := d.listing().Segments
			d.ok(d.mem.Remove(segments[len(segments)-1].Paths[segment.KindLog]))
		},
		"empty":  func(d *directory) { d.changeLastSegment(func([]byte, int64) []byte { return nil }) },
		"cut":    func(d *directory) { d.changeLastSegment(func(b []byte, last int64) []byte { return b[:last] }) },
		"offset": (*directory).raiseLastOffset,
	}
	for name, write := range logs {
		for mode, o := range pointModes {
			t.Run(name+"/"+mode, func(t *testing.T) {
				sound := write(t, o)
				end := datadir.Read(sound.mem, dir, "").Checkpoints.Get(sound.tp).RecoveryPoint
				for damage, do := range damages {
					t.Run(damage, func(t *testing.T) {
						d := &directory{T: t, mem: sound.mem.KillClone(), tp: sound.tp}
						do(d)
						d.wantRefusedAndRepaired(end)
					})
				}
			})
		}
	}
}

// A slot of oncelog.tail contradicts the wrong offset too, but only the first startup has that slot.
func TestOwnPoint_WrongOffsetBeforeSlot(t *testing.T) {
	o := pointModes["os"]
	d := &directory{T: t, mem: vfs.NewMem(), tp: refusedTP}
	s := d.open(o)
	d.ok(s.CreateTopic(t.Context(), d.tp.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	d.appendMany(s, 5)
	d.ok(s.Close(t.Context()))
	d.appendMany(d.open(o), 1)
	d.losePower()
	d.raiseLastOffset()
	d.wantRefusedAndRepaired(5)
}

func TestOwnPoint_WrongOffsetInLogOnItsOwn(t *testing.T) {
	d := &directory{T: t, mem: vfs.NewMem(), tp: refusedTP}
	d.ok(d.mem.Mkdir(dir, 0o755))
	o := log.Options{FS: d.mem, Config: log.Config{Compact: true}}
	l, err := log.Open(d.path(""), o)
	d.ok(err)
	d.replicate(l, 0, 1, 2)
	_, err = l.Close(t.Context())
	d.ok(err)
	d.raiseLastOffset()
	if _, err := log.Open(d.path(""), o); !errors.Is(err, log.ErrCorrupt) {
		t.Fatalf("Open returns %v", err)
	}
	plan, err := log.PlanRepair(t.Context(), log.Options{FS: d.mem, Dir: d.path(""), Config: o.Config}, log.RepairOptions{})
	d.ok(err)
	_, err = plan.Apply(t.Context())
	d.ok(err)
	for range 2 {
		l, err := log.Open(d.path(""), o)
		d.ok(err)
		_, err = l.Close(t.Context())
		d.ok(err)
		d.wantOffsets(0, 1, 2)
	}
}

// replicate appends a leader's batches of one record at these offsets.
func (d *directory) replicate(l *log.Log, offsets ...int64) {
	for _, offset := range offsets {
		var build batch.Builder
		build.Reset(nil, batch.Plain)
		build.Add(4e12, []byte("key"), []byte("value"))
		b, err := build.Finish()
		d.ok(err)
		batch.Batch(b).Stamp(offset, 0)
		_, err = l.AppendReplica(d.Context(), b, log.ReplicaOptions{})
		d.ok(err)
	}
}

// wantOffsets checks the base offsets of the batches in the segments.
func (d *directory) wantOffsets(want ...int64) {
	d.Helper()
	var got []int64
	for _, f := range d.listing().Segments {
		d.eachBatch(d.mem, f, func(b batch.Batch, _ int64) { got = append(got, b.BaseOffset()) })
	}
	if !slices.Equal(got, want) {
		d.Errorf("the batches have the offsets %v, want %v", got, want)
	}
}

// A replica has real gaps at its recovery point, also after a truncation to the batch behind a gap.
func TestOwnPoint_ReplicaWithGaps(t *testing.T) {
	sample.Slow(t)
	for name, c := range map[string]struct {
		committed, truncation int64
		later, want           []int64
	}{
		"gap at the point":      {committed: 1, truncation: 21, later: []int64{30}, want: []int64{0, 1, 10, 20, 30}},
		"truncation":            {committed: 1, truncation: 10, want: []int64{0, 1}},
		"same batch again":      {committed: 1, truncation: 10, later: []int64{10}, want: []int64{0, 1, 10}},
		"another gap":           {committed: 1, truncation: 20, later: []int64{25}, want: []int64{0, 1, 10, 25}},
		"high watermark in gap": {committed: 10, truncation: 10, later: []int64{12}, want: []int64{0, 1, 12}},
	} {
		for mode, o := range pointModes {
			t.Run(name+"/"+mode, func(t *testing.T) {
				d := &directory{T: t, mem: vfs.NewMem(), tp: refusedTP}
				open := func() *catalog.Catalog {
					s, err := catalog.Open(catalog.Options{Dir: dir, Log: log.Options{FS: d.mem, Replicated: true}, Manual: true,
						Durability: o.Durability, Direct: o.Direct, JournalBytes: 64 << 10, TailBytes: 20 << 10})
					d.ok(err)
					return s
				}
				s := open()
				d.ok(s.CreateTopic(t.Context(), d.tp.Topic, catalog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
				l, err := s.Partition(d.tp)
				d.ok(err)
				d.replicate(l, 0, 1, 10, 20)
				l.AdvanceHighWatermark(c.committed)
				d.ok(s.Close(t.Context()))

				s = open()
				l, err = s.Partition(d.tp)
				d.ok(err)
				d.ok(l.Truncate(t.Context(), c.truncation))
				d.replicate(l, c.later...)
				d.ok(l.Sync(t.Context()))
				stops := []*vfs.Mem{d.mem.KillClone(), d.mem.CrashClone(vfs.CrashOptions{}), d.mem}
				d.ok(s.Close(t.Context()))
				for _, d.mem = range stops {
					d.ok(d.image().Sound())
					for range 2 {
						s := open()
						_, err := s.Partition(d.tp)
						d.ok(errors.Join(err, s.Close(t.Context())))
						d.wantOffsets(c.want...)
					}
				}
			})
		}
	}
}

// Kafka has run after oncelog, has truncated the log, and has crashed before or after it recorded any point.
func TestOwnPoint_NotAfterKafka(t *testing.T) {
	for _, hasWrittenPoints := range []bool{false, true} {
		t.Run(fmt.Sprint(hasWrittenPoints), func(t *testing.T) {
			from := kafkas(t, "4.1.2/compact")
			d := &directory{T: t, mem: from.mem, tp: from.tp}
			s := d.open(oncelog.Options{})
			d.appendMany(s, 5)
			d.ok(s.Close(t.Context()))
			end := d.recover().end

			d.ok(d.mem.Remove(path.Join(dir, checkpoint.CleanShutdownFile)))
			d.ok(d.mem.Remove(d.listing().SnapshotPath(end)))
			d.changeLastSegment(func(b []byte, last int64) []byte { return b[:last] })
			if hasWrittenPoints {
				points := checkpoint.AppendOffsets(nil, []checkpoint.OffsetEntry{{Partition: d.tp, Offset: end}})
				d.ok(vfs.Replace(d.mem, path.Join(dir, checkpoint.RecoveryPointFile), points))
			}
			d.ok(d.image().Verified())
			d.continuesAt(d.open(oncelog.Options{}), end-1)
		})
	}
}

// A reader of a running store has an old recovery point, and the cleaner has passed it since.
func TestOwnPoint_PassedByCleaner(t *testing.T) {
	d := &directory{T: t, mem: vfs.NewMem(), tp: refusedTP}
	s := d.open(oncelog.Options{Direct: true})
	d.ok(s.CreateTopic(t.Context(), d.tp.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	d.appendMany(s, 5)
	d.ok(s.Close(t.Context()))
	s = d.open(oncelog.Options{Direct: true})
	root := datadir.Read(d.mem, dir, "")
	d.ok(root.ReadRecovery(true))
	o := log.Options{ReadOnly: true}
	owner.Inside(&o).SetSource(root.Source(root.Manifest.StoredPartition(d.tp)))
	d.appendMany(s, 5)
	_, err := s.Compact(t.Context(), d.tp, oncelog.CompactOptions{Active: true})
	d.ok(err)
	d.wantOffsets(9)
	l, err := owner.Inside(&o).Load()
	d.ok(err)
	d.ok(errors.Join(l.Abandon(), s.Close(t.Context())))
}

// Release 0.10.0 has truncated a replica to the batch behind a gap, has appended again, and was killed. Its recovery
// point is the end of that gap.
func TestOwnPoint_ReplicaOfEarlierRelease(t *testing.T) {
	for name, c := range map[string]struct {
		offsets                        []int64
		point                          int64
		isPlain, isClosed, wantsDamage bool
	}{
		"same batch again": {offsets: []int64{0, 1, 10}, point: 10},
		"later batches":    {offsets: []int64{0, 1, 15, 20}, point: 10},
		"closed":           {offsets: []int64{0, 1, 10}, point: 10, isClosed: true, wantsDamage: true},
		"not compacted":    {offsets: []int64{0, 1, 10}, point: 3, isPlain: true, wantsDamage: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := &directory{T: t, mem: vfs.NewMem(), tp: refusedTP}
			d.ok(d.mem.Mkdir(dir, 0o755))
			o := log.Options{FS: d.mem, Dir: d.path(""), Replicated: true, Config: log.Config{Compact: true}}
			l, err := log.Open(o.Dir, o)
			d.ok(err)
			d.replicate(l, c.offsets...)
			d.ok(errors.Join(l.Sync(t.Context()), l.Abandon()))
			points, err := logdir.ReadPoints(d.mem, o.Dir)
			d.ok(err)
			d.ok(points.Write(logdir.Points{RecoveryPoint: c.point, HighWatermark: 1, Replicated: true, Closed: c.isClosed}))

			report, err := log.Verify(t.Context(), log.Options{FS: d.mem, Dir: o.Dir}, log.VerifyOptions{Compacted: !c.isPlain})
			d.ok(err)
			o.Config.Compact = !c.isPlain
			plan, err := log.PlanRepair(t.Context(), o, log.RepairOptions{})
			d.ok(err)
			if (report.Damage > 0) != c.wantsDamage || (len(plan.Steps) > 0) != c.wantsDamage {
				t.Errorf("Verify finds %+v, and a repair plans %+v", report.Findings, plan.Steps)
			}
			for range 2 {
				l, err = log.Open(o.Dir, o)
				if c.wantsDamage && errors.Is(err, log.ErrCorrupt) {
					continue
				}
				d.ok(err)
				if end := l.Frontiers().LogEnd; c.wantsDamage || end != slices.Max(c.offsets)+1 {
					t.Errorf("the log opens, and ends at %d", end)
				}
				d.ok(l.Abandon())
				d.wantOffsets(c.offsets...)
			}
		})
	}
}
