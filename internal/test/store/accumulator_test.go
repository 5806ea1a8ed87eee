package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestProducer_SmallBatchBytesMax checks that a topic with a small BatchBytesMax only gets
// small batches, and every record that fits into one of them.
func TestProducer_SmallBatchBytesMax(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	if err := s.ChangeTopic(t.Context(), "t", replace.With(oncelog.TopicConfig{BatchBytesMax: 10_000})); err != nil {
		t.Fatal(err)
	}
	headers := make([]batch.RecordHeader, 50)
	for _, codec := range []batch.Codec{batch.CodecNone, batch.CodecGzip, batch.CodecSnappy, batch.CodecLZ4, batch.CodecZstd} {
		p := newProducer(t, s, oncelog.ProducerOptions{Compression: codec})
		for i := range 400 {
			m := oncelog.Message{Value: make([]byte, i%50*i%2000), Headers: headers[:i%50]}
			rand.NewChaCha8([32]byte{byte(i)}).Read(m.Value)
			if i%100 == 99 {
				m = oncelog.Message{Value: make([]byte, 9_900)}
			}
			if _, err := p.Send(t.Context(), "t", m); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Flush(t.Context()); err != nil {
			t.Errorf("%v: %v", codec, err)
		}
	}
	if got := len(valuesOf(t, s, oncelog.ReadUncommitted)); got != 5*400 {
		t.Errorf("%d records, want %d", got, 5*400)
	}
}

// TestProducer_PendingRecord: a record that cannot be appended now must be appended as soon as
// possible, without another call. Until then no error may say that it is lost, or the caller
// would send it again.
func TestProducer_PendingRecord(t *testing.T) {
	for _, linger := range []time.Duration{-1, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
			s := newStore(t, 1, oncelog.Options{FS: fsys})
			fsys.SetPlan(faultfs.FailFrom(0, oncelog.ErrNoSpace, faultfs.Allocate))
			p := newProducer(t, s, oncelog.ProducerOptions{Linger: linger})
			a, err := p.Send(t.Context(), "t", message("", strings.Repeat("x", 60_000)))
			if err != nil {
				t.Fatal(err)
			}
			_, wait := a.Wait(t.Context())
			_, canceled := a.Wait(ended())
			for want, errs := range map[error][]error{oncelog.ErrNoSpace: {wait, p.Flush(t.Context())}, context.Canceled: {canceled, p.Flush(ended())}} {
				for _, err := range errs {
					if !errors.Is(err, want) || oncelog.ClassOf(err) != oncelog.ClassUnknown {
						t.Errorf("got %v, want %v with an unknown outcome", err, want)
					}
				}
			}
			fsys.SetPlan(faultfs.Plan{})
			synctest.Sleep(2 * time.Minute)
			if got := len(valuesOf(t, s, oncelog.ReadUncommitted)); got != 1 {
				t.Errorf("%d records in the log, want 1", got)
			}
			p.Close(t.Context())
			s.Close(t.Context())
		})
	}
}

// TestProducer_LatchedOutcome: a record whose write or flush failed may be in the log after
// Reopen, so no error may say that it is lost.
func TestProducer_LatchedOutcome(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Write, faultfs.Sync} {
		fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
		s := newStore(t, 1, oncelog.Options{FS: fsys, Direct: true})
		p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
		for _, value := range []string{"first", "second"} {
			a, err := p.Send(t.Context(), "t", message("", value))
			if err == nil {
				_, err = a.Wait(t.Context())
			}
			if value == "first" && err != nil {
				t.Fatal(err)
			} else if value == "second" && (!errors.Is(err, oncelog.ErrLatched) || oncelog.ClassOf(err) != oncelog.ClassUnknown) {
				t.Errorf("after a failed %v: %v", kind, err)
			}
			if value == "first" {
				fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
					Kinds: []faultfs.Kind{kind}, Effect: faultfs.Torn, Rand: rand.New(allOnes{}), // all sectors are written
				}}})
			}
		}
		if err := s.Reopen(t.Context(), partition(0)); err != nil {
			t.Fatal(err)
		}
		if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, []string{"first", "second"}) {
			t.Errorf("after a failed %v there are %q", kind, got)
		}
	}
}

type allOnes struct{}

func (allOnes) Uint64() uint64 { return 1<<64 - 1 }

// TestProducer_SmallSegments checks that no batch becomes larger than BatchBytesMax or a
// segment, whatever BatchBytes is, so that no record is lost that fits by itself.
func TestProducer_SmallSegments(t *testing.T) {
	for _, c := range []oncelog.TopicConfig{{BatchBytesMax: 1000}, {SegmentBytes: 1000}} {
		s := newStore(t, 1, oncelog.Options{})
		if err := s.ChangeTopic(t.Context(), "t", replace.With(c)); err != nil {
			t.Fatal(err)
		}
		p := newProducer(t, s, oncelog.ProducerOptions{})
		const n = 300
		for i := range n {
			m := message("k", strings.Repeat("x", i%50))
			m.Timestamp = time.UnixMilli(int64(i%3) << 50) // so different that they increase the size
			m.Headers = make([]batch.RecordHeader, i%20)
			if _, err := p.Send(t.Context(), "t", m); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Flush(t.Context()); err != nil {
			t.Error(err)
		}
		if got := len(valuesOf(t, s, oncelog.ReadUncommitted)); got != n {
			t.Errorf("%d records are there, want %d", got, n)
		}
	}
}
