package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/vfs"
)

// An outline takes the place of the data of an entry whose bulk is in the segments. It has the other bytes, and
// references to those. The data itself has a reserved place in the file, which stays unwritten unless the entry is
// filled; see fill.go.
//
//	size of the data 4 | checksum of the data 4 | number of references 4 | references | the bytes that have no reference
//	reference: position in the data 4 | length 4 | position in the segment 8 | length of the path 2 | path
//
// References are in the order of the data, and do not overlap. A path has slashes, and is relative to the node's
// directory. A segment that was removed has another name; see link.go.
//
// Nothing records whether an entry is filled. Its data is whichever of the two forms has the right checksum, so a
// crash needs no order between the writes of a filling.
const (
	outlineHeadBytes   = 12
	referenceHeadBytes = 18
)

// reference says where a segment has a part of an entry's data.
type reference struct {
	at, length int
	pos        int64
	path       string
}

// outline is what the log remembers of an outlined entry.
type outline struct {
	file *file
	slot slot  // of the data
	pos  int64 // of the outline
	size uint32
	// extents has the bytes that it refers to.
	extents []extent

	need     atomic.Uint32 // changes only from a lower to a higher value
	isFilled atomic.Bool   // its place is known to have the data
}

// What an entry needs of the segments.
const (
	needsStoring  uint32 = iota // its write is in flight
	needsSegments               // they have the only copy of some bytes
	needsNothing                // it is filled or trimmed, has no references, or was never added to the log
)

// isDone reports whether the entry needs no segment any more.
func (o *outline) isDone() bool { return o.need.Load() == needsNothing || o.file.isGone.Load() }

// outlinedSlot returns the slot of the data whose outline has another slot, with its place at a position.
func outlinedSlot(f *file, written slot, d decodedOutline, place int64, need uint32) slot {
	data := slot{term: written.term, kind: written.kind, pos: place, size: d.size, sum: d.sum}
	o := &outline{file: f, slot: data, pos: written.pos, size: written.size, extents: extentsOf(d.references)}
	if len(d.references) == 0 {
		need = needsNothing
	}
	o.need.Store(need)
	data.outline = o
	return data
}

// extent is a range of a segment.
type extent struct {
	path     string
	from, to int64
}

// extentsOf joins the references that follow each other in a segment.
func extentsOf(references []reference) (extents []extent) {
	for _, r := range references {
		i := slices.IndexFunc(extents, func(e extent) bool { return e.to == r.pos && e.path == r.path })
		if i < 0 {
			i = len(extents)
			extents = append(extents, extent{r.path, r.pos, r.pos})
		}
		extents[i].to += int64(r.length)
	}
	return extents
}

// appendOutline appends the outline of data with a checksum.
func appendOutline(b, data []byte, sum uint32, references []reference) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = binary.BigEndian.AppendUint32(b, sum)
	b = binary.BigEndian.AppendUint32(b, uint32(len(references)))
	for _, r := range references {
		b = binary.BigEndian.AppendUint32(b, uint32(r.at))
		b = binary.BigEndian.AppendUint32(b, uint32(r.length))
		b = binary.BigEndian.AppendUint64(b, uint64(r.pos))
		b = binary.BigEndian.AppendUint16(b, uint16(len(r.path)))
		b = append(b, r.path...)
	}
	done := 0
	for _, r := range references {
		b = append(b, data[done:r.at]...)
		done = r.at + r.length
	}
	return append(b, data[done:]...)
}

// decodedOutline is the content of an outline.
type decodedOutline struct {
	size, sum  uint32
	references []reference
	rest       []byte
}

// decodeOutline reports whether b is an outline whose parts add up to its data.
func decodeOutline(b []byte) (d decodedOutline, ok bool) {
	if len(b) < outlineHeadBytes {
		return d, false
	}
	d.size, d.sum = binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])
	count := binary.BigEndian.Uint32(b[8:])
	b = b[outlineHeadBytes:]
	var done, referred int64
	for range count {
		if len(b) < referenceHeadBytes {
			return d, false
		}
		at, length := int64(binary.BigEndian.Uint32(b)), int64(binary.BigEndian.Uint32(b[4:]))
		end := referenceHeadBytes + int(binary.BigEndian.Uint16(b[16:]))
		if end > len(b) || at < done || at+length > int64(d.size) {
			return d, false
		}
		r := reference{int(at), int(length), int64(binary.BigEndian.Uint64(b[8:])), string(b[referenceHeadBytes:end])}
		if r.pos < 0 || !filepath.IsLocal(r.path) {
			return d, false
		}
		d.references = append(d.references, r)
		done, referred, b = at+length, referred+length, b[end:]
	}
	d.rest = b
	return d, referred+int64(len(b)) == int64(d.size)
}

// segmentName returns the name of the file with a path of a reference.
func (l *Log) segmentName(path string) string {
	return filepath.Join(filepath.Dir(l.dir), filepath.FromSlash(path))
}

// pathOf is the inverse of segmentName. It reports whether the file is below the node's directory.
func (l *Log) pathOf(name string) (path string, isLocal bool) {
	path, err := filepath.Rel(filepath.Dir(l.dir), name)
	return filepath.ToSlash(path), err == nil && filepath.IsLocal(path)
}

// segmentsOf returns the names of the files to which an entry refers. o may be nil.
func (l *Log) segmentsOf(o *outline) (names []string) {
	if o == nil {
		return nil
	}
	for _, e := range o.extents {
		names = append(names, l.segmentName(e.path))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// errWrongData reports that a form of an entry is incomplete, or has a wrong checksum.
var errWrongData = errors.New("bytes are missing or wrong")

// readWhole fills b from a file. After an error, the bytes that it could not read are zeros.
func readWhole(f vfs.File, b []byte, pos int64) error {
	n, err := f.ReadAt(b, pos)
	clear(b[n:])
	switch {
	case n == len(b):
		return nil
	case err == io.EOF:
		return errWrongData
	}
	return err
}

// check returns errWrongData unless data is that of the entry.
func (o *outline) check(data []byte) error {
	if !matches(o.slot.kind, data, o.slot.sum) {
		return errWrongData
	}
	return nil
}

// readOutlined fills data with that of an entry, from whichever form has it. It returns errWrongData if neither has
// it, and the error of a read if that is unknown.
//
// It needs no lock. A segment changes only after the entry is filled, so the reserved place is read last.
func (l *Log) readOutlined(o *outline, data []byte) error {
	if o.isFilled.Load() {
		return o.readPlace(data)
	}
	_, err := l.assemble(o, data)
	if err == nil {
		return nil
	}
	if other := o.readPlace(data); other != errWrongData {
		return other
	}
	return err
}

// readPlace fills data from the reserved place, and checks it.
func (o *outline) readPlace(data []byte) error {
	if err := readWhole(o.file, data, o.slot.pos); err != nil {
		return err
	}
	return o.check(data)
}

// assemble fills data from the outline and the segments, and checks it. If only the segments are damaged, it returns
// the references together with the error, and data has all that could be read.
func (l *Log) assemble(o *outline, data []byte) (_ []reference, damage error) {
	encoded := make([]byte, o.size)
	if err := readWhole(o.file, encoded, o.pos); err != nil {
		return nil, err
	}
	d, ok := decodeOutline(encoded)
	if !ok || int(d.size) != len(data) {
		return nil, errWrongData
	}
	done := 0
	for _, r := range d.references {
		d.rest = d.rest[copy(data[done:r.at], d.rest):]
		done = r.at + r.length
		err := l.readReference(o, r, data[r.at:done])
		if showsNoDamage(err) {
			return nil, err
		}
		damage = cmp.Or(damage, err)
	}
	copy(data[done:], d.rest)
	if damage != nil {
		return d.references, damage
	}
	return d.references, o.check(data)
}

// showsNoDamage reports whether a read has failed for a reason that says nothing about the bytes.
func showsNoDamage(err error) bool { return vfs.IsShortage(err) || errors.Is(err, fs.ErrClosed) }

// readReference is readWhole for the bytes of a reference of an entry.
func (l *Log) readReference(o *outline, r reference, b []byte) error {
	name := l.locate(o, r.path)
	err := l.readSegment(name, b, r.pos)
	if now := l.locate(o, r.path); now != name { // The segment was removed meanwhile.
		return l.readSegment(now, b, r.pos)
	}
	return err
}

func (l *Log) readSegment(name string, b []byte, pos int64) error {
	f, err := l.pins.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		err = errWrongData
	}
	if err != nil {
		clear(b)
		return err
	}
	defer f.Close() // It was only read.
	return readWhole(f, b, pos)
}
