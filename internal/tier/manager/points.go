package manager

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// Lead must be called before the work of a leader or a single store runs. points is nil without a bucket.
func (m *Manager) Lead(points tier.Points) {
	m.sweeper.compared.Store(false)
	if points != nil {
		m.points.Store(&points)
	}
}

// writesPoints completes "failed to" for the task that writes restore points.
const writesPoints = "write a restore point"

// Ends returns the ends of the logs that work.
func (m *Manager) Ends() map[tier.Key]int64 {
	ends := map[tier.Key]int64{}
	for _, t := range m.o.Store.Topics() {
		for _, index := range t.Partitions {
			if l, err := m.o.Store.Partition(storage.TopicPartition{Topic: t.Name, Index: index}); err == nil && l.Failed() == nil {
				ends[tier.KeyOf(l)] = l.Frontiers().LogEnd
			}
		}
	}
	return ends
}

// pointTask returns the task that writes restore points, or that only expires them if they are turned off.
func (m *Manager) pointTask() *task {
	if m.o.PointInterval > 0 {
		return &task{what: writesPoints, interval: m.o.PointInterval, run: m.writePoint}
	}
	return &task{what: "delete old restore points", interval: m.o.Interval, run: m.expirePoints}
}

// withPoints calls do with the points and a session. If that shows that the store must leave its history, it calls do
// once more in the new one.
func (m *Manager) withPoints(ctx context.Context, do func(tier.Points, tier.Session) error) error {
	points := m.points.Load()
	if points == nil {
		return nil
	}
	s, err := m.owner.session(ctx)
	if err != nil {
		return err
	}
	err = do(*points, s)
	if !errors.Is(err, tier.ErrBehind) {
		return err
	}
	if err := m.owner.leave(ctx, s.History, err); err != nil {
		return err
	}
	if s, err = m.owner.session(ctx); err != nil {
		return err
	}
	return do(*points, s)
}

func (m *Manager) writePoint(ctx context.Context, _ bool) error {
	return m.withPoints(ctx, func(points tier.Points, s tier.Session) error {
		if err := m.checkTable(); err != nil {
			return err
		}
		err := points.Write(ctx, s)
		if expired := points.Expire(ctx, s); expired != nil && err == nil {
			err = fmt.Errorf("delete old restore points: %w", expired)
		}
		// A point keeps the segments that it has not read yet, and the next one may begin soon.
		_ = m.remove(ctx, false) // its own task reports the errors
		return err
	})
}

// checkTable compares the table with the logs, because a point leaves out what the table has. Errors of
// a single partition must not stop the points of the whole store.
func (m *Manager) checkTable() error {
	for _, p := range m.partitions() {
		if err := m.state.reconcile(p.log); err != nil && !errors.Is(err, errDiverged) && !errors.Is(err, log.ErrClosed) {
			return err
		}
	}
	return nil
}

// WriteLastPoint writes a restore point after the background work has ended. It deletes nothing.
//
// The term of a leader has ended by then, and the other nodes may be gone, so nothing confirms its lead. Its
// cut has only committed records. A successor claims the bucket before it writes a point, and then this
// one is not written, so it never follows a point with more records. It has no token, since nothing can be committed.
func (m *Manager) WriteLastPoint(ctx context.Context) error {
	t := m.tasks[slices.IndexFunc(m.tasks, func(t *task) bool { return t.what == writesPoints })]
	if err := t.Lock(ctx); err != nil {
		return err
	}
	defer t.Unlock()
	return m.withPoints(ctx, func(points tier.Points, s tier.Session) error {
		if err := m.checkTable(); err != nil {
			return err
		}
		c := m.owner.valid.Load()
		if m.o.Cluster == nil || c == nil {
			return points.Write(ctx, s)
		}
		s.Fence = func(ctx context.Context) error { return m.owner.fence(ctx, c, false) }
		s.Stamp = func(context.Context) (tier.Claim, error) { return tier.Claim{}, nil }
		err := s.Fence(ctx)
		if err == nil {
			err = points.Write(ctx, s)
		}
		if errors.Is(err, errClaimLost) { // the successor writes the points
			return nil
		}
		return err
	})
}

// expirePoints deletes the old restore points of a store that writes no new ones. The newest point stays.
func (m *Manager) expirePoints(ctx context.Context, _ bool) error {
	return m.withPoints(ctx, func(points tier.Points, s tier.Session) error { return points.Expire(ctx, s) })
}

// withoutPointNeeds removes from a list of retired segments those that a restore point may need.
func (m *Manager) withoutPointNeeds(ctx context.Context, s tier.Session, retired []tier.Entry) ([]tier.Entry, error) {
	points := m.points.Load()
	if points == nil { // it is not known what the points need
		return nil, nil
	}
	needs, err := (*points).Needs(ctx, s)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(retired, needs), nil
}
