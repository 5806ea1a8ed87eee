package groupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/internal/store/scan"
)

// brokerEditor is the editor for a running broker.
type brokerEditor struct {
	broker
	scanner client.Scanner
}

func newBrokerEditor(s *remote.Session) editor {
	return &brokerEditor{broker{s}, client.Scanner{Flags: &s.Broker, Client: s.Client}}
}

var errUnanswered = errors.New("the broker did not answer for it")

func (e *brokerEditor) announce() { e.Broker.Announce() }

func (e *brokerEditor) committed(ctx context.Context, name string) (standing, error) {
	g, err := e.group(ctx, name)
	if err != nil {
		return standing{}, err
	}
	if g.kind == kindShare {
		partitions, err := e.progress(ctx, name)
		return standing{members: len(g.members), offsets: startsOf(partitions), share: true}, err
	}
	fetched, err := e.Admin.FetchOffsets(ctx, name)
	if err = cmp.Or(err, fetched.Error()); err != nil {
		return standing{}, fmt.Errorf("offsets of group %q: %w", name, err)
	}
	s := standing{members: len(g.members), offsets: positionsOf(fetched)}
	fetched.Each(func(o kadm.OffsetResponse) { s.isPipeline = s.isPipeline || o.Metadata == offsets.PipelineMark })
	return s, nil
}

func positionsOf(fetched kadm.OffsetResponses) positions {
	offsets := positions{}
	fetched.Each(func(o kadm.OffsetResponse) { offsets[topic.Partition{Topic: o.Topic, Index: o.Partition}] = o.At })
	return offsets
}

func (e *brokerEditor) partitions(ctx context.Context, topics []string, only []int32) ([]topic.Partition, error) {
	chosen, err := e.Partitions(ctx, topics, only...)
	var all []topic.Partition
	chosen.Each(func(name string, index int32) { all = append(all, topic.Partition{Topic: name, Index: index}) })
	return all, err
}

// setOf returns the partitions of some moves.
func setOf(moves []move) (set kadm.TopicsSet) {
	for _, m := range moves {
		set.Add(m.Topic, m.Index)
	}
	return set
}

func (e *brokerEditor) setExtents(ctx context.Context, moves []move) error {
	extents, err := e.Extents(ctx, setOf(moves).Topics())
	for i := range moves {
		moves[i].Extent = extents.Of(moves[i].Topic, moves[i].Index)
	}
	return err
}

func (e *brokerEditor) records(tp topic.Partition) scan.Partition { return e.scanner.Partition(tp) }

func (e *brokerEditor) offsetsAt(ctx context.Context, times, ends positions) (positions, error) {
	found := positions{}
	if len(times) == 0 {
		return found, nil
	}
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for tp, ms := range times {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = tp.Index, client.ListedTime(ms)
		byTopic[tp.Topic] = append(byTopic[tp.Topic], p)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	for name, partitions := range byTopic {
		request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: partitions})
	}
	response, err := request.RequestWith(ctx, e.Client)
	if err != nil {
		return nil, fmt.Errorf("search offsets by time: %w", err)
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			tp := topic.Partition{Topic: t.Topic, Index: p.Partition}
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, fmt.Errorf("offset of %s at %s: %w", tp, ui.TimeText(times[tp]), err)
			}
			found[tp] = p.Offset
		}
	}
	for tp, ms := range times {
		listed, answered := found[tp]
		if err = errUnanswered; answered {
			found[tp], err = e.scanner.AtTime(ctx, tp, ms, listed, ends[tp])
		}
		if err != nil {
			return nil, fmt.Errorf("offset of %s at %s: %w", tp, ui.TimeText(ms), err)
		}
	}
	return found, nil
}

func (e *brokerEditor) write(ctx context.Context, group string, commits, removals []move, done func(*move)) error {
	var err error
	report := func(m *move, refused error, answered bool) {
		if refused == nil && answered {
			done(m)
			return
		}
		err = ui.AddError(err, fmt.Errorf("%s was not reset: %w", m.Partition, cmp.Or(refused, errUnanswered)))
	}
	for sent := 0; sent < len(commits); {
		some := commits[sent : sent+movesInCommit(group, commits[sent:])]
		answers, failed := e.commit(ctx, group, some)
		for i := range some {
			if a, answered := answers.Lookup(some[i].Topic, some[i].Index); answered || failed == nil {
				report(&some[i], a.Err, answered)
			}
		}
		if failed != nil {
			return ui.AddError(err,
				fmt.Errorf("commit the offsets of group %q, after %d of %d: %w", group, sent, len(commits), failed))
		}
		sent += len(some)
	}
	if len(removals) == 0 {
		return err
	}
	deleted, failed := e.Admin.DeleteOffsets(ctx, group, setOf(removals))
	if failed != nil {
		return ui.AddError(err, fmt.Errorf("delete offsets of group %q: %w", group, failed))
	}
	for i := range removals {
		refused, answered := deleted[removals[i].Topic][removals[i].Index]
		report(&removals[i], refused, answered)
	}
	return err
}

// commit commits the new offsets of some moves. If the broker refuses them as too large, which Kafka
// reports as an unknown error, it commits each half by itself. After an error it returns the answers so far.
func (e *brokerEditor) commit(ctx context.Context, group string, moves []move) (kadm.OffsetResponses, error) {
	var offsets kadm.Offsets
	for _, m := range moves {
		offsets.Add(kadm.Offset{Topic: m.Topic, Partition: m.Index, At: m.to, LeaderEpoch: -1, Metadata: m.metadata})
	}
	answers, err := e.Admin.CommitOffsets(ctx, group, offsets)
	refused := answers.Error()
	tooLarge := errors.Is(refused, kerr.UnknownServerError) || errors.Is(refused, kerr.InvalidCommitOffsetSize)
	if err != nil || len(moves) == 1 || !tooLarge {
		return answers, err
	}
	answers = kadm.OffsetResponses{}
	for half := range slices.Chunk(moves, (len(moves)+1)/2) {
		more, err := e.commit(ctx, group, half)
		more.Each(func(o kadm.OffsetResponse) { answers.Add(o) })
		if err != nil {
			return answers, err
		}
	}
	return answers, nil
}
