package wal

import (
	"cmp"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/partition/wal/buffer"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Limits and defaults of Options.
const (
	JournalBytesMin = journal.BytesMin
	mappedBytesMin  = 64 << 10
)

// When appends are flushed that no caller waits for; see package journal.
const (
	FlushInterval = journal.FlushInterval
	FlushBytes    = journal.FlushBytes
)

// ManyCoresMin is the number of cores from which the journal works in parallel by default.
const ManyCoresMin = 8

// Options configures a Manager.
type Options struct {
	FS  vfs.FS
	Dir string

	MemoryBytes  int64 // of the write buffers at level fsync
	MappedBytes  int64 // size of the mapped file, at most; 0: 64 MiB
	JournalBytes int64 // size of the journal; 0: 64 MiB
	Delay        time.Duration
	Parallel     *bool  // the journal takes its path for many cores; nil: from ManyCoresMin cores on
	Manual       bool   // start no goroutine; see journal.Options
	Full         func() // called when half of the journal is ready to be freed; see journal.Options

	Commit func(Run) (wait func() error) // takes the place of the journal file in a cluster; see journal.Options
}

// BatchMax returns the largest batch whose bytes go into a journal of so many bytes.
func BatchMax(journalBytes int64) int64 { return journal.BatchMax(journalBytes) }

// Manager has the files and the memory that protect the appends of a store: for level fsync
// the commit journal and write buffers in plain memory, for level os the mapped file. Each
// file is created when the first append needs it. All methods are safe for concurrent use. A
// nil Manager has no files.
type Manager struct {
	o         Options
	manyCores bool // when the store was opened, as for its other goroutines
	pool      *buffer.Pool

	mu       sync.Mutex // held while a file is created
	journal  *journal.Journal
	mapped   *buffer.Slots
	noMapped bool // the file system does not support a mapped file
	goesOn   bool // see GoOn
}

// NewManager returns a Manager without files.
func NewManager(o Options) *Manager {
	manyCores := cmp.Or(o.Parallel, new(runtime.GOMAXPROCS(0) >= ManyCoresMin))
	return &Manager{o: o, manyCores: *manyCores, pool: buffer.NewPool(o.MemoryBytes)}
}

// Journal returns the commit journal, or nil if it is not running.
func (m *Manager) Journal() *Journal {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.journal
}

// StartJournal starts the commit journal of a store if it is not running. If the directory has
// a journal file, everything in it must be durable elsewhere. StartJournal calls inUse before
// it returns: inUse must record durably that recovery needs the file.
func (m *Manager) StartJournal(store [16]byte, inUse func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.journal != nil {
		return nil
	}
	j, err := journal.Start(journal.Options{
		FS: m.o.FS, Dir: m.o.Dir, Store: store, Bytes: m.o.JournalBytes, Delay: m.o.Delay,
		ManyCores: m.manyCores, Manual: m.o.Manual, Full: m.o.Full, Commit: m.o.Commit,
	})
	if err != nil {
		return err
	}
	if err := inUse(); err != nil {
		return errors.Join(err, j.Close())
	}
	m.journal = j
	return nil
}

// IsMapped reports whether MapFile or NoMapping was called.
func (m *Manager) IsMapped() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mapped != nil || m.noMapped
}

// NoMapping makes appends at level os go directly to the segment files, because the file
// system does not support a mapped file.
func (m *Manager) NoMapping() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noMapped = true
}

// GoOn lets MapFile free the slots of an existing file of this boot in memory only, as a running
// store does. No batch that they ever had may have been removed from its segment since they were
// last synced.
func (m *Manager) GoOn() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.goesOn = true
}

// MapFile creates and maps the file for write buffers at level os, if that has not been done.
// boot is vfs.Place.Boot of the directory. An existing file must have nothing to recover. For
// inUse see StartJournal. With smaller set the file is made smaller if the device is too full.
// partitions is the number of partitions that may use the file, and decides the size of its slots.
func (m *Manager) MapFile(store [16]byte, boot [16]byte, partitions int, smaller bool, inUse func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mapped != nil {
		return nil
	}
	o := buffer.SlotsOptions{Bytes: m.o.MappedBytes, Partitions: partitions, Boot: boot, Store: [8]byte(store[:8]), GoesOn: m.goesOn}
	for ; ; o.Bytes /= 2 {
		o.SlotBytes = slotBytes(o.Bytes)
		slots, err := buffer.OpenSlots(m.o.FS, m.o.Dir, o)
		if vfs.IsFull(vfs.SyncCause(err)) && smaller && o.Bytes/2 >= mappedBytesMin {
			continue
		}
		if err != nil {
			return err
		}
		if err := inUse(); err != nil {
			return errors.Join(err, slots.Close(false))
		}
		if !m.o.Manual {
			slots.StartWarming()
		}
		m.mapped = slots
		return nil
	}
}

// slotBytes returns the size of a slot in a store with few partitions. A small file has smaller
// slots, so that several partitions have one.
func slotBytes(fileBytes int64) int64 {
	return min(max(fileBytes/16&^(4<<10-1), 16<<10), 1<<20)
}

// Writer returns the Writer of one log, for level fsync or level os. StartJournal or MapFile
// must have been called.
func (m *Manager) Writer(fsync bool) *Writer {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := &Writer{}
	if fsync {
		w.journal, w.memory = m.journal, m.pool
		w.sizeMax = m.bufferedBytesMax()
	} else if m.mapped != nil {
		w.memory, w.sizeMax = m.mapped, m.mapped.ChunkMax()
	}
	return w
}

// bufferedBytesMax returns the size of the largest append at level fsync that goes into the write buffer, and so
// takes part in the group commit.
func (m *Manager) bufferedBytesMax() int {
	const largeChunksMin = 16 // With fewer, a few large batches would make all other appends wait for memory.
	size := min(int(m.journal.BatchMax()), m.pool.ChunkMax())
	// A cluster writes a batch twice wherever it goes, so the buffer costs it no write.
	addsWrite := m.journal.HasFile() && !m.journal.WritesOnce()
	if addsWrite || m.o.MemoryBytes < largeChunksMin*buffer.ChunkBytesMax {
		return min(size, LargeBytes)
	}
	return size
}

// Release frees the slots of the mapped file that a closed log of a partition left in use.
// What they have is in the segments by now, or is no longer wanted.
func (m *Manager) Release(key Key) {
	if m == nil {
		return
	}
	m.mu.Lock()
	mapped := m.mapped
	m.mu.Unlock()
	if mapped != nil {
		mapped.Reclaim(key.Topic, key.Partition)
	}
}

// SyncCut makes durable that batches have left the mapped file, so that a power loss cannot bring them back after a
// truncation. It does not depend on the log's Writer, because an earlier log of the partition may have put them there.
func (m *Manager) SyncCut() error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	mapped := m.mapped
	m.mu.Unlock()
	if mapped == nil {
		return nil
	}
	return mapped.Sync()
}

// EraseMapped overwrites the batches in the mapped file, if there is one; see buffer.Slots.Erase.
func (m *Manager) EraseMapped(release func() error) error {
	m.mu.Lock()
	mapped := m.mapped
	m.mu.Unlock()
	if mapped == nil {
		return nil
	}
	return mapped.Erase(release)
}

// State returns which files are in use.
func (m *Manager) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return State{Journal: m.journal != nil, Mapped: m.mapped != nil}
}

// IsMaking reports whether a file is being created. It does not wait for that.
func (m *Manager) IsMaking() bool {
	if !m.mu.TryLock() {
		return true
	}
	m.mu.Unlock()
	return false
}

// Close closes the files and does not remove them. unwritten reports whether the mapped file
// has appends that are in no segment.
func (m *Manager) Close() (unwritten bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.journal != nil {
		err = m.journal.Close()
	}
	if m.mapped != nil {
		unwritten = m.mapped.Stats().Taken > 0
		err = errors.Join(err, m.mapped.Close(false))
	}
	return unwritten, err
}
