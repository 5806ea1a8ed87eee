package log

import (
	"context"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// Submission is one batch of Store.AppendAll, together with its result.
type Submission struct {
	Partition TopicPartition
	Batch     batch.Batch

	// Appended and Err are the results of the append. AppendAll sets them.
	Appended Appended
	Err      error

	log  *Log // that has the batch; nil if there is nothing to wait for
	safe frontier.Target
}

// groupMax is the largest number of batches that are appended with one lock, and groupBytes the size
// after which no other joins them: they are copied while their check has left them in the cache.
const (
	groupMax   = 16
	groupBytes = 64 << 10
)

// Submit appends batches in order, without waiting for them to be durable, and sets their results.
// It stops after the first that fails, and returns how many results it set. o.Expect applies to the
// first batch. Pass those without an error to Acknowledge.
func (in inside) Submit(ctx context.Context, list []Submission, o *AppendOptions) (n int) {
	if len(list) == 1 { // spares clearing the requests of a group
		var one [1]request
		return in.submitGroup(ctx, list, one[:], o)
	}
	rest := *o
	for n < len(list) {
		var group [groupMax]request
		n += in.submitGroup(ctx, list[n:], group[:], &rest)
		if rest.Expect = 0; list[n-1].Err != nil {
			break
		}
	}
	return n
}

// submitGroup is Submit for some batches from the front of the list, at least one. The requests are
// zero.
func (in inside) submitGroup(ctx context.Context, list []Submission, group []request, o *AppendOptions) int {
	l := in.Of
	var refused error // of the batch after the valid ones
	valid := 0
	for size := 0; valid < min(len(list), len(group)) && size < groupBytes; valid++ {
		r := &group[valid]
		if refused = r.take(ctx, l, list[valid].Batch, o, owner.Built{}); refused != nil {
			break
		}
		if size += r.header.Size; valid > 0 {
			r.expect = 0
		}
		if r.hasZeroOptions() { // It may be refused after the lock is released, so it ends the group.
			size = groupBytes
		}
	}
	done, err := l.appendGroup(ctx, list, group[:valid])
	if err != nil {
		refused = group[done].refuse(ctx, l, err)
	} else if last := done - 1; last >= 0 && list[last].Appended.Duplicate && group[last].hasZeroOptions() {
		refused = l.confirmDuplicate(&list[last].Appended, list[last].Batch, nil)
		if refused != nil {
			done = last
		}
	}
	var durable *Log
	if max(o.Durability, l.level()) == DurabilityFsync {
		durable = l
	}
	for i := range done {
		list[i].Err, list[i].log, list[i].safe = nil, durable, group[i].safe
	}
	if refused == nil {
		return done
	}
	list[done] = Submission{Partition: list[done].Partition, Batch: list[done].Batch, Err: refused}
	return done + 1
}

// appendGroup appends valid batches under one lock, as far as they lack nothing. It returns how many are in the
// log, and the error of the next one.
func (l *Log) appendGroup(ctx context.Context, list []Submission, group []request) (done int, err error) {
	if len(group) == 0 {
		return 0, nil
	}
	var d demand
	d.setFor(&group[0])
	err = l.admit(ctx, &d, func() error {
		for ; done < len(group); done++ {
			err := l.writable() // An unbuffered batch releases the lock, so the log may have closed since.
			if err == nil {
				err = l.appendLocked(&list[done].Appended, &group[done], nil)
			}
			if err != nil {
				d.size = group[done].header.Size
				d.reserve = group[done].reserve
				return err
			}
		}
		return nil
	})
	if err != nil {
		return done, l.rememberRejected(&group[done], err)
	}
	return done, nil
}

// Skip records that a batch was left out and will be sent again, so that a later one of a producer
// that the log does not know yet cannot overtake it.
func (in inside) Skip(b batch.Batch) {
	if len(b) < batch.HeaderSize {
		return
	}
	l, header := in.Of, b.Header()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.rememberRejectedLocked(&header)
}

// Acknowledge ends the append of a batch that Submit has published, as Append does, and sets s.Err
// if that fails. Then it returns the log of the batch, which need not be that of h.
func (inside) Acknowledge(ctx context.Context, s *Submission, o *AppendOptions) (failed *Log) {
	l := s.log
	if l == nil {
		return nil
	}
	r := request{level: o.Durability, noWait: o.NoWait, safe: s.safe, now: l.coarse()}
	r.header.Decode(s.Batch)
	s.log = nil
	if s.Err = r.acknowledge(ctx, l); s.Err != nil {
		return l
	}
	return nil
}
