package pipeline

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog"
)

// Watch writes a note for one in seenEvery records.
const seenEvery = 10

// Watch follows the outputs at ReadCommitted, as a downstream consumer does, and writes
// notes about some of the records. It returns when ctx ends, or with an error.
func (r *Run) Watch(ctx context.Context) error {
	var partitions []oncelog.TopicPartition
	nth := map[oncelog.TopicPartition]int{}
	for i := range r.Plan.Outputs {
		for n := range r.Plan.Outputs[i].Partitions {
			tp := r.Plan.Outputs[i].partition(n)
			nth[tp] = len(partitions)
			partitions = append(partitions, tp)
		}
	}
	reader, err := r.Store.NewReader(oncelog.ReaderOptions{Partitions: partitions, Isolation: oncelog.ReadCommitted, Start: oncelog.Latest()})
	if err != nil {
		return err
	}
	defer reader.Close()
	seen := 0
	for record, err := range reader.Follow(ctx) {
		if err != nil {
			return err
		}
		_, a, err := r.Plan.read(record.Topic, record)
		if err != nil {
			return fmt.Errorf("read %s: %w", record.TopicPartition, err)
		}
		if seen++; seen%seenEvery == 0 {
			if err := r.Notes.add(Seen, a, Note{Partition: nth[record.TopicPartition], From: record.Offset}); err != nil {
				return err
			}
		}
	}
	return nil
}
