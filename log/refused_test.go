package log

import (
	"bytes"
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestAppend_AfterRefusedFirstBatch checks that the next batch of a producer cannot overtake
// its first one if that will be sent again, and is accepted if the first one was refused for
// good.
func TestAppend_AfterRefusedFirstBatch(t *testing.T) {
	p := batch.Producer{ID: 7}
	first := func() batch.Batch {
		o := batch.Plain
		o.Producer, o.BaseSequence = p, 0
		return build(o, 2, string(bytes.Repeat([]byte("v"), 100_000)))
	}
	for _, c := range []struct {
		name   string
		refuse func(b *bed) error
		want   error
		again  bool
	}{
		{"device full", func(b *bed) error {
			mem := b.fs.(*vfs.Mem)
			mem.SetCapacity(mem.Used())
			defer mem.SetCapacity(0)
			_, err := b.l.Append(t.Context(), first(), AppendOptions{})
			return err
		}, ErrNoSpace, true},
		{"damaged on its way", func(b *bed) error {
			damaged := first()
			damaged[len(damaged)-1] ^= 1
			_, err := b.l.Append(t.Context(), damaged, AppendOptions{})
			return err
		}, batch.ErrCorrupt, true},
		{"caller gave up", func(b *bed) error {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_, err := b.l.Append(ctx, first(), AppendOptions{})
			return err
		}, context.Canceled, true},
		{"caller gave up on a frozen log", func(b *bed) error {
			owner.Inside(b.l).Freeze(context.Background())
			defer owner.Inside(b.l).Thaw()
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			_, err := b.l.Append(ctx, first(), AppendOptions{})
			return err
		}, context.DeadlineExceeded, true},
		{"too large", func(b *bed) error {
			b.l.SetConfig(Config{BatchBytesMax: 1000})
			_, err := b.l.Append(t.Context(), first(), AppendOptions{})
			return err
		}, batch.ErrTooLarge, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newDirectBed(t, Config{})
			if err := c.refuse(b); !errors.Is(err, c.want) {
				t.Fatalf("first batch: %v, want %v", err, c.want)
			}
			_, err := b.l.Append(t.Context(), idempotent(p, 2, 1), AppendOptions{})
			if !c.again {
				if err != nil {
					t.Errorf("second batch: %v", err)
				}
				return
			}
			if sequence, ok := errors.AsType[*producerstate.SequenceError](err); !ok || sequence.Want != 0 {
				t.Fatalf("second batch: %v, want that 0 is due", err)
			}
			b.append(first())
			b.append(idempotent(p, 2, 1))
		})
	}
}

// TestAppend_AfterRefusedFirstBatchWasGivenUp checks that a producer that does not send the
// batch again can continue after some time.
func TestAppend_AfterRefusedFirstBatchWasGivenUp(t *testing.T) {
	b := newDirectBed(t, Config{})
	damaged := idempotent(batch.Producer{ID: 7}, 0, 1)
	damaged[len(damaged)-1] ^= 1
	if _, err := b.l.Append(t.Context(), damaged, AppendOptions{}); !errors.Is(err, batch.ErrCorrupt) {
		t.Fatal(err)
	}
	b.now = b.now.Add(2 * time.Minute)
	b.append(idempotent(batch.Producer{ID: 7}, 1, 1))
}

// TestAppend_AfterLostFirstBatch checks that a batch lost with a failed flush is expected
// before later ones in the log that replaces the failed one.
func TestAppend_AfterLostFirstBatch(t *testing.T) {
	p := batch.Producer{ID: 7}
	m := newMachine(t, Config{})
	m.fs.SetPlan(faultfs.FailFrom(0, syscall.EIO, faultfs.Sync))
	if _, err := m.l.Append(t.Context(), idempotent(p, 0, 1), AppendOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
		t.Fatal(err)
	}
	b := newDirectBed(t, Config{})
	b.o.host.Refusals, b.o.Dir = m.l.refusalsNow(), "e"
	if err := b.fs.Mkdir("e", 0o755); err != nil {
		t.Fatal(err)
	}
	b.open()
	b.now = m.now
	if _, err := b.l.Append(t.Context(), idempotent(p, 1, 1), AppendOptions{}); !errors.Is(err, producerstate.ErrOutOfOrderSequence) {
		t.Errorf("second batch: %v", err)
	}
	b.append(idempotent(p, 0, 1))
	b.append(idempotent(p, 1, 1))
}
