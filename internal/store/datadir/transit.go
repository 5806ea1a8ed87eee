package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A member that copies from another node completes one partition after the other. Its partitions are then in
// transit between two instants, and may have parts of transactions. ReplacedDir describes both instants:
//
//	oncelog.goal                the later instant; without this file, the other entries are leftovers
//	oncelog.applied             the points at the earlier instant, which is the rollback point
//	oncelog.manifest            its topics
//	cleaner-offset-checkpoint   its first dirty offsets
//
// The rollback point is optional, and exists as long as its AppliedFile does. Those of its partitions that the copy
// has replaced or deleted stay at the root, under their ReplacedName. Earlier releases remove ReplacedDir at startup,
// so a downgrade leaves no stale goal. Renamed partitions without a rollback point are leftovers.

const (
	goalFile = layout.Goal
	goalHead = "oncelog goal 1"
)

// Goal is the instant of another node's store from which a member has taken records.
//
//	oncelog goal 1 <index> <changes>
//	<topic> <partition> <log end>
//	<xxHash64 of the lines before, hex>
//
// The index is the source's last entry, and changes is the entry of its last change of topics. The hash has 16 digits.
type Goal struct {
	Index   uint64 // a member that has applied this entry has reached the goal
	Changes uint64 // the index of the last change in the manifest
	Ends    map[topic.Partition]int64
}

// Shortfall is what a partition lacks of a Goal.
type Shortfall struct {
	topic.Partition
	End, Goal int64
}

// Compare reports whether a member has reached the goal, and returns the partitions that end before it, in order.
// changes is the index in the member's manifest. end returns the end of a partition, or false if the partition is
// recorded as damaged instead.
func (g *Goal) Compare(changes uint64, end func(topic.Partition) (int64, bool)) (reached bool, short []Shortfall) {
	if changes > g.Changes { // it has applied a later entry
		return true, nil
	}
	for tp, goal := range g.Ends {
		if has, known := end(tp); known && has < goal {
			short = append(short, Shortfall{Partition: tp, End: has, Goal: goal})
		}
	}
	slices.SortFunc(short, func(a, b Shortfall) int { return a.Compare(b.Partition) })
	return changes == g.Changes && len(short) == 0, short
}

// Write durably stores the goal in a data directory.
func (g *Goal) Write(fsys vfs.FS, dir string) error {
	out := fmt.Appendf(nil, "%s %d %d\n", goalHead, g.Index, g.Changes)
	for _, tp := range slices.SortedFunc(maps.Keys(g.Ends), topic.Partition.Compare) {
		out = fmt.Appendf(out, "%s %d %d\n", tp.Topic, tp.Index, g.Ends[tp])
	}
	out = fmt.Appendf(out, "%s\n", checksum(out))
	if err := makeReplacedDir(fsys, dir); err != nil {
		return err
	}
	return vfs.Replace(fsys, filepath.Join(dir, ReplacedDir, goalFile), out)
}

// decodeGoal returns nil if the content is damaged.
func decodeGoal(content []byte) *Goal {
	n := len(content) - checksumChars - 1
	if n < 1 || string(content[n:]) != checksum(content[:n])+"\n" {
		return nil
	}
	lines := strings.Split(string(content[:n-1]), "\n")
	g := &Goal{Ends: map[topic.Partition]int64{}}
	if _, err := fmt.Sscanf(lines[0], goalHead+" %d %d", &g.Index, &g.Changes); err != nil {
		return nil
	}
	for _, line := range lines[1:] {
		var tp topic.Partition
		var end int64
		if _, err := fmt.Sscanf(line, "%s %d %d", &tp.Topic, &tp.Index, &end); err != nil {
			return nil
		}
		g.Ends[tp] = end
	}
	return g
}

// RemoveGoal durably ends the transit of a member. The rest of ReplacedDir is a leftover afterwards.
func RemoveGoal(fsys vfs.FS, dir string) error { return removeReplaced(fsys, dir, goalFile) }

// RemoveRollbackPoint durably gives up the rollback point. Its partitions are leftovers afterwards.
func RemoveRollbackPoint(fsys vfs.FS, dir string) error {
	return removeReplaced(fsys, dir, AppliedFile)
}

func removeReplaced(fsys vfs.FS, dir, name string) error {
	if err := RemoveFile(fsys, filepath.Join(dir, ReplacedDir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// RemovePointFiles removes what RemoveRollbackPoint leaves in ReplacedDir.
func RemovePointFiles(fsys vfs.FS, dir string) error {
	return errors.Join(removeReplaced(fsys, dir, ManifestFile), removeReplaced(fsys, dir, checkpoint.CleanerFile))
}

// makeReplacedDir durably creates ReplacedDir, unless it exists.
func makeReplacedDir(fsys vfs.FS, dir string) error {
	if err := fsys.Mkdir(filepath.Join(dir, ReplacedDir), 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return fsys.SyncDir(dir)
}

// WriteRollbackPoint durably stores the present points of a member, with its manifest, as its rollback point.
func (b *Checkpoints) WriteRollbackPoint(fsys vfs.FS, m *Manifest) error {
	b.Mu.Lock()
	points := b.renderAppliedLocked()
	cleaned := renderCleaned(b.cleaned)
	b.Mu.Unlock()
	dir := filepath.Join(b.Dir, ReplacedDir)
	if err := makeReplacedDir(fsys, b.Dir); err != nil {
		return err
	}
	if err := vfs.WriteTemp(fsys, filepath.Join(dir, checkpoint.CleanerFile), cleaned); err != nil {
		return err
	}
	if err := m.Write(fsys, dir); err != nil {
		return err
	}
	return vfs.Replace(fsys, filepath.Join(dir, AppliedFile), points)
}

// Transit is what ReplacedDir records. It is zero if the member is not in transit.
type Transit struct {
	Goal     *Goal
	GoalLost bool // the file of the goal is damaged
	Point    *Dir // the rollback point; nil if there is none, or its files are damaged
}

// ReadTransit reads ReplacedDir.
func ReadTransit(fsys vfs.FS, dir string) (t Transit, err error) {
	var flaws Flaws
	dir = filepath.Join(dir, ReplacedDir)
	content := flaws.Read(fsys, dir, goalFile)
	if content == nil {
		return t, flaws.Unreadable()
	}
	t.Goal = decodeGoal(content)
	t.GoalLost = t.Goal == nil
	point := Read(fsys, dir, "")
	if len(point.Flaws) == 0 && point.Manifest.IsMember() {
		t.Point = point
	}
	return t, point.Flaws.Unreadable()
}

// Compare is Goal.Compare for the recorded points of a member.
func (d *Dir) Compare(g *Goal) (reached bool, short []Shortfall) {
	return g.Compare(d.Manifest.Membership.Index, d.Checkpoints.RecordedEnd)
}

// RecordedEnd returns the recovery point of a member's partition, or false if the partition lacks entries.
func (b *Checkpoints) RecordedEnd(tp topic.Partition) (int64, bool) {
	return b.Get(tp).RecoveryPoint, b.Damage(tp) != Behind
}

// wasCopying reports whether a member has stopped before a copy was complete.
func wasCopying(fsys vfs.FS, dir string) (bool, error) {
	t, err := ReadTransit(fsys, dir)
	if err != nil || t.Point != nil || t.GoalLost {
		return err == nil, err
	}
	d := Read(fsys, dir, "")
	switch {
	case !d.Manifest.IsMember() || d.Flaws.Of(AppliedFile) != nil: // the caller reports that damage
		return false, nil
	case t.Goal == nil:
		return d.Checkpoints.Incomplete(), nil
	}
	reached, _ := d.Compare(t.Goal)
	return !reached, nil
}
