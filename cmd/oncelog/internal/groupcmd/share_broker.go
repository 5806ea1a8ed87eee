package groupcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/sharetag"
	"github.com/oncelog/oncelog/internal/store/grouplag"
)

// shareMembers is classicMembers for share groups.
func (s broker) shareMembers(ctx context.Context, names []string, to map[string][]member) error {
	if len(names) == 0 {
		return nil
	}
	described, err := s.Admin.DescribeShareGroups(ctx, names...)
	for name, g := range described {
		if g.Err != nil && !errors.Is(g.Err, kerr.GroupIDNotFound) {
			err = ui.AddError(err, fmt.Errorf("group %q: %w", name, g.Err))
			continue
		}
		to[name] = []member{}
		for i := range g.Members {
			m := &g.Members[i]
			to[name] = append(to[name], member{id: m.MemberID, clientID: m.ClientID, host: m.ClientHost, assigned: m.Assignment})
		}
	}
	return err
}

// progress returns the partitions of a share group in order, without their ends.
func (s broker) progress(ctx context.Context, name string) (all []progress, err error) {
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: name}}
	request.Groups[0].UnknownTags.Set(sharetag.Describe, nil)
	response, err := request.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, fmt.Errorf("offsets of group %q: %w", name, err)
	}
	for _, g := range response.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return nil, fmt.Errorf("offsets of group %q: %w", name, remote.Explained(err, remote.OrEmpty(g.ErrorMessage)))
		}
		for _, t := range g.Topics {
			for i := range t.Partitions {
				p, err := progressOf(t.Topic, &t.Partitions[i])
				if err != nil {
					return nil, fmt.Errorf("offset of group %q in %s: %w", name, p.Partition, err)
				}
				all = append(all, p)
			}
		}
	}
	slices.SortFunc(all, func(a, b progress) int { return a.Compare(b.Partition) })
	return all, nil
}

func progressOf(name string, a *kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition) (progress, error) {
	p := progress{Topic: name, Index: a.Partition, start: a.StartOffset, end: -1, backlog: a.Lag}
	err := kerr.ErrorForCode(a.ErrorCode)
	a.UnknownTags.Each(func(tag uint32, text []byte) {
		if tag == sharetag.Describe {
			err = cmp.Or(err, json.Unmarshal(text, &p.deliveries))
		}
	})
	return p, err
}

// describeShare adds the partitions of a share group to it.
func (s broker) describeShare(ctx context.Context, g *group) (err error) {
	if g.progress, err = s.progress(ctx, g.name); err != nil {
		return err
	}
	var read kadm.TopicsSet
	for _, p := range g.progress {
		read.Add(p.Topic, p.Index)
	}
	extents, err := s.Extents(ctx, read.Topics())
	addExtents(g.progress, &extents)
	return err
}

// addExtents sets the ends of a share group's partitions, and takes the deleted offsets out of their backlog.
func addExtents(partitions []progress, extents *remote.Extents) {
	for i := range partitions {
		p := &partitions[i]
		if e := extents.Of(p.Topic, p.Index); e.Known {
			p.end, p.backlog = e.End, grouplag.Backlog(p.backlog, p.start, e.Start, e.End)
		}
	}
}

// deleteShareOffsets deletes the progress of a share group in some topics.
func (s broker) deleteShareOffsets(ctx context.Context, name string, topics []string) error {
	all, err := s.progress(ctx, name)
	if err != nil {
		return err
	}
	for _, t := range topics {
		if !slices.ContainsFunc(all, func(p progress) bool { return p.Topic == t }) {
			return fmt.Errorf("group %q has no offsets for topic %q; nothing was deleted", name, t)
		}
	}
	deleted, err := s.Admin.DeleteShareGroupOffsets(ctx, name, slices.Compact(slices.Sorted(slices.Values(topics)))...)
	if errors.Is(err, kerr.NonEmptyGroup) {
		return hasMembers(name)
	}
	if err != nil {
		return fmt.Errorf("group %q: %w", name, err)
	}
	for _, p := range all {
		switch refused, answered := deleted[p.Topic]; {
		case !slices.Contains(topics, p.Topic):
		case refused != nil || !answered:
			err = ui.AddError(err, fmt.Errorf("%s: %w", p.Partition, cmp.Or(refused, errUnanswered)))
		default:
			s.showDeleted(p.Partition, p.start)
		}
	}
	return err
}

func (e *brokerEditor) restart(ctx context.Context, group string, moves []move, done func(*move)) error {
	var offsets kadm.Offsets
	for _, m := range moves {
		offsets.AddOffset(m.Topic, m.Index, m.to, -1)
	}
	answers, err := e.Admin.AlterShareGroupOffsets(ctx, group, offsets)
	if errors.Is(err, kerr.NonEmptyGroup) {
		return hasMembers(group)
	}
	if err != nil {
		return fmt.Errorf("set the start offsets of group %q: %w", group, err)
	}
	for i, m := range moves {
		if refused, answered := answers.Lookup(m.Topic, m.Index); refused != nil || !answered {
			err = ui.AddError(err, fmt.Errorf("%s was not reset: %w", m.Partition, cmp.Or(refused, errUnanswered)))
			continue
		}
		done(&moves[i])
	}
	return err
}
