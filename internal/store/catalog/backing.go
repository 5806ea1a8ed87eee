package catalog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// backing gives the logs of a store its write-ahead path: it implements log.Backing. It
// records in the manifest which files recovery needs.
type backing struct {
	*wal.Manager
	c *Catalog
}

// newBacking returns the backing of a catalog.
func newBacking(c *Catalog) *backing {
	o := wal.Options{
		FS: c.o.Log.FS, Dir: c.dir, MemoryBytes: c.o.MemoryBytes, MappedBytes: c.o.TailBytes, JournalBytes: c.o.JournalBytes,
		Parallel: c.o.ParallelJournal, Manual: c.o.Manual, Full: c.space.job.Schedule,
	}
	if c.member != nil {
		o.Commit = c.member.commitRun
	}
	return &backing{c: c, Manager: wal.NewManager(o)}
}

// Writer implements log.Backing.
func (b *backing) Writer(fsync bool) (*wal.Writer, error) {
	if fsync && b.Journal() != nil || !fsync && b.IsMapped() {
		return b.Manager.Writer(fsync), nil
	}
	b.c.changeMu.Lock()
	defer b.c.changeMu.Unlock()
	if err := b.c.changeable(); err != nil {
		return nil, err
	}
	make, what, size := b.mapFile, "make the mapped tail", b.c.o.TailBytes
	if fsync {
		make, what, size = b.startJournal, "start the journal", b.c.o.JournalBytes
	}
	err := vfs.SyncCause(make())
	if vfs.IsFull(err) {
		b.c.need().Refused(size)
	}
	if err != nil { // The next call creates a new file.
		return nil, fmt.Errorf("%s, which needs %d MiB: %w%s", what, wholeMiB(size), vfs.NoSpace(err), datadir.Advice(err))
	}
	b.c.need().Granted(size)
	return b.Manager.Writer(fsync), nil
}

// Help implements log.Backing.
func (b *backing) Help() { b.c.help() }

// FreeJournal implements log.Backing.
func (b *backing) FreeJournal() { b.c.space.queue.RunDue() }

// Unblock implements log.Backing.
func (b *backing) Unblock() error {
	j := b.Journal()
	if j == nil {
		return nil
	}
	if b.c.o.Manual {
		b.FreeJournal()
	} else if err := b.c.space.free(b.c.background); err != nil {
		return vfs.NoSpace(err)
	}
	if j.IsOutOfSpace() {
		j.Retry()
	}
	if j.IsOutOfSpace() {
		return fmt.Errorf("%w: the journal is full", log.ErrNoSpace)
	}
	return j.Err()
}

// release is wal.Manager.Release. b may be nil.
func (b *backing) release(key wal.Key) {
	if b != nil {
		b.Release(key)
	}
}

// state returns which files are in use. b may be nil.
func (b *backing) state() wal.State {
	if b == nil {
		return wal.State{}
	}
	return b.State()
}

// journal returns the running journal, or nil.
func (c *Catalog) journal() *wal.Journal {
	if c.backing == nil {
		return nil
	}
	return c.backing.Journal()
}

// startJournal starts the journal. The caller holds changeMu, or the catalog is not open yet.
func (b *backing) startJournal() error {
	if b.Journal() != nil {
		return nil
	}
	s := b.c.manifest.InUse.Named()
	err := b.StartJournal(s.Store, func() error {
		if s.Journal && s.Store == b.c.manifest.InUse.Store {
			return nil
		}
		// From now on recovery takes a missing file of recovery points for a lost one, so
		// there must be one.
		if !b.c.checkpoints.HasPoints() {
			if err := b.c.checkpoints.Write(b.c.background, false); err != nil {
				return fmt.Errorf("write the checkpoints: %w", err)
			}
		}
		s.Journal, s.Durability = true, b.c.o.durability()
		return b.c.commit(b.c.manifest.WithInUse(s))
	})
	if err != nil {
		return err
	}
	if place, err := b.c.fs.Place(b.c.dir); err == nil && place.Copies {
		b.c.reserve.forRecovery(b.c.o.JournalBytes)
	}
	return nil
}

// mapFile creates the mapped file, as startJournal does the journal. On file systems whose
// mappings do not survive the process, appends go directly to the segments.
func (b *backing) mapFile() error {
	if b.IsMapped() {
		return nil
	}
	place, err := b.c.fs.Place(b.c.dir)
	if err != nil {
		return err
	}
	if place.Kind == vfs.PlaceRemote || place.NoBoot {
		if place.Kind != vfs.PlaceRemote {
			place.Name += " (no /proc/sys/kernel/random/boot_id)"
		}
		b.NoMapping()
		b.c.event(Event{Kind: storage.EventNoTail, File: place.Name})
		return b.dropMappedFile()
	}
	s := b.c.manifest.InUse.Named()
	return b.MapFile(s.Store, place.Boot, b.osPartitions(), !s.Mapped, func() error {
		if s.Mapped && s.Store == b.c.manifest.InUse.Store {
			return nil
		}
		s.Mapped, s.Durability = true, b.c.o.durability()
		return b.c.commit(b.c.manifest.WithInUse(s))
	})
}

// osPartitions returns the number of partitions with os durability.
func (b *backing) osPartitions() (n int) {
	for _, t := range b.c.manifest.Topics {
		if t.Durability(b.c.o.durability()) == log.DurabilityOS {
			n += int(t.Partitions)
		}
	}
	return n
}

// Starting reports whether an append may have to wait because a file of the write-ahead path
// is being created, a log is not settled, or the device is full. It is for simulations.
func (c *Catalog) Starting() bool {
	b := c.backing
	if c.workers != nil && owner.Inside(c.workers).Room().IsShort() {
		return true
	}
	if b == nil {
		return false
	}
	unsettled := func(p *partition) bool { return p.log.Config().Durability == log.DurabilityFsync && isBehind(p) }
	if b.IsMaking() || c.deferred.pending.Load() && slices.ContainsFunc(c.serving(), unsettled) {
		return true
	}
	j := b.Journal()
	if j != nil && j.IsOutOfSpace() {
		return true
	}
	if j != nil && b.IsMapped() {
		return false
	}
	if !c.changeMu.TryLock() {
		return true
	}
	c.changeMu.Unlock()
	return !c.checkpoints.HasPoints()
}

// resume takes over the files that a crash left. Everything in them must be in the segments
// and durable.
func (b *backing) resume() error {
	s := b.c.manifest.InUse
	if s.Journal || s.Mapped {
		defer b.c.eraser.request() // some of their records may have been removed before the crash
	}
	if s.Journal {
		if err := b.startJournal(); err != nil {
			return err
		}
	}
	if !s.Mapped {
		return nil
	}
	// On a full device the space of the mapped file goes to the reserve, without which no
	// topic could be deleted.
	if b.c.reserve.Regain(); owner.Inside(b.c.workers).Room().IsShort() || wal.IsSetAside(b.c.fs, b.c.dir) {
		return b.yieldMappedFile()
	}
	err := vfs.SyncCause(b.mapFile())
	if vfs.IsFull(err) || errors.Is(err, vfs.ErrFault) {
		return b.dropMappedFile() // an append creates it again once there is space
	}
	return err
}

// end closes the files. If whole is set, it also removes them: then all logs were closed
// cleanly and their points are durable. Otherwise the files stay, as after a crash.
func (b *backing) end(whole bool) error {
	unwritten, err := b.Close()
	if err != nil || !whole || unwritten { // a partition has failed, and the mapped file has its appends
		return err
	}
	return b.c.dropFiles()
}

// dropFiles removes journal and mapped file, whose contents are in the segments.
func (c *Catalog) dropFiles() error {
	s := c.manifest.InUse.State
	if !s.Journal && !s.Mapped {
		return nil
	}
	if err := c.commit(c.manifest.WithInUse(datadir.InUse{})); err != nil {
		return err
	}
	return wal.Remove(c.fs, c.dir, s)
}

// dropMappedFile removes a mapped file that is not used again. What it had is in the segments.
func (b *backing) dropMappedFile() error {
	c := b.c
	s := c.manifest.InUse
	if !s.Mapped {
		return nil
	}
	if s.Mapped = false; !s.Journal {
		s = datadir.InUse{}
	}
	if err := c.commit(c.manifest.WithInUse(s)); err != nil {
		return err
	}
	return datadir.RemoveFile(c.fs, filepath.Join(c.dir, wal.BufferFile))
}

// yieldMappedFile is dropMappedFile for a disk that has no space for a new manifest: it
// first gives the space of the mapped file to the reserve.
func (b *backing) yieldMappedFile() error {
	c := b.c
	path := filepath.Join(c.dir, wal.RecoveredFile)
	err := c.fs.Rename(filepath.Join(c.dir, wal.BufferFile), path)
	if err == nil {
		err = c.fs.SyncDir(c.dir)
	}
	if err = ignoreMissing(err); err != nil {
		return err
	}
	f, err := c.fs.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(0), f.Sync(), f.Close()); err != nil {
		return err
	}
	c.reserve.Regain()
	if err := b.dropMappedFile(); err != nil {
		return err
	}
	return datadir.RemoveFile(c.fs, path)
}

// SyncTime returns how long recent syncs took, or 0 if there were none. It prefers those for which appends wait,
// because syncs of segments can have much more data.
func (c *Catalog) SyncTime() time.Duration {
	if ofNode := c.o.Node.SyncTime; ofNode != nil { // its journal waits for other nodes too
		return ofNode()
	}
	if j := c.journal(); j != nil && j.SyncTime() > 0 {
		return j.SyncTime()
	}
	if c.workers == nil {
		return 0
	}
	return owner.Inside(c.workers).SyncTime()
}
