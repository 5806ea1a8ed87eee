package queuesim

import (
	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wire"
)

// This file reads __share_group_state as Kafka's share coordinator does, without the store's own code for it.

const stateTopic = "__share_group_state"

// progress is the state of one share partition in Kafka.
type progress struct {
	start  int64
	states map[int64]storedState // by offset
}

// storedState is the state of an offset. All states but 0 keep Kafka from delivering it.
type storedState struct {
	state int8
	count int16
}

// delivers reports whether Kafka would deliver an offset.
func (p *progress) delivers(offset int64) bool {
	return p == nil || offset >= p.start && p.states[offset].state == 0
}

// kafkaProgress returns the progress of the group by partition of the input. Kafka ignores markers, and so
// applies the records of aborted and ongoing transactions too.
func (h *history) kafkaProgress() map[int32]*progress {
	all := map[int32]*progress{}
	info, err := h.store.Topic(stateTopic)
	if err != nil { // no queue has created it yet
		return all
	}
	for _, index := range info.Partitions {
		first := true
		h.scan(oncelog.TopicPartition{Topic: stateTopic, Index: index}, func(b batch.Batch, r *batch.Record) {
			if first && r.Offset > 0 {
				h.count.Trimmed++
			}
			if first = false; !b.IsControl() {
				h.must("read a record of "+stateTopic, replay(all, r))
			}
		})
	}
	return all
}

// replay applies a ShareSnapshot or a ShareUpdate.
func replay(all map[int32]*progress, r *batch.Record) error {
	key := wire.Reader{Rest: r.Key}
	snapshot := key.Int16() == 0
	key.Text() // the group
	key.UUID() // the topic
	index := key.Int32()
	if err := key.End(); err != nil || r.Value == nil {
		delete(all, index)
		return err
	}
	if snapshot || all[index] == nil {
		all[index] = &progress{start: -1, states: map[int64]storedState{}}
	}
	p, v := all[index], wire.Reader{Rest: r.Value, Flexible: true}
	v.Take(2 + 4 + 4) // the version and two epochs
	if snapshot {
		v.Int32() // a third epoch
	}
	if start := v.Int64(); start != -1 {
		p.start = start
	}
	if snapshot {
		v.Take(8 + 8) // timestamps
	}
	for range v.Count(8 + 8 + 1 + 2) {
		first, last, s := v.Int64(), v.Int64(), storedState{v.Int8(), v.Int16()}
		v.Tags(nil)
		for offset := first; offset <= last; offset++ { // the higher count wins, and then the higher state
			if old := p.states[offset]; s.count > old.count || s.count == old.count && s.state > old.state {
				p.states[offset] = s
			}
		}
	}
	v.Tags(nil)
	return v.End()
}

// checkKafkaSkipsNothing checks that Kafka would deliver each unfinished record.
func (h *history) checkKafkaSkipsNothing() {
	all := h.kafkaProgress()
	for _, r := range h.records {
		if r.present && r.fate == unfinished && !h.exhausted(r) && !all[r.Index].delivers(r.offset) {
			h.fail("%v is skipped by Kafka", r)
		}
	}
}

// checkKafkaRepeatsNothing checks that Kafka would deliver no finished record.
func (h *history) checkKafkaRepeatsNothing() {
	all := h.kafkaProgress()
	for _, r := range h.records {
		if r.present && r.fate == finished && all[r.Index].delivers(r.offset) {
			h.fail("%v was accepted or rejected, and Kafka would deliver it again", r)
		}
	}
}
