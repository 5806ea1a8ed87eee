package share

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/share/delivery"
	"github.com/oncelog/oncelog/internal/store/staterecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// view is what the records of one partition of the state topic say, up to its high watermark. A coordinator
// that writes reads it once. One that cannot write keeps it and follows the log.
type view struct {
	log         *log.Log
	next        int64
	entries     map[Key]*entry
	pending     map[int64][]*entry // by producer, the entries with pins of its ongoing transaction
	value       staterecord.Value  // memory for the record that is being read
	lived, wall int64              // the time of the last call of follow, for delays
}

// state is what the log has of a share partition.
type state struct {
	window        delivery.Window
	pins          []pin
	letters       staterecord.Letters
	letterTopic   string // when it was read; see staterecord.Queue for this and open
	open          bool
	failures      map[int64]string // by offset; see NoteFailure
	snapshotAt    int64            // offset of the last snapshot in the state log; −1: none
	snapshotEpoch int32
	stateEpoch    int32
	leaderEpoch   int32
	createMs      int64
}

// pin has the records that a transaction accepts in one share partition.
type pin struct {
	producer int64
	at       int64 // offset of its record in the state log
	unread   int64 // the state log has no marker for it below this offset
	offsets  []int64
	epoch    int32 // the state epoch when it was written
}

// entry is the state of a share partition while its records are read.
type entry struct {
	stored        state
	snapshotStart int64
	// committed has the records that transactions have accepted, until an update says the same. They are kept
	// apart, because a snapshot can lie between a marker and that update.
	committed []pin
}

// follow reads the records that are new. Errors: a *topic.StateError, log.ErrClosed, that of ctx.
func (v *view) follow(ctx context.Context, l *log.Log, o *Options) error {
	var reader statetopic.Reader
	for end := l.Frontiers().HighWatermark; ; {
		if start := l.Frontiers().LogStart; v.log != l || v.next < start {
			*v = view{log: l, next: start, entries: map[Key]*entry{}, pending: map[int64][]*entry{}}
		}
		if err := ctx.Err(); err != nil || v.next >= end {
			return err
		}
		v.lived, v.wall = o.Clock.Lived(), o.Now().UnixMilli()
		next, err := reader.Read(l, v.next, log.ReadOptions{}, v.apply)
		switch {
		case errors.Is(err, log.ErrOffsetOutOfRange) && v.next < l.Frontiers().LogStart: // trimmed meanwhile
			end = l.Frontiers().HighWatermark
		case err != nil:
			v.log = nil
			if _, unreadable := errors.AsType[*statetopic.RecordError](err); unreadable {
				err = fmt.Errorf("%w; a newer Kafka may have written it, or run `oncelog verify`", err)
			}
			return statetopic.LogError(l.Partition(), err)
		case next == v.next: // compaction left nothing up to the end
			return nil
		default:
			v.next = next
		}
	}
}

// apply applies a record as Kafka does, whatever becomes of its transaction, and then its notes.
func (v *view) apply(b batch.Batch, r *batch.Record) error {
	if b.IsControl() {
		m, ok, err := batch.ReadMarker(b)
		if ok {
			v.end(m.Producer.ID, m.Commit)
		}
		return err
	}
	t, k, err := staterecord.ReadKey(r.Key)
	if err != nil {
		return err
	}
	if r.Value == nil {
		if t == staterecord.TypeSnapshot {
			delete(v.entries, k)
		}
		return nil
	}
	if err := staterecord.ReadValue(t, r.Value, &v.value); err != nil {
		return err
	}
	notes, err := staterecord.ReadNotes(r.Headers)
	if err != nil {
		return err
	}
	e := v.entries[k]
	if e == nil {
		e = &entry{stored: state{window: delivery.New(-1), snapshotAt: -1}}
		v.entries[k] = e
	}
	e.apply(t, &v.value, &notes, r.Offset)
	e.stored.window.LoadMarks(&notes.Queue, v.lived, max(v.wall-r.Timestamp, 0)) // a clock that was set back adds no delay
	if id := b.ProducerID(); len(notes.Accept) > 0 && b.IsTransactional() {
		e.stored.pins = append(e.stored.pins, pin{producer: id, at: r.Offset, offsets: notes.Accept, epoch: notes.AcceptEpoch})
		v.pending[id] = append(v.pending[id], e)
	}
	return nil
}

// end applies the marker of a producer.
func (v *view) end(producer int64, commit bool) {
	for _, e := range v.pending[producer] {
		e.stored.pins = slices.DeleteFunc(e.stored.pins, func(p pin) bool {
			if p.producer == producer && commit {
				e.committed = append(e.committed, p)
			}
			return p.producer == producer
		})
	}
	delete(v.pending, producer)
}

func (e *entry) apply(t staterecord.Type, v *staterecord.Value, notes *staterecord.Notes, at int64) {
	s := &e.stored
	if t == staterecord.TypeSnapshot {
		cut, isCut := notes.Cut, notes.HasCut
		if !isCut && v.Start < s.window.Start() { // Kafka has reset the offsets
			cut, isCut = 0, true
		}
		if isCut {
			beyond := func(offset int64) bool { return offset >= cut }
			s.pins, e.committed = withoutOffsets(s.pins, beyond), withoutOffsets(e.committed, beyond)
		}
		s.window, e.snapshotStart = delivery.New(-1), v.Start
		s.failures = nil
		s.snapshotAt, s.snapshotEpoch, s.stateEpoch, s.createMs = at, v.SnapshotEpoch, v.StateEpoch, v.CreateMs
	}
	if t == staterecord.TypeSnapshot || v.LeaderEpoch != -1 {
		s.leaderEpoch = v.LeaderEpoch
	}
	s.window.Load(v)
	for _, f := range notes.Failures {
		s.setFailure(f.Offset, f.Text)
	}
	if s.letters != notes.Letters {
		s.pruneFailures()
	}
	s.letters, s.letterTopic, s.open = notes.Letters, notes.Queue.DeadLetterTopic, notes.Queue.Open
	e.committed = withoutOffsets(e.committed, s.window.Done)
}

// withoutOffsets removes offsets from pins, and the pins that have none left.
func withoutOffsets(pins []pin, remove func(offset int64) bool) []pin {
	for i := range pins {
		pins[i].offsets = slices.DeleteFunc(pins[i].offsets, remove)
	}
	return slices.DeleteFunc(pins, func(p pin) bool { return len(p.offsets) == 0 })
}

// state returns the state after all records below the offset next. It shares no memory with e. crashed says
// that the process which ran the running records has ended.
func (e *entry) state(next int64, crashed bool) state {
	s := e.stored
	s.window, s.pins = e.stored.window.Clone(), nil
	s.failures = maps.Clone(s.failures)
	s.window.Loaded(crashed)
	for _, p := range e.committed {
		for _, offset := range p.offsets {
			if p.epoch == s.stateEpoch {
				s.window.LoadPin(offset)
				s.window.Unpin(nil, offset, true)
			}
		}
	}
	// After a failed Stage another transaction may have taken the record. It then belongs to the later one.
	pinned := map[int64]bool{}
	for _, p := range slices.Backward(e.stored.pins) {
		p.offsets, p.unread = slices.DeleteFunc(slices.Clone(p.offsets), func(offset int64) bool { return pinned[offset] }), next
		if p.epoch == s.stateEpoch && len(p.offsets) > 0 {
			s.pins = append(s.pins, p)
			for _, offset := range p.offsets {
				pinned[offset] = true
				s.window.LoadPin(offset)
			}
		}
	}
	s.window.Tally = delivery.Tally{}
	return s
}
