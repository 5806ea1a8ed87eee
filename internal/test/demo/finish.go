package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// finish does the work of writers after a crash. Each sends its last acknowledged batch
// again, and idempotent writers also the batch that was not yet acknowledged. Nothing may
// be stored twice. Then finish aborts the ongoing transactions.
func finish(ctx context.Context, s settings) (err error) {
	acks, err := readAcks(s.acks)
	if err != nil {
		return err
	}
	store, err := oncelog.Open(s.dir, oncelog.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close(ctx)) }()
	all := writers(s.foreign)
	var again, underWay retries
	for _, id := range slices.Sorted(maps.Keys(acks.last)) {
		if err := again.send(ctx, store, &all[id], acks.last[id].n); err != nil {
			return err
		}
		if all[id].txn {
			continue
		}
		if err := underWay.send(ctx, store, &all[id], acks.last[id].n+1); err != nil {
			return err
		}
	}
	fmt.Printf("  retried       the batch that was under way at %d idempotent producers: %d were in the log already, %d are now\n",
		underWay.sent, underWay.known+underWay.refused, underWay.stored)
	fmt.Printf("  sent again    the last acknowledged batch of %d producers: %d answered with their offsets, %d refused as stored before\n",
		again.sent, again.known, again.refused)
	ended, err := abortOpen(ctx, store, all)
	if err != nil {
		return err
	}
	fmt.Printf("  aborted       %d transactions that were open when the process was killed\n", ended)
	if again.stored > 0 {
		return fmt.Errorf("%w: %d acknowledged batches were stored again", errBroken, again.stored)
	}
	return nil
}

// retries counts batches that are sent again, and their results.
type retries struct {
	sent    int
	known   int // answered as duplicates
	refused int // stored before, but no longer among the remembered batches of the producer
	stored  int
}

// send sends the n-th batch of a writer again. After reopening, a log remembers only the
// last batch of each producer. It refuses an earlier one instead of returning its
// offsets.
func (r *retries) send(ctx context.Context, store *oncelog.Store, w *writer, n int) error {
	var builder batch.Builder
	b, err := w.build(&builder, nil, n, time.Now().UnixMilli())
	if err != nil {
		return err
	}
	l, err := store.Partition(w.partition)
	if err != nil {
		return err
	}
	a, err := l.Append(ctx, b, log.AppendOptions{})
	r.sent++
	switch {
	case errors.Is(err, oncelog.ErrDuplicate):
		r.refused++
	case err != nil:
		return fmt.Errorf("writer %d, batch %d: %w", w.id, n, err)
	case a.Duplicate:
		r.known++
	default:
		r.stored++
	}
	return nil
}

// abortOpen aborts the ongoing transactions of the demo.
func abortOpen(ctx context.Context, store *oncelog.Store, all []writer) (n int, err error) {
	for _, w := range all {
		l, err := store.Partition(w.partition)
		if err != nil {
			return n, err
		}
		if !l.HasOngoing(w.producer()) {
			continue
		}
		m := batch.Marker{Producer: w.producer(), Timestamp: time.Now().UnixMilli()}
		if _, err := l.AppendMarker(ctx, m, log.MarkerOptions{}); err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}
