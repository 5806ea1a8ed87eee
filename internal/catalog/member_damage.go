package catalog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/internal/datadir"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// ErrDamaged: a member lacks something that it can only get as a copy from another node.
var ErrDamaged = errors.New("catalog: the member needs a copy from another node")

// errBehind is the error of a partition that lacks entries.
var errBehind = fmt.Errorf("%w: %w", log.ErrCorrupt, ErrDamaged)

// Damaged returns the partitions that Heal must copy, in order.
func (m *Member) Damaged() []topic.Partition {
	c := m.c
	c.mu.RLock()
	defer c.mu.RUnlock()
	list := slices.DeleteFunc(c.checkpoints.Damaged(), func(tp topic.Partition) bool { return c.partitions[tp] == nil })
	for tp, p := range c.partitions {
		if p.log == nil {
			list = append(list, tp)
		}
	}
	slices.SortFunc(list, topic.Partition.Compare)
	return slices.Compact(list)
}

// NeedsCopy reports whether the member can neither apply entries nor lead until Copy succeeds.
func (m *Member) NeedsCopy() bool { return m.c.checkpoints.Incomplete() }

func (m *Member) complete() error {
	if m.NeedsCopy() {
		return fmt.Errorf("%w: its manifest or %s is lost, or a copy was interrupted", ErrDamaged, datadir.AppliedFile)
	}
	return nil
}

// addDamage records damage with the next points, and reports it once.
func (m *Member) addDamage(tp topic.Partition, d datadir.Damage, cause error) {
	if m.c.checkpoints.AddDamage(tp, d) {
		m.c.event(Event{Kind: storage.EventPartitionRefused, Partition: tp, Err: fmt.Errorf("%w; it will be copied from another node", cause)})
		m.notify()
	}
}

// Corrupt implements quorum.Role.
func (m *Member) Corrupt(tp topic.Partition, err error) { m.addDamage(tp, datadir.Corrupt, err) }

// leaveBehind closes a partition that cannot get its entries. Its files stay until a copy replaces
// them. The caller holds changeMu.
func (m *Member) leaveBehind(p *partition, cause error) {
	m.addDamage(p.Partition, datadir.Behind, cause) // first: a checkpoint that skips the partition must record it
	m.takeOut(p, fmt.Errorf("%s: %w: %v", p.Partition, errBehind, cause))
}

// takeOut closes a partition, which returns err from then on. The caller holds changeMu.
func (m *Member) takeOut(p *partition, err error) {
	c := m.c
	c.mu.Lock()
	c.placeLocked(&partition{Partition: p.Partition, err: err})
	if p.log != nil {
		c.retireLocked(p.log.Metrics())
	}
	c.mu.Unlock()
	_ = p.abandon() // its files will be replaced
}

// Verify reads all partitions, and adds those with wrong bytes to Damaged. It removes those whose
// wrong bytes were deleted since.
func (m *Member) Verify(ctx context.Context) error { return m.verify(ctx, func(int) {}) }

func (m *Member) verify(ctx context.Context, pause func(bytes int)) error {
	var errs errorList
	for _, p := range m.c.all() {
		if p.log == nil {
			continue
		}
		switch err := own(p.log).VerifyBatches(ctx, pause); {
		case err == nil:
			if m.c.checkpoints.Verified(p.Partition) {
				m.notify()
			}
		case errors.Is(err, log.ErrClosed) && !m.c.closed.Load():
		case errors.Is(err, log.ErrCorrupt) || datadir.ConcernsFile(err):
			m.Corrupt(p.Partition, err)
		case ctx.Err() != nil || m.c.closed.Load():
			return err
		default:
			errs.add(fmt.Errorf("verify %s: %w", p.Partition, err))
		}
	}
	errs.add(m.c.checkpoints.Write(ctx, false))
	return errs.join()
}

// VerifiedFile has the time at which a member last read its partitions, in ms since 1970.
const VerifiedFile = "oncelog.verified"

// It does that once a week, since no client reads the segments of a follower, and slowly.
const (
	verifyInterval       = 7 * 24 * time.Hour
	verifyBytesPerSecond = 64 << 20
)

// KeepVerifying calls Verify when that is due, until ctx ends.
func (m *Member) KeepVerifying(ctx context.Context) {
	tick := time.NewTicker(10 * time.Minute)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := m.verifyIfDue(ctx); err != nil && ctx.Err() == nil {
				m.c.failed(topic.Partition{}, "verify", err)
			}
		}
	}
}

func (m *Member) verifyIfDue(ctx context.Context) error {
	c := m.c
	path, now := filepath.Join(c.dir, VerifiedFile), c.o.Log.Now()
	text, err := vfs.ReadFile(c.fs, path, datadir.RootFileMax)
	if ignoreMissing(err) != nil {
		return err
	}
	last, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64) // 0 makes it due
	if now.Sub(time.UnixMilli(last)).Abs() < verifyInterval {
		return nil
	}
	pause := func(bytes int) {
		select {
		case <-time.After(time.Duration(bytes) * time.Second / verifyBytesPerSecond):
		case <-ctx.Done():
		}
	}
	if err := m.verify(ctx, pause); err != nil {
		return err
	}
	return vfs.Replace(c.fs, path, fmt.Appendln(nil, now.UnixMilli()))
}
