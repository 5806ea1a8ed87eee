package rig

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// inFlightMax is the number of batches that a Kafka client may have in flight for a partition.
const inFlightMax = 5

// RetryLast sends the last five batches of each current producer again, as far as the log has them on its disk. It
// returns an error unless each gets the offsets at which a read finds it. Nothing else may change the log meanwhile.
func RetryLast(ctx context.Context, l *log.Log) error {
	all, err := localBatches(l)
	if err != nil {
		return err
	}
	for _, p := range l.Producers() {
		due, left := p.LastSequence, inFlightMax
		for _, h := range slices.Backward(all) {
			if h.Producer != p.Producer {
				continue
			}
			if left == 0 || h.LastSequence() != due { // After a removed batch, the count is unknown.
				break
			}
			if err := retry(ctx, l, h); err != nil {
				return fmt.Errorf("%s: the retry of the batch at offset %d: %w", l.Partition(), h.BaseOffset, err)
			}
			due = batch.SubSequence(h.BaseSequence, 1)
			left--
		}
	}
	return nil
}

// localBatches returns the headers of the batches that have sequences.
func localBatches(l *log.Log) (all []batch.Header, err error) {
	f := l.Frontiers()
	for at := f.LogStart; at < f.LogEnd; {
		read, err := l.Read(at, log.ReadOptions{Replica: true})
		if errors.Is(err, log.ErrRemote) {
			at++
			continue
		}
		if err != nil {
			return nil, err
		}
		for b := range read.Batches() {
			if b.BaseSequence() >= 0 {
				all = append(all, b.Header())
			}
		}
		at = read.NextOffset()
		read.Close()
	}
	return all, nil
}

// retry appends a batch with the producer and the sequences of a stored one.
func retry(ctx context.Context, l *log.Log, stored batch.Header) error {
	o := batch.Plain
	o.Producer = stored.Producer
	o.BaseSequence = stored.BaseSequence
	o.Transactional = stored.IsTransactional()
	var builder batch.Builder
	builder.Reset(nil, o)
	for range stored.LastOffsetDelta + 1 {
		builder.Add(stored.MaxTimestamp, []byte{}, nil)
	}
	b, err := builder.Finish()
	if err != nil {
		return err
	}
	a, err := l.Append(ctx, b, log.AppendOptions{NoWait: true})
	if err == nil && (!a.Duplicate || a.BaseOffset != stored.BaseOffset) {
		return fmt.Errorf("it gets %+v", a)
	}
	return err
}
