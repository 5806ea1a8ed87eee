package buffer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Slot has the contents of a slot of the mapped file: whole batches of one segment, in order.
type Slot struct {
	Identity
	Number     int    // of the slot in the file
	Sequence   uint64 // of the slot's header; greater in a slot that was taken later
	Pos        int64  // in the segment, of the first byte
	BaseOffset int64  // of the first batch
	NextOffset int64  // after the last batch
	Bytes      []byte // the batches
	Batches    int
	SameBoot   bool // true: everything that was published; false: as much as survived a restart of the machine
}

// ReadSlots reads the file FileName of a directory, and writes nothing. A process may be using
// the file. It returns the slots that have batches, ordered by topic, partition, segment and
// position.
//
// If the file was written in the given boot of the machine, each slot has exactly what was
// published in it. For one that does not, ReadSlots returns a *SlotError, joined with others,
// and the remaining slots too.
//
// If the file is of another boot, it returns the batches of a slot up to the first one whose
// header, descriptor, offset or checksum is wrong. These batches were published in this use of
// the slot, by this partition, with none missing before them, and no Cut that a Sync followed
// has removed them.
//
// Other errors: fs.ErrNotExist, *FormatError, ErrNewerFormat, and those of the file system.
// The size of the file limits the memory that it uses.
func ReadSlots(fsys vfs.FS, dir string, boot [16]byte) ([]Slot, error) {
	name := filepath.Join(dir, FileName)
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	h, err := readHeaderOf(f, name)
	if err != nil {
		return nil, err
	}
	r := slotReader{file: f, name: name, header: h, sameBoot: h.boot == boot, buf: make([]byte, h.slotBytes)}
	return r.readAll()
}

// MapSlots does the same as ReadSlots for a file that no process is using, without copying the
// batches: Slot.Bytes lies in the mapping that it returns, and must be read under vfs.CatchFault.
// If the mapping is nil, they were copied. The caller closes it; after an error there is none.
func MapSlots(fsys vfs.FS, dir string, boot [16]byte) ([]Slot, vfs.Mapping, error) {
	if slots, m, err := mapSlots(fsys, filepath.Join(dir, FileName), boot); err == nil {
		return slots, m, nil
	}
	slots, err := ReadSlots(fsys, dir, boot) // says better what is wrong, and needs no mapping
	return slots, nil, err
}

func mapSlots(fsys vfs.FS, name string, boot [16]byte) ([]Slot, vfs.Mapping, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	h, err := readHeaderOf(f, name)
	if err != nil {
		return nil, nil, err
	}
	m, err := f.Map(h.fileBytes(), false)
	if err != nil {
		return nil, nil, err
	}
	r := slotReader{file: f, name: name, header: h, sameBoot: h.boot == boot, buf: make([]byte, blockBytes), mapped: m.Bytes()}
	slots, err := r.readAll()
	if err != nil {
		return nil, nil, errors.Join(err, m.Close())
	}
	return slots, m, nil
}

func (r *slotReader) readAll() (found []Slot, damage error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &damage)
	for i := range r.header.count {
		s, err := r.read(i)
		var wrong *SlotError
		switch {
		case errors.As(err, &wrong):
			damage = errors.Join(damage, err)
		case err != nil:
			return nil, fmt.Errorf("read slot %d of %s: %w", i, r.name, err)
		case s.Batches > 0:
			if r.mapped == nil {
				s.Bytes = slices.Clone(s.Bytes)
			}
			found = append(found, s)
		}
	}
	slices.SortFunc(found, compareSlots)
	return found, damage
}

// ReadStore returns the SlotsOptions.Store that the file was written with. Errors are those of
// ReadSlots.
func ReadStore(fsys vfs.FS, dir string) ([8]byte, error) {
	h, err := readFileHeader(fsys, filepath.Join(dir, FileName))
	return h.store, err
}

// ReadBoot returns the boot of the machine in which the file was written. Errors are those of
// ReadSlots.
func ReadBoot(fsys vfs.FS, dir string) ([16]byte, error) {
	h, err := readFileHeader(fsys, filepath.Join(dir, FileName))
	return h.boot, err
}

func compareSlots(a, b Slot) int {
	return cmp.Or(
		slices.Compare(a.Topic[:], b.Topic[:]),
		cmp.Compare(a.Partition, b.Partition),
		cmp.Compare(a.Segment, b.Segment),
		cmp.Compare(a.Pos, b.Pos),
		cmp.Compare(a.Sequence, b.Sequence),
	)
}

// readFileHeader opens a file and reads its header.
func readFileHeader(fsys vfs.FS, name string) (fileHeader, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return fileHeader{}, err
	}
	defer f.Close()
	return readHeaderOf(f, name)
}

func readHeaderOf(f vfs.File, name string) (fileHeader, error) {
	size, err := f.Size()
	if err != nil {
		return fileHeader{}, err
	}
	b := make([]byte, fileHeaderSize)
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF {
		return fileHeader{}, err
	}
	return decodeFileHeader(name, b[:n], size)
}

// slotReader reads the slots of a file.
type slotReader struct {
	file     vfs.File
	name     string
	header   fileHeader
	sameBoot bool
	buf      []byte // for one slot, or only for its header if mapped is set
	mapped   []byte // the file; may be nil
}

// readsMax is how often a slot is read that is being reused.
const readsMax = 16

// read returns the contents of slot i; Batches is 0 if there are none. It reads the header
// before and after the rest. If both are the same, nothing that was published before has
// changed in between; what is published during the read comes behind that.
func (r *slotReader) read(i int) (Slot, error) {
	block, area := r.buf[:blockBytes], r.buf[blockBytes:]
	reused := false
	for range readsMax {
		before, whole, err := r.readBlock(block, i)
		if err != nil {
			return Slot{}, err
		}
		word := loadWord(block[posPublished:])
		if whole && before.state == stateFree {
			return Slot{}, nil
		}
		if r.mapped != nil {
			area = r.mapped[r.header.slotPos(i)+blockBytes : r.header.slotPos(i+1)]
		} else if whole {
			if err := r.readFull(area, r.header.slotPos(i)+blockBytes); err != nil {
				return Slot{}, err
			}
		}
		after, stillWhole, err := r.readBlock(block, i)
		if err != nil {
			return Slot{}, err
		}
		if after != before || whole != stillWhole || whole && r.wasCut(word, block) {
			reused = reused || whole && stillWhole && after.generation != before.generation
			continue
		}
		switch {
		case !whole && r.sameBoot:
			return Slot{}, r.damage(before, i, posHeaderA, "both copies of the header are damaged")
		case !whole:
			return Slot{}, nil
		case r.sameBoot:
			return r.published(before, area, word)
		}
		return collect(before, area, len(area)/descriptorSize), nil
	}
	if reused { // it was free at some moment of the call
		return Slot{}, nil
	}
	return Slot{}, r.damage(slotHeader{}, i, posHeaderA, "it changes hands as often as it is read")
}

// wasCut reports whether the block, which was read later, has a smaller published word.
func (r *slotReader) wasCut(word uint64, block []byte) bool {
	return loadWord(block[posPublished:]) < word
}

func (r *slotReader) readBlock(block []byte, i int) (slotHeader, bool, error) {
	if err := r.readFull(block, r.header.slotPos(i)); err != nil {
		return slotHeader{}, false, err
	}
	h, ok := newestHeader(block, i)
	if !ok {
		return slotHeader{}, false, nil
	}
	return h, true, nil
}

// readFull reads bytes that must be in the file, since its size was checked.
func (r *slotReader) readFull(p []byte, pos int64) error {
	n, err := r.file.ReadAt(p, pos)
	switch {
	case n == len(p):
		return nil
	case err == io.EOF:
		return &FormatError{File: r.name, Pos: pos + int64(n), Reason: "the file became shorter"}
	}
	return err
}

// published returns exactly the batches that the published word promises, or an error.
func (r *slotReader) published(h slotHeader, area []byte, word uint64) (Slot, error) {
	batches, size := splitWord(word)
	if batches*descriptorSize+size > int64(len(area)) {
		return Slot{}, r.damage(h, h.slot, posPublished, fmt.Sprintf("%d batches of %d bytes do not fit", batches, size))
	}
	s := collect(h, area, int(batches))
	s.SameBoot = true
	switch {
	case int64(s.Batches) != batches:
		return Slot{}, r.damage(h, h.slot, blockBytes+int64(len(s.Bytes)),
			fmt.Sprintf("batch %d of %d is not what was published", s.Batches, batches))
	case int64(len(s.Bytes)) != size:
		return Slot{}, r.damage(h, h.slot, posPublished,
			fmt.Sprintf("%d batches have %d bytes, %d were published", batches, len(s.Bytes), size))
	}
	return s, nil
}

// damage returns an error for byte pos of slot i.
func (r *slotReader) damage(h slotHeader, i int, pos int64, reason string) error {
	return &SlotError{File: r.name, Pos: r.header.slotPos(i) + pos, Slot: i, Identity: h.identity, Reason: reason}
}

// collect returns the first batches of a slot, at most n, up to the first one that does not
// match its descriptor or does not follow the one before it.
func collect(h slotHeader, area []byte, n int) Slot {
	s := Slot{
		Identity: h.identity, Number: h.slot, Sequence: h.sequence,
		Pos: h.pos, BaseOffset: h.offset, NextOffset: h.offset,
	}
	end := 0
	for s.Batches < n {
		limit := len(area) - (s.Batches+1)*descriptorSize
		if limit < end {
			break
		}
		b, err := batch.Parse(area[end:limit])
		if err != nil || b.Check() != nil {
			break
		}
		first := s.Batches == 0 && b.BaseOffset() == h.offset
		later := s.Batches > 0 && b.BaseOffset() >= s.NextOffset
		p := place{generation: h.generation, index: s.Batches, pos: h.pos + int64(end)}
		if !first && !later || !describes(descriptorAt(area, s.Batches), p, b) {
			break
		}
		s.Batches, s.NextOffset, end = s.Batches+1, b.NextOffset(), end+len(b)
	}
	s.Bytes = area[:end:end]
	return s
}
