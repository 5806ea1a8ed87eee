package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/brokerstatus"
	"github.com/oncelog/oncelog/internal/store/grouplag"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/log"
)

// groupState describes a consumer group.
type groupState struct {
	brokerstatus.Group
	lagSum
	ByTopic map[string]topicLag
}

// lagSum is how far a group is behind in several partitions.
type lagSum struct {
	Lag     int64 // in the partitions where it is known
	Held    int64 // the part of Lag that waits behind an ongoing transaction
	Unknown int   // partitions whose lag is not known
	// InFlight and Redelivered count the records of a share group, whose Lag is its backlog.
	InFlight, Redelivered int64
	// Unassessed is set on a follower for a group without offsets, whose assignments only the leader knows.
	Unassessed bool
}

// complete reports whether Lag is the whole lag.
func (s lagSum) complete() bool { return s.Unknown == 0 && !s.Unassessed }

func (s *lagSum) add(more lagSum) {
	s.Lag, s.Held, s.Unknown = s.Lag+more.Lag, s.Held+more.Held, s.Unknown+more.Unknown
	s.InFlight, s.Redelivered = s.InFlight+more.InFlight, s.Redelivered+more.Redelivered
}

// compareLags sorts unknown lags first, and then the largest.
func compareLags(a, b lagSum) int {
	return cmp.Or(cmp.Compare(b.Unknown, a.Unknown), cmp.Compare(b.Lag, a.Lag))
}

// partitionLag is how far a group is behind in one partition.
type partitionLag struct {
	lagSum
	Partition  oncelog.TopicPartition
	Offset     int64 // that the group has committed, or grouplag.NoOffset; the start offset of a share group
	CommitMs   int64
	OfPipeline bool // a pipeline has committed Offset
	Readable   bool // At is known
	At         log.Frontiers
}

// topicLag is how far a group is behind in the partitions of one topic.
type topicLag struct {
	lagSum
	Known bool // the lag of one partition at least
}

// groupsMax limits the groups of a survey: those with members come first.
const groupsMax = 10_000

// listGroups returns the groups, first those with members. After an error, some may be missing.
func (s *surveyor) listGroups(ctx context.Context, b *broker.Broker) ([]brokerstatus.Group, error) {
	live := owner.Inside(b).Groups()
	stored, err := s.store.Groups().List(ctx)
	all := live
	for _, g := range stored {
		if _, found := slices.BinarySearchFunc(live, g.Name, compareName); !found {
			all = append(all, brokerstatus.Group{Name: g.Name, Share: g.Kind == oncelog.GroupShare})
		}
	}
	return all, err
}

func compareName(g brokerstatus.Group, name string) int { return strings.Compare(g.Name, name) }

func (s *surveyor) addGroups(ctx context.Context, b *broker.Broker) {
	all, err := s.listGroups(ctx, b)
	s.GroupsErr = err
	if len(all) > groupsMax {
		all, s.GroupsErr = all[:groupsMax], errors.Join(s.GroupsErr, errors.New("there are more than 10 000"))
	}
	for _, status := range all {
		lags, err := s.measureLags(ctx, b, status)
		if err != nil && !errors.Is(err, oncelog.ErrUnknownGroup) {
			s.GroupsErr = cmp.Or(s.GroupsErr, err)
			continue
		}
		for _, l := range lags {
			h := s.heldBy[l.Partition]
			if h != nil && (len(h.Groups) == 0 || h.Groups[len(h.Groups)-1] != status.Name) {
				h.Groups = append(h.Groups, status.Name)
			}
		}
		s.notePipeline(status.Name, lags)
		s.Groups = append(s.Groups, s.sumLags(status, lags))
	}
}

// measureLags returns the lag of a group in each partition in which it has an offset or an assignment. It returns
// oncelog.ErrUnknownGroup if the group has no members, and the store does not know it.
func (s *surveyor) measureLags(ctx context.Context, b *broker.Broker, g brokerstatus.Group) ([]partitionLag, error) {
	if g.Share {
		return s.measureBacklog(ctx, g.Name)
	}
	d, err := s.store.Groups().Describe(ctx, g.Name)
	if err != nil && (g.Members == 0 || !errors.Is(err, oncelog.ErrUnknownGroup)) {
		return nil, err
	}
	lags, counted := make([]partitionLag, 0, len(d.Committed)), map[oncelog.TopicPartition]bool{}
	add := func(l partitionLag) {
		if !counted[l.Partition] && s.measureLag(&l) {
			lags = append(lags, l)
		}
		counted[l.Partition] = true
	}
	for _, c := range d.Committed {
		add(partitionLag{Partition: c.Partition, Offset: c.Offset, CommitMs: c.CommitMs, OfPipeline: c.Metadata == offsets.PipelineMark})
	}
	if g.Members > 0 { // a member that is stuck at its first record has committed nothing
		for _, tp := range owner.Inside(b).Assigned(g.Name) {
			add(partitionLag{Partition: tp, Offset: grouplag.NoOffset})
		}
	}
	return lags, nil
}

// measureLag completes l, which has a partition and an offset. It reports whether the partition exists.
func (s *surveyor) measureLag(l *partitionLag) bool {
	l.At, l.Readable = s.offsets[l.Partition]
	if !l.Readable || l.Offset > l.At.HighWatermark { // the group may have moved on since the partition was surveyed
		p, err := s.store.Find(l.Partition)
		if errors.Is(err, oncelog.ErrUnknownPartition) {
			return false
		}
		if err == nil {
			l.At, err = p.Offsets()
		}
		l.Readable = err == nil
	}
	if lag, known := grouplag.Of(l.Offset, l.At.LogStart, l.At.HighWatermark); known && l.Readable {
		l.Lag, l.Held = lag, grouplag.Held(lag, l.At.LastStable, l.At.HighWatermark)
	} else {
		l.Unknown = 1
	}
	return true
}

// sumLags returns the state of a group that has these lags.
func (s *surveyor) sumLags(status brokerstatus.Group, lags []partitionLag) groupState {
	g := groupState{Group: status, ByTopic: map[string]topicLag{},
		Unassessed: s.Follows() && len(lags) == 0 && !status.Share}
	for _, l := range lags {
		t := g.ByTopic[l.Partition.Topic]
		g.add(l.lagSum)
		t.add(l.lagSum)
		t.Known = t.Known || l.Unknown == 0
		g.ByTopic[l.Partition.Topic] = t
	}
	return g
}
