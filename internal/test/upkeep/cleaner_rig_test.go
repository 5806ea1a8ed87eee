package upkeep

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

var tp = oncelog.TopicPartition{Topic: "t"}

// record is a record as a reader sees it. The value "" is null.
type record struct {
	offset, time       int64
	key, value, header string
}

// rig is a store with one compacted partition, and a model of what was written to it.
type rig struct {
	*oncelog.Store
	t       *testing.T
	mem     *vfs.Mem
	options oncelog.Options
	now     atomic.Int64 // ms
	codec   batch.Codec

	sequences map[int64]int32
	pending   map[int64][]record // of ongoing transactions
	committed []record

	mu     sync.Mutex
	events []oncelog.Event
}

// newRig opens a store. change may alter its options; it is called with a rig that has mem.
func newRig(t *testing.T, c oncelog.TopicConfig, change func(*rig)) *rig {
	r := &rig{t: t, mem: vfs.NewMem(), sequences: map[int64]int32{}, pending: map[int64][]record{}}
	r.now.Store(1_700_000_000_000)
	r.options = oncelog.Options{FS: r.mem, JournalBytes: 4 << 20, MemoryBytes: 2 << 20, Now: func() time.Time { return time.UnixMilli(r.now.Load()) },
		Compaction: oncelog.CompactionOptions{Interval: time.Hour, BytesPerSecond: -1}}
	r.options.Events = func(e oncelog.Event) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.events = append(r.events, e)
	}
	if change != nil {
		change(r)
	}
	r.open()
	t.Cleanup(func() { _ = r.Close(context.Background()) })
	if c.Cleanup == 0 {
		c.Cleanup = oncelog.CleanupCompact
	}
	must(t, r.CreateTopic(t.Context(), tp.Topic, c))
	return r
}

func direct(r *rig) { r.options.Direct, r.options.JournalBytes, r.options.MemoryBytes = true, 0, 0 }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *rig) open() {
	r.t.Helper()
	var err error
	r.Store, err = oncelog.Open("d", r.options)
	must(r.t, err)
}

func (r *rig) restart() {
	r.t.Helper()
	must(r.t, r.Close(r.t.Context()))
	r.open()
}

func (r *rig) log() *log.Log {
	r.t.Helper()
	l, err := owner.Inside(r.Store).Log(tp)
	must(r.t, err)
	return l
}

func (r *rig) roll() { must(r.t, r.log().Roll()) }

// reported returns the events of a kind.
func (r *rig) reported(kind oncelog.EventKind) []oncelog.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.events), func(e oncelog.Event) bool { return e.Kind != kind })
}

// Producers from transactional on write transactions, and plain has no id.
const (
	plain         = batch.None
	transactional = 100
)

// write appends one batch of records "key=value", or "key" for a tombstone, and returns it.
func (r *rig) write(producer int64, records ...string) batch.Batch {
	r.t.Helper()
	o := batch.BuilderOptions{Producer: batch.NoProducer, BaseSequence: batch.None, Codec: r.codec, BaseOffset: r.log().Frontiers().LogEnd}
	if producer != plain {
		o.Producer, o.BaseSequence, o.Transactional = batch.Producer{ID: producer}, r.sequences[producer], producer >= transactional
		r.sequences[producer] += int32(len(records))
	}
	var b batch.Builder
	b.Reset(nil, o)
	for i, text := range records {
		e := record{offset: o.BaseOffset + int64(i), time: r.now.Load() - int64(i*37%100), header: fmt.Sprint("h", i)}
		var value []byte
		if e.key, e.value, _ = strings.Cut(text, "="); e.value != "" {
			value = []byte(e.value)
		}
		b.Add(e.time, []byte(e.key), value, batch.RecordHeader{Key: e.header})
		if o.Transactional {
			r.pending[producer] = append(r.pending[producer], e)
		} else {
			r.committed = append(r.committed, e)
		}
	}
	raw, err := b.Finish()
	must(r.t, err)
	r.append(raw)
	return raw
}

func (r *rig) append(raw []byte) {
	r.t.Helper()
	_, err := r.log().AppendReplica(r.t.Context(), raw, log.ReplicaOptions{})
	must(r.t, err)
}

// end appends the marker of a transaction.
func (r *rig) end(producer int64, commit bool) {
	r.t.Helper()
	b := batch.Batch(batch.AppendMarker(nil, batch.Marker{Producer: batch.Producer{ID: producer}, Commit: commit, Timestamp: r.now.Load()}))
	b.Stamp(r.log().Frontiers().LogEnd, 0)
	r.append(b)
	if commit {
		r.committed = append(r.committed, r.pending[producer]...)
		slices.SortFunc(r.committed, func(a, b record) int { return int(a.offset - b.offset) })
	}
	delete(r.pending, producer)
}

// fill writes batches of all kinds over so many keys, and ends all transactions.
func (r *rig) fill(random *rand.Rand, batches, keys int) {
	for range batches {
		producer := []int64{plain, 1, 2, transactional, transactional + 1}[random.IntN(5)]
		records := make([]string, 1+random.IntN(5))
		for i := range records {
			if records[i] = fmt.Sprint("key", random.IntN(keys)); random.IntN(6) > 0 {
				records[i] += fmt.Sprint("=", random.Int64())
			}
		}
		if r.write(producer, records...); producer >= transactional && random.IntN(2) == 0 {
			r.end(producer, random.IntN(3) > 0)
		}
	}
	for _, producer := range []int64{transactional, transactional + 1} {
		if len(r.pending[producer]) > 0 {
			r.end(producer, producer == transactional)
		}
	}
}

// compact cleans everything that was written.
func (r *rig) compact() oncelog.CompactResult {
	r.t.Helper()
	res, err := r.Compact(r.t.Context(), tp, oncelog.CompactOptions{Active: true})
	must(r.t, err)
	return res
}

func (r *rig) status() oncelog.CompactionStatus {
	r.t.Helper()
	s, err := r.Compaction(tp)
	must(r.t, err)
	return s
}

// newest returns the last record of each key, in order.
func newest(records []record, tombstones bool) (kept []record) {
	last := map[string]int64{}
	for _, e := range records {
		last[e.key] = e.offset
	}
	for _, e := range records {
		if last[e.key] == e.offset && (tombstones || e.value != "") {
			kept = append(kept, e)
		}
	}
	return kept
}

func read(ctx context.Context, s *oncelog.Store, i oncelog.Isolation) (all []record, err error) {
	reader, err := s.NewReader(oncelog.ReaderOptions{Topic: tp.Topic, Isolation: i, BytesMax: 700})
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	for e, err := range reader.Records(ctx) {
		if err != nil {
			return all, err
		}
		got := record{offset: e.Offset, time: e.Timestamp, key: string(e.Key), value: string(e.Value)}
		for key := range e.Headers.All() {
			got.header += string(key)
		}
		all = append(all, got)
	}
	return all, nil
}

// expect compares what readers of both isolation levels see.
func (r *rig) expect(want []record) {
	r.t.Helper()
	for _, i := range []oncelog.Isolation{oncelog.ReadCommitted, oncelog.ReadUncommitted} {
		got, err := read(r.t.Context(), r.Store, i)
		if must(r.t, err); !slices.Equal(got, want) {
			r.t.Fatalf("%v shows\n%v, want\n%v", i, got, want)
		}
	}
	must(r.t, r.log().Check(r.t.Context()))
}

// consistent returns an error unless got are committed records that give the same table as all of them.
func consistent(got, committed []record) error {
	for _, e := range got {
		if i, found := slices.BinarySearchFunc(committed, e, func(a, b record) int { return int(a.offset - b.offset) }); !found || committed[i] != e {
			return fmt.Errorf("%v was not committed", e)
		}
	}
	if got, want := newest(got, false), newest(committed, false); !slices.Equal(got, want) {
		return fmt.Errorf("the table is\n%v, want\n%v", got, want)
	}
	return nil
}

// check returns an error unless the store has the table of the model.
func (r *rig) check(s *oncelog.Store) error {
	got, err := read(r.t.Context(), s, oncelog.ReadCommitted)
	if err != nil {
		return err
	}
	return consistent(got, r.committed)
}

// batches returns the stored batches.
func (r *rig) batches() (all []batch.Batch) {
	r.t.Helper()
	l := r.log()
	for offset := l.Frontiers().LogStart; offset < l.Frontiers().LogEnd; offset = all[len(all)-1].NextOffset() {
		f, err := l.Read(offset, log.ReadOptions{})
		must(r.t, err)
		for b := range f.Batches() {
			all = append(all, slices.Clone(b))
		}
		f.Close()
	}
	return all
}

// files returns the names in the directory of the partition that end with a suffix.
func files(t *testing.T, fsys vfs.FS, suffixes ...string) (names []string) {
	entries, err := fsys.ReadDir("d/t-0")
	must(t, err)
	for _, e := range entries {
		if slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(e.Name(), s) }) {
			names = append(names, "d/t-0/"+e.Name())
		}
	}
	return names
}

// verify returns an error for the first damage or warning in a directory.
func verify(ctx context.Context, fsys vfs.FS, dir string) (err error) {
	found := func(_ string, f storage.Finding) {
		if f.Severity > storage.SeverityNote && err == nil {
			err = fmt.Errorf("verify: %v", f)
		}
	}
	v := fsck.Verifier{FS: fsys, Dir: dir, Found: found, Unreadable: func(_ string, e error) { err = e }}
	v.ReadRoot()
	report, e := v.Partition(ctx, dir+"/t-0", tp, nil)
	if e != nil {
		return e
	}
	for _, f := range report.Findings {
		found("", f)
	}
	return err
}
