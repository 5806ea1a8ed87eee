package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// PlanNames plans to rename segment files that have each other's names. It returns nil if there
// are none. Other damage can be found only with the right names, so this is done first, before
// anything writes to a segment by its name.
func (o Partition) PlanNames(ctx context.Context) (*storage.RepairPlan, error) {
	listing, err := segment.List(o.FS, o.Dir)
	if err != nil {
		return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
	}
	p := o.newPlan()
	p.LogStart = o.Points.LogStart
	s := &scan{ctx: ctx, o: o, plan: p, segments: listing.Segments}
	if p.names, err = s.exchangedNames(); err != nil {
		return nil, fmt.Errorf("repair %s: %w", o.Partition, err)
	}
	if len(p.names) == 0 {
		return nil, nil
	}
	for _, n := range p.names {
		p.Batches, p.Bytes, p.LogEnd = p.Batches+n.batches, p.Bytes+n.files.Size, max(p.LogEnd, n.end)
		if n.files.Base != n.base {
			p.Steps = append(p.Steps, storage.RepairStep{Kind: storage.RepairRestore, File: n.files.Paths[segment.KindLog], First: n.base, Next: n.base, Producer: batch.NoProducer,
				Reason: fmt.Sprintf("it holds offsets %d to %d: it gets the name %s back", n.first, n.end-1, segment.FileName(n.base, segment.KindLog))})
		}
	}
	return &p.RepairPlan, nil
}

// named is a segment file and the base offset that its name should have.
type named struct {
	files      segment.SegmentFiles
	base       int64
	first, end int64 // offsets of its batches
	batches    int64
}

// exchangedNames returns the segments from the first to the last with a wrong name, or nil if they do
// not have each other's names. The name of a segment is the one that most of its batches match.
func (s *scan) exchangedNames() ([]named, error) {
	if wrong, err := s.suspect(); err != nil || !wrong {
		return nil, err
	}
	all := make([]named, len(s.segments))
	taken := map[int64]bool{}
	from, to := len(all), -1
	for i, f := range s.segments {
		n, err := s.nameOf(f)
		if err != nil {
			return nil, err
		}
		if all[i] = n; taken[n.base] {
			return nil, nil
		}
		taken[n.base] = true
		if n.base != f.Base {
			from, to = min(from, i), i
		}
	}
	if to < 0 {
		return nil, nil
	}
	return all[from : to+1], nil
}

// nameCovering returns the index of the segment whose name covers an offset, or -1.
func (s *scan) nameCovering(offset int64) int {
	i, exact := slices.BinarySearchFunc(s.segments, offset, func(f segment.SegmentFiles, o int64) int { return cmp.Compare(f.Base, o) })
	if exact {
		return i
	}
	return i - 1
}

// suspect reports whether a segment begins with a batch that belongs to another one.
func (s *scan) suspect() (wrong bool, err error) {
	for i := 0; i < len(s.segments) && !wrong && err == nil; i++ {
		err = s.inSegment(s.segments[i], func(in *scan) error {
			head, err := in.head(0)
			wrong = head != nil && s.nameCovering(head.BaseOffset()) != i
			return err
		})
	}
	return wrong, err
}

// nameOf determines the right name of a segment file.
func (s *scan) nameOf(f segment.SegmentFiles) (named, error) {
	n, in := named{files: f, base: f.Base, first: math.MaxInt64}, map[int]int64{}
	err := s.eachSoundIn(f, func(b batch.Batch, _ int64) bool {
		n.batches, n.first, n.end = n.batches+1, min(n.first, b.BaseOffset()), max(n.end, b.NextOffset())
		in[s.nameCovering(b.BaseOffset())]++
		return true
	})
	for i, count := range in {
		if i >= 0 && 2*count > n.batches {
			n.base = s.segments[i].Base
		}
	}
	return n, err
}

// Segments are renamed in the same way as compaction replaces them, here and in Kafka. Each
// file gets its new name with the suffix .swap. These names are ignored as long as there is a
// file with the suffix .cleaned and a lower offset. Then they replace all other names in their
// range. So after a crash either all names are old or all are new.

// unfinished returns the file that keeps the new names from being used.
func (a *prepared) unfinished() string {
	return a.swapPath(a.p.names[0].files.Base, segment.KindLog, segment.SuffixCleaned)
}

func (a *prepared) swapPath(base int64, k segment.Kind, suffix segment.Suffix) string {
	return filepath.Join(a.dir, segment.Name{Offset: base, Kind: k, Suffix: suffix}.String())
}

// prepareNames creates the new names with the suffix .swap.
func (a *prepared) prepareNames(ctx context.Context) error {
	if len(a.p.names) == 0 {
		return nil
	}
	// Clean up after an interrupted repair or compaction, or its files would be used together
	// with the new names.
	if err := a.applyListing(); err != nil {
		return err
	}
	if err := vfs.WriteTemp(a.fs, a.unfinished(), nil); err != nil {
		return err
	}
	if err := a.fs.SyncDir(a.dir); err != nil {
		return err
	}
	for _, n := range a.p.names {
		if err := a.linkOrCopy(ctx, a.p.o.Path(n.files.Base, segment.KindLog), a.swapPath(n.base, segment.KindLog, segment.SuffixSwap)); err != nil {
			return err
		}
		// Snapshots belong to offsets, and were not exchanged with the batches.
		snapshot := a.p.o.Path(n.files.Base, segment.KindSnapshot)
		err := a.linkOrCopy(ctx, snapshot, a.swapPath(n.files.Base, segment.KindSnapshot, segment.SuffixSwap))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return a.fs.SyncDir(a.dir)
}

// linkOrCopy creates a hard link, or a copy if the file system has no links.
func (a *prepared) linkOrCopy(ctx context.Context, path, name string) error {
	info, err := a.fs.Stat(path)
	if err != nil {
		return err
	}
	a.swaps = append(a.swaps, name)
	if vfs.Link(a.fs, path, name) == nil {
		return nil
	}
	return a.file(ctx, name, info, []filePart{{path: path, size: info.Size()}})
}

// replaceNames makes the new names effective and removes the old ones.
func (a *prepared) replaceNames() error {
	if len(a.p.names) == 0 {
		return nil
	}
	var stale []string // indexes of the segments under their old names
	for _, n := range a.p.names {
		for k := segment.KindOffsetIndex; k < segment.KindSnapshot; k++ {
			stale = append(stale, a.p.o.Path(n.files.Base, k))
		}
	}
	for _, paths := range [][]string{stale, {a.unfinished()}} {
		if err := a.remove(paths); err != nil {
			return err
		}
	}
	return a.applyListing()
}

// applyListing finishes or undoes interrupted replacements of segments.
func (a *prepared) applyListing() error {
	listing, err := segment.List(a.fs, a.dir)
	if err != nil {
		return err
	}
	return listing.Apply(a.fs)
}

// finishSwap completes a compaction that a crash interrupted, and gives the plan the final names.
// Otherwise the next opening would replace the repaired segments.
func (a *prepared) finishSwap() error {
	var paths []*string
	for i := range a.p.removed {
		paths = append(paths, &a.p.removed[i])
	}
	for _, r := range a.p.segments {
		for k := range r.old.Paths {
			paths = append(paths, &r.old.Paths[k])
		}
		for i := range r.parts {
			paths = append(paths, &r.parts[i].path)
		}
	}
	finished := false
	for _, path := range paths {
		n, ok := segment.ParseName(filepath.Base(*path))
		if !ok || n.Suffix != segment.SuffixSwap {
			continue
		}
		if !finished {
			if err := a.applyListing(); err != nil {
				return err
			}
		}
		finished, *path = true, a.p.o.Path(n.Offset, n.Kind)
	}
	return nil
}

// discardNames removes what prepareNames created. It removes the .cleaned file last.
func (a *prepared) discardNames() error {
	if len(a.p.names) == 0 {
		return nil
	}
	if err := a.remove(a.swaps); err != nil {
		return err
	}
	return a.remove([]string{a.unfinished()})
}
