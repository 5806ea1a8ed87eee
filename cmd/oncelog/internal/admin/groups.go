package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/grouplag"
)

// groupState describes a consumer group.
type groupState struct {
	broker.GroupStatus
	Lag     int64 // in the partitions where it is known
	Held    int64 // the part of Lag that waits behind an ongoing transaction
	Unknown int   // partitions whose lag is not known
	ByTopic map[string]topicLag
}

// topicLag is how far a group is behind in the partitions of one topic.
type topicLag struct {
	Lag       int64
	Known     bool  // the lag of one partition at least
	Stable    int64 // from the committed offsets to the last stable offsets
	Committed bool  // the group has an offset in one partition at least
}

// groupsMax limits the groups of a survey: those with members come first.
const groupsMax = 10_000

func (s *surveyor) addGroups(ctx context.Context, b *broker.Broker) {
	live := b.Groups()
	stored, err := s.store.Groups().List(ctx)
	s.GroupsErr = err
	all := live
	for _, g := range stored {
		if _, found := slices.BinarySearchFunc(live, g.Name, func(l broker.GroupStatus, name string) int { return strings.Compare(l.Name, name) }); !found {
			all = append(all, broker.GroupStatus{Name: g.Name})
		}
	}
	if len(all) > groupsMax {
		all, s.GroupsErr = all[:groupsMax], errors.Join(s.GroupsErr, errors.New("there are more than 10 000"))
	}
	for _, status := range all {
		d, err := s.store.Groups().Describe(ctx, status.Name)
		if err != nil && !errors.Is(err, oncelog.ErrUnknownGroup) {
			s.GroupsErr = cmp.Or(s.GroupsErr, err)
			continue
		}
		g, counted := groupState{GroupStatus: status, ByTopic: map[string]topicLag{}}, map[oncelog.TopicPartition]bool{}
		for _, c := range d.Committed {
			counted[c.Partition] = true
			s.addLag(&g, c.Partition, c.Offset)
		}
		if status.Members > 0 { // a member that is stuck at its first record has committed nothing
			for _, tp := range b.Assigned(status.Name) {
				if !counted[tp] {
					counted[tp] = true
					s.addLag(&g, tp, grouplag.NoOffset)
				}
			}
		}
		s.Groups = append(s.Groups, g)
	}
}

// addLag adds the lag of a group in one partition.
func (s *surveyor) addLag(g *groupState, tp oncelog.TopicPartition, committed int64) {
	at, readable := s.offsets[tp]
	if !readable || committed > at.HighWatermark { // the group may have moved on since the partition was surveyed
		p, err := s.store.Find(tp)
		if errors.Is(err, oncelog.ErrUnknownPartition) { // deleted meanwhile
			return
		}
		if err == nil {
			at, err = p.Offsets()
		}
		readable = err == nil
	}
	t := g.ByTopic[tp.Topic]
	if offsets, known := grouplag.Of(committed, at.LogStart, at.HighWatermark); known && readable {
		t.Lag, t.Known = t.Lag+offsets, true
		g.Lag, g.Held = g.Lag+offsets, g.Held+min(offsets, at.HighWatermark-at.LastStable)
	} else {
		g.Unknown++
	}
	if readable && committed >= 0 {
		t.Stable, t.Committed = t.Stable+max(at.LastStable-committed, 0), true
	}
	g.ByTopic[tp.Topic] = t
	if h := s.heldBy[tp]; h != nil && (len(h.Groups) == 0 || h.Groups[len(h.Groups)-1] != g.Name) {
		h.Groups = append(h.Groups, g.Name)
	}
}
