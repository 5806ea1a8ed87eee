package share

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/store/staterecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// Ticket stands for changes that are not durable yet. The zero value needs no wait.
type Ticket struct {
	log *log.Log
	end int64

	unsaved *Partition // set instead if the changes could not be appended
}

// Await returns once the changes have the durability level of the state topic. After an error they may
// still take effect, and Await can be called again. Errors: log.ErrOutcomeUnknown with the cause.
func (t Ticket) Await(ctx context.Context) error {
	if t.unsaved != nil {
		err := t.unsaved.saveDurably(ctx)
		if err != nil && !errors.Is(err, log.ErrOutcomeUnknown) {
			err = fmt.Errorf("%w: %w", log.ErrOutcomeUnknown, err)
		}
		return err
	}
	if t.log == nil {
		return nil
	}
	return t.log.Await(ctx, t.end, log.DurabilityDefault)
}

// RecordBytesMax is more than the batch of any record takes, even if all offsets of the longest window differ.
// A segment of the state topic must have room for it. That is with DefaultUnfinishedMax, and it grows in proportion.
const RecordBytesMax = 1 << 20

// CheckRoom returns an error if a segment of the state topic may be too small for a snapshot of the partition.
func (p *Partition) CheckRoom() error {
	limit, have := p.c.Config(p.key.Group).UnfinishedMax, p.shard.log.Config().SegmentBytes
	need := int64(limit) * RecordBytesMax / DefaultUnfinishedMax
	if limit > DefaultUnfinishedMax && need > have {
		return fmt.Errorf("%w: a limit of %d delayed records needs segments of %d bytes in %s, which has %d; lower the limit",
			ErrConfig, limit, need, p.shard.name.Topic, have)
	}
	return nil
}

// record is a record that is being written, in memory that is reused.
type record struct {
	kind    staterecord.Type
	value   staterecord.Value
	notes   staterecord.Notes
	headers staterecord.NoteWriter
}

var records = sync.Pool{New: func() any { return new(record) }}

// save appends what has changed, unless another call has. The ticket covers all changes before the call.
func (p *Partition) save(ctx context.Context) (Ticket, error) {
	if err := p.writeTurn.Lock(ctx); err != nil {
		return Ticket{}, err
	}
	defer p.writeTurn.Unlock()
	return p.saveInTurn(ctx)
}

// ticket is save for a change that has been made in memory, and so cannot fail any more. If the append fails,
// the ticket repeats it and returns the error.
func (p *Partition) ticket(ctx context.Context) Ticket {
	t, err := p.save(ctx)
	if err != nil {
		return Ticket{unsaved: p}
	}
	return t
}

// saveDurably is save with the wait.
func (p *Partition) saveDurably(ctx context.Context) error {
	t, err := p.save(ctx)
	if err != nil {
		return err
	}
	return t.Await(ctx)
}

func (p *Partition) saveInTurn(ctx context.Context) (Ticket, error) {
	p.mu.Lock()
	if p.stale {
		p.mu.Unlock()
		return Ticket{}, ErrStale
	}
	if !p.unsavedLocked() {
		p.mu.Unlock()
		return Ticket{log: p.shard.log, end: p.written}, nil
	}
	r := p.changesLocked()
	p.mu.Unlock()
	defer records.Put(r)
	_, err := p.write(ctx, r, batch.Plain, 0)
	return Ticket{log: p.shard.log, end: p.written}, err
}

// changesLocked returns a record with all that is not stored. The caller holds writeTurn and passes it to write.
//
// The leader epoch is 0, and the state epoch never rises. Kafka refuses a state whose epochs are above its
// own, and those begin at 0 in a new cluster.
func (p *Partition) changesLocked() *record {
	r := records.Get().(*record)
	r.kind, r.notes = staterecord.TypeUpdate, staterecord.Notes{Letters: p.letters, Queue: staterecord.Queue{Open: p.open, Marks: r.notes.Queue.Marks}}
	if p.config.lettersOfQueue && p.window.HasLetters() {
		r.notes.Queue.DeadLetterTopic = p.config.DeadLetterTopic
	}
	r.notes.Failures = p.unsavedFailuresLocked()
	if p.needsSnapshot {
		r.kind, r.notes.Cut, r.notes.HasCut = staterecord.TypeSnapshot, p.cut, p.cut >= 0
		if p.snapshotAt >= 0 {
			p.snapshotEpoch++
		}
	}
	p.window.Changes(&r.value, &r.notes.Queue, p.c.o.Clock.Lived(), p.needsSnapshot)
	r.value.SnapshotEpoch, r.value.StateEpoch, r.value.CreateMs = p.snapshotEpoch, p.stateEpoch, p.createMs
	p.needsSnapshot, p.needsUpdate, p.leaderEpoch, r.value.LeaderEpoch = false, false, 0, 0
	return r
}

// write appends a record of changesLocked, and returns its offset. The caller holds writeTurn.
func (p *Partition) write(ctx context.Context, r *record, header batch.BuilderOptions, guard producerstate.Guard) (int64, error) {
	w := statetopic.NewWriter()
	defer w.Release()
	r.value.WriteMs = p.c.o.Now().UnixMilli()
	w.Reset(header)
	w.Key = staterecord.AppendKey(w.Key[:0], r.kind, p.key)
	w.Value = staterecord.AppendValue(w.Value[:0], r.kind, &r.value)
	w.Add(r.value.WriteMs, w.Key, w.Value, r.headers.Headers(&r.notes)...)
	at, err := p.append(ctx, w, guard)
	if err == nil && r.kind == staterecord.TypeSnapshot {
		p.mu.Lock()
		p.snapshotAt, p.cut = at, -1
		p.mu.Unlock()
	}
	return at, err
}

// append appends the batch of a writer, which has one record. The caller holds writeTurn.
func (p *Partition) append(ctx context.Context, w *statetopic.Writer, guard producerstate.Guard) (at int64, err error) {
	var a log.Appended
	b, err := w.Finish()
	if err == nil {
		o := log.AppendOptions{Origin: log.OriginCoordinator, NoWait: true, Guard: guard}
		err = owner.Inside(p.shard.log).AppendTo(ctx, &a, b, &o, owner.BuiltOfAnySize())
	}
	if err != nil {
		p.mu.Lock()
		p.needsSnapshot, p.confirmed = true, false
		p.unlock()
		return 0, err
	}
	p.written = a.LastOffset + 1
	return a.LastOffset, nil
}
