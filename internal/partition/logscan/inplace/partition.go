// Package inplace restores the damaged batches of a partition in place, from the batches of a replica.
//
// Replicas store a batch byte for byte, so the right bytes of a damaged place are known although the
// segments of the replicas begin at different offsets. A patch writes only the bytes that the file had
// before the damage, and never changes an intact batch. Therefore it can be interrupted at any time,
// can continue with another replica, and can run while the log is open. Indexes and the memory of an
// open log may still reflect the damage: the caller opens the log again when all is restored.
//
// Each replica compacts by itself, and erases the records below the log start by itself, so the replica's
// batches can be longer or shorter than those that they would replace. In such segments a batch is
// restored only if the damaged bytes still identify it, or if the replica has cleaned at least as far and
// its batches between the intact neighbors fill the damaged place exactly.
package inplace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// ErrUnavailable means that the replica has no intact copy of a batch.
var ErrUnavailable = errors.New("the other node has no intact copy")

// Fetch returns whole batches of a replica, from the first one that ends at or after an offset. They
// are valid until the next call. It returns ErrUnavailable if that batch cannot be read there.
type Fetch func(offset int64) ([]byte, error)

// Options of Partition.
type Options struct {
	// Source is the partition. Only offsets below its recovery point are restored. No segment may be
	// removed or replaced meanwhile.
	Source logscan.Source
	// SegmentBytes is the size from which lost batches after the end of a file begin a new segment.
	SegmentBytes int64
	// Only has the base offsets of the segments to look at, from an earlier Result.Left; nil: all.
	Only  []int64
	Fetch Fetch
	// ReplicaCleanedLess is set if the replica's cleaner has not come as far as this one. Its batches may
	// then hold values whose tombstones this cleaner will never read again.
	ReplicaCleanedLess bool
}

// Result is what Partition has done, also if it has returned an error.
type Result struct {
	Batches int64   // that were restored
	Changed []int64 // base offsets of the segments that were written
	Left    []int64 // base offsets of the segments that are still damaged
	Cause   error   // why the first of those is; it wraps ErrUnavailable
}

// patcher is one call of Partition.
type patcher struct {
	Options
	Result
	ctx    context.Context
	epochs []checkpoint.EpochEntry
	// compactedTo is the offset below which segments may differ from what was appended.
	compactedTo int64
	start       int64  // of the log
	own         []byte // buffer for the bytes that a batch replaces
}

// Partition verifies the segments of a partition, and restores the damaged and lost batches that the
// replica has. What it has restored is durable when it returns. Errors: those of Fetch except
// ErrUnavailable, those of the file system, that of ctx.
func Partition(ctx context.Context, o Options) (Result, error) {
	src := &o.Source
	listing, err := segment.List(src.FS, src.Dir)
	if err != nil {
		return Result{}, err
	}
	epochs, err := src.ReadEpochs()
	if err != nil {
		return Result{}, err
	}
	p := &patcher{Options: o, ctx: ctx, epochs: epochs.Entries, compactedTo: compactedTo(&src.Gaps)}
	files, end := listing.Segments, src.Points.RecoveryPoint
	first := end
	if len(files) > 0 {
		first = files[0].Base
	}
	if p.start = src.Start(first, epochs.Entries); p.start < first && !src.Gaps.OwnTier {
		err = p.restoreStart(p.start, first)
	}
	for i := 0; i < len(files) && err == nil; i++ {
		f := &file{base: files[i].Base, path: files[i].Paths[segment.KindLog], until: end, last: i == len(files)-1}
		if !f.last {
			f.until = min(files[i+1].Base, end)
		}
		if f.until > p.start && (o.Only == nil || slices.Contains(o.Only, f.base)) {
			err = p.restore(f)
		}
	}
	return p.Result, err
}

// compactedTo returns the offset below which a cleaner may have removed or rewritten batches.
func compactedTo(g *logscan.Gaps) int64 {
	switch to := max(g.Rewritten, g.CompactedTo); {
	case g.None():
		return 0
	case g.Compacted && to == 0:
		return math.MaxInt64
	default:
		return to
	}
}

// restoreStart restores the lost segments between the log start and the first segment.
func (p *patcher) restoreStart(start, first int64) error {
	chunk, err := p.Fetch(start)
	if err != nil {
		return p.leave(start, start, err)
	}
	b, err := batch.Parse(chunk)
	if err != nil {
		return err
	}
	if b.BaseOffset() > start || b.BaseOffset() < p.compactedTo {
		return p.leave(start, start, ErrUnavailable)
	}
	return p.restore(p.newFile(b.BaseOffset(), first))
}

// newFile returns a segment that does not exist yet.
func (p *patcher) newFile(base, until int64) *file {
	return &file{base: base, path: p.Source.Path(base, segment.KindLog), until: until, created: true}
}

// restore restores a segment, and the lost ones between it and the next segment.
func (p *patcher) restore(f *file) error {
	for {
		err := p.restoreFile(f)
		if f.written {
			p.Changed = append(p.Changed, f.base)
		}
		if err != errSegmentFull {
			return p.leave(f.base, f.next, err)
		}
		f = p.newFile(f.next, f.until)
	}
}

// leave records a segment as still damaged at an offset if err is ErrUnavailable. It returns other errors.
func (p *patcher) leave(base, offset int64, err error) error {
	if !errors.Is(err, ErrUnavailable) {
		return err
	}
	if p.Left = append(p.Left, base); p.Cause == nil {
		p.Cause = fmt.Errorf("the batch at offset %d: %w", offset, err)
	}
	return nil
}

// RemoveIndexes removes the index files of changed segments, which may have been rebuilt from the
// damaged bytes. The log must be closed. Opening it builds them again.
func RemoveIndexes(src *logscan.Source, changed []int64) error {
	// The offset index goes first: without a transaction index it means that nothing was aborted.
	for _, k := range []segment.Kind{segment.KindOffsetIndex, segment.KindTimeIndex, segment.KindTxnIndex} {
		for _, base := range changed {
			if err := src.FS.Remove(src.Path(base, k)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		if err := src.FS.SyncDir(src.Dir); err != nil {
			return err
		}
	}
	return nil
}
