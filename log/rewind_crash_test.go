package log

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// walModel is a naive write-ahead log.
type walModel struct {
	start, durable, end int64
	committed           int64                       // the high watermark
	records             map[int64]batch.DraftRecord // by offset; it may have entries outside the log
}

// walOutcome is one of the states that a crash may leave: the log has a start, and ends within a range.
type walOutcome struct {
	start, endMin, endMax int64
	committedMax          int64
	records               map[int64]batch.DraftRecord
}

func (m walModel) outcome() walOutcome {
	return walOutcome{start: m.start, endMin: m.durable, endMax: m.end, committedMax: m.committed, records: m.records}
}

// walHistory runs random calls on a log and on the model. It cuts the power during and after each of them.
type walHistory struct {
	*testing.T
	random  *rand.Rand
	options Options
	mem     *vfs.Mem
	log     *Log
	model   walModel
	crashes []left // what the crashes during the current call have left

	// fillsDisk makes another program take all free space before some calls and recoveries. Producer snapshots may
	// then be missing, which is reported although the log has no producers.
	fillsDisk bool
}

// TestWriteAheadLog_PowerLoss checks the promises of AppendRecords, Rewind, DeleteRecords and Reset after crashes.
func TestWriteAheadLog_PowerLoss(t *testing.T) {
	sample.Slow(t)
	for seed := range uint64(sample.Size(120, 24)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := &walHistory{T: t, random: rand.New(rand.NewPCG(seed, 75)), mem: vfs.NewMem()}
			h.fillsDisk = seed%5 >= 3
			h.options.Replicated = seed%4 == 3
			h.options.Config = Config{
				Durability:         []Durability{DurabilityFsync, DurabilityOS}[seed/4%2],
				SegmentBytes:       []int64{3 << 10, 8 << 10, 1 << 20}[seed%3],
				IndexIntervalBytes: 256,
			}
			h.model.records = map[int64]batch.DraftRecord{}
			h.open()
			for range 40 {
				h.step()
			}
			succeed(t, second(h.log.Close(t.Context())))
		})
	}
}

func (h *walHistory) open() {
	o := h.options
	o.Workers = ManualWorkers()
	o.FS = faultfs.New(h.mem, faultfs.Plan{Hook: func(faultfs.Op) error {
		if h.random.IntN(12) == 0 {
			all := leaves(h.mem, h.random, 2)
			h.crashes = append(h.crashes, all[h.random.IntN(len(all))])
		}
		return nil
	}})
	var err error
	h.log, err = Open("wal", o)
	succeed(h.T, err)
}

// step makes one call, and recovers from the crashes during it and after it.
func (h *walHistory) step() {
	h.crashes = nil
	before := h.model.outcome()
	h.model.records = maps.Clone(h.model.records)
	h.mayFill(h.mem)
	name, between := h.call(before)
	h.mem.SetCapacity(0)
	during := h.crashes
	after := h.model.outcome()
	h.Logf("%s: %d to %d", name, h.model.start, h.model.end)
	if got := h.log.Frontiers(); got.LogStart != h.model.start || got.LogEnd != h.model.end || got.HighWatermark != h.model.committed {
		h.Fatalf("the frontiers are %+v, and %d is committed", got, h.model.committed)
	}
	h.compare(h.log, h.model.records)
	for _, crashed := range during {
		h.recover(crashed.mem, before, between, after)
	}
	crashed := h.mem.CrashClone(vfs.CrashOptions{Rand: h.random, KeepUnsynced: float64(h.random.IntN(3)) / 2, Tear: true})
	h.recover(crashed.KillClone(), after)
	if h.random.IntN(10) == 0 {
		succeed(h.T, h.log.Abandon())
		h.mem = crashed
		h.open()
		f := h.log.Frontiers()
		h.model.durable, h.model.end, h.model.committed = f.LogEnd, f.LogEnd, f.HighWatermark
	}
}

func (h *walHistory) mayFill(mem *vfs.Mem) {
	mem.SetCapacity(0)
	if h.fillsDisk && h.random.IntN(2) == 0 {
		mem.SetCapacity(mem.Used())
	}
}

// call makes a random call. It returns the states that a crash may leave besides those before and after the call.
func (h *walHistory) call(before walOutcome) (name string, between walOutcome) {
	ctx, m := h.Context(), &h.model
	between = before
	switch h.random.IntN(12) {
	case 0, 1:
		offset := max(m.start, m.end-h.random.Int64N(1<<h.random.IntN(7)))
		err := h.log.Rewind(ctx, offset)
		if h.fillsDisk && isTemporary(err) {
			return "refused rewind", between
		}
		succeed(h.T, err)
		m.end, m.durable, m.committed = offset, min(m.durable, offset), min(m.committed, offset)
		between.endMin = m.durable
		return "rewind", between
	case 2:
		offset := h.random.Int64N(2*m.end + 10)
		succeed(h.T, h.log.Reset(ctx, offset))
		m.start, m.durable, m.end, m.committed = offset, offset, offset, offset
		between.endMin = before.start
		return "reset", between
	case 3, 4:
		offset := min(m.committed, m.start+h.random.Int64N(1<<h.random.IntN(7)))
		succeed(h.T, second(h.log.DeleteRecords(ctx, offset)))
		m.start, m.durable = offset, max(m.durable, offset)
		return "delete", between
	case 5:
		if _, err := h.log.Checkpoint(ctx); !h.fillsDisk || !isTemporary(err) {
			succeed(h.T, err)
			m.durable = m.end
		}
		succeed(h.T, second(h.log.Retain(ctx)))
		return "checkpoint", between
	case 6:
		succeed(h.T, second(h.log.Close(ctx)))
		h.open()
		m.durable = m.end
		return "reopen", between
	}
	h.mem.SetCapacity(0)
	h.append()
	between.endMax, between.records = m.end, m.records
	return "append", between
}

func (h *walHistory) append() {
	m := &h.model
	records := make([]batch.DraftRecord, 1+h.random.IntN(12))
	for i := range records {
		value := fmt.Appendf(nil, "%-*d", h.random.IntN(150), h.random.Uint32())
		records[i] = batch.DraftRecord{Timestamp: 1 + m.end + h.random.Int64N(50), Value: value}
		m.records[m.end] = records[i]
		m.end++
	}
	a, err := h.log.AppendRecords(h.Context(), records, AppendOptions{})
	if err != nil || a.BaseOffset != m.end-int64(len(records)) || a.LastOffset != m.end-1 {
		h.Fatalf("an append of %d records up to %d returns %+v, %v", len(records), m.end, a, err)
	}
	if h.options.Config.Durability == DurabilityFsync {
		m.durable = m.end
	}
	if !h.options.Replicated {
		m.committed = m.end
	} else if h.random.IntN(2) == 0 {
		m.committed = max(m.committed, m.end-h.random.Int64N(5))
		h.log.AdvanceHighWatermark(m.committed)
	}
	h.log.o.Workers.Run()
}

// recover opens a crashed log, checks that it is in one of the allowed states, and uses it further.
func (h *walHistory) recover(mem *vfs.Mem, allowed ...walOutcome) {
	h.Helper()
	o := h.options
	o.FS, o.Workers = mem, ManualWorkers()
	o.Events = func(e Event) {
		if e.Kind == EventPointBeyondEnd || (e.Kind == EventProducerStateLost && !h.fillsDisk) {
			h.Errorf("recovery reports %v", e)
		}
	}
	h.verify(mem)
	h.mayFill(mem)
	l, err := Open("wal", o)
	mem.SetCapacity(0)
	if errors.Is(err, ErrNoSpace) && strings.Contains(err.Error(), "whole batches follow") {
		l, err = Open("wal", o)
	}
	succeed(h.T, err)
	f := l.Frontiers()
	var records map[int64]batch.DraftRecord
	for _, a := range allowed {
		isTooCommitted := o.Replicated && f.HighWatermark > a.committedMax
		if f.LogStart == a.start && a.endMin <= f.LogEnd && f.LogEnd <= a.endMax && !isTooCommitted {
			records = a.records
		}
	}
	if records == nil {
		h.Fatalf("after a crash the frontiers are %+v", f)
	}
	succeed(h.T, second(l.AppendRecords(h.Context(), []batch.DraftRecord{{Timestamp: 1, Value: []byte("next")}}, AppendOptions{})))
	records = maps.Clone(records)
	records[f.LogEnd] = batch.DraftRecord{Timestamp: 1, Value: []byte("next")}
	l.AdvanceHighWatermark(f.LogEnd + 1)
	h.compare(l, records)
	succeed(h.T, second(l.Close(h.Context())))
	h.verify(mem)
}

func (h *walHistory) verify(mem *vfs.Mem) {
	h.Helper()
	report, err := Verify(h.Context(), Options{FS: mem, Dir: "wal"}, VerifyOptions{})
	succeed(h.T, err)
	for _, f := range report.Findings {
		if f.Severity == storage.SeverityDamage && (f.Kind != storage.FindingSnapshot || !h.fillsDisk) {
			h.Fatalf("Verify finds %+v", f)
		}
	}
}

// compare reads the visible records by their offsets, and searches for the one with the greatest timestamp.
func (h *walHistory) compare(l *Log, records map[int64]batch.DraftRecord) {
	h.Helper()
	f := l.Frontiers()
	newest := TimeOffset{Timestamp: -1, Offset: -1}
	for offset := f.LogStart; offset < f.HighWatermark; offset++ {
		got, err := l.ReadRecord(offset, nil)
		want := records[offset]
		if err != nil || got.Offset != offset || got.Timestamp != want.Timestamp || !bytes.Equal(got.Value, want.Value) {
			h.Fatalf("offset %d has %q, %v; want %q", offset, got.Value, err, want.Value)
		}
		if want.Timestamp > newest.Timestamp {
			newest = TimeOffset{Timestamp: want.Timestamp, Offset: offset}
		}
	}
	if got, err := l.OffsetForTime(max(newest.Timestamp, 0), ReadUncommitted); err != nil || got != newest {
		h.Fatalf("the search by time returns %+v, %v; want %+v", got, err, newest)
	}
}
