package dump

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file distinguishes damage from the traces of a program that writes into the directory meanwhile. The
// commit journal and the write buffer were read before the segments, so they can be outdated.

// inUse reports whether a program has locked the current log directory, or had when it was read.
func (d *dumper) inUse() bool {
	m := &d.memory
	m.inUse = m.inUse || vfs.Holder(d.fs, filepath.Join(m.root, datadir.LockFile)) != ""
	return m.inUse
}

// openSegment opens a file with the batches that the commit journal and the write buffer have of it.
// Those belong to no file any more if the segment was deleted or compacted since they were read.
func (d *dumper) openSegment(path string) (vfs.File, error) {
	f, err := d.segments().Open(path)
	n, named := segment.ParseName(filepath.Base(path))
	if err != nil || !named || len(d.memory.pieces) == 0 || !d.inUse() {
		return f, err
	}
	// A segment is complete in its file before the cleaner may replace it.
	rewritten, _ := logscan.ReadRewritten(d.fs, filepath.Dir(path)) // a damaged file counts as missing
	if _, err := d.fs.Stat(path); errors.Is(err, fs.ErrNotExist) || n.Offset < rewritten {
		f.Close()
		return d.fs.Open(path)
	}
	return f, nil
}

// beingWritten reports whether the bytes at pos of a segment file, which are not a valid batch, are
// explained by an append in progress. next is the offset that follows the batches before them, or
// -1 if there are none.
func (d *dumper) beingWritten(f vfs.File, size, pos, next int64) bool {
	m, path := &d.memory, f.Name()
	n, named := segment.ParseName(filepath.Base(path))
	if !named || n.Suffix != segment.SuffixNone || !d.inUse() {
		return false
	}
	if next = max(next, n.Offset); m.dir != nil && next < m.dir.Checkpoints.Get(m.partition).RecoveryPoint {
		return false
	}
	// An append is complete, in its segment or in one of the other files, before the next one begins.
	later, _, err := logscan.FindBatch(f, pos+1, size, next)
	listing, listErr := segment.List(d.fs, filepath.Dir(path))
	if err != nil || listErr != nil || len(listing.Segments) == 0 {
		return true // the file or the directory has changed
	}
	if later < 0 && listing.Segments[len(listing.Segments)-1].Base == n.Offset {
		return true
	}
	return d.changedAt(path, pos, next)
}

// changedAt reads the commit journal and the write buffer again. It reports whether a segment file now
// has a valid batch at pos, ends there, or is gone, and also returns true if that cannot be known.
func (d *dumper) changedAt(path string, pos, next int64) bool {
	again := dumper{fs: d.fs}
	again.beginMemory(d.memory.root)
	if again.memory.dir == nil || again.memory.dir.Manifest.IsMember() { // the Raft log has its newest batches
		return true
	}
	dir := filepath.Dir(path)
	again.overlayMemory(dir, d.memory.partition)
	f, size, err := again.open(path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	tail, err := logscan.Batches(f, pos, size, true, func(batch.Batch, int64) (more bool, err error) { return false, nil })
	rewritten, _ := logscan.ReadRewritten(d.fs, dir)
	return err == nil && (tail.Kind == logscan.TailNone || tail.Kind == logscan.TailZeros || next < rewritten)
}
