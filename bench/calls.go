package bench

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// together is the number of batches in one call of CallAll.
const together = 16

// calls has the arguments that a worker reuses.
type calls struct {
	list      []oncelog.Submission
	draft     batch.Draft
	partition *oncelog.Partition // of the last draft
}

// send makes one call that appends from the front of a source, which must have a batch left.
func (w *worker) send(ctx context.Context, from *source, to writer) (err error) {
	b, c := from.next(), &w.calls
	e, isEngine := w.load.sink.(*engine)
	switch {
	case !isEngine || e.config.Call == CallOne:
		err = w.load.sink.append(ctx, to, b)
	case e.config.Call == CallAll:
		c.list = append(c.list[:0], oncelog.Submission{Partition: e.partitions[to.partition], Batch: b})
		for len(c.list) < together && from.left() > 0 {
			more := from.next()
			c.list = append(c.list, oncelog.Submission{Partition: e.partitions[to.partition], Batch: more})
			w.took(from, more)
		}
		err = e.store.AppendAll(ctx, c.list, oncelog.AppendOptions{NoWait: e.noWait})
	default:
		if tp := e.partitions[to.partition]; c.partition == nil || c.partition.Name() != tp {
			if c.partition, err = e.store.Find(tp); err != nil {
				return err
			}
		}
		c.draft.Producer, c.draft.BaseSequence, c.draft.Records = b.Producer(), b.BaseSequence(), c.draft.Records[:0]
		c.draft.Codec = b.Codec()
		for i := range from.records {
			c.draft.Records = append(c.draft.Records, batch.DraftRecord{Timestamp: b.BaseTimestamp(), Value: from.valueAt(i)})
		}
		_, err = c.partition.AppendDraft(ctx, &c.draft, oncelog.AppendOptions{NoWait: e.noWait})
	}
	w.took(from, b)
	return err
}
