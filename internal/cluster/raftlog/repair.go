package raftlog

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// An entry has many batches, and each node may have lost others of them. So the unit of repair is the batch, which has
// a checksum of its own. One rule covers both the filling and the repair of a damaged entry: its place takes every
// batch that is intact in the segments, in the place itself, or in what another node has sent. The entry's checksum
// shows when it is whole. Until then, no batch that is intact in a written place is overwritten.

// Remains returns the data of an outlined entry, in which damaged batches may have any bytes. Any goroutine may call it.
// Errors: ErrTrimmed if the log has no such entry, those of a read.
func (l *Log) Remains(id ID) ([]byte, error) {
	o := l.outlineOf(id)
	if o == nil {
		return nil, ErrTrimmed
	}
	data := make([]byte, o.slot.size)
	_, err := l.gather(o, data, nil)
	return data, err
}

// Repair completes a damaged outlined entry with its data or its Remains from another node. Any goroutine may call it. It
// returns ErrTrimmed if the log has no such entry, and another error if the entry is still damaged.
func (l *Log) Repair(id ID, other []byte) error {
	o := l.outlineOf(id)
	if o == nil {
		return ErrTrimmed
	}
	if len(other) != int(o.slot.size) {
		return fmt.Errorf("got %d bytes for entry %d, want %d", len(other), id.Index, o.slot.size)
	}
	defer l.releasePins()
	x := &l.filler
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.failure != nil {
		return x.failure
	}
	if err := l.fillLocked(o.file, []*outline{o}, other); err != nil {
		return err
	}
	return o.readPlace(make([]byte, len(other)))
}

// outlineOf returns nil unless the log has an entry, and that is outlined.
func (l *Log) outlineOf(id ID) *outline {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term, ok := l.termLocked(id.Index); !ok || term != id.Term || id.Index == l.base.Index {
		return nil
	}
	f, _ := l.fileOfLocked(id.Index)
	return f.slot(id.Index).outline
}

// gathered describes the result of gather.
type gathered struct {
	isWhole  bool
	isPlaced bool // the place would gain nothing from it
}

// gather fills data with all that is intact of an entry. other is nil, or has the size of data.
func (l *Log) gather(o *outline, data, other []byte) (gathered, error) {
	references, err := l.assemble(o, data)
	if err == nil || showsNoDamage(err) {
		return gathered{isWhole: err == nil}, err
	}
	placed := make([]byte, len(data))
	err = o.readPlace(placed)
	switch {
	case showsNoDamage(err):
		return gathered{}, err
	case err == nil: // An earlier process may have filled it.
		copy(data, placed)
		return gathered{isWhole: true, isPlaced: true}, nil
	case other != nil && o.check(other) == nil:
		copy(data, other)
		return gathered{isWhole: true}, nil
	case references == nil: // Without the outline, nothing shows where the batches are.
		clear(data)
		return gathered{isPlaced: true}, nil
	}
	if isWritten(placed, data, other, references) { // It comes first, because the segments may have changed since.
		fromSegments := bytes.Clone(data)
		for _, r := range references {
			copy(data[r.at:], placed[r.at:][:r.length])
		}
		o.merge(data, fromSegments, references)
	}
	o.merge(data, other, references)
	withPlaced := bytes.Clone(data)
	o.merge(withPlaced, placed, references)
	if o.check(withPlaced) == nil {
		copy(data, withPlaced)
		return gathered{isWhole: true}, nil
	}
	isUseless := len(intactBatches(data, references)) == 0
	return gathered{isPlaced: isUseless || bytes.Equal(data, placed)}, nil
}

// isWritten reports whether the place of an entry has been written. Otherwise it has old bytes of its file, which
// neither end with the checksum of this entry nor have one of its batches. other may be nil.
func isWritten(placed, fromSegments, other []byte, references []reference) bool {
	if bytes.HasSuffix(placed, fromSegments[max(len(fromSegments)-SumBytes, 0):]) {
		return true
	}
	return slices.ContainsFunc(intactBatches(placed, references), func(b placedBatch) bool {
		return b.isIn(fromSegments) || b.isIn(other)
	})
}

// merge copies the batches that are intact only in another version of the data, which may be nil.
//
// A batch can look intact and still be wrong: its checksum covers neither its offset nor its leader epoch, and a segment
// that has changed has other batches, of any size. So a batch that would change an intact one is only a rival. Rivals
// are taken only if the checksum of the entry proves them right.
func (o *outline) merge(data, other []byte, references []reference) {
	if other == nil || o.check(data) == nil {
		return
	}
	isIntact := make([]bool, len(data))
	for _, b := range intactBatches(data, references) {
		for i := range b.bytes {
			isIntact[b.pos+i] = true
		}
	}
	var rivals []placedBatch
	for _, b := range intactBatches(other, references) {
		isRival := false
		for i, value := range b.bytes {
			isRival = isRival || (isIntact[b.pos+i] && data[b.pos+i] != value)
		}
		if isRival {
			rivals = append(rivals, b)
		} else {
			copy(data[b.pos:], b.bytes)
		}
	}
	if o.check(data) == nil || o.completeWith(data, rivals) {
		return
	}
	for i := range rivals {
		if o.completeWith(data, rivals[i:i+1]) {
			return
		}
	}
}

// completeWith copies some batches into data if that makes the entry whole, and reports whether it has.
func (o *outline) completeWith(data []byte, batches []placedBatch) bool {
	trial := bytes.Clone(data)
	for _, b := range batches {
		copy(trial[b.pos:], b.bytes)
	}
	if o.check(trial) != nil {
		return false
	}
	copy(data, trial)
	return true
}

// placedBatch is a batch and its position in the data of an entry.
type placedBatch struct {
	pos   int
	bytes []byte
}

// isIn reports whether a version of the data, which may be nil, has the batch.
func (b placedBatch) isIn(data []byte) bool {
	return data != nil && bytes.HasPrefix(data[b.pos:], b.bytes)
}

// intactBatches returns the batches with a right checksum in the referred parts of data.
func intactBatches(data []byte, references []reference) (found []placedBatch) {
	for _, r := range references {
		end := r.at + r.length
		for pos := r.at; pos < end; {
			b := intactBatch(data[pos:end])
			if b != nil {
				found = append(found, placedBatch{pos, b})
			}
			pos += max(len(b), 1) // The length of a damaged batch is unknown.
		}
	}
	return found
}

// intactBatch returns the batch at the start of b, or nil unless its checksum is right.
func intactBatch(b []byte) batch.Batch {
	if len(b) < batch.HeaderSize || b[batch.MagicEnd-1] != batch.Magic { // That spares most positions an error.
		return nil
	}
	found, err := batch.Parse(b)
	if err != nil || found.CheckCRC() != nil {
		return nil
	}
	return found
}
