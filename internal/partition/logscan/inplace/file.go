package inplace

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// file is a segment file that is being restored.
type file struct {
	base    int64
	path    string
	until   int64 // its batches are below this offset
	last    bool  // it may be the active segment of an open log
	created bool

	vfs.File
	size    int64
	pos     int64 // the batches before this position are intact
	next    int64 // offset after them
	written bool
}

// errSegmentFull reports that the next lost batch begins a new segment.
var errSegmentFull = errors.New("the segment is full")

// checksumEnd is the position in a batch after its checksum, which covers all bytes from there on.
const checksumEnd = 21

// restoreFile restores the batches of a segment in order, until the replica lacks one.
func (p *patcher) restoreFile(f *file) (err error) {
	flags := os.O_RDWR
	if f.next = f.base; f.created {
		flags |= os.O_CREATE | os.O_EXCL
	}
	if f.File, err = p.Source.FS.OpenFile(f.path, flags, 0o644); err != nil {
		return err
	}
	defer func() {
		if closeErr := p.close(f); closeErr != nil {
			err = closeErr
		}
	}()
	if f.size, err = f.Size(); err != nil {
		return err
	}
	compacted := f.base < p.compactedTo
	for err == nil {
		if err = p.skipIntact(f, !compacted && p.Source.Gaps.Scope != logscan.GapsAnywhere); err != nil {
			break
		}
		switch {
		case f.next >= f.until, compacted && f.pos >= f.size:
			return nil
		case compacted, f.next < p.start && !f.created: // the deleted batches may have been erased
			err = p.restoreRewritten(f)
		default:
			err = p.restoreAppended(f)
		}
	}
	return err
}

// close makes the changes of a file durable, and closes it. A new file without batches is removed.
func (p *patcher) close(f *file) (err error) {
	if f.written {
		if err = f.Sync(); err != nil {
			// Otherwise the next patch would take the batches for intact.
			err = errors.Join(err, vfs.DropCache(p.Source.FS, f.path, f.File))
		}
	}
	if err = errors.Join(err, f.Close()); f.created && !f.written {
		return errors.Join(err, p.Source.FS.Remove(f.path))
	}
	if f.created && err == nil {
		err = p.Source.FS.SyncDir(p.Source.Dir)
	}
	return err
}

// skipIntact advances to the first batch that is damaged or cannot be read.
func (p *patcher) skipIntact(f *file, gapless bool) error {
	scan := segment.NewScanner(f, f.pos, f.size, true)
	defer scan.Close()
	sequence := segment.NewSequence(f, f.base, f.size, f.next, gapless)
	sequence.Until = f.until
	for f.next < f.until && p.ctx.Err() == nil && scan.Next() {
		b := scan.Batch()
		if sequence.Accept(b, f.pos) != nil || !p.hasItsEpoch(b) {
			break
		}
		f.pos, f.next = f.pos+int64(len(b)), b.NextOffset()
	}
	return p.ctx.Err()
}

// hasItsEpoch reports whether a batch has the leader epoch of its offset, as far as that is known.
func (p *patcher) hasItsEpoch(b batch.Batch) bool {
	i, _ := slices.BinarySearchFunc(p.epochs, b.LastOffset()+1, func(e checkpoint.EpochEntry, offset int64) int { return cmp.Compare(e.Start, offset) })
	return i == 0 || b.LeaderEpoch() == batch.None || b.LeaderEpoch() == p.epochs[i-1].Epoch
}

// eachFetched calls each for the batches of one Fetch that belong into the rest of the file, until it
// returns false or an error. It returns the offset after the last of them, or from.
func (p *patcher) eachFetched(f *file, from int64, each func(batch.Batch) (more bool, err error)) (next int64, err error) {
	chunk, err := p.Fetch(from)
	for next = from; len(chunk) > 0 && err == nil; {
		var b batch.Batch
		if b, err = batch.Parse(chunk); err == nil {
			err = b.Check()
		}
		if err != nil {
			return next, fmt.Errorf("a batch of the other node: %w", err)
		}
		if b.BaseOffset() < f.next || b.NextOffset() <= next || b.NextOffset() > f.until || !p.hasItsEpoch(b) {
			break
		}
		chunk, next = chunk[len(b):], b.NextOffset()
		if more, err := each(b); !more || err != nil {
			return next, err
		}
	}
	return next, err
}

// restoreAppended restores the next batches of a segment that no cleaner has changed. The batch with
// the next offset was at the next position, if the replica has not compacted it either.
func (p *patcher) restoreAppended(f *file) error {
	from := f.next
	_, err := p.eachFetched(f, from, func(b batch.Batch) (more bool, err error) {
		if b.BaseOffset() != f.next || int64(b.RecordCount()) != int64(b.LastOffsetDelta())+1 || b.HasDeleteHorizon() {
			return false, nil
		}
		// An open log continues its last segment at the old position, whatever the size of the file is.
		if end := f.pos + int64(len(b)); f.pos > 0 && f.pos >= f.size && (end > p.SegmentBytes && !f.last || end > math.MaxInt32) {
			return false, errSegmentFull
		}
		if own, intact := p.intactAt(f, len(b)); intact && own.CRC() != b.CRC() {
			return false, nil
		}
		return true, p.write(f, b)
	})
	if err == nil && f.next == from {
		return fmt.Errorf("%w as it was appended", ErrUnavailable)
	}
	return err
}

// restoreIdentified restores the next batch where a segment may have been rewritten. Of its base offset, its checksum
// and the bytes that the checksum covers, two must equal those of the replica's batch.
func (p *patcher) restoreIdentified(f *file) error {
	head := batch.Batch(slices.Clone(p.read(f, batch.HeaderSize)))
	starts := []int64{f.next}
	if base := head.BaseOffset(); base > f.next && base < f.until {
		starts = []int64{base, f.next}
	}
	found := false
	match := func(b batch.Batch) (more bool, err error) {
		sameOffset, sameChecksum := b.BaseOffset() == head.BaseOffset(), b.CRC() == head.CRC()
		found = sameOffset && sameChecksum || (sameOffset || sameChecksum) && bytes.Equal(p.read(f, len(b))[checksumEnd:], b[checksumEnd:])
		if found {
			return false, p.write(f, b)
		}
		return true, nil
	}
	for _, from := range starts {
		for from < f.until {
			next, err := p.eachFetched(f, from, match)
			if found || err != nil && !errors.Is(err, ErrUnavailable) {
				return err
			}
			if next == from {
				break
			}
			from = next
		}
	}
	return errCompactedDifferently
}

// read returns the n bytes at the next position. Those that cannot be read are zeros.
func (p *patcher) read(f *file, n int) []byte {
	p.own = slices.Grow(p.own[:0], n)[:n]
	got, _ := f.ReadAt(p.own, f.pos) // an error is the damage that is being repaired
	clear(p.own[max(got, 0):])
	return p.own
}

// intactAt returns the batch at the next position, if it has at most n bytes and a right checksum.
func (p *patcher) intactAt(f *file, n int) (b batch.Batch, intact bool) {
	b, err := batch.Parse(p.read(f, n))
	return b, err == nil && b.CheckCRC() == nil
}

// write puts a batch at the next position, unless it is there, and advances.
func (p *patcher) write(f *file, b batch.Batch) error {
	end := f.pos + int64(len(b))
	if end > f.size || !bytes.Equal(p.read(f, len(b)), b) {
		f.written = true
		if _, err := f.WriteAt(b, f.pos); err != nil {
			return vfs.NoSpace(err)
		}
		p.Batches++
	}
	f.pos, f.next, f.size = end, b.NextOffset(), max(f.size, end)
	return nil
}
