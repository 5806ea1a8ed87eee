package stress

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// check opens the store again, lets every writer send its pending batches, and compares the
// partitions with what was acknowledged.
func (r *run) check() {
	r.slow.Store(0)
	store := r.open(time.Second)
	if store == nil {
		return
	}
	a := r.watch.join("check")
	defer r.watch.leave(a)
	a.begin()
	var errs error
	for _, w := range r.writers {
		errs = errors.Join(errs, w.sendPending(store))
	}
	for _, t := range topics[:4] {
		for i := range t.partitions {
			errs = errors.Join(errs, r.checkPartition(store, oncelog.TopicPartition{Topic: t.name, Index: int32(i)}))
		}
	}
	errs = errors.Join(errs, r.checkTransactions(store), r.checkSent(store), r.checkTable(store), store.Close(context.Background()))
	if errs != nil {
		r.fail(errs)
	}
}

// read calls do with every record of a topic or partition.
func read(store *oncelog.Store, o oncelog.ReaderOptions, do func(*oncelog.Record) error) error {
	reader, err := store.NewReader(o)
	if err != nil {
		return err
	}
	defer reader.Close()
	return reader.Scan(context.Background(), func(record *oncelog.Record) error {
		if err := do(record); err != nil {
			return fmt.Errorf("%s, offset %d: %w", record.TopicPartition, record.Offset, err)
		}
		return nil
	})
}

// checkPartition checks that a partition has every record that was acknowledged to a writer, at
// the acknowledged offset, and no others.
func (r *run) checkPartition(store *oncelog.Store, tp oncelog.TopicPartition) error {
	l, err := owner.Inside(store).Log(tp)
	if err != nil {
		return err
	}
	start := l.Frontiers().LogStart
	held := make([]int, len(r.writers)) // records of each writer
	err = read(store, oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{tp}}, func(record *oncelog.Record) error {
		if len(record.Value) < 8 { // from truncate or shortLived
			return nil
		}
		w, n := int(binary.BigEndian.Uint32(record.Value)), int(binary.BigEndian.Uint32(record.Value[4:]))
		held[w]++
		if offsets := r.writers[w].written(tp).offsets; n >= len(offsets) || offsets[n] != record.Offset {
			return fmt.Errorf("record %d of writer %d, which was not acknowledged there", n, w)
		}
		return nil
	})
	for i, w := range r.writers {
		kept := 0
		for _, offset := range w.written(tp).offsets {
			if offset >= start {
				kept++
			}
		}
		if kept != held[i] && err == nil {
			err = fmt.Errorf("%s from offset %d on: %d records of writer %d were acknowledged, %d are there", tp, start, kept, i, held[i])
		}
	}
	return err
}

func (w *writer) written(tp oncelog.TopicPartition) *written {
	for _, p := range w.partitions {
		if p.TopicPartition == tp {
			return p
		}
	}
	return nil
}

// checkTransactions checks that each transaction is in all partitions or in none, in agreement
// with its result, and that its offset was committed with it.
func (r *run) checkTransactions(store *oncelog.Store) error {
	for _, a := range r.transactors { // fences the previous producer, and ends its transaction
		p, err := store.NewProducer(context.Background(), oncelog.ProducerOptions{TransactionalID: a.id})
		if err != nil {
			return err
		}
		if err := p.Close(context.Background()); err != nil {
			return err
		}
	}
	if err := store.Sync(context.Background()); err != nil { // makes the markers of these transactions visible
		return err
	}
	seen := map[string]map[int]int{} // by transactional id and number: in how many partitions it is visible
	err := read(store, oncelog.ReaderOptions{Topic: moved, Isolation: oncelog.ReadCommitted}, func(record *oncelog.Record) error {
		n, err := strconv.Atoi(string(record.Value))
		if seen[string(record.Key)] == nil {
			seen[string(record.Key)] = map[int]int{}
		}
		seen[string(record.Key)][n]++
		return err
	})
	if err != nil {
		return err
	}
	for _, a := range r.transactors {
		last := 0
		for n := range a.next + 1 {
			shown := seen[a.id][n]
			switch {
			case shown != 0 && shown != width:
				return fmt.Errorf("transaction %d of %s is in %d of %d partitions", n, a.id, shown, width)
			case a.committed[n] && shown == 0:
				return fmt.Errorf("transaction %d of %s was committed and is not there", n, a.id)
			case shown > 0 && !a.committed[n] && !a.unknown[n]:
				return fmt.Errorf("transaction %d of %s was aborted and is there", n, a.id)
			case shown > 0:
				last = n
			}
		}
		committed, err := store.Groups().Fetch(context.Background(), nil, a.id, []oncelog.TopicPartition{{Topic: moved}}, true)
		if err != nil {
			return err
		}
		if last > 0 && committed[0].Offset != int64(last) {
			return fmt.Errorf("the last transaction of %s is %d, and it committed offset %d", a.id, last, committed[0].Offset)
		}
	}
	return nil
}

// checkSent checks that every record that a producer flushed is there once.
func (r *run) checkSent(store *oncelog.Store) error {
	seen := map[string]int{}
	err := read(store, oncelog.ReaderOptions{Topic: sent}, func(record *oncelog.Record) error {
		seen[string(record.Value)]++
		return nil
	})
	if err != nil {
		return err
	}
	for _, p := range r.producers {
		for _, n := range p.flushed {
			if got := seen[fmt.Sprintf("%s: %d", p.name, n)]; got != 1 {
				return fmt.Errorf("record %d of %s was flushed and is there %d times", n, p.name, got)
			}
		}
		for _, n := range p.maybeSent {
			if got := seen[fmt.Sprintf("%s: %d", p.name, n)]; got > 1 {
				return fmt.Errorf("record %d of %s is there %d times", n, p.name, got)
			}
		}
	}
	return nil
}
