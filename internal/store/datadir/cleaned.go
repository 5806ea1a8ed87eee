package datadir

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// CleanerMarkFile exists before oncelog's cleaner writes Kafka's checkpoint. It shows that oncelog, and not only Kafka,
// has written that file. It is empty until the cleaner that runs in the background has met a compacted topic in the
// directory, and then has the line "begun". A restore writes that line too.
const CleanerMarkFile = layout.CleanerMark

// cleanerMark reports what is known of CleanerMarkFile.
func (b *Checkpoints) cleanerMark() (exists, begun bool) {
	info, err := b.FS.Stat(filepath.Join(b.Dir, CleanerMarkFile))
	return err == nil, err == nil && info.Size() > 0
}

func (b *Checkpoints) writeCleanerMark(content string) error {
	if err := vfs.WriteTemp(b.FS, filepath.Join(b.Dir, CleanerMarkFile), []byte(content)); err != nil {
		return vfs.NoSpace(err)
	}
	return vfs.NoSpace(b.FS.SyncDir(b.Dir))
}

// CleanerHasBegun reports whether MarkCleanerBegun is known to have been called for the directory.
func (b *Checkpoints) CleanerHasBegun() bool {
	_, begun := b.cleanerMark()
	return begun
}

// MarkCleanerBegun records that the cleaner in the background has met a compacted topic.
func (b *Checkpoints) MarkCleanerBegun() error {
	b.cleanerMu.Lock()
	defer b.cleanerMu.Unlock()
	return b.writeCleanerMark("begun\n")
}

// kafkaMayHaveRun reports whether an existing checkpoint of the cleaner may be Kafka's, which does
// not start without a meta.properties.
func (b *Checkpoints) kafkaMayHaveRun() bool {
	_, err := b.FS.Stat(filepath.Join(b.Dir, checkpoint.MetaFile))
	marked, _ := b.cleanerMark()
	return !errors.Is(err, fs.ErrNotExist) || !marked
}

// Cleaned returns the first dirty offset of a partition, or 0.
func (b *Checkpoints) Cleaned(p topic.Partition) int64 {
	offset, _ := b.compactedTo(p)
	return offset
}

// SetCleaned durably sets the first dirty offset of a partition; 0 removes it. It does nothing if
// current, which may be nil, returns false: the name may belong to a later topic.
func (b *Checkpoints) SetCleaned(p topic.Partition, offset int64, current func() bool) error {
	return b.setCleaned(p, offset, current, false)
}

// RaiseCleaned is SetCleaned, but leaves a higher offset to the next write of the file. It writes a lower offset at
// once, because the file must never count a dirty record as clean.
func (b *Checkpoints) RaiseCleaned(p topic.Partition, offset int64, current func() bool) error {
	return b.setCleaned(p, offset, current, true)
}

func (b *Checkpoints) setCleaned(p topic.Partition, offset int64, current func() bool, mayDefer bool) error {
	b.cleanerMu.Lock()
	defer b.cleanerMu.Unlock()
	if current != nil && !current() {
		return nil
	}
	old := b.Cleaned(p)
	if offset == old && (mayDefer || !b.raised) {
		return nil
	}
	if offset < old || !mayDefer {
		return b.writeCleanedLocked(checkpoint.OffsetEntry{Partition: p, Offset: offset})
	}
	b.Mu.Lock()
	defer b.Mu.Unlock()
	if b.cleaned == nil {
		b.cleaned = map[topic.Partition]int64{}
	}
	b.cleaned[p] = offset
	b.raised = true
	return nil
}

// WriteCleaned makes the offsets of RaiseCleaned durable.
func (b *Checkpoints) WriteCleaned() error {
	b.cleanerMu.Lock()
	defer b.cleanerMu.Unlock()
	if !b.raised {
		return nil
	}
	return b.writeCleanedLocked()
}

// writeCleanedLocked writes all offsets with some changes, which then take effect. The caller holds cleanerMu.
func (b *Checkpoints) writeCleanedLocked(changes ...checkpoint.OffsetEntry) error {
	if marked, _ := b.cleanerMark(); !marked {
		if err := b.writeCleanerMark(""); err != nil {
			return err
		}
	}
	next := map[topic.Partition]int64{}
	b.Mu.Lock()
	maps.Copy(next, b.cleaned)
	b.Mu.Unlock()
	for _, e := range changes {
		next[e.Partition] = e.Offset
		if e.Offset == 0 {
			delete(next, e.Partition)
		}
	}
	content := renderCleaned(next)
	if err := vfs.Replace(b.FS, filepath.Join(b.Dir, checkpoint.CleanerFile), content); err != nil {
		return vfs.NoSpace(err)
	}
	b.Mu.Lock()
	defer b.Mu.Unlock()
	b.cleaned, b.cleaner = next, content
	b.raised = false
	return nil
}

// DropCleaned does the same as DropCleaner for a directory that is open.
func (b *Checkpoints) DropCleaned(name string) error {
	b.cleanerMu.Lock()
	defer b.cleanerMu.Unlock()
	b.Mu.Lock()
	maps.DeleteFunc(b.cleaned, func(p topic.Partition, _ int64) bool { return p.Topic == name })
	if b.cleaner != nil {
		b.cleaner = renderCleaned(b.cleaned)
	}
	b.Mu.Unlock()
	return DropCleaner(b.FS, b.Dir, name)
}

func renderCleaned(offsets map[topic.Partition]int64) []byte {
	entries := make([]checkpoint.OffsetEntry, 0, len(offsets))
	for _, p := range slices.SortedFunc(maps.Keys(offsets), topic.Partition.Compare) {
		entries = append(entries, checkpoint.OffsetEntry{Partition: p, Offset: offsets[p]})
	}
	return checkpoint.AppendOffsets(nil, entries)
}
