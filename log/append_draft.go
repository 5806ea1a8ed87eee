package log

import (
	"context"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/bufpool"
)

// AppendDraft does the same as AppendTo for the batch that d stands for. If the topic accepts it
// and it is not compressed, it is encoded once, where it is stored.
func (h held) AppendDraft(ctx context.Context, a *Appended, d *batch.Draft, o *AppendOptions) error {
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
	return h.log.appendBatch(ctx, a, scratch.B, o, false)
}
