package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

var ctx = context.Background()

const at0 = 1_700_000_000_000 // ms

// bed is a store with logs in memory and its own clock.
type bed struct {
	t    testing.TB
	fs   *vfs.Mem
	o    Options
	lo   log.Options // of every log
	n    int
	logs []*log.Log
	s    *Store

	checked func(*Commit) error // answers CheckOffset; nil: all partitions exist

	mu     sync.Mutex
	now    time.Time
	broken error    // that Partition answers
	stale  *log.Log // that it answers once more
}

func newBed(t testing.TB, n int, lo log.Options) *bed {
	t.Helper()
	b := &bed{t: t, fs: vfs.NewMem(), lo: lo, n: n, now: time.UnixMilli(at0)}
	if b.lo.Config.Durability == log.DurabilityDefault {
		b.lo.Config.Durability = log.DurabilityOS
	}
	b.lo.Config.Compact = true
	for i := range n {
		b.logs = append(b.logs, b.openLog(i))
	}
	b.s = b.store()
	return b
}

func (b *bed) store() *Store {
	o := b.o
	o.Now = b.clock
	o.Retention = cmp.Or(o.Retention, KafkaRetention)
	return New(o, b)
}

func (b *bed) clock() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.now
}

func (b *bed) pass(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.now = b.now.Add(d)
}

func (b *bed) openLog(i int) *log.Log {
	b.t.Helper()
	return b.openLogOn(i, b.fs)
}

func (b *bed) openLogOn(i int, fsys vfs.FS) *log.Log {
	b.t.Helper()
	o := b.lo
	o.FS, o.Partition, o.Now = fsys, topic.Partition{Topic: topic.ConsumerOffsets, Index: int32(i)}, b.clock
	o.Dir = o.Partition.String()
	if err := fsys.Mkdir(o.Dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		b.t.Fatal(err)
	}
	if err := fsys.SyncDir("."); err != nil {
		b.t.Fatal(err)
	}
	l, err := owner.Inside(&o).Load()
	if err == nil && !o.ReadOnly {
		_, err = owner.Inside(l).Recover(ctx)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { l.Abandon() })
	return l
}

// reopen opens a log again without closing it first.
func (b *bed) reopen(i int) {
	b.t.Helper()
	b.mu.Lock()
	old := b.logs[i]
	b.mu.Unlock()
	old.Abandon()
	l := b.openLog(i)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.logs[i] = l
}

func (b *bed) PartitionOf(group string) (topic.Partition, error) {
	if b.n == 0 {
		return topic.Partition{}, topic.ErrUnknownPartition
	}
	return topic.Partition{Topic: topic.ConsumerOffsets, Index: int32(statetopic.PartitionOf(group, b.n))}, nil
}

func (b *bed) Nth(n int) (topic.Partition, bool) {
	return topic.Partition{Topic: topic.ConsumerOffsets, Index: int32(n)}, n < b.n
}

func (b *bed) Complete() error { return nil }

func (b *bed) CheckOffset(c *Commit) error {
	if b.checked == nil {
		return nil
	}
	return b.checked(c)
}

func (b *bed) Partition(tp topic.Partition) (*log.Log, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if l := b.stale; l != nil {
		b.stale = nil
		return l, nil
	}
	return b.logs[tp.Index], b.broken
}

// of returns the log of a group.
func (b *bed) of(group string) *log.Log {
	l, err := b.Partition(must(b.PartitionOf(group)))
	if err != nil {
		b.t.Fatal(err)
	}
	return l
}

func part(index int32) topic.Partition { return topic.Partition{Topic: "t", Index: index} }

func at(index int32, offset int64) Commit {
	return Commit{Partition: part(index), Offset: offset, LeaderEpoch: batch.None}
}

func (b *bed) commit(group string, commits ...Commit) Published {
	b.t.Helper()
	p, err := b.s.Commit(ctx, group, commits, log.AppendOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	return p
}

func producer(id int64) batch.Producer { return batch.Producer{ID: id} }

// stage commits offsets in the transaction of a producer.
func (b *bed) stage(group string, id int64, commits ...Commit) Published {
	b.t.Helper()
	guard, _, err := b.of(group).Guard(producer(id), batch.None, false)
	if err != nil {
		b.t.Fatal(err)
	}
	p, err := b.s.CommitTransactional(ctx, group, producer(id), commits, log.AppendOptions{Guard: guard})
	if err != nil {
		b.t.Fatal(err)
	}
	return p
}

// end writes the marker of a producer.
func (b *bed) end(group string, id int64, commit bool) {
	b.t.Helper()
	m := batch.Marker{Producer: producer(id), Commit: commit, Timestamp: at0}
	if _, err := b.of(group).AppendMarker(ctx, m, log.MarkerOptions{}); err != nil {
		b.t.Fatal(err)
	}
}

// offset returns the committed offset for a partition of topic t, or -2 if it is unstable.
func (b *bed) offset(group string, index int32, stable bool) int64 {
	b.t.Helper()
	all, err := b.s.Fetch(ctx, nil, group, []topic.Partition{part(index)}, FetchOptions{RequireStable: stable})
	if err != nil {
		b.t.Fatal(err)
	}
	return number(b.t, all[0])
}

const unstableNumber = -2

func number(t testing.TB, c Committed) int64 {
	t.Helper()
	if c.Err == nil {
		return c.Offset
	}
	if !errors.Is(c.Err, ErrUnstable) || c.Offset != -1 || c.LeaderEpoch != -1 || c.Metadata != "" {
		t.Fatalf("got %+v, want an unstable one to say none", c)
	}
	return unstableNumber
}

// want checks the offset of one partition, with and without RequireStable.
func (b *bed) want(group string, index int32, offset, stable int64) {
	b.t.Helper()
	if got := b.offset(group, index, false); got != offset {
		b.t.Errorf("%s %d: committed %d, want %d", group, index, got, offset)
	}
	if got := b.offset(group, index, true); got != stable {
		b.t.Errorf("%s %d: stable %d, want %d", group, index, got, stable)
	}
	b.same()
}

// same compares the tables of the store with those of a new one that reads the same logs.
func (b *bed) same() {
	b.t.Helper()
	if err := b.s.CatchUp(ctx); err != nil {
		b.t.Fatal(err)
	}
	anew := b.store()
	if err := anew.CatchUp(ctx); err != nil {
		b.t.Fatal(err)
	}
	for i := range b.n {
		if live, replayed := b.s.at(i).table.text(), anew.at(i).table.text(); live != replayed {
			b.t.Fatalf("partition %d: live\n%sreplayed\n%s", i, live, replayed)
		}
		b.s.at(i).table.check(b.t)
		if table := &b.s.at(i).table; table.size != table.sizeAnew() {
			b.t.Fatalf("partition %d: the size is %+v, want %+v", i, table.size, table.sizeAnew())
		}
	}
	b.sameScanned()
}

// sizeAnew counts the size of a table.
func (t *table) sizeAnew() (s size) {
	for name, g := range t.groups {
		s.names += len(name)
		for id, r := range g.records.current {
			s.keys, s.values = s.keys+len(name), s.values+len(id.rest)+len(r.value)
		}
		for _, of := range g.topics {
			for _, e := range of.entries {
				s.keys, s.values = s.keys+len(name)+len(of.name), s.values+len(e.committed.metadata)
				for p := e.pending; p != nil; p = p.next {
					s.values += len(p.metadata)
					s.pendingValues += len(p.metadata)
				}
			}
		}
	}
	return s
}

// text returns all that a table has, in a comparable form.
func (t *table) text() string {
	var lines []string
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	for name, g := range t.groups {
		r := g.records
		add("%q transactions=%d classic=%+v records=%v members=%v", name, g.transactions, r.classic != nil, len(r.current), r.members)
		if r.classic != nil {
			add("%q %+v", name, *r.classic)
		}
		for _, of := range g.topics {
			for _, e := range of.entries {
				add("%q %s-%d committed %+v", name, of.name, e.partition, e.committed)
				for p := e.pending; p != nil; p = p.next {
					add("%q %s-%d pending %d %+v", name, of.name, e.partition, p.of.producer, p.value)
				}
			}
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n") + "\n"
}

// check checks the counts and links of a table.
func (f *table) check(t testing.TB) {
	t.Helper()
	offsets, pending, groups := 0, 0, map[*groupState]int{}
	for id, o := range f.transactions {
		if o.producer != id {
			t.Errorf("transaction of %d is filed under %d", o.producer, id)
		}
		for i, p := range o.list {
			if p.of != o || p.at != i || p.entry.pendingOf(o) != p {
				t.Errorf("pending offset %d of %d is not in its place", i, id)
			}
		}
		pending += len(o.list)
		for g := range o.groups {
			groups[g]++
		}
	}
	staged := 0
	for name, g := range f.groups {
		if !g.isKnown() || g.name != name || g.transactions != groups[g] {
			t.Errorf("group %q: %+v, open in %d", name, g, groups[g])
		}
		for _, u := range g.topics {
			topic := u.name
			if len(u.entries) == 0 || g.topic(topic) != u || u.group != g {
				t.Errorf("group %q: topic %q is not in its place, or empty", name, topic)
			}
			if !slices.IsSortedFunc(u.entries, func(a, b *entry) int { return int(a.partition) - int(b.partition) }) {
				t.Errorf("group %q: partitions of %q are not sorted", name, topic)
			}
			for _, e := range u.entries {
				if !e.isLive() || e.topic != u {
					t.Errorf("group %q: %s-%d is not live, or not in its place", name, topic, e.partition)
				}
				if e.isCommitted() {
					offsets++
				}
				for p := e.pending; p != nil; p = p.next {
					staged++
				}
			}
		}
	}
	if offsets != f.offsets || pending != f.pending || staged != f.pending {
		t.Errorf("counted %d offsets and %d, %d pending ones; the table has %d and %d", offsets, pending, staged, f.offsets, f.pending)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// CatchUp reads all partitions up to their high watermarks, so that the next call need not.
// The error joins those of all partitions that cannot be read.
func (s *Store) CatchUp(ctx context.Context) error {
	var all error
	for p := range s.present() {
		_, err := s.follow(ctx, p)
		if err == nil {
			p.mu.Unlock()
		}
		all = errors.Join(all, err)
	}
	return all
}
