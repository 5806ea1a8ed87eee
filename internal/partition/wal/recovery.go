package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/wal/buffer"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// State has which files are in use, as the manifest records it.
type State struct {
	Journal bool     // has appends at level fsync
	Mapped  bool     // has appends at level os
	Store   [16]byte // identifies the store, as the headers of the files do; zero: not recorded
}

// Recovery has what the files of a directory contain of appends that may not be in the
// segments, because of a crash or because another process uses the directory. It only reads.
// Its methods are safe for concurrent use, except Close. A nil Recovery is empty.
type Recovery struct {
	journal *journal.Contents // nil: not in use
	rescue  *journal.Contents // nil: there is none
	mapped  map[Key][]Piece
	mapping vfs.Mapping                   // has the bytes of mapped; nil: they were copied
	frames  map[Key][]journal.RescueFrame // from the rescue file and the journal
	begins  map[Key]int64                 // first offset in the journal
	ends    map[Key]int64                 // end offset of each log according to the journal

	rescued map[Key]bool // partitions of the rescue file
	damage  error        // of the rescue file
	lost    map[Key]bool // partitions that have lost frames of the rescue file
	unsure  bool         // others may have lost frames too
}

func newRecovery() *Recovery {
	return &Recovery{mapped: map[Key][]Piece{}, ends: map[Key]int64{}, begins: map[Key]int64{},
		frames: map[Key][]journal.RescueFrame{}, rescued: map[Key]bool{}, lost: map[Key]bool{}}
}

// readTries is how often files are read that a running store overwrites.
const readTries = 16

// ReadRecovery reads the files that are in use, and the rescue file. Set live if a running
// store may use the directory: it overwrites what it no longer needs, so everything is read
// into memory.
//
// Errors: ErrJournalMissing, ErrMappedMissing, ErrNewerFormat, ErrDamaged, *FormatError,
// *SlotError, ErrBusy, and those of the file system.
func ReadRecovery(fsys vfs.FS, dir string, s State, live bool) (*Recovery, error) {
	return readRecovery(fsys, dir, s, live, nil)
}

// ReadRecovery is the function ReadRecovery for the store that writes the files. It has only the durable
// runs of the journal, and returns ErrFailed once the journal has failed.
func (m *Manager) ReadRecovery() (*Recovery, error) {
	return readRecovery(m.o.FS, m.o.Dir, m.State(), true, m.Journal())
}

// readRecovery implements ReadRecovery. running is the journal if this store writes it, and otherwise nil.
func readRecovery(fsys vfs.FS, dir string, s State, live bool, running *Journal) (*Recovery, error) {
	for try := 1; ; try++ {
		r, err := readOnce(fsys, dir, s, live, running)
		if err != nil || !live {
			return r, err
		}
		same, err := r.load()
		if err = errors.Join(err, r.Close()); err != nil || same {
			return r, err
		}
		if try == readTries {
			return nil, fmt.Errorf("read the journal of %s: %w", dir, ErrBusy)
		}
	}
}

func readOnce(fsys vfs.FS, dir string, s State, live bool, running *Journal) (*Recovery, error) {
	r := newRecovery()
	err := r.readRescue(fsys, dir)
	if err == nil && s.Journal {
		err = r.readJournal(fsys, dir, s.Store, running)
	}
	if err == nil && s.Mapped {
		err = r.readMapped(fsys, dir, s.Store, live)
	}
	if errors.Is(err, journal.ErrNewerFormat) || errors.Is(err, buffer.ErrNewerFormat) {
		err = fmt.Errorf("%w: %w; use a newer one", ErrNewerFormat, err)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *Recovery) readJournal(fsys vfs.FS, dir string, store [16]byte, running *Journal) (err error) {
	var c *journal.Contents
	if running != nil {
		c, err = running.ReadDurable()
	} else {
		c, err = journal.Read(fsys, dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrJournalMissing, err)
	}
	if err != nil {
		return err
	}
	r.journal = c
	if store != ([16]byte{}) && c.Store != store {
		return fmt.Errorf("%w; what lies there is of another one", ErrJournalMissing)
	}
	return r.add(c)
}

// add adds the frames of a journal or rescue file.
func (r *Recovery) add(c *journal.Contents) error {
	all, err := c.Fold()
	if err != nil {
		return err
	}
	for i := range c.Frames {
		if c.Frames[i].Kind == journal.KindLost {
			r.lost[c.Frames[i].Key()] = true
		}
	}
	for key, folded := range all {
		if c == r.journal && len(folded.Frames) > 0 {
			r.begins[key] = folded.Frames[0].First
			r.dropCopies(key, folded.Frames)
		}
		r.ends[key] = folded.Next
		for _, f := range folded.Frames {
			r.frames[key] = append(r.frames[key], journal.RescueFrame{Frame: f, Data: c.ReaderAt(f)})
		}
	}
	return nil
}

// dropCopies removes the rescue file's copies of frames that are still in the journal. Otherwise that file would grow
// each time it is written again.
func (r *Recovery) dropCopies(key Key, journaled []journal.Frame) {
	if len(r.frames[key]) == 0 {
		return
	}
	type extent struct{ segment, pos, length int64 }
	found := make(map[extent]journal.Kind, len(journaled))
	for _, f := range journaled {
		found[extent{f.Segment, f.Pos, f.Length}] = f.Kind
	}
	r.frames[key] = slices.DeleteFunc(r.frames[key], func(f journal.RescueFrame) bool {
		kind, ok := found[extent{f.Segment, f.Pos, f.Length}]
		return ok && kind == f.Kind
	})
}

func (r *Recovery) readMapped(fsys vfs.FS, dir string, store [16]byte, live bool) error {
	place, err := fsys.Place(dir)
	if err != nil {
		return err
	}
	var slots []buffer.Slot
	if live {
		slots, err = buffer.ReadSlots(fsys, dir, place.Boot)
	} else {
		slots, r.mapping, err = buffer.MapSlots(fsys, dir, place.Boot)
	}
	if errors.Is(err, fs.ErrNotExist) {
		if IsSetAside(fsys, dir) {
			return nil
		}
		return fmt.Errorf("%w: %w", ErrMappedMissing, err)
	}
	if err != nil {
		return err
	}
	of, err := buffer.ReadStore(fsys, dir)
	if err == nil && store != ([16]byte{}) && of != [8]byte(store[:8]) {
		err = fmt.Errorf("%w; what lies there is of another one", ErrMappedMissing)
	}
	if err != nil {
		return err
	}
	r.addSlots(slots)
	return nil
}

func (r *Recovery) addSlots(slots []buffer.Slot) {
	for _, s := range slots {
		key := Key{Topic: s.Topic, Partition: s.Partition}
		r.mapped[key] = append(r.mapped[key], Piece{Segment: s.Segment, Pos: s.Pos, Length: int64(len(s.Bytes)),
			First: s.BaseOffset, Next: s.NextOffset, Source: mappedBytes(s.Bytes), Certain: s.SameBoot})
	}
}

// mappedBytes is memory that may be part of a mapping.
type mappedBytes []byte

func (m mappedBytes) ReadAt(b []byte, pos int64) (n int, err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	if n = copy(b, m[min(pos, int64(len(m))):]); n < len(b) {
		err = io.EOF
	}
	return n, err
}

// load reads the bytes of all frames into memory. It returns false if the journal may have
// been overwritten during that.
func (r *Recovery) load() (same bool, err error) {
	for _, frames := range r.frames {
		for i := range frames {
			if frames[i].Kind != journal.KindBytes {
				continue
			}
			b := make([]byte, frames[i].Length)
			if _, err := frames[i].Data.ReadAt(b, 0); err != nil && err != io.EOF {
				return false, err
			}
			frames[i].Data = bytes.NewReader(b)
		}
	}
	if r.journal == nil {
		return true, nil
	}
	return r.journal.Current()
}

// IsEmpty reports whether there are no appends.
func (r *Recovery) IsEmpty() bool { return r == nil || len(r.frames)+len(r.mapped) == 0 }

// Pieces returns what the files have of the segments of a partition, ordered by position.
// Large batches, which the journal only refers to, are in References.
func (r *Recovery) Pieces(key Key) []Piece {
	if r == nil {
		return nil
	}
	pieces := slices.Clone(r.mapped[key])
	for _, f := range r.frames[key] {
		if f.Kind == journal.KindBytes {
			pieces = append(pieces, Piece{Segment: f.Segment, Pos: f.Pos, Length: f.Length,
				First: f.First, Next: f.Next, Source: f.Data, Certain: true})
		}
	}
	slices.SortStableFunc(pieces, func(a, b Piece) int {
		return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Pos, b.Pos))
	})
	return pieces
}

// Reference is a large batch that the journal refers to: it was synced in its segment before.
type Reference struct {
	Segment int64 // base offset
	Pos     int64 // in bytes
	First   int64 // base offset of the batch
	Next    int64 // offset after it
	CRC     uint32
}

// References returns the large batches of a partition.
func (r *Recovery) References(key Key) (references []Reference) {
	if r == nil {
		return nil
	}
	for _, f := range r.frames[key] {
		if f.Kind == journal.KindReference {
			references = append(references, Reference{Segment: f.Segment, Pos: f.Pos, First: f.First, Next: f.Next, CRC: f.CRC})
		}
	}
	return references
}

// End returns the end offset of a partition according to the journal, or 0 if the journal has
// nothing of it.
func (r *Recovery) End(key Key) int64 {
	if r == nil {
		return 0
	}
	return r.ends[key]
}

// SourceOf returns the name of the file that has a piece of a partition.
func (r *Recovery) SourceOf(key Key, p Piece) string {
	if slices.ContainsFunc(r.mapped[key], func(m Piece) bool { return m.Segment == p.Segment && m.Pos == p.Pos }) {
		return BufferFile
	}
	return r.FrameFile()
}

// FrameFile returns the name of the journal, or of the rescue file if no journal is in use.
func (r *Recovery) FrameFile() string {
	if r.journal == nil {
		return RescueFile
	}
	return JournalFile
}

// Harden makes durable what was read from the journal, before recovery builds on it; see
// journal.Contents.Harden. The store must not be running.
func (r *Recovery) Harden() error {
	if r == nil || r.journal == nil {
		return nil
	}
	return r.journal.Harden()
}

// Dropped returns the position of the last write into the journal if it is incomplete. It was
// never acknowledged, and the Recovery has nothing of it.
func (r *Recovery) Dropped() (pos int64, dropped bool) {
	if r == nil || r.journal == nil || r.journal.DroppedRun == nil {
		return 0, false
	}
	return r.journal.DroppedRun.Pos, true
}

// Close closes the files. A Recovery that was read with live set has none open.
func (r *Recovery) Close() error {
	if r == nil {
		return nil
	}
	var err error
	if r.mapping != nil {
		err, r.mapping, r.mapped = r.mapping.Close(), nil, nil
	}
	for _, c := range []*journal.Contents{r.journal, r.rescue} {
		if c != nil {
			err = errors.Join(err, c.Close())
		}
	}
	return err
}

// FileInfo describes one of the files.
type FileInfo struct {
	Name    string
	Runs    int // complete writes of a journal or rescue file
	Frames  int // in them
	Slots   int // of the mapped file, in use
	Bytes   int64
	Dropped int64 // position of a write that was begun and never completed; -1: none
}

// Files describes the files that were read. s is the State that was given to ReadRecovery.
func (r *Recovery) Files(s State) (files []FileInfo) {
	for _, in := range []struct {
		name     string
		contents *journal.Contents
	}{{JournalFile, r.journal}, {RescueFile, r.rescue}} {
		c := in.contents
		if c == nil {
			continue
		}
		f := FileInfo{Name: in.name, Runs: c.Runs, Frames: len(c.Frames), Dropped: -1}
		for i := range c.Frames {
			f.Bytes += c.Frames[i].Length
		}
		if c.DroppedRun != nil {
			f.Dropped = c.DroppedRun.Pos
		}
		files = append(files, f)
	}
	if s.Mapped {
		f := FileInfo{Name: BufferFile, Dropped: -1}
		for _, pieces := range r.mapped {
			for _, p := range pieces {
				f.Slots, f.Bytes = f.Slots+1, f.Bytes+p.Length
			}
		}
		files = append(files, f)
	}
	return files
}
