package store

import (
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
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
