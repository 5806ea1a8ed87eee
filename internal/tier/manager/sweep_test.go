package manager_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

func TestSweep_ReportsMissingObject(t *testing.T) {
	for name, lose := range map[string]func(b *membucket.Bucket, segment string){
		"data":  func(b *membucket.Bucket, segment string) { b.Remove(segment + ".log") },
		"index": func(b *membucket.Bucket, segment string) { b.Remove(segment + ".index") },
		"size":  func(b *membucket.Bucket, segment string) { b.Set(segment+".log", []byte("short")) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			s := w.used(w.create()).restart()
			if m := s.Metrics().Tier; !m.Compared.IsZero() {
				t.Errorf("before the first listing: %+v", m)
			}
			segment := strings.TrimSuffix(w.objects()[5], ".log") // the newest
			lose(w.bucket, segment)
			s.fill(2 * perSegment)
			s.sync()
			i := slices.IndexFunc(*s.events, func(e oncelog.Event) bool { return e.Kind == oncelog.EventTierMissing })
			if m := s.Metrics().Tier; m.MissingSegments != 1 || i < 0 || !strings.Contains((*s.events)[i].String(), segment) || (*s.events)[i].Partition != events {
				t.Fatalf("%+v, the events %v", m, *s.events)
			}
			if at, err := s.read(0); at != 2*perSegment || !errors.Is(err, oncelog.ErrCorrupt) || s.partition().Tier().LocalStart != 5*perSegment {
				t.Errorf("reading ends at offset %d with %v; %+v", at, err, s.partition().Tier())
			}
			s.deleteBelow(3 * perSegment)
			if s.sync(); s.Metrics().Tier.MissingSegments > 0 {
				t.Error("the segment is missing after its records were deleted")
			}
		})
	}
}

func TestSweep_RunsAfterStartupAndEveryDay(t *testing.T) {
	inBackground(t, func(o *oncelog.TierOptions) { o.Interval = time.Minute; o.DeleteDelay = time.Hour }, func(w *world, s *store) {
		w.used(s).close()
		objects := w.objects()
		content, _ := w.bucket.Content(objects[1])
		missingAfter := func(d time.Duration, want int) {
			w.t.Helper()
			if time.Sleep(d); s.Metrics().Tier.MissingSegments != want {
				w.t.Fatalf("want %d missing segments: %+v", want, s.Metrics().Tier)
			}
		}
		w.bucket.Remove(objects[1])
		s = s.on(s.fs())
		missingAfter(time.Second, 1)
		w.bucket.Set(objects[1], content)
		missingAfter(2*time.Minute, 0)
		w.bucket.Remove(objects[3])
		missingAfter(time.Hour, 1)
	})
}

// Only the lost segment is uploaded again, long before local retention looks at it.
func TestSweep_UploadsMissingObjectAgain(t *testing.T) {
	for _, start := range []int64{0, perSegment + 1} {
		w := newWorld(t)
		s := w.used(w.create().keepLocal())
		objects := w.objects()
		w.bucket.Remove(objects[3])
		s.deleteBelow(start)
		w.settle(s)
		w.keeps(objects[4:])
		if m := s.Metrics().Tier; m.MissingSegments+m.UnusedSegments > 0 || m.Uploads != 4 || len(w.objects()) != 2*m.Segments {
			t.Fatalf("%+v, the objects %q", m, w.objects())
		}
		s.releaseAll()
		s.sync()
		s.restart().has(start)
	}
}

// The object is away, and a repair has put an empty batch in the place of one of its records on the disk.
func TestSweep_UploadsNoFillerForMissingObject(t *testing.T) {
	for _, start := range []int64{0, perSegment + 1} {
		w := newWorld(t)
		s := w.used(w.create().keepLocal())
		s.deleteBelow(start)
		s.close()
		name, object := fmt.Sprintf("events-0/%020d.log", perSegment), w.objects()[3]
		content := []byte(s.file(name))
		content[len(content)-20] ^= 0xff
		check(t, vfs.Replace(s.fs(), "data/"+name, content))
		s.repair()
		content, _ = w.bucket.Content(object)
		w.bucket.Remove(object)

		s = s.on(s.fs())
		s.releaseAll()
		if s.linger(); s.Metrics().Tier.Uploads > 0 || s.Metrics().Tier.MissingSegments != 1 {
			t.Fatalf("from %d on: %+v", start, s.Metrics().Tier)
		}
		w.bucket.Set(object, content)
		s.sync()
		s.has(start)
	}
}

// A repair has filled a segment before its upload. Then the operator finds a good copy.
func TestRelease_UploadsRecordsThatWerePutBack(t *testing.T) {
	w := newWorld(t)
	s := w.create().keepLocal()
	s.fill(3*perSegment + 1)
	s.close()
	name := fmt.Sprintf("events-0/%020d.log", perSegment)
	good := []byte(s.file(name))
	bad := slices.Clone(good)
	bad[len(bad)/2] ^= 0xff
	check(t, vfs.Replace(s.fs(), "data/"+name, bad))
	s.repair()
	s = s.on(s.fs())
	s.sync()
	s.close()
	check(t, vfs.Replace(s.fs(), "data/"+name, good))

	s = s.on(s.fs())
	s.releaseAll()
	w.settle(s)
	if s.has(0); s.partition().Tier().LocalStart != 3*perSegment || len(w.objects()) != 6 {
		t.Errorf("%+v, the objects %q", s.partition().Tier(), w.objects())
	}
}

// The table has lost a record in its middle, and the disk still has the offsets.
func TestRelease_ClosesGapOfTable(t *testing.T) {
	w := newWorld(t)
	s := w.used(w.create().keepLocal())
	objects := w.objects()
	n, _ := tier.ParseObject(objects[2])
	check(t, s.table().Write(t.Context(), w.time().UnixMilli(), tier.Deleted(n)))
	w.settle(s)
	w.keeps(objects)
	s.releaseAll()
	w.settle(s)
	w.keeps(slices.Delete(objects, 2, 4))
	if s.has(0); s.partition().Tier().LocalStart != 3*perSegment || len(w.objects()) != 6 {
		t.Errorf("%+v, the objects %q", s.partition().Tier(), w.objects())
	}
}

// withBadTopic returns a store whose topic "bad" comes before events, and has segments in the bucket and on the disk.
func withBadTopic(s *store) (segments string) {
	t, bad := s.w.t, oncelog.TopicPartition{Topic: "bad"}
	config := tiered
	config.LocalRetentionBytes = 0
	check(t, s.CreateTopic(t.Context(), bad.Topic, config))
	for range 4 * perSegment {
		check(t, s.addTo(bad, s.w.time()))
	}
	s.sync()
	info, err := s.Topic(bad.Topic)
	check(t, err)
	return "/segments/" + info.ID.String() + "/"
}

func TestPartitions_OneBadObjectStopsNoOther(t *testing.T) {
	faults := map[string]membucket.Fault{"archived": {Err: membucket.ErrInjected}, "denied": {Err: bucket.ErrDenied}, "throttled": {Err: bucket.ErrThrottled}}
	for _, op := range []membucket.Op{membucket.OpGet, membucket.OpPut, membucket.OpDelete} {
		for name, fault := range faults {
			t.Run(fmt.Sprint(op, " ", name), func(t *testing.T) {
				w, bad := newWorld(t), oncelog.TopicPartition{Topic: "bad"}
				s := w.create()
				segments := withBadTopic(s)
				s.bucket.SetFaults(failing(op, segments, fault))
				check(t, s.ChangeTopic(t.Context(), bad.Topic, replace.With(tiered)))
				for range perSegment {
					check(t, s.addTo(bad, w.time()))
				}
				p, err := s.Find(bad)
				check(t, err)
				_, err = p.DeleteRecords(t.Context(), perSegment)
				check(t, err)
				s.linger()
				s.fill(4*perSegment + 1)
				_ = s.SyncTier(t.Context())
				s.deleteBelow(2 * perSegment)
				s.linger()
				others := slices.DeleteFunc(w.objects(), func(name string) bool { return strings.Contains(name, segments) })
				if s.partition().Tier().LocalStart != 4*perSegment || len(others) != 4 || !errors.Is(s.Metrics().Tier.Err, fault.Err) {
					t.Fatalf("%+v, %+v, the objects %q", s.partition().Tier(), s.Metrics().Tier, others)
				}
				s.bucket.SetFaults(nil)
				if w.settle(s); p.Tier().LocalStart != 4*perSegment || len(w.objects()) != 10 {
					t.Errorf("afterwards %+v, the objects %q", p.Tier(), w.objects())
				}
			})
		}
	}
}

func TestPartitions_HangingObjectStopsNoOtherRelease(t *testing.T) {
	inBackground(t, nil, func(w *world, s *store) {
		s.bucket.SetFaults(failing(membucket.OpGet, withBadTopic(s), membucket.Fault{Hold: membucket.Forever}))
		check(w.t, s.ChangeTopic(w.t.Context(), "bad", replace.With(tiered)))
		for round := range int64(20) {
			s.fill(perSegment)
			if time.Sleep(10 * time.Second); s.partition().Tier().LocalStart != round*perSegment {
				w.t.Fatalf("round %d: %+v", round, s.partition().Tier())
			}
		}
		if err := s.Metrics().Tier.Err; err == nil || !strings.Contains(err.Error(), "bad-0") {
			w.t.Errorf("the error is %v", err)
		}
	})
}

// More partitions fail than one run tries.
func TestPartitions_ManyBadOnesComeLast(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	config := tiered
	config.Partitions = 20
	check(t, s.CreateTopic(t.Context(), "bad", config))
	for i := range config.Partitions * (perSegment + 1) {
		check(t, s.addTo(oncelog.TopicPartition{Topic: "bad", Index: int32(i / (perSegment + 1))}, w.time()))
	}
	info, err := s.Topic("bad")
	check(t, err)
	s.bucket.SetFaults(failing(membucket.OpPut, info.ID.String(), membucket.Fault{Err: membucket.ErrInjected}))
	s.fill(perSegment + 1)
	before := s.bucket.Counts().Puts
	if s.SyncTier(t.Context()) == nil || s.bucket.Counts().Puts-before > 10 {
		t.Errorf("a failing bucket has got %d puts in one round", s.bucket.Counts().Puts-before)
	}
	if s.linger(); s.partition().Tier().LocalStart != perSegment {
		t.Errorf("%+v", s.partition().Tier())
	}
}

// As in Kafka, only the check of retention seals a segment for its age.
func TestRelease_BackfillSealsOncePerCheck(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	check(t, s.change(func(c *oncelog.TopicConfig) {
		c.SegmentBytes, c.LocalRetentionBytes, c.LocalRetentionAge = 1<<20, 0, time.Hour
	}))
	const checks, perCheck = 4, 10 // by default, retention is checked every five minutes
	for range checks * perCheck {
		check(t, s.addTo(events, w.time().Add(-24*time.Hour)))
		s.sync()
		w.pass(30 * time.Second)
	}
	if got := s.Metrics().Tier.Segments; got != checks {
		t.Errorf("%d segments in %d checks", got, checks)
	}
	if s.sync(); s.partition().Tier().LocalStart != checks*perCheck {
		t.Errorf("after the backfill: %+v", s.partition().Tier())
	}
	s.has(0)
}
