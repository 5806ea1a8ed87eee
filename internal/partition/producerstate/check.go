package producerstate

import (
	"fmt"

	"github.com/oncelog/oncelog/batch"
)

// Origin is the source of a batch.
type Origin uint8

const (
	OriginClient      Origin = iota // a client: all rules apply
	OriginCoordinator               // a coordinator: offset commits, which have no sequences, and markers
	OriginReplica                   // already decided: appends of replicas, recovery, loading
)

// String returns the name for errors and logs.
func (o Origin) String() string {
	switch o {
	case OriginClient:
		return "client"
	case OriginCoordinator:
		return "coordinator"
	case OriginReplica:
		return "replica"
	default:
		return fmt.Sprintf("origin %d", uint8(o))
	}
}

// Request is a batch for Check, which ignores its offsets.
type Request struct {
	Header  *batch.Header
	Marker  *batch.Marker // of a control batch that has one, else nil
	Origin  Origin
	Guard   Guard     // from Verify; 0: none
	Refused *Refusals // of this partition; nil: none
	Now     int64     // ms, for Refused
	TV2     bool      // the marker ends a transaction of version 2
	OnlyOwn bool      // the marker must end the records that were written for it; see M6
}

// Kind is the decision on a valid batch.
type Kind uint8

const (
	Accept     Kind = iota // append it
	Duplicate              // already stored: return the original's offsets and append nothing
	DoneMarker             // its transaction has already ended: return success and append nothing
)

// String returns the name for errors and logs.
func (k Kind) String() string {
	switch k {
	case Accept:
		return "accept"
	case Duplicate:
		return "duplicate"
	case DoneMarker:
		return "done marker"
	default:
		return fmt.Sprintf("kind %d", uint8(k))
	}
}

// Verdict is the result of Check. For a duplicate, the other fields are those of the
// original batch. Otherwise they are 0.
type Verdict struct {
	Kind        Kind
	FirstOffset int64
	LastOffset  int64
	Timestamp   int64 // ms, the largest of the batch; Kafka returns it as the append time
}

// Check decides on a batch with the rules of the package comment. It changes nothing.
// Errors: *EpochError (ErrInvalidProducerEpoch), *SequenceError (ErrOutOfOrderSequence,
// ErrDuplicateSequence), ErrInvalidTxnState, ErrCoordinatorFenced, ErrTooManyProducers,
// ErrForgotten, ErrNotOwnTxn. It allocates only to refuse.
func (t *Table) Check(r *Request) (Verdict, error) {
	h := r.Header
	switch {
	case r.Origin == OriginReplica || h.Producer.ID < 0:
		return Verdict{}, nil
	case !h.IsControl():
	case r.Marker == nil: // M1
		return Verdict{}, nil
	case r.OnlyOwn && !t.endsOwn(r.Marker, r.TV2): // M6
		return Verdict{}, ErrNotOwnTxn
	default:
		return t.checkMarker(r.Marker, r.TV2)
	}
	e := t.lookup(h.Producer.ID)
	known := e != &absent
	client := r.Origin == OriginClient
	follows := e.epoch == h.Producer.Epoch && known && batch.FollowsSequence(e.lastSequence(), h.BaseSequence) // D11
	if client && known && e.epoch == h.Producer.Epoch {                                                        // D1
		if b := t.find(e, h.BaseSequence, h.LastSequence()); b != nil {
			return Verdict{Duplicate, b.firstOffset(), b.lastOffset, b.timestamp}, nil
		}
		if !follows && t.isForgotten(e, h) { // D16
			return Verdict{}, ErrForgotten
		}
	}
	if h.Producer.Epoch < e.epoch { // D2, D4: independent of the guard
		return Verdict{}, &EpochError{Producer: h.Producer, Current: e.epoch}
	}
	ongoing := e.open() && e.epoch == h.Producer.Epoch
	if h.IsTransactional() && !ongoing && !t.guards.holds(h.Producer.ID, r.Guard) { // D3
		return Verdict{}, fmt.Errorf("%w: producer %d epoch %d begins without a valid guard",
			ErrInvalidTxnState, h.Producer.ID, h.Producer.Epoch)
	}
	if client && !follows {
		if err := t.checkSequence(r, e, known); err != nil {
			return Verdict{}, err
		}
	}
	if !known && client && !h.IsTransactional() && t.limit.isFull() { // D14
		return Verdict{}, ErrTooManyProducers
	}
	if e.open() && !h.IsTransactional() { // D12
		return Verdict{}, fmt.Errorf("%w: producer %d is in a transaction since offset %d, the batch is not",
			ErrInvalidTxnState, h.Producer.ID, e.txnFirst)
	}
	return Verdict{}, nil // Apply implements D13
}

// checkSequence implements D5 to D10 and D15, for a batch that does not follow the last one of its epoch.
// Fenced epochs are already refused.
func (t *Table) checkSequence(r *Request, e *entry, known bool) error {
	h := r.Header
	first := h.BaseSequence
	gap := func(want int32) error {
		return &SequenceError{Producer: h.Producer, Want: want, Got: first, Err: ErrOutOfOrderSequence}
	}
	if v := t.guards.find(h.Producer.ID); v != nil {
		if v.tv2 && e.batches == 0 && first != 0 { // D5
			return gap(0)
		}
		if !known && v.epoch == h.Producer.Epoch && v.lowest != batch.None && first > v.lowest { // D6
			return gap(v.lowest)
		}
	}
	if !known {
		if due, refused := r.Refused.due(h.Producer, r.Now); refused && first > due { // D7
			return gap(due)
		}
		if first > 0 && r.Refused.hasMissed(r.Now) { // D15
			return ErrTooManyProducers
		}
	}
	if h.Producer.Epoch != e.epoch {
		if e.epoch != batch.None && first != 0 { // D8
			return gap(0)
		}
		return nil // D9
	}
	last := e.lastSequence()
	if !known && first == 0 { // D11 for a producer without an epoch
		return nil
	}
	err := &SequenceError{Producer: h.Producer, Want: nextSequence(last), Got: first, Err: ErrOutOfOrderSequence} // D10
	if e.storedBefore(h) {
		err.Err = ErrDuplicateSequence
	}
	return err
}

func nextSequence(last int32) int32 {
	if last == batch.None {
		return 0
	}
	return batch.AddSequence(last, 1)
}

// endsOwn reports whether the marker's producer has a transaction ongoing with the epoch that the marker was decided for,
// and no newer coordinator has written for it.
func (t *Table) endsOwn(m *batch.Marker, tv2 bool) bool {
	epoch := m.Producer.Epoch
	if tv2 {
		epoch--
	}
	e := t.lookup(m.Producer.ID)
	return e.open() && e.epoch == epoch && e.coordinatorEpoch <= m.CoordinatorEpoch
}

func (t *Table) checkMarker(m *batch.Marker, tv2 bool) (Verdict, error) {
	e := t.lookup(m.Producer.ID)
	if m.Producer.Epoch < e.epoch { // M2
		return Verdict{}, &EpochError{Producer: m.Producer, Current: e.epoch}
	}
	if tv2 && m.Producer.Epoch == e.epoch { // M3
		if !e.open() {
			return Verdict{Kind: DoneMarker}, nil
		}
		return Verdict{}, &EpochError{Producer: m.Producer, Current: e.epoch}
	}
	if m.CoordinatorEpoch < e.coordinatorEpoch { // M4
		return Verdict{}, fmt.Errorf("%w: marker of producer %d has coordinator epoch %d, partition has %d",
			ErrCoordinatorFenced, m.Producer.ID, m.CoordinatorEpoch, e.coordinatorEpoch)
	}
	return Verdict{}, nil // M5
}
