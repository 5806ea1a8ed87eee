package cleanmodel

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// Check returns the first rule that a log breaks. found has its batches from the log start on.
func (h *History) Check(found []*Batch) error {
	w := walk{facts: h.facts(), keys: map[string]int64{}, held: map[*Batch]*Batch{}}
	for _, b := range h.Written {
		if b.NextOffset() <= h.Start {
			continue
		}
		var left *Batch
		if len(found) > 0 && found[0].BaseOffset <= b.BaseOffset {
			left, found = found[0], found[1:]
		}
		if err := w.batch(b, left); err != nil {
			return fmt.Errorf("%s: %w", b, err)
		}
	}
	if len(found) > 0 {
		return fmt.Errorf("%s was never written", found[0])
	}
	return nil
}

// walk compares the batches of a history, in order, with what is left of them.
type walk struct {
	*facts
	keys map[string]int64  // by key: offset of a record so far that is left and counts
	held map[*Batch]*Batch // by marker: a batch of its transaction that is left
}

// batch compares a batch with what is left of it, which may be nil.
func (w *walk) batch(b, left *Batch) error {
	var records []Record
	if left != nil {
		if err := w.header(b, left); err != nil {
			return err
		}
		if records = left.Records; w.marker[b] != nil {
			w.held[w.marker[b]] = b
		}
	}
	for i := range b.Records {
		r := &b.Records[i]
		if len(records) == 0 || records[0] != *r {
			if err := w.gone(b, r); err != nil {
				return err
			}
			continue
		}
		if records = records[1:]; w.counts(b) && !r.NullKey && r.Offset >= w.Start {
			w.keys[r.Key] = r.Offset
		}
	}
	switch {
	case len(records) > 0:
		return fmt.Errorf("it has the record %+v, which was never written", records[0])
	case left == nil && w.alwaysLast(b):
		return fmt.Errorf("it is gone, and had the last sequence or epoch of producer %d", b.Producer.ID)
	}
	return nil
}

// header compares the header of a batch with that of what is left of it.
func (w *walk) header(b, left *Batch) error {
	empty := len(left.Records) == 0
	youngest := b.MaxTimestamp
	if !empty && b.Timestamps() == batch.CreateTime {
		youngest = batch.None
		for _, r := range left.Records {
			youngest = max(youngest, r.Timestamp)
		}
	}
	least, most, _ := w.horizons(b)
	switch {
	case bytes.Equal(b.Bytes, left.Bytes):
	case left.identity(empty) != b.identity(empty) || !empty && left.MaxTimestamp != youngest:
		return fmt.Errorf("its header changed from %+v to %+v", b.Header, left.Header)
	case !left.HasDeleteHorizon() && len(left.Records) == len(b.Records):
		return fmt.Errorf("it keeps all %d records, and has other bytes", len(b.Records))
	case !left.HasDeleteHorizon():
	case left.BaseTimestamp < least || left.BaseTimestamp > most:
		return fmt.Errorf("its delete horizon is %d, want %d to %d", left.BaseTimestamp, least, most)
	case w.held[b] != nil:
		return fmt.Errorf("the marker has a delete horizon before its data is gone: %s", w.held[b])
	}
	return nil
}

// gone returns an error unless a record may be gone.
func (w *walk) gone(b *Batch, r *Record) error {
	least, _, reached := w.horizons(b)
	earlier, revived := w.keys[r.Key]
	switch {
	case r.Offset < w.Start:
	case r.Offset >= w.limit:
		return fmt.Errorf("record %d is gone, and no pass may go beyond %d", r.Offset, w.limit)
	case b.IsControl() && w.held[b] != nil:
		return fmt.Errorf("the marker is gone before its data: %s", w.held[b])
	case b.IsControl() && !reached:
		return fmt.Errorf("the marker is gone before %d", least)
	case b.IsControl() || w.obsolete(b, r):
	case !w.counts(b):
		return fmt.Errorf("record %d is gone, and its transaction is not decided", r.Offset)
	case !r.NullValue:
		return fmt.Errorf("record %d is lost: it is the newest of key %q below %d that is not aborted", r.Offset, r.Key, w.limit)
	case !reached:
		return fmt.Errorf("tombstone %d of key %q is gone too early, before %d", r.Offset, r.Key, least)
	case revived:
		return fmt.Errorf("tombstone %d of key %q is gone before record %d", r.Offset, r.Key, earlier)
	}
	return nil
}

// CheckComplete returns the first record that the last pass should have removed or given a delete
// horizon, if that pass came as far as its limit. found must have passed Check.
func (h *History) CheckComplete(found []*Batch) error {
	last := h.Passes[len(h.Passes)-1]
	below := last.Below
	f := (&History{Written: h.Written, Passes: []Pass{last}}).facts()
	for _, left := range found {
		i, _ := slices.BinarySearchFunc(h.Written, left.BaseOffset, func(b *Batch, offset int64) int { return int(b.BaseOffset - offset) })
		for _, r := range left.Records {
			switch {
			case r.Offset >= below || r.Offset < h.Start:
			case left.HasDeleteHorizon() && left.BaseTimestamp < last.Begin && !last.Late && (left.IsControl() || r.NullValue):
				return fmt.Errorf("%s: record %d is left at %d, after its delete horizon %d", left, r.Offset, last.Begin, left.BaseTimestamp)
			case left.IsControl():
			case f.obsolete(h.Written[i], &r):
				return fmt.Errorf("%s: record %d of key %q is left, and is aborted or not the newest below %d", left, r.Offset, r.Key, below)
			case r.NullValue && !left.HasDeleteHorizon():
				return fmt.Errorf("%s: tombstone %d has no delete horizon", left, r.Offset)
			}
		}
	}
	return nil
}
