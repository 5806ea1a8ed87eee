package totals

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

// Result is the content of a store that has passed Check.
type Result struct {
	Lines   [PartitionsMax][]string // the committed output of each input partition
	Done    int                     // the number of these lines
	Waiting int                     // the number of committed input records without a line
}

// Check compares the output, the totals and the group's offsets with the model, and returns ErrBroken if they differ
// or a worker has an ongoing transaction. No worker may run meanwhile, and those of a crashed process must have been
// fenced, so PipelineOptions.Load is a good place for it.
func Check(ctx context.Context, s *oncelog.Store) (Result, error) {
	result, err := check(ctx, s)
	// After the end of the context of Load, the workers of the next call may have run.
	return result, cmp.Or(ctx.Err(), err)
}

// CommittedOffsets returns the offsets of the group, or ErrBroken if a worker has an ongoing transaction.
func CommittedOffsets(ctx context.Context, s *oncelog.Store) (map[oncelog.TopicPartition]int64, error) {
	for _, d := range s.Transactions().List(txn.Filter{States: []txn.State{txn.Ongoing}}) {
		if strings.HasPrefix(d.TransactionalID, "oncelog-pipeline-") {
			return nil, brokenf("the transaction of %s is still ongoing", d.TransactionalID)
		}
	}
	committed, err := s.Groups().FetchAll(ctx, nil, Group, true)
	offsets := map[oncelog.TopicPartition]int64{}
	for _, c := range committed {
		err = cmp.Or(err, c.Err)
		offsets[c.Partition] = c.Offset
	}
	return offsets, err
}

func check(ctx context.Context, s *oncelog.Store) (result Result, err error) {
	offsets, err := CommittedOffsets(ctx, s)
	if err != nil {
		return result, err
	}
	totals, err := readTotals(ctx, s)
	if err != nil {
		return result, err
	}

	wantTotals := map[string]int{}
	err = s.ReadTopic(ctx, InputTopic, func(r *oncelog.Record) error {
		in, err := parseInput(r)
		if r.Offset >= offsets[r.TopicPartition] {
			result.Waiting++
			return err
		}
		result.Done++
		wantTotals[in.key] += in.amount
		result.Lines[r.Index] = append(result.Lines[r.Index], in.line(wantTotals[in.key]))
		return err
	})
	if err != nil {
		return result, err
	}
	for partition, want := range result.Lines {
		var lines []string
		err := s.ReadTopic(ctx, OutputTopic(int32(partition)), func(r *oncelog.Record) error {
			lines = append(lines, string(r.Value))
			return nil
		})
		if err != nil {
			return result, err
		}
		if !slices.Equal(lines, want) {
			return result, brokenf("at the offsets %v, the output of partition %d is\n%q, want\n%q", offsets, partition, lines, want)
		}
	}
	if !maps.Equal(totals, wantTotals) {
		return result, brokenf("the totals at the offsets %v are\n%v, want\n%v", offsets, totals, wantTotals)
	}
	return result, nil
}
