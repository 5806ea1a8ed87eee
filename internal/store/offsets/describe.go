package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/statetopic"
)

// Kind is the protocol of a group, by its records.
type Kind = storage.GroupKind

// The kinds.
const (
	KindSimple   = storage.GroupSimple
	KindClassic  = storage.GroupClassic
	KindConsumer = storage.GroupConsumer
	KindShare    = storage.GroupShare
	KindStreams  = storage.GroupStreams
)

// Descriptions of groups.
type (
	// Group describes a group.
	Group = storage.Group
	// Pending is an offset in an ongoing transaction.
	Pending = storage.OffsetPending
	// Description is a group with its offsets.
	Description = storage.GroupDescription
)

// Groups describes all groups, by name. The error is about partitions that are absent or
// cannot be read; the groups of the others are returned beside it.
func (s *Store) Groups(ctx context.Context) (all []Group, err error) {
	err = s.logs.Complete()
	for p := range s.present() {
		if s.claimScan(p) {
			var e error
			if all, e = s.scanGroups(ctx, all, p); e != nil {
				err = errors.Join(err, e)
			}
			continue
		}
		if _, e := s.follow(ctx, p); e != nil {
			err = errors.Join(err, e)
			continue
		}
		all = slices.Grow(all, len(p.table.groups))
		for _, g := range p.table.groups {
			all = append(all, g.describe())
		}
		p.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b Group) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

// Describe describes a group. Errors: ErrUnknownGroup, *DamageError.
func (s *Store) Describe(ctx context.Context, group string) (Description, error) {
	if tp, err := s.logs.PartitionOf(group); err == nil && s.claimScan(s.at(int(tp.Index))) {
		t, err := s.scan(ctx, s.at(int(tp.Index)), func(_ *table, name []byte) bool { return string(name) == group })
		if err == nil {
			return descriptionOf(group, t.groups[group])
		}
		if !errors.Is(err, topic.ErrUnknownPartition) {
			return Description{}, statetopic.NameID(err, group)
		}
	}
	g, p, _, err := s.group(ctx, group)
	if err != nil {
		return Description{}, err
	}
	if p != nil {
		defer p.mu.Unlock()
	}
	return descriptionOf(group, g)
}

// descriptionOf describes a group with its offsets. g is nil if the group is unknown.
func descriptionOf(group string, g *groupState) (Description, error) {
	if g == nil {
		return Description{}, fmt.Errorf("%w: %q", ErrUnknownGroup, group)
	}
	d := Description{Group: g.describe()}
	for _, t := range g.topics {
		for _, e := range t.entries {
			tp := topic.Partition{Topic: t.name, Index: e.partition}
			if e.isCommitted() {
				d.Committed = append(d.Committed, committed(tp, &e.committed))
			}
			from := len(d.Pending)
			for q := e.pending; q != nil; q = q.next {
				d.Pending = append(d.Pending, Pending{Partition: tp, ProducerID: q.of.producer, Offset: q.offset, CommitMs: q.commitMs})
			}
			slices.SortFunc(d.Pending[from:], func(a, b Pending) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
		}
	}
	return d, nil
}

func (g *groupState) describe() Group {
	d := Group{Name: g.name, Generation: unknown, StateMs: unknown, Members: g.records.memberCount(), Transactions: g.transactions}
	if c := g.records.classic; c != nil {
		d.Kind, d.ProtocolType, d.Generation, d.StateMs = KindClassic, c.protocolType, c.generation, c.stateMs
	}
	for id := range g.records.current {
		d.Kind = max(d.Kind, id.typ.Kind())
	}
	for _, t := range g.topics {
		for _, e := range t.entries {
			if e.isCommitted() {
				d.Offsets++
			}
			for q := e.pending; q != nil; q = q.next {
				d.Pending++
			}
		}
	}
	return d
}
