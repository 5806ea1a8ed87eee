package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// goneBytes returns mapped bytes whose file was cut, like the value of a record of Scan.
func goneBytes(t *testing.T, n int) []byte {
	f, err := os.Create(filepath.Join(t.TempDir(), "empty"))
	succeed(t, err)
	defer f.Close()
	b, err := unix.Mmap(int(f.Fd()), 0, n, unix.PROT_READ, unix.MAP_SHARED)
	succeed(t, err)
	t.Cleanup(func() { succeed(t, unix.Munmap(b)) })
	return b
}

// faults reports whether a fault has ended do, as it ends the function of Scan.
func faults(do func()) (ended bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { ended = recover() != nil }()
	do()
	return false
}

// hasOnly fails unless partition 0 has records with these values.
func hasOnly(t *testing.T, s *oncelog.Store, want ...string) {
	t.Helper()
	r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t"})
	succeed(t, err)
	defer r.Close()
	var got []string
	succeed(t, r.Scan(t.Context(), func(record *oncelog.Record) error {
		got = append(got, string(record.Value))
		return nil
	}))
	if !slices.Equal(got, want) {
		t.Errorf("the partition has %.20q, want %q", got, want)
	}
}

func TestAppendDraft_ValueFaults(t *testing.T) {
	sample.Slow(t)
	for _, o := range []oncelog.Options{{}, {Durability: oncelog.DurabilityOS}, {Direct: true}} {
		for _, size := range []int{10, 5000, 500_000} {
			s := newStore(t, 1, o)
			p, err := s.Find(partition(0))
			succeed(t, err)
			mustAppend(t, s, partition(0), "before")
			d := batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{{Value: []byte("lost")}, {Value: goneBytes(t, size)}}}
			if faults(func() { _, err = p.AppendDraft(t.Context(), &d, oncelog.AppendOptions{}) }) {
				panic("the append has ended with its lock held") // closing the store would hang
			}
			if !errors.Is(err, oncelog.ErrFault) || errors.Is(err, oncelog.ErrOutcomeUnknown) {
				t.Errorf("%d bytes: %v", size, err)
			}
			mustAppend(t, s, partition(0), "after")
			hasOnly(t, s, "before", "after")
		}
	}
}

func TestProducer_ValueFaults(t *testing.T) {
	for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecSnappy} {
		for _, size := range []int{10, 5000} {
			s := newStore(t, 1, oncelog.Options{})
			p, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{Linger: time.Hour, Compression: codec})
			succeed(t, err)
			send := func(value []byte, at int64) {
				_, err := p.SendTo(t.Context(), partition(0), oncelog.Message{Value: value, Timestamp: time.UnixMilli(at)})
				succeed(t, err)
			}
			for _, values := range [][]string{nil, {"first"}, {"second"}} {
				for _, v := range values {
					send([]byte(v), 1)
				}
				if gone := goneBytes(t, size); !faults(func() { send(gone, 2) }) {
					t.Fatal("no fault")
				}
				succeed(t, p.Flush(t.Context()))
			}
			succeed(t, p.Close(t.Context()))
			hasOnly(t, s, "first", "second")
		}
	}
}

// failingLater returns a copy of b, and a function after which it faults from a byte on.
func failingLater(t *testing.T, b []byte, from int) (mapped []byte, fail func()) {
	mapped, err := unix.Mmap(-1, 0, len(b), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	succeed(t, err)
	t.Cleanup(func() { succeed(t, unix.Munmap(mapped)) })
	copy(mapped, b)
	return mapped, func() { succeed(t, unix.Mprotect(mapped[from&^(os.Getpagesize()-1):], unix.PROT_NONE)) }
}

// TestAppend_BatchFaults lets a batch fault after it was checked: when its segment grows for it.
func TestAppend_BatchFaults(t *testing.T) {
	sample.Slow(t)
	calls := map[string]func(*oncelog.Store, batch.Batch) error{
		"Append": func(s *oncelog.Store, b batch.Batch) error {
			_, err := s.Append(t.Context(), partition(0), b, oncelog.AppendOptions{})
			return err
		},
		"AppendAll": func(s *oncelog.Store, b batch.Batch) error {
			return s.AppendAll(t.Context(), []oncelog.Submission{{Partition: partition(0), Batch: b}}, oncelog.AppendOptions{})
		},
	}
	for name, call := range calls {
		for _, o := range []oncelog.Options{{}, {Durability: oncelog.DurabilityOS}, {Direct: true}} {
			for i, c := range []struct{ size, from int }{{70_000, 0}, {70_000, 68_000}, {500_000, 0}, {500_000, 400_000}} {
				fsys, dir := faultfs.New(vfs.NewMem(), faultfs.Plan{}), "data"
				if i%2 == 1 && name == "Append" { // the kernel meets the fault
					fsys, dir = faultfs.New(vfs.Machine(), faultfs.Plan{}), t.TempDir()
				}
				o.FS, o.Manual, o.JournalBytes, o.TailBytes = fsys, true, 2<<20, 4<<20
				if o.Direct {
					o.JournalBytes, o.TailBytes = 0, 0
				}
				s, err := oncelog.Open(dir, o)
				succeed(t, err)
				succeed(t, s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
				mustAppend(t, s, partition(0), "before")
				d := batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{{Value: make([]byte, c.size)}}}
				b, err := d.Build(nil)
				succeed(t, err)
				b, fail := failingLater(t, b, c.from)
				fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
					if op.Kind == faultfs.Allocate {
						fail()
					}
					return nil
				}})
				if faults(func() { err = call(s, b) }) {
					t.Fatalf("%s, %+v: the append has ended with its lock held", name, c)
				}
				if !errors.Is(err, oncelog.ErrFault) || errors.Is(err, oncelog.ErrOutcomeUnknown) {
					t.Fatalf("%s, %+v: %v", name, c, err)
				}
				mustAppend(t, s, partition(0), "after")
				hasOnly(t, s, "before", "after")
				succeed(t, s.Close(t.Context()))
				s, err = oncelog.Open(dir, o)
				succeed(t, err)
				hasOnly(t, s, "before", "after")
				succeed(t, s.Close(t.Context()))
			}
		}
	}
}

// TestAppendReplica_FromView copies batches that were read in place, and whose file is cut meanwhile.
func TestAppendReplica_FromView(t *testing.T) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityOS, oncelog.DurabilityFsync} {
		b, fsys := newMappedBed(t, vfs.NewMem(), oncelog.Options{}), faultfs.New(vfs.NewMem(), faultfs.Plan{})
		s, err := oncelog.Open("replica", oncelog.Options{FS: fsys, Durability: level, Manual: true})
		succeed(t, err)
		succeed(t, s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
		l, err := owner.Inside(s).Log(partition(0))
		succeed(t, err)
		f := b.fetch(0, onlyInPlace)
		fsys.SetPlan(faultfs.Plan{Hook: func(faultfs.Op) error {
			b.change(func(f vfs.File) error { return f.Truncate(100_000) })
			return nil
		}})
		appended := errors.New("the append has ended with its lock held")
		err = f.View(func() error {
			_, appended = l.AppendReplica(t.Context(), f.Bytes(), log.ReplicaOptions{})
			return nil
		})
		if appended != nil || !errors.Is(err, oncelog.ErrFault) || l.Frontiers().LogEnd != f.NextOffset() {
			t.Fatalf("level %s: %v, view: %v, %+v", level, appended, err, l.Frontiers())
		}
		succeed(t, s.Close(t.Context()))
	}
}

// TestProducer_KeyOrHeaderFaults sends by key, so that the partitioner meets the fault too.
func TestProducer_KeyOrHeaderFaults(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{Linger: time.Hour, TransactionalID: "x"})
	succeed(t, err)
	gone := goneBytes(t, 100)
	for i, m := range []oncelog.Message{{Key: gone}, {Headers: []batch.RecordHeader{{Key: "h", Value: gone}}}} {
		txn, err := p.Begin(t.Context())
		succeed(t, err)
		for k := range 2 {
			if !faults(func() { _, _ = txn.Send(t.Context(), "t", m) }) {
				t.Fatal("no fault")
			}
			_, err = txn.Send(t.Context(), "t", oncelog.Message{Value: fmt.Append(nil, i, k)})
			succeed(t, err)
		}
		succeed(t, txn.Commit(t.Context()))
	}
	succeed(t, p.Close(t.Context()))
	hasOnly(t, s, "0 0", "0 1", "1 0", "1 1")
}
