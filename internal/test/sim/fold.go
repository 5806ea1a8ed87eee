package sim

import (
	"errors"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
)

// fold is the producer state that results from replaying a log, computed in the simplest way.
type fold struct {
	producers    map[int64]*producer
	transactions []transaction // ordered by their first offset
}

// producer is the state of one producer id.
type producer struct {
	epoch       int16
	coordinator int32  // epoch of the last marker, or −1
	time        int64  // of the last batch or marker
	batches     []sent // the last five at most
	open        int    // index of the ongoing one in transactions, or −1
}

// sent is a batch by which duplicates are recognised.
type sent struct {
	first, last int32 // sequences
	base, end   int64 // offsets
	remembered  bool  // remembered even after the log is opened again
}

// transaction is a transaction in this partition.
type transaction struct {
	producer int64
	first    int64
	marker   int64 // −1: ongoing
	commit   bool
}

func newFold() *fold { return &fold{producers: map[int64]*producer{}} }

const remembered = 5

// apply adds the next batch of the log.
func (f *fold) apply(h *batch.Header, m *batch.Marker) {
	id := h.Producer.ID
	if id < 0 || h.IsControl() && m == nil {
		return
	}
	s := f.producers[id]
	if s == nil {
		s = &producer{epoch: -1, coordinator: -1, open: -1}
		f.producers[id] = s
	}
	if s.epoch != h.Producer.Epoch {
		s.epoch, s.batches = h.Producer.Epoch, nil
	}
	if m != nil {
		if s.open >= 0 {
			t := &f.transactions[s.open]
			t.marker, t.commit = h.BaseOffset, m.Commit
		}
		s.open, s.coordinator, s.time = -1, m.CoordinatorEpoch, m.Timestamp
		return
	}
	s.time = h.MaxTimestamp
	s.batches = append(s.batches, sent{h.BaseSequence, h.LastSequence(), h.BaseOffset, h.LastOffset(), true})
	s.batches = s.batches[max(0, len(s.batches)-remembered):]
	if h.IsTransactional() && s.open < 0 {
		s.open = len(f.transactions)
		f.transactions = append(f.transactions, transaction{producer: id, first: h.BaseOffset, marker: -1})
	}
}

// aborted returns the aborted transactions that overlap [from, upper), in the order of their
// markers.
func (f *fold) aborted(from, upper int64) []index.AbortedTxn {
	var found []index.AbortedTxn
	for _, t := range f.transactions {
		if t.marker < from || t.commit || t.first >= upper {
			continue
		}
		a := index.AbortedTxn{ProducerID: t.producer, First: t.first, Last: t.marker, LastStable: t.marker + 1}
		for _, o := range f.transactions {
			if o.first < t.marker && o.first != t.first && (o.marker < 0 || o.marker > t.marker) {
				a.LastStable = min(a.LastStable, o.first)
			}
		}
		i := len(found)
		for i > 0 && found[i-1].Last > a.Last {
			i--
		}
		found = append(found[:i], append([]index.AbortedTxn{a}, found[i:]...)...)
	}
	return found
}

// expectation is the result that the model expects of an append.
type expectation struct {
	refused   error // one of the errors of producerstate, or nil
	duplicate bool
	first     int64 // of the original of a duplicate
	last      int64
	// mayBeForgotten: a snapshot may lack the original. If the log lacks it too, the batch may be
	// refused as out of order.
	mayBeForgotten bool
	repeated       bool // a repeated marker, answered without offsets
	// mayBeEarly: the partition refused an earlier batch of this producer, which it did not
	// know yet. That batch may be sent again, and until then later ones may be refused.
	mayBeEarly bool
}

// request is an append with what its result depends on.
type request struct {
	header      *batch.Header
	marker      *batch.Marker
	coordinator bool
	guarded     bool
	tv2         bool
	lowest      *verified
}

// expect returns the expected result of an append, by the rules of package producerstate.
func (f *fold) expect(r request) expectation {
	h := r.header
	if h.Producer.ID < 0 {
		return expectation{}
	}
	s := f.producers[h.Producer.ID]
	known := s != nil
	if !known {
		s = &producer{epoch: -1, coordinator: -1, open: -1}
	}
	if r.marker != nil {
		return expectMarker(s, r)
	}
	if !r.coordinator && known && s.epoch == h.Producer.Epoch {
		for i, b := range s.batches {
			if b.first == h.BaseSequence && b.last == h.LastSequence() {
				if b.remembered || i == len(s.batches)-1 {
					return expectation{duplicate: true, first: b.base, last: b.end}
				}
				return expectation{duplicate: true, first: b.base, last: b.end, mayBeForgotten: true}
			}
		}
	}
	switch {
	case h.Producer.Epoch < s.epoch:
		return expectation{refused: producerstate.ErrInvalidProducerEpoch}
	case h.IsTransactional() && !(s.open >= 0 && s.epoch == h.Producer.Epoch) && !r.guarded:
		return expectation{refused: producerstate.ErrInvalidTxnState}
	case !r.coordinator && !inSequence(s, known, r):
		return expectation{refused: producerstate.ErrOutOfOrderSequence}
	case s.open >= 0 && !h.IsTransactional():
		return expectation{refused: producerstate.ErrInvalidTxnState}
	}
	return expectation{}
}

func inSequence(s *producer, known bool, r request) bool {
	first := r.header.BaseSequence
	switch {
	case !known && r.lowest != nil && r.lowest.epoch == r.header.Producer.Epoch && r.lowest.lowest >= 0 && first > r.lowest.lowest:
		return false
	case !known:
		return true
	case s.epoch != r.header.Producer.Epoch:
		return first == 0
	case len(s.batches) == 0:
		return first == 0
	}
	return batch.FollowsSequence(s.batches[len(s.batches)-1].last, first)
}

func expectMarker(s *producer, r request) expectation {
	m := r.marker
	switch {
	case m.Producer.Epoch < s.epoch:
		return expectation{refused: producerstate.ErrInvalidProducerEpoch}
	case r.tv2 && m.Producer.Epoch == s.epoch && s.open >= 0:
		return expectation{refused: producerstate.ErrInvalidProducerEpoch}
	case r.tv2 && m.Producer.Epoch == s.epoch:
		return expectation{repeated: true}
	case m.CoordinatorEpoch < s.coordinator:
		return expectation{refused: producerstate.ErrCoordinatorFenced}
	}
	return expectation{}
}

// allows reports whether an error of an append matches the expectation.
func (want expectation) allows(err error) bool {
	if want.duplicate && want.mayBeForgotten && (errors.Is(err, producerstate.ErrOutOfOrderSequence) || errors.Is(err, producerstate.ErrInvalidTxnState)) {
		return true
	}
	if want.mayBeEarly && errors.Is(err, producerstate.ErrOutOfOrderSequence) {
		return true
	}
	return want.refused != nil && errors.Is(err, want.refused)
}
