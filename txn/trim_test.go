package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// TestTrim_SmallBatches: rewritten records fit in the batches of the log, even with long
// ids and small segments.
func TestTrim_SmallBatches(t *testing.T) {
	for name, c := range map[string]log.Config{
		"batches":  {Durability: log.DurabilityOS, BatchBytesMax: 2000},
		"segments": {Durability: log.DurabilityOS, SegmentBytes: 2000},
	} {
		b := newBed(t, Options{StateRecords: 1})
		b.logs[stateLog].SetConfig(c)
		const n = 50
		for i := range n {
			b.init(fmt.Sprint("short", i))
			b.init(fmt.Sprint(strings.Repeat("long", 400), i))
		}
		for range 10 * 2 * n {
			b.init("busy")
		}
		b.c.Work(ctx)
		if f := b.logs[stateLog].Frontiers(); f.LogStart < 2*n {
			t.Errorf("small %s: %+v", name, f)
		}
		if b.crash(); len(b.c.List(Filter{})) != 2*n+1 {
			t.Errorf("small %s: known are %d", name, len(b.c.List(Filter{})))
		}
	}
}

// TestTrim_UnknownRecords: records of an unknown version are kept, because a newer
// release may need them.
func TestTrim_UnknownRecords(t *testing.T) {
	b := newBed(t, Options{StateRecords: 1})
	value := AppendValue(nil, &Transaction{Producer: batch.Producer{ID: 7}})
	binary.BigEndian.PutUint16(value, valueVersion+1)
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(at0, AppendKey(nil, "x"), value)
	raw, err := w.Finish()
	if err == nil {
		_, err = b.logs[stateLog].Append(ctx, raw, log.AppendOptions{Origin: log.OriginCoordinator})
	}
	if err != nil {
		t.Fatal(err)
	}
	b.crash()
	for range 100 {
		b.init("busy")
	}
	b.c.Work(ctx)
	if f := b.logs[stateLog].Frontiers(); f.LogStart != 0 || len(b.events(EventSkipped)) != 1 {
		t.Errorf("%+v, reported %+v", f, b.events(EventSkipped))
	}
}

// TestTrim_LongIDs: a few large records are trimmed by their bytes.
func TestTrim_LongIDs(t *testing.T) {
	b := newBed(t, Options{})
	b.init("idle")
	for range 1100 {
		b.init(strings.Repeat("x", 32_000))
	}
	b.c.Work(ctx)
	bytes := int64(0)
	for s := range b.logs[stateLog].Segments() {
		bytes += s.Bytes
	}
	if bytes > 17<<20 {
		t.Errorf("the log has %d bytes", bytes)
	}
	if b.crash(); len(b.c.List(Filter{})) != 2 {
		t.Errorf("%d ids are known, want 2", len(b.c.List(Filter{})))
	}
}

// TestTrim_ReportsFailure: a series of failures is reported once, and trimming continues when the disk has space.
func TestTrim_ReportsFailure(t *testing.T) {
	b := newBed(t, Options{StateRecords: 1})
	b.init(strings.Repeat("idle", 5000))
	for range 100 {
		b.init("busy")
	}
	b.logs[stateLog].SetConfig(log.Config{Durability: log.DurabilityOS, SegmentBytes: 21_000}) // the next record needs a segment
	b.fs.SetCapacity(1)
	b.c.Work(ctx)
	b.c.Work(ctx)
	if got := b.events(EventPruningFailed); len(got) != 1 || !errors.Is(got[0].Err, log.ErrNoSpace) {
		t.Errorf("reported %+v", got)
	}
	b.fs.SetCapacity(0)
	b.c.Work(ctx)
	if f := b.logs[stateLog].Frontiers(); f.LogStart == 0 || len(b.events(EventPruningFailed)) != 1 {
		t.Errorf("%+v, reported %+v", f, b.events(EventPruningFailed))
	}
}
