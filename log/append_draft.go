package log

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// AppendDraft does the same as AppendTo for the batch that d stands for. If the topic accepts it
// and it is not compressed, it is encoded once, where it is stored.
func (h held) AppendDraft(ctx context.Context, a *Appended, d *batch.Draft, o *AppendOptions) error {
	if !o.isValid() {
		return o.invalid()
	}
	l := h.log
	var r request
	var rules batch.Rules
	r.begin(l, o, &rules)
	if !rules.Measure(d, &r.header) {
		return h.appendBuilt(ctx, a, d, o)
	}
	if err := l.checkAccepting(ctx); err != nil {
		return l.rememberRejected(&r, err)
	}
	if r.header.MaxTimestamp == 0 && l.expiresZeroTime() {
		return l.zeroTimeErr()
	}
	r.stamp(r.header.MaxTimestamp)
	return l.append(ctx, a, &r, d)
}

// appendBuilt builds the batch of a draft in memory of its own, and appends that.
func (h held) appendBuilt(ctx context.Context, a *Appended, d *batch.Draft, o *AppendOptions) (err error) {
	const overhead = 32 // of a record, about
	size := batch.HeaderSize
	for i := range d.Records {
		size += len(d.Records[i].Key) + len(d.Records[i].Value) + overhead
	}
	scratch := bufpool.Get(min(size, h.log.config.Load().BatchBytesMax))
	defer bufpool.Put(scratch)
	if scratch.B, err = d.Build(scratch.B[:0]); err != nil {
		return err
	}
	if batch.Batch(scratch.B).MaxTimestamp() == 0 && h.log.expiresZeroTime() {
		return h.log.zeroTimeErr()
	}
	return h.log.appendBatch(ctx, a, scratch.B, o, owner.Built{})
}

// expiresZeroTime reports whether records with the timestamp 0 are already due for deletion. A draft has
// that timestamp if the program has left the field out. Built batches are not refused for it, because
// their timestamps are always given, and Kafka accepts them.
func (l *Log) expiresZeroTime() bool {
	c := l.config.Load()
	age, _ := c.retention()
	return age > 0 && c.Timestamps == batch.CreateTime && l.coarse() > age.Milliseconds()
}

func (l *Log) zeroTimeErr() error {
	return fmt.Errorf("%w: DraftRecord.Timestamp is 0, which means 1970, so the retention of %s would delete the records; "+
		"set it to time.Now().UnixMilli(), or build the batch and call Append if 1970 is meant", batch.ErrInvalidTimestamp, l.o.name())
}
