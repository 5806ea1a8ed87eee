package datadir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Indexes of the checkpoint files.
const (
	fileRecoveryPoint = iota
	fileLogStart
	fileHighWatermark
	checkpointFiles
)

var checkpointNames = [checkpointFiles]string{checkpoint.RecoveryPointFile, checkpoint.LogStartFile, checkpoint.HighWatermarkFile}

// OffsetFiles has the names of the files with one offset for each partition, for Checkpoints.Content.
var OffsetFiles = append(checkpointNames[:], checkpoint.CleanerFile)

// Checkpoints has the points of all partitions, which it stores in Kafka's checkpoint files.
// It implements log.Checkpoints. Partitions that record points at the same time share one
// rewrite of the files: the first goroutine writes everything that was set until then; the
// others wait for it, and one of those that came too late for it does the next rewrite.
type Checkpoints struct {
	// Set by ReadCheckpoints.
	FS    vfs.FS
	Dir   string
	kafka bool // Kafka may have run here
	// Corrected has the files whose damage their checksum has corrected. The next rewrite replaces them.
	Corrected Flaws
	// Replicated is set if high watermarks come from outside. Then recovery starts from the
	// recorded ones, and every rewrite includes them.
	Replicated bool

	cleanerMu sync.Mutex // held while the cleaner's checkpoint is written, before Mu
	raised    bool       // cleaned has offsets above those in that file; guarded by cleanerMu

	Mu      sync.Mutex // leaf
	cleaner []byte     // content of the cleaner's checkpoint; nil: there is none
	Points  map[topic.Partition]log.Points
	cleaned map[topic.Partition]int64 // first dirty offsets
	order   []topic.Partition         // keys of points, ascending
	content [checkpointFiles][]byte   // of the files, as far as known to be durable
	version uint64                    // incremented with every change
	durable uint64                    // version that the files have
	marks   bool                      // the next rewrite must include high watermarks
	round   *round                    // rewrite in progress, or nil
	applied *applied                  // of a member, whose points are in AppliedFile only; else nil
	Writes  int64                     // rewrites so far that have changed a file
}

// round is one rewrite of the files.
type round struct {
	done    chan struct{} // closed at its end; then err is set
	err     error
	version uint64 // that it makes durable
}

// ReadCheckpoints reads the checkpoint files. A missing file is empty. So is one with a flaw, as
// in Kafka: it costs a longer recovery.
func ReadCheckpoints(fsys vfs.FS, dir string) (b *Checkpoints, flaws Flaws) {
	b = &Checkpoints{FS: fsys, Dir: dir, Points: map[topic.Partition]log.Points{}}
	for i, name := range checkpointNames {
		var file checkpoint.OffsetFile
		b.content[i], file = flaws.readOffsets(fsys, dir, name)
		if file.Corrected != nil {
			b.Corrected = append(b.Corrected, Flaw{Name: name, Err: file.Corrected, Damaged: true})
		}
		for _, e := range file.Entries {
			p := b.Points[e.Partition]
			switch i {
			case fileRecoveryPoint:
				p.RecoveryPoint = e.Offset
			case fileLogStart:
				p.LogStart, p.Listed = e.Offset, true
			case fileHighWatermark:
				p.HighWatermark = e.Offset
			}
			b.Points[e.Partition] = p
		}
	}
	var file checkpoint.OffsetFile
	b.cleaner, file = flaws.readOffsets(fsys, dir, checkpoint.CleanerFile)
	if b.cleaner != nil {
		b.cleaned, b.kafka = make(map[topic.Partition]int64, len(file.Entries)), b.kafkaMayHaveRun()
	}
	for _, e := range file.Entries {
		b.cleaned[e.Partition] = e.Offset
	}
	return b, flaws
}

// Content returns what a checkpoint file has, by its name.
func (b *Checkpoints) Content(name string) []byte {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	if i := slices.Index(checkpointNames[:], name); i >= 0 {
		return b.content[i]
	}
	return b.cleaner
}

// compactedTo returns the offset below which a partition was compacted, if it was.
func (b *Checkpoints) compactedTo(p topic.Partition) (offset int64, compacted bool) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	offset, compacted = b.cleaned[p]
	return offset, compacted
}

// Rewrite writes all files, whatever they are known to have.
func (b *Checkpoints) Rewrite(ctx context.Context) error {
	b.Mu.Lock()
	b.content = [checkpointFiles][]byte{}
	b.Mu.Unlock()
	return b.Write(ctx, true)
}

// Keep removes all partitions except those given; of others it keeps only those that the files
// have. So a later topic of the same name finds no points of an old one, after the next
// rewrite.
func (b *Checkpoints) Keep(partitions, others []topic.Partition) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	old := b.Points
	b.Points = make(map[topic.Partition]log.Points, len(partitions))
	for _, p := range partitions {
		b.Points[p] = old[p]
	}
	for _, p := range others {
		if points, known := old[p]; known {
			b.Points[p] = points
		}
	}
	b.order = slices.SortedFunc(maps.Keys(b.Points), topic.Partition.Compare)
	b.version++
}

// StatePartitions returns the partitions of state topics that the files have, in order.
func (b *Checkpoints) StatePartitions() (named []topic.Partition) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	for tp := range b.Points {
		if IsState(tp.Topic) {
			named = append(named, tp)
		}
	}
	slices.SortFunc(named, topic.Partition.Compare)
	return named
}

// Get returns the points of a partition that were set last.
func (b *Checkpoints) Get(p topic.Partition) log.Points {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return b.Points[p]
}

// Add adds a partition with its points, without writing. Only from then on does set accept
// points of it.
func (b *Checkpoints) Add(p topic.Partition, points log.Points) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	if _, known := b.Points[p]; !known {
		i, _ := slices.BinarySearchFunc(b.order, p, topic.Partition.Compare)
		b.order = slices.Insert(b.order, i, p)
		b.version++
		b.Points[p] = points
	}
	b.setLocked(p, points)
}

// Set sets the points of a partition, without writing. It ignores partitions that were not
// added: a checkpoint may end after its topic was deleted, and its points must not apply to a
// later topic of the same name.
func (b *Checkpoints) Set(p topic.Partition, points log.Points) {
	b.Mu.Lock()
	b.setLocked(p, points)
	b.Mu.Unlock()
}

func (b *Checkpoints) setLocked(p topic.Partition, points log.Points) (known bool) {
	old, known := b.Points[p]
	if known && old != points {
		b.version++
		b.Points[p] = points
	}
	return known
}

// Drop removes partitions, without writing.
func (b *Checkpoints) Drop(partitions []topic.Partition) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	for _, p := range partitions {
		delete(b.cleaned, p)
		if b.applied != nil {
			delete(b.applied.damage, p)
		}
		if _, known := b.Points[p]; !known {
			continue
		}
		delete(b.Points, p)
		i, _ := slices.BinarySearchFunc(b.order, p, topic.Partition.Compare)
		b.order = slices.Delete(b.order, i, i+1)
		b.version++
	}
}

// Record implements log.Checkpoints. It returns log.ErrClosed for a partition that was dropped
// because its topic was deleted.
func (b *Checkpoints) Record(ctx context.Context, p topic.Partition, points log.Points) error {
	b.Mu.Lock()
	before := b.Points[p]
	known := b.setLocked(p, points)
	b.Mu.Unlock()
	if !known {
		return fmt.Errorf("record the points of %s: %w", p, log.ErrClosed)
	}
	err := b.Write(ctx, false)
	if err == nil {
		return nil
	}
	// The caller continues as if nothing had been recorded. So these points must not apply
	// when the partition is opened again.
	b.Mu.Lock()
	if b.Points[p] == points {
		b.setLocked(p, before)
	}
	b.Mu.Unlock()
	return err
}

// Write returns once everything that was set before the call is durable. It writes the high
// watermarks only if marks is set or they come from outside: otherwise only Kafka uses them.
func (b *Checkpoints) Write(ctx context.Context, marks bool) error {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	if marks {
		b.marks = true
		b.version++
	}
	wanted := b.version
	for b.durable < wanted {
		if r := b.round; r != nil {
			b.Mu.Unlock()
			select {
			case <-r.done:
			case <-ctx.Done():
			}
			b.Mu.Lock()
			if err := ctx.Err(); err != nil {
				return err
			}
			if r.err != nil && r.version >= wanted {
				return r.err
			}
			continue
		}
		if err := b.rewriteLocked(); err != nil {
			return err
		}
	}
	return nil
}

// rewriteLocked writes the files once. It unlocks mu during the I/O.
func (b *Checkpoints) rewriteLocked() error {
	if b.applied != nil {
		return b.rewriteAppliedLocked()
	}
	r := &round{done: make(chan struct{}), version: b.version}
	b.round = r
	next := b.content
	next[fileRecoveryPoint], next[fileLogStart] = b.renderCheckedLocked()
	marks := b.marks || b.Replicated
	if marks {
		next[fileHighWatermark] = checkpoint.AppendOffsets(nil, b.entriesLocked(fileHighWatermark))
	}
	old := b.content
	b.Mu.Unlock()
	r.err = b.replace(old, next)
	if vfs.IsFull(r.err) && b.postponeChecksums(old, &next) {
		r.err = b.replace(old, next)
	}
	b.Mu.Lock()
	b.round = nil
	if !slices.EqualFunc(old[:], next[:], bytes.Equal) {
		b.Writes++
	}
	if r.err == nil {
		b.content, b.durable = next, r.version
		b.marks = b.marks && !marks
	} else {
		// It is not known which files were written: the next rewrite writes all.
		b.content = [checkpointFiles][]byte{}
	}
	close(r.done)
	return r.err
}

// HasPoints reports whether a file of recovery points is known to be durable. There is none
// without entries.
func (b *Checkpoints) HasPoints() bool {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return len(b.content[fileRecoveryPoint]) > len(checkpoint.AppendOffsets(nil, nil))
}

// hasOwnPoints reports whether oncelog has written the file of recovery points, because Kafka omits its checksum.
func (b *Checkpoints) hasOwnPoints() bool {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	content := b.content[fileRecoveryPoint]
	const lastLineMax = 128 // A startup asks for each partition, so it must not search the whole file.
	return checkpoint.HasChecksum(content[max(len(content)-lastLineMax, 0):])
}

// renderCheckedLocked returns the new contents of the files that have a checksum. Those of Kafka stay as they are until a
// point moves, and so do the log starts of its tiered topics until records are deleted.
func (b *Checkpoints) renderCheckedLocked() (pointsFile, startsFile []byte) {
	pointsFile, startsFile = b.content[fileRecoveryPoint], b.content[fileLogStart]
	points, starts := b.entriesLocked(fileRecoveryPoint), b.entriesLocked(fileLogStart)
	sameStarts := b.kafka && hasOnly(startsFile, starts)
	hasNoStarts := len(startsFile)+len(starts) == 0
	if b.kafka && hasOnly(pointsFile, points) && (sameStarts || hasNoStarts) {
		return pointsFile, startsFile
	}
	hasDeleted := slices.ContainsFunc(starts, func(e checkpoint.OffsetEntry) bool { return e.Offset > 0 })
	if !sameStarts || hasDeleted {
		startsFile = checkpoint.AppendChecked(nil, starts)
	}
	return checkpoint.AppendChecked(nil, points), startsFile
}

// postponeChecksums takes the files that would only gain a checksum out of a rewrite, and reports whether there are any.
// A store of an earlier release must open on a full disk too. The next rewrite tries again.
func (b *Checkpoints) postponeChecksums(old [checkpointFiles][]byte, next *[checkpointFiles][]byte) (postponed bool) {
	for i, name := range checkpointNames {
		entries, err := checkpoint.ReadOffsets(next[i])
		if err == nil && checkpoint.HasChecksum(next[i]) && hasOnly(old[i], entries) {
			next[i], postponed = old[i], true
			_ = b.FS.Remove(filepath.Join(b.Dir, name+".tmp")) // if it stays, it only takes up space
		}
	}
	return postponed
}

// hasOnly reports whether a file is known to have these entries, and no checksum.
func hasOnly(content []byte, entries []checkpoint.OffsetEntry) bool {
	if len(content) == 0 || checkpoint.HasChecksum(content) {
		return false
	}
	found, err := checkpoint.ReadOffsets(content)
	slices.SortFunc(found, func(a, b checkpoint.OffsetEntry) int { return a.Partition.Compare(b.Partition) })
	return err == nil && slices.Equal(found, entries)
}

// entriesLocked returns the new entries of a file. Like Kafka it lists log starts only if they
// are above 0, or if the file had them before, as for topics with tiered storage.
func (b *Checkpoints) entriesLocked(file int) []checkpoint.OffsetEntry {
	entries := make([]checkpoint.OffsetEntry, 0, len(b.order))
	for _, p := range b.order {
		points := b.Points[p]
		e := checkpoint.OffsetEntry{Partition: p}
		switch file {
		case fileRecoveryPoint:
			e.Offset = points.RecoveryPoint
		case fileLogStart:
			if e.Offset = points.LogStart; e.Offset == 0 && !points.Listed {
				continue
			}
		case fileHighWatermark:
			e.Offset = points.HighWatermark
		}
		entries = append(entries, e)
	}
	return entries
}

// replace replaces the files that differ, with one sync of the directory. It does not create a
// file without entries.
func (b *Checkpoints) replace(old, next [checkpointFiles][]byte) error {
	empty := checkpoint.AppendOffsets(nil, nil)
	var changed []string
	for i, name := range checkpointNames {
		if bytes.Equal(old[i], next[i]) || len(old[i]) == 0 && bytes.Equal(next[i], empty) && b.absent(name) {
			continue
		}
		path := filepath.Join(b.Dir, name)
		if err := vfs.WriteTemp(b.FS, path+".tmp", next[i]); err != nil {
			return err
		}
		changed = append(changed, path)
	}
	for _, path := range changed {
		if err := b.FS.Rename(path+".tmp", path); err != nil {
			return err
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return b.FS.SyncDir(b.Dir)
}

// absent reports whether a file is missing or empty, which mean the same.
func (b *Checkpoints) absent(name string) bool {
	info, err := b.FS.Stat(filepath.Join(b.Dir, name))
	return errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0
}

// DropCleaner removes a deleted topic from Kafka's cleaner checkpoint. It leaves a file that
// cannot be parsed as it is, for Kafka.
func DropCleaner(fsys vfs.FS, dir, name string) error {
	path := filepath.Join(dir, checkpoint.CleanerFile)
	content, err := vfs.ReadFile(fsys, path, RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	entries, err := checkpoint.ReadOffsets(content)
	if err != nil {
		return nil
	}
	kept := slices.DeleteFunc(slices.Clone(entries), func(e checkpoint.OffsetEntry) bool { return e.Partition.Topic == name })
	if len(kept) == len(entries) {
		return nil
	}
	return vfs.Replace(fsys, path, checkpoint.AppendOffsets(nil, kept))
}
