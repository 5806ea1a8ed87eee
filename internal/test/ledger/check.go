package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// history is what the topic of the events says.
type history struct {
	effects []*effect
	byJob   map[int64]*effect
	jobs    map[jobKind]int // how many are committed

	ongoing map[int64][]event // by producer id
	last    map[int64]int64   // by producer id, the offset of its last event
	unsure  []*effect         // foreign writes since the last opening

	waiting int // records of the inputs without an effect
}

// check compares the tables, the inputs and the promises with the events, while nothing else runs.
func (b *Bank) check(ctx context.Context, promises []Promise) (*history, error) {
	h := &history{byJob: map[int64]*effect{}, jobs: map[jobKind]int{}, ongoing: map[int64][]event{}, last: map[int64]int64{}}
	end, err := b.readEvents(ctx, h)
	if err != nil {
		return nil, err
	}
	h.endUnsure(end)
	inputs, err := b.checkInputs(ctx, h)
	if err != nil {
		return nil, err
	}
	for _, p := range promises {
		if err := h.addPromise(p, inputs); err != nil {
			return nil, err
		}
	}
	final, err := b.readTables(ctx)
	if err != nil {
		return nil, err
	}
	h.effects = append(h.effects, &effect{name: "the tables at the check", reads: final, from: endless, until: endless})
	choices, err := findOrder(h.effects)
	b.observer.Count("checks of the ledger", 1)
	b.observer.Count("choices in the search for an order", choices)
	return h, err
}

// readEvents reads the events with the markers of their transactions, and returns the end of the log.
func (b *Bank) readEvents(ctx context.Context, h *history) (next int64, err error) {
	// ReadTopic waits for the transactions that are decided but not complete.
	if err := b.store.ReadTopic(ctx, eventsTopic, func(*oncelog.Record) error { return nil }); err != nil {
		return 0, err
	}
	for {
		f, err := b.events.Read(next, log.ReadOptions{})
		if err != nil {
			return 0, err
		}
		from := next
		for one := range f.Batches() {
			next = one.NextOffset()
			err = cmp.Or(err, h.addBatch(one))
		}
		f.Close()
		if err != nil || next == from {
			return next, err
		}
	}
}

func (h *history) addBatch(b batch.Batch) error {
	producer := b.ProducerID()
	if b.IsControl() {
		events := h.ongoing[producer]
		delete(h.ongoing, producer)
		marker, _, err := batch.ReadMarker(b)
		if err != nil || !marker.Commit || len(events) == 0 {
			return err
		}
		return h.addTransaction(events, h.last[producer], b.BaseOffset())
	}
	var records batch.Records
	defer records.Close()
	for records.Reset(b); records.Next(); {
		r := records.Record()
		var e event
		if err := json.Unmarshal(r.Value, &e); err != nil {
			return err
		}
		if b.IsTransactional() {
			h.ongoing[producer] = append(h.ongoing[producer], e)
			h.last[producer] = r.Offset
		} else if err := h.addForeign(e, r.Offset); err != nil {
			return err
		}
	}
	return records.Err()
}

// addTransaction adds a committed transaction. That of a worker may have many jobs.
func (h *history) addTransaction(events []event, lastEvent, marker int64) error {
	e := &effect{name: fmt.Sprintf("the transaction with %d jobs, the first one of the %s", len(events), events[0].Kind), from: lastEvent, until: marker}
	for _, one := range events {
		if h.byJob[one.Job] != nil {
			return brokenf("the job %d has taken effect twice", one.Job)
		}
		h.byJob[one.Job] = e
		h.jobs[one.Kind]++
		if err := e.add(one.Steps); err != nil {
			return err
		}
		if one.Kind == opening {
			h.endUnsure(lastEvent)
		}
	}
	h.effects = append(h.effects, e)
	return nil
}

// addForeign adds one of the two events of a foreign write. Without the second one, the write may not have happened.
func (h *history) addForeign(one event, offset int64) error {
	e := h.byJob[one.Job]
	if e == nil {
		e = &effect{name: "the foreign write", writes: one.Steps, from: offset, isOptional: true}
		h.byJob[one.Job] = e
		h.effects = append(h.effects, e)
		h.unsure = append(h.unsure, e)
	} else {
		e.until = offset
		e.isOptional = false
		h.jobs[foreignWrite]++
	}
	if e.isOptional == (len(one.Steps) == 0) {
		return brokenf("the foreign write %d has lost its first event, or has it twice", one.Job)
	}
	return nil
}

// endUnsure notes that the foreign writes of an earlier bank can no longer happen after an offset.
func (h *history) endUnsure(offset int64) {
	for _, e := range h.unsure {
		if e.isOptional {
			e.until = offset
		}
	}
	h.unsure = nil
}

// checkInputs returns the ids of the jobs in the inputs. A job of a pipeline must have its effect if and only if it is
// below the offset of the group.
func (b *Bank) checkInputs(ctx context.Context, h *history) (map[int64]bool, error) {
	var err error
	offsets := map[oncelog.TopicPartition]int64{}
	for _, d := range desks {
		commits, failure := b.store.Groups().FetchAll(ctx, nil, d.group, false)
		err = cmp.Or(err, failure)
		for _, c := range commits {
			err = cmp.Or(err, c.Err)
			offsets[c.Partition] = c.Offset
		}
	}
	inputs := map[int64]bool{}
	each := func(r *oncelog.Record) error {
		var j job
		if err := json.Unmarshal(r.Value, &j); err != nil {
			return err
		}
		inputs[j.ID] = true
		hasEffect := h.byJob[j.ID] != nil
		if !hasEffect {
			h.waiting++
		}
		if offset := offsets[r.TopicPartition]; r.Topic != tasksTopic && hasEffect != (r.Offset < offset) {
			return brokenf("the pipeline has committed the offset %d of %v, but whether the record at %d has taken effect is %t",
				offset, r.TopicPartition, r.Offset, hasEffect)
		}
		return nil
	}
	for _, d := range desks {
		err = cmp.Or(err, b.store.ReadTopic(ctx, d.topic, each))
	}
	return inputs, cmp.Or(err, b.store.ReadTopic(ctx, tasksTopic, each))
}

func (h *history) addPromise(p Promise, inputs map[int64]bool) error {
	switch p.Kind {
	case committed:
		if e := h.byJob[p.Job]; e == nil || e.isOptional {
			return brokenf("the job %d was acknowledged, and is lost", p.Job)
		}
	case notCommitted:
		if h.byJob[p.Job] != nil {
			return brokenf("the job %d has had a definite error, and is committed", p.Job)
		}
	case queued:
		if !inputs[p.Job] {
			return brokenf("the input record of the job %d was acknowledged, and is lost", p.Job)
		}
	default:
		e := &effect{name: "one of the " + string(p.Kind), until: p.End - 1}
		for _, id := range p.After {
			earlier := h.byJob[id]
			if earlier == nil {
				return brokenf("the job %d was acknowledged, and is lost", id)
			}
			e.after = append(e.after, earlier)
		}
		h.effects = append(h.effects, e)
		err := e.add(p.Steps)
		e.writes = nil // The transaction was aborted.
		return err
	}
	return nil
}

// readTables returns all rows. Table.Each and Table.Get must agree about them.
func (b *Bank) readTables(ctx context.Context) (all []step, err error) {
	for _, table := range Tables {
		steps, err := b.each(ctx, table, "")
		if err != nil {
			return nil, err
		}
		for _, s := range steps {
			value, err := b.tables[table].Get(ctx, s.Row.key())
			if err != nil {
				return nil, err
			}
			if string(value) != s.Value {
				return nil, brokenf("Each gives %q for %v, and Get %q", s.Value, s.Row, value)
			}
		}
		all = slices.Concat(all, steps)
	}
	return all, nil
}
