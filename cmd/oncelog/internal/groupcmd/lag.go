package groupcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouplag"
)

// totalLag is the lag of a group in all its partitions together.
type totalLag struct {
	offsets int64
	known   bool
}

// sumLag adds up the lag at some offsets. The sum is unknown if the lag in any partition is.
func sumLag(offsets positions, extentOf func(topic.Partition) remote.Extent) *totalLag {
	total := &totalLag{known: true}
	for tp, at := range offsets {
		e := extentOf(tp)
		lag, known := grouplag.Of(at, e.Start, e.End)
		if !known || !e.Known {
			return &totalLag{}
		}
		total.offsets += lag
	}
	return total
}

// byLag orders groups by falling lag. Those with an unknown lag come last.
func byLag(a, b group) int {
	rank := func(g *group) int64 {
		if g.lag == nil || !g.lag.known {
			return -1
		}
		return g.lag.offsets
	}
	return cmp.Compare(rank(&b), rank(&a))
}

// readers has the positions from which the lag of groups counts. It lacks the groups that failed.
type readers struct {
	offsets map[string]positions  // of consumer groups, including assigned partitions without a commit
	shares  map[string][]progress // of share groups
}

// readers asks the broker for the positions of groups.
func (s broker) readers(ctx context.Context, groups []group) (r readers, failed error) {
	r = readers{map[string]positions{}, map[string][]progress{}}
	var names []string
	for _, g := range groups {
		if g.kind != kindShare {
			names = append(names, g.name)
		} else if partitions, err := s.progress(ctx, g.name); err != nil {
			failed = ui.AddError(failed, err)
		} else {
			r.shares[g.name] = partitions
		}
	}
	fetched := s.Admin.FetchManyOffsets(ctx, names...)
	for _, g := range groups {
		f, asked := fetched[g.name]
		if err := cmp.Or(f.Err, f.Fetched.Error()); err != nil {
			failed = ui.AddError(failed, fmt.Errorf("offsets of group %q: %w", g.name, err))
		} else if asked {
			all := positions{}
			for _, m := range g.members {
				m.assigned.Each(func(t string, p int32) { all[topic.Partition{Topic: t, Index: p}] = grouplag.NoOffset })
			}
			maps.Copy(all, positionsOf(f.Fetched))
			r.offsets[g.name] = all
		}
	}
	return r, failed
}

// addLag sets the lag of the groups. A failure only leaves it unknown, with a remark, because the list of
// groups is also needed while partitions are unavailable.
func (s broker) addLag(ctx context.Context, groups []group) {
	ctx, cancel := s.Broker.Optional(ctx)
	defer cancel()
	r, failed := s.readers(ctx, groups)
	var read kadm.TopicsSet
	for _, all := range r.offsets {
		for tp := range all {
			read.Add(tp.Topic, tp.Index)
		}
	}
	for _, partitions := range r.shares {
		for _, p := range partitions {
			read.Add(p.Topic, p.Index)
		}
	}
	extents, err := s.Extents(ctx, read.Topics())
	if failed = ui.AddError(failed, err); failed != nil {
		s.Note("the lag of some groups is unknown: %v", failed)
	}
	for i := range groups {
		groups[i].lag = &totalLag{}
		if all, known := r.offsets[groups[i].name]; known {
			groups[i].lag = sumLag(all, func(tp topic.Partition) remote.Extent { return extents.Of(tp.Topic, tp.Index) })
		} else if partitions, known := r.shares[groups[i].name]; known {
			addExtents(partitions, &extents)
			groups[i].lag = sumBacklog(partitions)
		}
	}
}

// Cut is the range [From, To) of offsets that is deleted from the start of a partition.
type Cut struct{ From, To int64 }

// Loss is the part of a group's lag that is deleted. For a share group it is an upper bound, because the
// broker does not report which records after the start offset are done.
type Loss struct {
	Group   string
	Share   bool
	Offsets int64
}

// Losses returns the groups for which 'group list' counts deleted offsets as lag, in order. After an error,
// some may be missing.
func Losses(ctx context.Context, session *remote.Session, cuts map[topic.Partition]Cut) (all []Loss, err error) {
	s := broker{session}
	listed, listErr := client.ListGroups(ctx, s.Admin)
	groups, membersErr := s.withMembers(ctx, listed.Sorted())
	r, err := s.readers(ctx, groups)
	for _, g := range groups {
		loss := Loss{Group: g.name, Share: g.kind == kindShare}
		for tp, at := range r.offsets[g.name] {
			loss.Offsets += grouplag.Trimmed(at, cuts[tp].From, cuts[tp].To)
		}
		for _, p := range r.shares[g.name] {
			trimmed := grouplag.Trimmed(p.start, cuts[p.Partition].From, cuts[p.Partition].To)
			if p.backlog >= 0 {
				trimmed = min(trimmed, p.backlog)
			}
			if p.start >= 0 {
				loss.Offsets += trimmed
			}
		}
		if loss.Offsets > 0 {
			all = append(all, loss)
		}
	}
	return all, cmp.Or(listErr, membersErr, err)
}

// addLag sets the lag of the groups. It opens all partitions in which they have offsets.
func (d directories) addLag(ctx context.Context, groups []group) error {
	offsets := make([]positions, len(groups))
	read := map[topic.Partition]bool{}
	for i := range groups {
		groups[i].lag = &totalLag{}
		g, err := d.Store.Groups().Describe(ctx, groups[i].name)
		if err != nil {
			d.Skip(fmt.Errorf("group %q: %w", groups[i].name, err))
			continue
		}
		offsets[i] = committedIn(&g)
		for tp := range offsets[i] {
			read[tp] = true
		}
	}
	if err := d.Open(func(tp topic.Partition) bool { return read[tp] }); err != nil {
		return err
	}
	extents := map[topic.Partition]remote.Extent{}
	for tp := range read {
		l, err := d.Store.Partition(tp)
		if d.SkipPartition(tp, err); err == nil {
			f := l.Frontiers()
			extents[tp] = remote.Extent{Start: f.LogStart, End: f.HighWatermark, Known: true}
		}
	}
	for i := range groups {
		if offsets[i] == nil {
			continue
		}
		if groups[i].kind != kindShare {
			groups[i].lag = sumLag(offsets[i], func(tp topic.Partition) remote.Extent { return extents[tp] })
		} else if partitions, err := d.progress(ctx, groups[i].name); err != nil {
			d.Skip(err)
		} else {
			groups[i].lag = sumBacklog(partitions)
		}
	}
	return nil
}

// committedIn returns the committed offsets of a stored group.
func committedIn(g *oncelog.GroupDescription) positions {
	offsets := positions{}
	for i := range g.Committed {
		offsets[g.Committed[i].Partition] = g.Committed[i].Offset
	}
	return offsets
}
