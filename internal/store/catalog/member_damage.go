package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// ErrDamaged: a member lacks something that it can only get as a copy from another node.
var ErrDamaged = errors.New("the member needs a copy from another node")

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

// HasUnopened reports whether damage has kept a partition from being opened that has missed no entry yet.
func (m *Member) HasUnopened() bool {
	return !m.NeedsCopy() && slices.ContainsFunc(m.c.all(), func(p *partition) bool {
		return p.around != nil && m.c.checkpoints.Damage(p.Partition) != datadir.Behind
	})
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
		m.c.event(Event{Kind: storage.EventPartitionRefused, Partition: tp, Err: fmt.Errorf("%w; it will be repaired from another node", cause)})
		m.notify()
	}
}

// ReadFailed implements quorum.Role. It records the error as damage if it is one. m may be nil.
func (m *Member) ReadFailed(tp topic.Partition, err error) {
	if m != nil && isDamage(err) {
		m.addDamage(tp, datadir.Corrupt, err)
	}
}

// isDamage reports whether the error of a read shows that a file of the partition is wrong, short,
// missing or unreadable. A lack of memory or descriptors is no damage.
func isDamage(err error) bool {
	if errors.Is(err, log.ErrClosed) || errors.Is(err, segment.ErrGone) {
		return false
	}
	return errors.Is(err, log.ErrCorrupt) || datadir.ConcernsFile(err) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrNotExist)
}

// RecordDamage makes the damage that is known durable.
func (m *Member) RecordDamage(ctx context.Context) error { return m.c.checkpoints.Write(ctx, false) }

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
