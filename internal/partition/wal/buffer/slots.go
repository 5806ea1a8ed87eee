package buffer

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs"
)

// SlotsOptions describes the mapped file of Slots.
type SlotsOptions struct {
	Bytes      int64    // of the whole file, at most; 0: 64 MiB
	SlotBytes  int64    // of a slot, at most; a multiple of 4 KiB, at least 16 KiB; 0: 1 MiB
	Partitions int      // that may use the file; the slots are smaller if SlotBytes leaves too few for them
	Boot       [16]byte // vfs.Place.Boot of the directory
	Store      [8]byte  // identifies the store; ReadStore returns it
	GoesOn     bool     // the slots of an existing file with the same header are freed in memory only
}

func (o SlotsOptions) withDefaults() SlotsOptions {
	if o.Bytes == 0 {
		o.Bytes = 64 << 20
	}
	if o.SlotBytes == 0 {
		o.SlotBytes = 1 << 20
	}
	return o
}

// dividedBytesMin is the least size to which slots shrink for many partitions. A batch cannot span slots, so smaller
// ones would send bulk batches past the buffer.
const dividedBytesMin = 256 << 10

// slotBytes returns the size of a slot. It halves SlotBytes until there are three slots for two partitions, because
// a busy partition holds a second slot while its full one is written back.
func (o SlotsOptions) slotBytes() int64 {
	size := o.SlotBytes
	wanted := int64(o.Partitions) * 3 / 2
	for size > dividedBytesMin && (o.Bytes-blockBytes)/size < wanted {
		size = max(size/2/blockBytes*blockBytes, dividedBytesMin)
	}
	return size
}

// header returns the header of the file, or an error if the options are invalid.
func (o SlotsOptions) header() (fileHeader, error) {
	h := fileHeader{slotBytes: o.slotBytes(), boot: o.Boot, store: o.Store}
	if h.slotBytes > 0 {
		h.count = int(min((o.Bytes-blockBytes)/h.slotBytes, fileBytesMax))
	}
	if reason := h.wrong(); reason != "" {
		return h, fmt.Errorf("a mapped file of %d bytes: %s", o.Bytes, reason)
	}
	return h, nil
}

// Slots is memory in a mapped file, for the buffers of a store at level OS. What is published
// in it survives the end of the process, and ReadSlots returns it. It is safe for concurrent
// use.
type Slots struct {
	// Set by OpenSlots.
	fsys      vfs.FS
	dir       string
	mapping   vfs.Mapping
	all       []*slot
	slotBytes int64
	chunkMax  int
	goesOn    bool

	freed    wait.Signal
	sequence atomic.Uint64 // of the last slot header
	refs     atomic.Int64  // number of chunks, and 1 until Close; at 0 the file is unmapped

	syncMu sync.Mutex // held during Sync; locked before mu

	warmers sync.WaitGroup // calls of Warm

	mu      sync.Mutex // leaf, locked once when a chunk is taken and once when it is released
	unused  []*slot
	warming int // free slots that are being warmed or erased
	closed  bool
	refused int64
}

// SlotsStats has the counters of Slots.
type SlotsStats struct {
	Slots   int
	Taken   int   // slots that have a chunk, or wait for the next recovery
	Refused int64 // calls of Take that found no slot, since the start
}

// OpenSlots maps the file FileName of a directory. It creates the file if there is none, or
// none of this geometry. An existing file must have been recovered, because on return all
// slots are free, durably unless o.GoesOn. For a damaged file or one of a newer format it returns the errors
// of ReadSlots.
func OpenSlots(fsys vfs.FS, dir string, o SlotsOptions) (*Slots, error) {
	o = o.withDefaults()
	h, err := o.header()
	if err != nil {
		return nil, err
	}
	name := filepath.Join(dir, FileName)
	found, err := readFileHeader(fsys, name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s := &Slots{fsys: vfs.Guard(fsys), dir: dir, slotBytes: h.slotBytes}
	s.chunkMax = int(min(batchRoom(o.SlotBytes)/4, batchRoom(h.slotBytes)))
	if err == nil && found.slotBytes == h.slotBytes && found.count == h.count {
		s.goesOn = o.GoesOn && found == h
		err = s.openExisting(name, h)
	} else {
		err = s.create(name, h)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	return s, nil
}

// create creates the file under a temporary name first, so that a file named FileName is
// always complete. If the device is full, it leaves nothing.
func (s *Slots) create(name string, h fileHeader) error {
	err := s.createTemp(name, h)
	if err != nil {
		_ = s.fsys.Remove(name + ".tmp") // if that fails, the next opening removes it
	}
	return err
}

func (s *Slots) createTemp(name string, h fileHeader) error {
	temp := name + ".tmp"
	f, err := s.fsys.OpenFile(temp, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	// The file takes at most half of the free space: data needs some, and a file system that
	// copies on write needs some to overwrite the file.
	err = f.Allocate(2 * h.fileBytes())
	if err == nil {
		err = f.Truncate(h.fileBytes())
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if err := s.start(f, h); err != nil {
		return err
	}
	if err := s.fsys.Rename(temp, name); err != nil {
		return errors.Join(err, s.mapping.Close())
	}
	if err := s.fsys.SyncDir(s.dir); err != nil {
		return errors.Join(err, s.mapping.Close())
	}
	return nil
}

func (s *Slots) openExisting(name string, h fileHeader) error {
	f, err := s.fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return s.start(f, h)
}

// start maps the file, frees all slots, and closes f, which the mapping does not need. The
// header of this boot is written last. If the process ends before that, ReadSlots finds the
// file as it was, except for the slots that are already free.
func (s *Slots) start(f vfs.File, h fileHeader) error {
	mapping, err := f.Map(h.fileBytes(), true)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	s.mapping = mapping
	if err := errors.Join(s.freeAll(f, h), f.Close()); err != nil {
		return errors.Join(err, mapping.Close())
	}
	s.refs.Store(1)
	return nil
}

func (s *Slots) freeAll(f vfs.File, h fileHeader) (err error) {
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	b := s.mapping.Bytes()
	for i := range h.count {
		from, to := h.slotPos(i), h.slotPos(i+1)
		sl := newSlot(s, i, b[from:to:to])
		if old, ok := newestHeader(sl.block, i); ok {
			s.sequence.Store(max(s.sequence.Load(), old.sequence))
		}
		s.all = append(s.all, sl)
	}
	for i := len(s.all) - 1; i >= 0; i-- {
		s.all[i].probe()
		s.all[i].published.Store(0)
		s.all[i].free()
		s.unused = append(s.unused, s.all[i])
	}
	if s.goesOn {
		return nil
	}
	if err := f.Sync(); err != nil { // also what was written through the mapping
		return err
	}
	for _, sl := range s.all {
		sl.stale.Store(0)
	}
	if _, err := f.WriteAt(h.encode(), 0); err != nil {
		return err
	}
	return f.Sync()
}

// ChunkMax implements Source. It returns a quarter of SlotsOptions.SlotBytes, or what fits into a slot if that is less.
func (s *Slots) ChunkMax() int { return s.chunkMax }

// PieceBytes returns the size of the pieces in which buffers should be written back now. A full slot stays taken
// until the piece that it ends in is complete. So while more than half of the slots are taken, a piece is at most
// half a slot, or PieceBytesMin.
func (s *Slots) PieceBytes() int64 {
	size := int64(PieceBytes)
	for size > max(s.slotBytes/2, PieceBytesMin) {
		size /= 2
	}
	if size < PieceBytes && !s.isScarce() {
		return PieceBytes
	}
	return size
}

// isScarce reports whether more than half of the slots are taken.
func (s *Slots) isScarce() bool {
	stats := s.Stats()
	return stats.Taken > stats.Slots/2
}

// Freed implements Source.
func (s *Slots) Freed() *wait.Signal { return &s.freed }

// IsCrowded implements Source. It is false, because all slots have the same size.
func (s *Slots) IsCrowded() bool { return false }

// Stats returns the current counters.
func (s *Slots) Stats() SlotsStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return SlotsStats{Slots: len(s.all), Taken: len(s.all) - len(s.unused) - s.warming, Refused: s.refused}
}

// Take implements Source. A chunk always has a whole slot.
func (s *Slots) Take(id Identity, pos, offset int64, size, _ int) *Chunk {
	if size > s.chunkMax {
		return nil
	}
	sl := s.takeUnused()
	if sl == nil {
		return nil
	}
	err := sl.tryTake(slotHeader{
		sequence: s.sequence.Add(1), generation: rand.Uint64(), state: stateUsed,
		identity: id, pos: pos, offset: offset, slot: sl.number,
	})
	if err != nil {
		s.returnUntaken(sl)
		return nil
	}
	return sl.newChunk(pos)
}

func (s *Slots) takeUnused() *slot {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.unused)
	if n == 0 || s.closed {
		s.refused++
		return nil
	}
	sl := s.unused[n-1]
	s.unused = s.unused[:n-1]
	s.refs.Add(1)
	sl.missed = missedNone // its header is about to be replaced
	return sl
}

// returnUntaken makes a slot available again whose header could not be written.
func (s *Slots) returnUntaken(sl *slot) {
	s.mu.Lock()
	sl.missed = missedFree
	s.unused = append(s.unused, sl)
	s.refused++
	s.mu.Unlock()
	_ = s.release() // as in recycle
}

// free frees the slot of a dropped chunk. If its header cannot be written now, Sync writes it
// later, or the next use of the slot replaces it.
func (s *Slots) free(sl *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = sl.tryFree()
}

// cut is slot.cut. If the slot cannot be written, Sync returns an error.
func (s *Slots) cut(sl *slot, size, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = sl.tryCut(size, n)
}

// recycle implements recycler.
func (s *Slots) recycle(c *Chunk) {
	s.putUnused(c.slot)
	s.freed.Notify()
	// An error can only come from unmapping after Close: no caller is left to return it to.
	_ = s.release()
}

func (s *Slots) putUnused(sl *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sl.erasable && !sl.kept && sl.missed == missedNone {
		s.mu.Unlock()
		err := sl.erase()
		s.mu.Lock()
		sl.erasable = err != nil // Erase tries again, and returns the error
	}
	sl.idle = sl.kept
	if !sl.kept {
		s.unused = append(s.unused, sl)
	}
}

// Reclaim frees the slots that the closed buffers of a partition left in use. What they have
// is in the segments by now, or is no longer wanted.
func (s *Slots) Reclaim(topic [16]byte, partition int32) {
	s.mu.Lock()
	var kept []*slot
	for _, sl := range s.all {
		if sl.kept && sl.header.identity.Topic == topic && sl.header.identity.Partition == partition {
			kept = append(kept, sl)
		}
	}
	for _, sl := range kept {
		_ = sl.tryFree() // as in free
		sl.kept = false
		if sl.idle { // otherwise its last reader does this
			sl.idle = false
			s.unused = append(s.unused, sl)
		}
	}
	s.mu.Unlock()
	if len(kept) > 0 {
		s.freed.Notify()
	}
}

// release ends one use of the mapping, and unmaps the file after the last one.
func (s *Slots) release() error {
	if s.refs.Add(-1) > 0 {
		return nil
	}
	return s.mapping.Close()
}

// Sync makes it durable that released slots are free, and that batches removed by Cut are
// gone. It must return before a truncation is acknowledged. It costs one flush for each slot
// that changed since the last call.
//
// An error of a flush is final, and every later call returns it: what a failed sync covered
// may be lost although a second one succeeds. If the memory of a slot cannot be written now,
// Sync returns an error and syncs nothing, and a later call may succeed.
func (s *Slots) Sync() error {
	// Locked, so that a second caller does not return while the first one still syncs for
	// both.
	s.syncMu.Lock()
	defer s.syncMu.Unlock()
	if err := s.retryMissed(); err != nil {
		return err
	}
	for _, sl := range s.all {
		stale := sl.stale.Swap(0)
		if stale == 0 {
			continue
		}
		size := int64(blockBytes)
		if stale == staleAll {
			size += int64(len(sl.area))
		}
		if err := s.mapping.Sync(blockBytes+int64(sl.number)*int64(blockBytes+len(sl.area)), size); err != nil {
			sl.stale.Store(staleAll) // so that later calls ask the guard of the file too
			return fmt.Errorf("sync slot %d of %s: %w", sl.number, FileName, err)
		}
	}
	return nil
}

// Close ends the use of the file: Take returns nil from now on. Close the buffers first; a
// chunk that is still in use keeps the mapping until it is released.
//
// With remove set, which is for a clean end, the file is removed durably. If slots are still
// in use the file stays, and the error is ErrTaken.
func (s *Slots) Close(remove bool) error {
	taken := s.close()
	err := s.release()
	switch {
	case !remove:
		return err
	case taken > 0:
		return errors.Join(err, fmt.Errorf("remove %s with %d slots in use: %w", FileName, taken, ErrTaken))
	}
	if removeErr := s.fsys.Remove(filepath.Join(s.dir, FileName)); removeErr != nil {
		return errors.Join(err, removeErr)
	}
	return errors.Join(err, s.fsys.SyncDir(s.dir))
}

func (s *Slots) close() (taken int) {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.warmers.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all) - len(s.unused)
}
