package erasure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log"
)

// way is one way to remove the marked value. Only name and remove are needed.
type way struct {
	name    string
	topic   oncelog.TopicConfig    // of the topic "events", which also takes the load
	options func(*oncelog.Options) // changes the options that all nodes share

	write  func(*run)                      // stores the value; nil: writeMarked
	remove func(*run)                      // removes it, or has the background work do that
	shows  func(*run, *oncelog.Store) bool // reports whether it is not removed yet; nil: showsMarked

	needsAllNodes bool // The value is not removed while a node is down.
}

var (
	compacted     = oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}
	compactedSoon = oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, CompactionLagMax: 3 * time.Second, TombstoneAge: 2 * time.Second}
)

var ways = []way{
	{name: "DeleteRecords", remove: (*run).deleteMarked},
	{name: "DeleteRecords to the end", remove: func(r *run) { r.deleteBelow(events, -1) }},
	{
		name:   "DeleteRecords inside a batch",
		write:  func(r *run) { r.last = r.put(events, record{"key", marked}, record{"stays", large}) },
		remove: (*run).deleteMarked,
	},
	{name: "DeleteRecords in a large segment", write: writeInLargeSegment, remove: (*run).deleteMarked},
	{name: "DeleteRecords again and again", remove: func(r *run) {
		r.deleteMarked()
		r.eachSecond = func(s *oncelog.Store) error { return deleteBelow(r.ctx, s, events, -1) }
	}},
	{name: "DeleteRecords and then DeleteTopic", remove: func(r *run) {
		r.deleteMarked()
		r.pass(4500 * time.Millisecond)
		r.deleteTopic()
	}},
	{name: "DeleteRecords and then compaction", topic: compactedSoon, write: writeMarkedForGood, remove: (*run).deleteMarked},
	{
		name:  "DeleteRecords in a tiered topic",
		topic: oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, Tiered: true},
		options: func(o *oncelog.Options) {
			o.Tier = oncelog.TierOptions{Bucket: membucket.New(), Interval: 2 * time.Second}
		},
		remove: (*run).deleteMarked,
	},

	{name: "DeleteTopic", remove: (*run).deleteTopic},
	{name: "DeleteTopic and CreateTopic", remove: func(r *run) {
		r.deleteTopic()
		r.must(r.leader().CreateTopic(r.ctx, events.Topic, oncelog.TopicConfig{}))
	}},

	{name: "retention by age", remove: func(r *run) {
		r.alter(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 2 * time.Second, SegmentAge: 2 * time.Second})
	}},
	{name: "retention by size", remove: func(r *run) {
		r.alter(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 1, SegmentAge: time.Second})
		r.writeUntilRemoved()
	}},
	{name: "retention in a compacted topic", topic: compacted, remove: func(r *run) {
		r.alter(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete, RetentionAge: 2 * time.Second, SegmentAge: 2 * time.Second})
	}},

	{name: "newer value", topic: compactedSoon, remove: func(r *run) { r.put(events, record{"key", "newer"}) }},
	{name: "tombstone", topic: compactedSoon, remove: func(r *run) { r.put(events, record{key: "key"}) }},
	{name: "tombstone behind a stopped pipeline", topic: compactedSoon, remove: func(r *run) {
		o := oncelog.PipelineOptions{Group: "stopped", Topic: events.Topic, StopAtEnd: true}
		r.must(r.leader().RunPipeline(r.ctx, o, func(context.Context, *oncelog.Record, *oncelog.Output) error { return nil }))
		r.put(events, record{key: "key"})
	}},
	{
		name:  "key of a tombstone",
		topic: compactedSoon,
		write: func(r *run) { r.last = r.put(events, record{marked, large}) },
		remove: func(r *run) {
			r.last = r.put(events, record{key: marked})
			r.writeUntilRemoved()
		},
		needsAllNodes: true,
	},
	{name: "Store.Compact", topic: compacted, remove: func(r *run) {
		r.put(events, record{"key", "newer"})
		r.eachSecond = func(*oncelog.Store) error { return r.compactWhereShown() }
	}},
	{
		name:   "compaction of a record without a key",
		write:  func(r *run) { r.last = r.put(events, record{value: marked}) },
		remove: func(r *run) { r.alter(compactedSoon) },
	},
	{name: "compaction of an aborted record", write: writeAborted, remove: func(r *run) { r.alter(compactedSoon) }},

	{name: "cancelled timer", write: writeTimer, remove: func(r *run) { r.removeTimer(oncelog.CancelTimer("id")) }, shows: showsTimer},
	{name: "replaced timer", write: writeTimer, remove: func(r *run) { r.removeTimer(inAnHour("newer")) }, shows: showsTimer},

	{name: "Output.Put of a newer value", topic: compactedSoon, write: writeToTable, remove: func(r *run) { r.change([]byte("newer")) }},
	{name: "Output.Put of nil", topic: compactedSoon, write: writeToTable, remove: func(r *run) { r.change(nil) }},
}

// writeMarked stores the value in a small batch and in a large one.
func writeMarked(r *run) {
	r.put(events, record{"key", marked})
	r.last = r.put(events, record{"key", marked + large})
}

// writeInLargeSegment stores the value before 1.5 MiB of records that stay. Segments above 1 MiB are rewritten by other
// code than smaller ones.
func writeInLargeSegment(r *run) {
	writeMarked(r)
	for i := range 6 {
		r.put(events, record{fmt.Sprint("stays ", i), strings.Repeat("x", 256<<10)})
	}
}

// writeMarkedForGood stores the value so that compaction keeps it.
func writeMarkedForGood(r *run) {
	r.alter(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete, CompactionLagMax: 3 * time.Second})
	writeMarked(r)
}

func writeAborted(r *run) {
	p, err := r.leader().NewProducer(r.ctx, oncelog.ProducerOptions{TransactionalID: "aborting"})
	r.must(err)
	tx, err := p.Begin(r.ctx)
	r.must(err)
	ack, err := tx.SendTo(r.ctx, events, oncelog.Message{Key: []byte("key"), Value: []byte(marked)})
	r.must(err)
	r.last, err = ack.Wait(r.ctx)
	r.must(err)
	r.must(tx.Abort(r.ctx))
	r.must(p.Close(r.ctx))
}

// writeToTable is writeMarked for a pipeline that has the events as its table.
func writeToTable(r *run) {
	r.change([]byte(marked))
	r.last = r.change([]byte(marked + large))
}

// change lets a pipeline put a value into the table of the events, and returns the offset of that record. The pipeline's
// input does not have the value.
func (r *run) change(value []byte) int64 {
	cause := r.put(others, record{"key", "change"})
	s := r.leader()
	p, err := s.Find(events)
	r.must(err)
	before, err := p.Offsets()
	r.must(err)
	o := oncelog.PipelineOptions{Group: "changer", Topic: others.Topic, Tables: []string{events.Topic}, StopAtEnd: true}
	r.must(s.RunPipeline(r.ctx, o, func(_ context.Context, input *oncelog.Record, out *oncelog.Output) error {
		if input.Offset != cause {
			return nil
		}
		return out.Put(events.Topic, input.Key, value)
	}))
	return before.LogEnd
}

// showsMarked reports whether the record at the offset r.last has the value.
func showsMarked(r *run, s *oncelog.Store) bool {
	p, err := s.Find(events)
	if errors.Is(err, oncelog.ErrUnknownPartition) {
		return false
	}
	r.must(err)
	fetched, err := p.Read(r.last, log.ReadOptions{BytesMax: 1})
	if errors.Is(err, oncelog.ErrOffsetOutOfRange) {
		return false
	}
	r.must(err)
	defer fetched.Close()
	return bytes.Contains(fetched.Bytes(), []byte(marked))
}

func (r *run) deleteMarked() { r.deleteBelow(events, r.last+1) }

func (r *run) deleteTopic() { r.must(r.leader().DeleteTopic(r.ctx, events.Topic)) }

func (r *run) alter(c oncelog.TopicConfig) {
	r.must(r.leader().ChangeTopic(r.ctx, events.Topic, replace.With(c)))
}

// writeUntilRemoved appends a record every second while a node shows the value. It is for removals that only new
// records cause.
func (r *run) writeUntilRemoved() {
	r.eachSecond = func(s *oncelog.Store) error {
		if len(r.showing()) == 0 {
			return nil
		}
		_, err := put(r.ctx, s, events, record{"other key", "value"})
		return err
	}
}

// compactWhereShown calls Store.Compact on the nodes that show the value, because each node compacts its own copy.
func (r *run) compactWhereShown() error {
	for _, s := range r.showing() {
		if _, err := s.Compact(r.ctx, events, oncelog.CompactOptions{Active: true}); err != nil {
			return err
		}
	}
	return nil
}

// record is a key and a value. An empty text stands for null.
type record struct{ key, value string }

func batchOf(records []record) (batch.Batch, error) {
	orNull := func(text string) []byte {
		if text == "" {
			return nil
		}
		return []byte(text)
	}
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	for _, r := range records {
		b.Add(time.Now().UnixMilli(), orNull(r.key), orNull(r.value))
	}
	return b.Finish()
}
