package tier

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// The methods of this file are for the leader. The caller must not run Write and Trim at the same time.

var errNoTopic = errors.New("the store has no topic " + StatePartition.Topic)

// Settle waits until all records of the state topic are durable, also in a store with os durability, and
// returns their end. Afterwards no crash changes what the table has, and no earlier Write is in doubt.
func (t *Table) Settle(ctx context.Context) (end int64, err error) {
	l, err := t.logOf()
	if err == nil && l != nil {
		if err = l.Failed(); err == nil {
			end = l.Frontiers().LogEnd
			err = l.Await(ctx, end, log.DurabilityFsync)
		}
	}
	return end, statetopic.LogError(StatePartition, err)
}

// Write appends records with a time in ms, and waits until they are durable. After an error any prefix of
// them may take effect.
func (t *Table) Write(ctx context.Context, now int64, records ...Record) error {
	l, err := t.logOf()
	if err == nil && l == nil {
		err = errNoTopic
	}
	if err != nil {
		return statetopic.LogError(StatePartition, err)
	}
	w := statetopic.NewWriter()
	defer w.Release()
	for len(records) > 0 {
		for w.Reset(batch.Plain); len(records) > 0 && (w.Count() == 0 || w.Len() < statetopic.BatchBytes(l)); records = records[1:] {
			value, err := records[0].encode()
			if err != nil {
				return err
			}
			w.Add(now, []byte(records[0].key), value)
		}
		b, err := w.Finish()
		if err != nil {
			return err
		}
		// These records are what frees a full disk.
		if _, err := l.Append(ctx, b, log.AppendOptions{Durability: log.DurabilityFsync, Reserve: log.ReserveHalf}); err != nil {
			return err
		}
	}
	return nil
}

// recordBytes is about the size of the record of a segment.
const recordBytes = 300

// Trim writes the current records again and removes all earlier ones, once most are superseded. It leaves
// at least least records.
func (t *Table) Trim(ctx context.Context, now int64, least int) error {
	end, err := t.Settle(ctx)
	if err != nil {
		return err
	}
	var l *log.Log
	var live int
	err = t.view(func(s *state) {
		l, live = t.log, 1+len(s.retired)+len(s.deletions)
		for _, p := range s.partitions {
			live += 1 + len(p.segments)
		}
	})
	if err != nil || l == nil {
		return err
	}
	if _, due := statetopic.TrimPoint(l, end, statetopic.Live{Records: live, Bytes: int64(live) * recordBytes}, least); !due {
		return nil
	}
	if err := l.Roll(); err != nil { // so that all earlier segments can go
		return err
	}
	if err := t.rewrite(ctx, now); err != nil {
		return err
	}
	return statetopic.Trim(ctx, l, end)
}

// CompareTopics orders topic ids, so that records are written in the same order every time.
func CompareTopics(a, b storage.TopicID) int { return bytes.Compare(a[:], b[:]) }

// rewriteCount is how many records are in memory at a time while they are written again.
const rewriteCount = 1024

// rewrite appends all current records.
func (t *Table) rewrite(ctx context.Context, now int64) error {
	var records []Record
	var keys []Key
	var retired []Entry
	err := t.view(func(s *state) {
		keys, retired, records = s.keys(), s.retiredUntil(math.MaxInt64), append(records, s.owner.Record())
		for _, k := range keys {
			p := s.of(k)
			if records = append(records, Released(k, p.released)); p.after(p.trimmed) > 0 {
				records = append(records, Trimmed(k, p.trimmed))
			}
		}
		for _, topic := range slices.SortedFunc(maps.Keys(s.deletions), CompareTopics) {
			records = append(records, Deletion(topic, s.deletions[topic]))
		}
	})
	add := func(entries []Entry) {
		for i := 0; i < len(entries) && err == nil; i++ {
			if records = append(records, entries[i].Record()); len(records) >= rewriteCount {
				err, records = t.Write(ctx, now, records...), records[:0]
			}
		}
	}
	add(retired)
	for _, k := range keys {
		for from := int64(-1); err == nil; {
			var entries []Entry
			if entries, err = t.Entries(k, from, rewriteCount); len(entries) == 0 {
				break
			}
			add(entries)
			from = entries[len(entries)-1].Next
		}
	}
	if err != nil {
		return err
	}
	return t.Write(ctx, now, records...)
}
