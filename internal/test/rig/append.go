package rig

import (
	"bytes"
	"context"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// Call is one of the calls that append a batch.
type Call int

// The calls.
const (
	CallAppend Call = iota
	CallAppendAll
	CallAppendDraft
)

// CallFor chooses a call by the content of a batch, so that the choice needs no random numbers. For
// CallAppendDraft it also returns the draft that stands for the batch.
func CallFor(b batch.Batch) (Call, *batch.Draft) {
	if b.Check() != nil {
		return CallAppend, nil
	}
	call := Call(b.CRC() % 3)
	if call != CallAppendDraft {
		return call, nil
	}
	h := b.Header()
	d := &batch.Draft{
		BaseOffset: h.BaseOffset, Producer: h.Producer, BaseSequence: h.BaseSequence, LeaderEpoch: h.LeaderEpoch,
		Transactional: h.IsTransactional(), Control: h.IsControl(), Timestamps: h.Timestamps(), Codec: h.Codec()}
	var records batch.Records
	defer records.Close()
	for records.Reset(b); records.Next(); {
		r := records.Record()
		d.Records = append(d.Records, batch.DraftRecord{Timestamp: r.Timestamp, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Headers: r.Headers.Append(nil)})
	}
	if built, err := d.Build(nil); err != nil || !bytes.Equal(built, b) { // no builder made it
		return CallAppend, nil
	}
	return CallAppendDraft, d
}

// Append does the same as Store.Append, by the call that CallFor chooses. AppendAll gets the batch
// of an idempotent producer twice, and must find the second to be a duplicate.
func Append(ctx context.Context, s *oncelog.Store, tp oncelog.TopicPartition, b batch.Batch, o oncelog.AppendOptions) (oncelog.Appended, error) {
	switch call, d := CallFor(b); call {
	case CallAppendDraft:
		if p, err := s.Find(tp); err == nil {
			return p.AppendDraft(ctx, d, o)
		}
	case CallAppendAll:
		list := []oncelog.Submission{{Partition: tp, Batch: b}}
		if b.ProducerID() >= 0 && !b.IsTransactional() {
			list = append(list, list[0])
		}
		err := s.AppendAll(ctx, list, o)
		first, last := list[0], list[len(list)-1]
		if err == nil && len(list) > 1 && (!last.Appended.Duplicate || last.Appended.BaseOffset != first.Appended.BaseOffset) {
			return first.Appended, fmt.Errorf("a batch twice in one list: %+v, then %+v", first.Appended, last.Appended)
		}
		return first.Appended, first.Err
	}
	return s.Append(ctx, tp, b, o)
}
