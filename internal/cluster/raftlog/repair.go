package raftlog

import (
	"bytes"
	"fmt"

	"github.com/oncelog/oncelog/batch"
)

// An entry has many batches, and each node may have lost others of them. So the unit of repair is the batch, which has
// a checksum of its own. One rule covers both the filling and the repair of a damaged entry: its place takes every
// batch that is intact in the segments, in the place itself, or in what another node has sent. The entry's checksum
// shows when it is whole.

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
	// An unwritten place has old bytes of its file, which do not end with the checksum of this entry. A written one
	// comes first, because the segments may have changed since.
	if bytes.HasSuffix(placed, data[max(len(data)-SumBytes, 0):]) {
		fromSegments := bytes.Clone(data)
		for _, r := range references {
			copy(data[r.at:], placed[r.at:][:r.length])
		}
		o.merge(data, fromSegments, references)
	}
	if other != nil {
		o.merge(data, other, references)
	}
	return gathered{isWhole: o.check(data) == nil, isPlaced: bytes.Equal(data, placed)}, nil
}

// merge copies the batches that are intact only in another version of the data.
func (o *outline) merge(data, other []byte, references []reference) {
	type rival struct {
		pos   int
		batch batch.Batch
	}
	var rivals []rival // batches of other that differ from one that looks intact too
	for _, r := range references {
		end := r.at + r.length
		for pos := r.at; pos < end; {
			own, theirs := intactBatch(data[pos:end]), intactBatch(other[pos:end])
			switch {
			case own == nil && theirs == nil:
				pos++ // The length of a damaged batch is unknown.
			case own == nil:
				pos += copy(data[pos:], theirs)
			default:
				if theirs != nil && !bytes.Equal(own, theirs) {
					rivals = append(rivals, rival{pos, theirs})
				}
				pos += len(own)
			}
		}
	}
	// The checksum of a batch does not cover its offset and its leader epoch, so that of the entry decides.
	for _, r := range rivals {
		own := bytes.Clone(data[r.pos:][:len(r.batch)])
		copy(data[r.pos:], r.batch)
		if o.check(data) == nil {
			return
		}
		copy(data[r.pos:], own)
	}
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
