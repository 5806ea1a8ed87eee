package admin

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/txn"
)

// followed has the open transactions of a node that does not lead, and so has no coordinator. It reads
// them from the transaction log. A partition knows neither their ids nor when they began.
type followed struct {
	open map[string]txn.Description // by transactional id
	next map[oncelog.TopicPartition]int64
}

// update reads what was added to the transaction log since the last call.
func (f *followed) update(ctx context.Context, store *oncelog.Store) error {
	reader, err := store.NewReader(oncelog.ReaderOptions{Topic: topic.TransactionState, BytesMax: 1 << 20})
	if errors.Is(err, oncelog.ErrUnknownPartition) { // no transactional id was used yet
		*f = followed{}
		return nil
	}
	if err != nil {
		return err
	}
	defer reader.Close()
	// What was trimmed meanwhile may have ended transactions, and what is left has all that are open.
	for tp, start := range reader.Positions() {
		if next, known := f.next[tp]; !known || next < start {
			f.open, f.next = map[string]txn.Description{}, nil
		}
	}
	for tp, next := range f.next {
		if err := reader.Seek(tp, next); err != nil {
			f.next = nil
			return err
		}
	}
	f.next = nil // after an error the next call begins anew
	if err := reader.Scan(ctx, f.apply); err != nil {
		return err
	}
	f.next = reader.Positions()
	return nil
}

func (f *followed) apply(r *oncelog.Record) error {
	id, err := txn.ReadKey(r.Key)
	if err != nil {
		return err
	}
	if delete(f.open, id); r.Value == nil {
		return nil
	}
	t, err := txn.ReadValue(r.Value)
	if err != nil || t.State != txn.Ongoing && t.State != txn.PrepareCommit && t.State != txn.PrepareAbort {
		return err
	}
	d := txn.Description{TransactionalID: id, Producer: t.Producer, State: t.State}
	if t.StartMs >= 0 {
		d.Start = time.UnixMilli(t.StartMs)
	}
	d.Timeout = time.Duration(t.TimeoutMs) * time.Millisecond
	d.Prepared, d.PreparedAt = t.Prepared()
	f.open[id] = d
	return nil
}
