package catalog

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// transit keeps a member usable as the last survivor of its cluster while it takes partitions from another node.
//
// Those partitions are ahead of the others until the copy is complete, or until entries have brought the others to
// the same instant. So the member first records that instant as its goal, and its present state as a rollback
// point. While it has the rollback point it only adds to that state. It raises no log start, its logs replace and
// remove no files, and the partitions that it deletes or replaces are only renamed. datadir.Dir.RollBack can then
// return to that state.
//
// The member gives the rollback point up when a copy is complete, when it applies an entry, and when its disk is
// full. The goal stays until it is reached, so that a detach can say what is missing. A standby waits for space instead,
// because it must be able to fail over at any time.
//
// Release 0.5.0 records neither a goal nor a rollback point. Only a flag in oncelog.node shows that it
// has begun a copy, and that release clears the flag if it is restarted before the copy is complete.
type transit struct {
	goal     atomic.Pointer[datadir.Goal]     // nil: the partitions are as of one instant
	rollback atomic.Pointer[datadir.Manifest] // of the rollback point; nil: there is none

	mu   sync.Mutex     // held while ReplacedDir or the fields change; only changeMu comes before it
	pins []loghost.Copy // keep the files of the logs
}

// Goal returns the index of an entry that the member must reach before its partitions are as of one instant
// again, or 0 if they are.
func (m *Member) Goal() uint64 {
	if g := m.transit.goal.Load(); g != nil && !m.hasReached(g) {
		return max(g.Index, 1)
	}
	return 0
}

// RollbackUntil returns the index of the entry that the Raft log must have before the rollback point is of no use.
// ok is false if the member has no rollback point.
func (m *Member) RollbackUntil() (index uint64, ok bool) {
	g := m.transit.goal.Load()
	if g == nil || m.transit.rollback.Load() == nil {
		return 0, false
	}
	return g.Index, true
}

// insistsOnPoint reports whether a copy must fail rather than go on without a rollback point.
func (m *Member) insistsOnPoint() bool {
	isStandby := m.c.o.Node.IsStandby
	return isStandby != nil && isStandby() && m.Applied() > 0
}

func (m *Member) hasReached(g *datadir.Goal) bool {
	if m.role.Load() != following { // it had applied all entries, and may have deleted topics since
		return true
	}
	reached, _ := g.Compare(m.Changes(), func(tp topic.Partition) (int64, bool) {
		switch p := m.c.partitionMap.find(tp); {
		case p == nil:
			return 0, true
		case p.log == nil:
			return 0, false
		default:
			return p.log.Frontiers().LogEnd, true
		}
	})
	return reached
}

// resumeTransit continues the transit that the directory records, and removes the leftovers of copies.
func (m *Member) resumeTransit() error {
	c := m.c
	found, err := datadir.ReadTransit(c.fs, c.dir)
	if err != nil {
		return err
	}
	if found.GoalLost { // only a whole copy is certain to end the transit
		c.checkpoints.SetIncomplete()
		if err := c.checkpoints.Write(c.background, false); err != nil {
			return err
		}
	}
	m.transit.goal.Store(found.Goal)
	if found.Goal != nil && found.Point != nil {
		m.transit.rollback.Store(found.Point.Manifest)
		m.pin(c.serving()...)
	}
	return errors.Join(removeStaged(c.fs, c.dir), m.removeLeftoversLocked()) // nothing else runs yet
}

// beginTransit records a goal that the member has not reached, or the later one that it has. With mayRollBack it
// records a rollback point too, if the partitions are as of one instant and there is something to return to.
func (m *Member) beginTransit(ctx context.Context, goal *datadir.Goal, mayRollBack bool) error {
	c, tr := m.c, &m.transit
	old := tr.goal.Load()
	if m.hasReached(goal) {
		return nil
	}
	if old != nil && old.Index > goal.Index {
		goal = old // It is written again, because its first write may have failed.
	}
	isWhole := (old == nil && !m.NeedsCopy()) || (old != nil && m.hasReached(old))
	insists := m.insistsOnPoint()
	needsPoint := mayRollBack && isWhole && tr.rollback.Load() == nil && (insists || c.TopicCount() > 0 && !m.LacksSpace())
	if needsPoint {
		_, err := m.applier.checkpoint(ctx, false)
		if err != nil && (insists || !vfs.IsFull(err)) {
			return err
		}
		needsPoint = err == nil
	}
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if needsPoint {
		if err := m.writeRollbackPointLocked(); err != nil && (insists || !vfs.IsFull(err)) {
			return err
		}
	}
	// The goal counts from here on even after an error, because its file may exist.
	tr.goal.Store(goal)
	return goal.Write(c.fs, c.dir)
}

func (m *Member) writeRollbackPointLocked() error {
	c := m.c
	if err := m.removeLeftoversLocked(); err != nil {
		return err
	}
	m.pinLocked(c.serving())
	// The point counts until it is durably removed, because a failed write may have left its file.
	m.transit.rollback.Store(c.manifest)
	// Not c.fs, because the reserve is for operations that free space.
	if err := c.checkpoints.WriteRollbackPoint(c.reserve.withoutReserve(), c.manifest); err != nil {
		return errors.Join(err, m.dropRollbackPointLocked())
	}
	return nil
}

// pin keeps compaction, erasure and tiered storage from changing the files of partitions, if there is a rollback
// point. They would judge its records by later ones.
func (m *Member) pin(list ...*partition) {
	m.transit.mu.Lock()
	defer m.transit.mu.Unlock()
	if m.transit.rollback.Load() != nil {
		m.pinLocked(list)
	}
}

func (m *Member) pinLocked(list []*partition) {
	for _, p := range list {
		if p.log != nil {
			m.transit.pins = append(m.transit.pins, owner.Inside(p.log).BeginCopy())
		}
	}
}

// DropRollbackPoint gives up the rollback point, if there is one, and frees its space.
func (m *Member) DropRollbackPoint() error {
	if m.transit.rollback.Load() == nil {
		return nil
	}
	m.transit.mu.Lock()
	defer m.transit.mu.Unlock()
	return m.dropRollbackPointLocked()
}

func (m *Member) dropRollbackPointLocked() error {
	tr := &m.transit
	if err := datadir.RemoveRollbackPoint(m.c.fs, m.c.dir); err != nil {
		return err
	}
	tr.rollback.Store(nil)
	for _, pin := range tr.pins {
		pin.End()
	}
	tr.pins = nil
	return m.removeLeftoversLocked()
}

// endTransit removes the goal if the recorded points have reached it. The caller has just written the points.
func (m *Member) endTransit() error {
	c, tr := m.c, &m.transit
	if tr.goal.Load() == nil {
		return nil
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	goal := tr.goal.Load()
	if goal == nil || tr.rollback.Load() != nil || m.NeedsCopy() {
		return nil
	}
	if reached, _ := goal.Compare(m.Changes(), c.checkpoints.RecordedEnd); !reached && m.role.Load() == following {
		return nil
	}
	// Another goroutine may have set later points since the caller wrote them.
	if err := c.checkpoints.Write(context.Background(), false); err != nil {
		return err
	}
	if err := datadir.RemoveGoal(c.fs, c.dir); err != nil {
		return err
	}
	tr.goal.Store(nil)
	return m.removeLeftoversLocked()
}

// removeLeftoversLocked removes the files that belong neither to the goal nor to the rollback point.
func (m *Member) removeLeftoversLocked() error {
	fsys, dir := m.c.fs, m.c.dir
	if m.transit.rollback.Load() != nil {
		return nil
	}
	// First, because a crash must not leave a rollback point with only some of its partitions.
	if err := datadir.RemoveRollbackPoint(fsys, dir); err != nil {
		return err
	}
	if err := removeReplacedPartitions(fsys, dir); err != nil {
		return err
	}
	if m.transit.goal.Load() != nil {
		return datadir.RemovePointFiles(fsys, dir)
	}
	return removeTree(fsys, filepath.Join(dir, datadir.ReplacedDir))
}

// removeReplacedPartitions durably removes the directories that have a datadir.ReplacedName.
func removeReplacedPartitions(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !datadir.IsReplaced(e.Name()) })
	for _, e := range entries {
		if err := removeTree(fsys, filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	if len(entries) == 0 {
		return nil
	}
	return fsys.SyncDir(dir)
}

// keepForRollback renames the directory of a closed partition, if the rollback point needs it. It gives the rollback
// point up if the directory cannot be renamed. The caller holds changeMu.
func (m *Member) keepForRollback(p datadir.StoredPartition) (kept bool, err error) {
	c, old := m.c, m.transit.rollback.Load()
	if old == nil {
		return false, nil
	}
	i, found := old.Find(p.Topic.Name)
	if !found || p.Partition.Index >= old.Topics[i].Partitions || old.Topics[i].ID != p.Topic.ID {
		return false, nil
	}
	if has, err := datadir.HasReplaced(c.fs, c.dir, p); has || err != nil { // the present directory is of an earlier copy
		return false, err
	}
	replaced := filepath.Join(c.dir, datadir.ReplacedName(p))
	err = c.fs.Rename(filepath.Join(c.dir, p.Partition.String()), replaced)
	isFixed := errors.Is(err, syscall.EXDEV) || errors.Is(err, syscall.EBUSY) // overlayfs, or a mount point
	if isFixed && !m.insistsOnPoint() {
		return false, m.DropRollbackPoint()
	}
	if errors.Is(err, fs.ErrNotExist) { // A rollback must not take the next directory for the lost one.
		err = c.fs.Mkdir(replaced, 0o755)
	}
	if err != nil {
		return false, err
	}
	return true, c.fs.SyncDir(c.dir)
}
