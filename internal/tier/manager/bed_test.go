package manager_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log"
)

// world is a bucket and a clock that several stores share.
type world struct {
	t      *testing.T
	bucket *membucket.Bucket

	mu  sync.Mutex
	now time.Time
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, bucket: membucket.New(), now: time.UnixMilli(1_700_000_000_000)}
	w.bucket.SetClock(w.time)
	w.bucket.SetPageSize(3)
	return w
}

func (w *world) time() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

// delay is the DeleteDelay of the stores. Their clocks take a step of up to a minute for running time.
const delay = 20 * time.Second

func (w *world) pass(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now = w.now.Add(d)
}

// objects returns the names of the objects of segments.
func (w *world) objects() []string {
	return slices.DeleteFunc(w.bucket.Names(), func(name string) bool { _, ok := tier.ParseObject(name); return !ok })
}

// settle lets the stores work until all that may be deleted is gone.
func (w *world) settle(stores ...*store) {
	w.t.Helper()
	for range 4 {
		for _, s := range stores {
			s.sync()
		}
		w.pass(delay + time.Second)
	}
}

var events = oncelog.TopicPartition{Topic: "events"}

// tiered keeps one or two segments on the disk.
var tiered = oncelog.TopicConfig{Tiered: true, LocalRetentionBytes: 1, SegmentBytes: 1024, Cleanup: oncelog.CleanupDelete}

// store is a store without background work, and the values that its partition events must have.
type store struct {
	*oncelog.Store
	w       *world
	options oncelog.Options
	dir     string
	bucket  *membucket.Bucket // its handle
	values  []string          // by offset
	events  *[]oncelog.Event
}

func (w *world) options(fs oncelog.FS) oncelog.Options {
	return oncelog.Options{FS: fs, Manual: true, Now: w.time, Direct: true,
		Tier: oncelog.TierOptions{Bucket: w.bucket.Handle(), DeleteDelay: delay, RestorePointInterval: -1}}
}

// create returns a new store with the topic events.
func (w *world) create() *store { return w.createWith("data", w.options(oncelog.NewMemFS())) }

func (w *world) createWith(dir string, o oncelog.Options) *store {
	w.t.Helper()
	s := w.open(dir, o, nil)
	check(w.t, s.CreateTopic(w.t.Context(), events.Topic, tiered))
	return s
}

func (w *world) open(dir string, o oncelog.Options, values []string) *store {
	w.t.Helper()
	s := &store{w: w, options: o, dir: dir, values: slices.Clone(values), events: new([]oncelog.Event)}
	s.bucket, _ = o.Tier.Bucket.(*membucket.Bucket)
	if o.Manual {
		o.Events = func(e oncelog.Event) { *s.events = append(*s.events, e) }
	}
	var err error
	s.Store, err = oncelog.Open(dir, o)
	check(w.t, err)
	w.t.Cleanup(func() { _ = s.Close(context.Background()) })
	return s
}

func (s *store) fs() *oncelog.MemFS { return s.options.FS.(*oncelog.MemFS) }

// on opens a copy of the store's files with the same options.
func (s *store) on(fs oncelog.FS) *store {
	s.w.t.Helper()
	o := s.options
	o.FS, o.Tier.Bucket = fs, s.w.bucket.Handle()
	return s.w.open(s.dir, o, s.values)
}

func (s *store) close() {
	s.w.t.Helper()
	check(s.w.t, s.Close(s.w.t.Context()))
}

func (s *store) restart() *store {
	s.w.t.Helper()
	s.close()
	return s.on(s.options.FS)
}

func (s *store) sync() {
	s.w.t.Helper()
	check(s.w.t, s.SyncTier(s.w.t.Context()))
}

func (s *store) partition() *oncelog.Partition {
	s.w.t.Helper()
	p, err := s.Find(events)
	check(s.w.t, err)
	return p
}

// table returns a table that follows the state topic of the store.
func (s *store) table() *tier.Table {
	return tier.NewTable(func() (*log.Log, error) { return owner.Inside(s.Store).Log(tier.StatePartition) })
}

func (s *store) start() int64 {
	s.w.t.Helper()
	f, err := s.partition().Offsets()
	check(s.w.t, err)
	return f.LogStart
}

// perSegment is how many records of fill a segment has.
const perSegment = 3

// fill appends records whose values no other call has.
func (s *store) fill(count int) {
	s.w.t.Helper()
	for range count {
		check(s.w.t, s.add())
	}
}

func (s *store) add() error { return s.addTo(events, s.w.time()) }

func (s *store) addTo(tp oncelog.TopicPartition, at time.Time) error {
	value := fmt.Sprintf("%-250v", tier.NewID())
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(at.UnixMilli(), nil, []byte(value))
	raw, err := b.Finish()
	if err == nil {
		_, err = s.Append(s.w.t.Context(), tp, raw, oncelog.AppendOptions{})
	}
	if err == nil && tp == events {
		s.values = append(s.values, value)
	}
	return err
}

// read reads from an offset to the end or the first error, and returns where it has stopped.
func (s *store) read(offset int64) (int64, error) {
	s.w.t.Helper()
	for p := s.partition(); offset < int64(len(s.values)); {
		f, err := p.Read(offset, log.ReadOptions{})
		if err != nil {
			return offset, err
		}
		before := offset
		var records batch.Records
		for b := range f.Batches() {
			for records.Reset(b); records.Next(); offset++ {
				if r := records.Record(); r.Offset != offset || !bytes.Equal(r.Value, []byte(s.values[offset])) {
					s.w.t.Fatalf("offset %d has %.16s, want offset %d with %.16s", r.Offset, r.Value, offset, s.values[offset])
				}
			}
		}
		if f.Close(); offset == before {
			s.w.t.Fatalf("the log ends at offset %d, want %d", offset, len(s.values))
		}
	}
	return offset, nil
}

// has checks that the log starts at an offset, and has all records from there on.
func (s *store) has(start int64) {
	s.w.t.Helper()
	if got := s.start(); got != start {
		s.w.t.Fatalf("the log starts at %d, want %d", got, start)
	}
	_, err := s.read(start)
	check(s.w.t, err)
}

func (s *store) change(do func(*oncelog.TopicConfig)) error {
	return s.ChangeTopic(s.w.t.Context(), events.Topic, func(c *oncelog.TopicConfig) error { do(c); return nil })
}

func (s *store) deleteBelow(offset int64) {
	s.w.t.Helper()
	_, err := s.partition().DeleteRecords(s.w.t.Context(), offset)
	check(s.w.t, err)
}

func (s *store) count(kind oncelog.EventKind) (n int) {
	for _, e := range *s.events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// failing returns faults that fail the requests of a kind whose names contain a text.
func failing(op membucket.Op, text string, f membucket.Fault) func(membucket.Request) membucket.Fault {
	return func(r membucket.Request) membucket.Fault {
		if r.Op == op && strings.Contains(r.Name, text) {
			return f
		}
		return membucket.Fault{}
	}
}
