package manager_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

func TestUpload_ReleasesLocalSegments(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	s.fill(10*perSegment + 1)
	if m := s.Metrics().Tier; m.BacklogSegments != 10 || m.Segments != 0 {
		t.Fatalf("before the upload: %+v", m)
	}
	s.sync()
	for _, s := range []*store{s.on(s.fs().CrashClone(oncelog.CrashOptions{})), s.restart()} {
		m, p := s.Metrics().Tier, s.partition().Tier()
		if m.Segments != 10 || m.BacklogBytes != 0 || m.Err != nil || p.End != 30 || p.LocalStart != 30 || len(w.objects()) != 20 {
			t.Fatalf("after the upload: %+v, %+v, %d objects", m, p, len(w.objects()))
		}
		s.has(0)
	}
}

func TestUpload_IdleStorePutsNothing(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	s.fill(10)
	w.settle(s)
	before := s.bucket.Counts()
	w.settle(s)
	if after := s.bucket.Counts(); after.Puts != before.Puts || after.Deletes != before.Deletes {
		t.Errorf("the requests went from %+v to %+v", before, after)
	}
}

func TestUpload_StoreWithoutBucketIsUnchanged(t *testing.T) {
	w := newWorld(t)
	s := w.open("data", oncelog.Options{FS: oncelog.NewMemFS(), Manual: true}, nil)
	if err := s.CreateTopic(t.Context(), events.Topic, tiered); !errors.Is(err, oncelog.ErrInvalidConfig) {
		t.Errorf("a tiered topic without a bucket: %v", err)
	}
	if err := s.CreateTopic(t.Context(), "__oncelog_tier", oncelog.TopicConfig{}); !errors.Is(err, oncelog.ErrInternalTopic) {
		t.Errorf("creating the state topic: %v", err)
	}
	if err := owner.Inside(s.Store).CreateStateTopic(t.Context(), "__oncelog_tier"); !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("asking for the state topic: %v", err)
	}
	check(t, s.CreateTopic(t.Context(), "plain", oncelog.TopicConfig{}))
	s.sync()
	if len(s.Topics()) != 1 || s.Metrics().Tier != (oncelog.TierMetrics{}) || !strings.Contains(s.file("oncelog.manifest"), `"version": 1`) {
		t.Errorf("topics %v, metrics %+v, manifest %s", s.Topics(), s.Metrics().Tier, s.file("oncelog.manifest"))
	}
	if manifest := w.create().file("oncelog.manifest"); !strings.Contains(manifest, `"version": 3`) {
		t.Errorf("earlier releases would open %s", manifest)
	}
}

// The marker of the aborted transaction is many segments after its first record.
func TestUpload_WaitsForTransactions(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	s := w.create()
	s.fill(perSegment)
	producer, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "id"})
	check(t, err)
	tx, err := producer.Begin(ctx)
	check(t, err)
	_, err = tx.SendTo(ctx, events, oncelog.Message{Value: []byte(strings.Repeat("aborted", 30))})
	check(t, errors.Join(err, producer.Flush(ctx)))
	s.fill(5 * perSegment)
	s.sync()
	if p := s.partition().Tier(); p.End != perSegment {
		t.Fatalf("the bucket has the offsets up to %d, and a transaction is ongoing from %d on", p.End, perSegment)
	}
	check(t, tx.Abort(ctx))
	s.fill(2 * perSegment)
	s = s.restart()
	s.sync()
	reader, err := s.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{events}, Isolation: oncelog.ReadCommitted})
	check(t, err)
	defer reader.Close()
	var got []string
	for r, err := range reader.Records(ctx) {
		check(t, err)
		got = append(got, string(r.Value))
	}
	if p := s.partition().Tier(); !slices.Equal(got, s.values) || p.LocalStart < 7*perSegment {
		t.Errorf("got %.8q, want %.8q; %+v", got, s.values, p)
	}
}

// The power fails before each write of a round. The next round must leave all records readable, and no orphan.
func TestUpload_PowerLossAtEveryStep(t *testing.T) {
	sample.Slow(t)
	for _, c := range []struct {
		durability oncelog.Durability
		direct     bool
	}{{oncelog.DurabilityOS, true}, {oncelog.DurabilityOS, false}, {oncelog.DurabilityFsync, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			w, mem, r := newWorld(t), vfs.NewMem(), rand.New(rand.NewPCG(1, 2))
			faults := faultfs.New(mem, faultfs.Plan{})
			o := w.options(faults)
			if o.Durability, o.Direct = c.durability, c.direct; !c.direct {
				o.JournalBytes, o.TailBytes, o.MemoryBytes = 256<<10, 256<<10, 2<<20
			}
			s := w.createWith("data", o)
			s.fill(2*perSegment + 1)
			type crash struct {
				disk   *vfs.Mem
				bucket *membucket.Bucket
			}
			var crashes []crash
			faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Kind != faultfs.Read && op.Kind != faultfs.Stat && op.Kind != faultfs.Close && op.Kind != faultfs.ReadDir {
					lost := vfs.CrashOptions{Rand: r, KeepUnsynced: float64(len(crashes)%3) / 2}
					crashes = append(crashes, crash{mem.CrashClone(lost), w.bucket.Clone()})
				}
				return nil
			}})
			s.sync()
			faults.SetPlan(faultfs.Plan{})
			crashes = append(crashes, crash{mem.CrashClone(vfs.CrashOptions{}), w.bucket})
			for _, c := range crashes {
				w.bucket = c.bucket
				w.bucket.SetClock(w.time)
				after := s.on(c.disk)
				f, err := after.partition().Offsets()
				check(t, err)
				if len(w.objects()) > 0 && f.LogEnd != int64(len(s.values)) {
					t.Fatalf("the log ends at %d, although segments were uploaded", f.LogEnd)
				}
				after.values = after.values[:f.LogEnd]
				after.has(0)
				w.settle(after)
				after.has(0)
				if m := after.Metrics().Tier; len(w.objects()) != 2*m.Segments || m.OtherStores > 0 || m.BacklogBytes > 0 {
					t.Fatalf("%+v, and the objects %q", m, w.objects())
				}
				after.close()
			}
		})
	}
}

func TestUpload_FaultsKeepLocalSegments(t *testing.T) {
	for name, faults := range map[string]func(membucket.Request) membucket.Fault{
		"put fails":        failing(membucket.OpPut, "/segments/", membucket.Fault{Err: membucket.ErrInjected}),
		"response is lost": failing(membucket.OpPut, ".index", membucket.Fault{Err: membucket.ErrInjected, Applied: true}),
		"data is changed":  failing(membucket.OpPut, ".log", membucket.Fault{Flip: true}),
		"data is cut":      failing(membucket.OpPut, ".log", membucket.Fault{Cut: true}),
		"index is changed": failing(membucket.OpPut, ".index", membucket.Fault{Flip: true}),
		"get fails":        failing(membucket.OpGet, "/segments/", membucket.Fault{Err: membucket.ErrInjected}),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			s := w.create()
			s.bucket.SetFaults(faults)
			for range 3 {
				s.fill(2 * perSegment)
				if err := s.SyncTier(t.Context()); err == nil {
					t.Fatal("the upload has succeeded")
				}
			}
			if m, p := s.Metrics().Tier, s.partition().Tier(); m.Err == nil || m.ErrSince.IsZero() || m.BacklogSegments != 5 || p.LocalStart != 0 {
				t.Fatalf("%+v, %+v", m, p)
			}
			s.bucket.SetFaults(nil)
			w.settle(s)
			s.has(0)
			if m := s.Metrics().Tier; m.Err != nil || len(w.objects()) != 10 || s.count(oncelog.EventTierFailed) != 1 || s.count(oncelog.EventTierRecovered) != 1 {
				t.Errorf("%+v, the objects %q, the events %v", m, w.objects(), *s.events)
			}
		})
	}
}

func TestRelease_UploadsMissingObjectAgain(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	check(t, s.change(func(c *oncelog.TopicConfig) { c.LocalRetentionBytes = 0 }))
	s.fill(4*perSegment + 1)
	s.sync()
	w.bucket.Remove(w.objects()[3])
	check(t, s.change(func(c *oncelog.TopicConfig) { c.LocalRetentionBytes = 1 }))
	s.sync()
	if p := s.partition().Tier(); p.LocalStart != 4*perSegment || s.count(oncelog.EventTierDropped) != 1 || s.Metrics().Tier.Uploads != 5 {
		t.Fatalf("the second segment is missing in the bucket: %+v, %v", p, *s.events)
	}
	w.settle(s)
	s.has(0)
	if p := s.partition().Tier(); p.LocalStart != 4*perSegment || len(w.objects()) != 8 {
		t.Errorf("%+v, the objects %q", p, w.objects())
	}
}

func TestRelease_ByAgeSealsActiveSegment(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	check(t, s.change(func(c *oncelog.TopicConfig) { c.LocalRetentionBytes, c.LocalRetentionAge = 0, 10*time.Second }))
	s.fill(perSegment + 1)
	s.sync()
	if p := s.partition().Tier(); p.End != perSegment || p.LocalStart != 0 {
		t.Fatalf("young records: %+v", p)
	}
	w.pass(11 * time.Second)
	s.sync()
	if p := s.partition().Tier(); p.End != perSegment+1 || p.LocalStart != p.End {
		t.Fatalf("old records: %+v", p)
	}
	s = s.restart()
	s.fill(1)
	s.has(0)
}

// The bucket was down until the disk was full. Uploads must make room.
func TestRelease_OnFullDisk(t *testing.T) {
	w := newWorld(t)
	o := w.options(oncelog.NewMemFS())
	o.Direct, o.JournalBytes, o.MemoryBytes = false, 256<<10, 2<<20
	s := w.createWith("data", o)
	check(t, s.change(func(c *oncelog.TopicConfig) { c.SegmentBytes = 16 << 10 }))
	s.fill(1)
	s.fs().SetCapacity(s.fs().Used() + 256<<10)
	for s.add() == nil {
	}
	if err := s.add(); !errors.Is(err, oncelog.ErrNoSpace) {
		t.Fatal(err)
	}
	s = s.on(s.fs().KillClone())
	_ = s.SyncTier(context.Background()) // some of the work may find no room yet
	s.sync()
	s.fill(200)
	s.has(0)
}
