package txnsim

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
)

// makeMistake makes a call that the protocol of two-phase commit forbids.
func (h *history) makeMistake(s *service) {
	switch i := s.newest; {
	case i == nil || h.chance(0.3):
		h.takeOver(s)
	case s.maybeFenced && s.waiting() == nil: // its calls may fail for that reason
	case i.next > stepSend:
		h.wantRefused(s, "a send after Prepare", oncelog.ErrPrepared, func() error { _, err := h.sendIn(i); return err })
	case i.next <= stepResolve && !i.resolved && h.chance(0.4):
		h.wantRefused(s, "Begin before Resolve", oncelog.ErrUnresolved, func() error { _, err := i.producer.Begin(h.ctx); return err })
	case i.next != stepSend:
		wrong := s.outdatedIDs()
		h.resolveWrong(i, wrong[h.rng.IntN(len(wrong))])
	}
}

// outdatedIDs returns ids that a database can have only if one side was restored: an unknown one,
// those of aborted transactions, and those of committed ones before the last.
func (s *service) outdatedIDs() []oncelog.PreparedID {
	ids := []oncelog.PreparedID{"0123456789abcdef0123456789abcdef"}
	var last oncelog.PreparedID
	for _, t := range s.transactions {
		switch {
		case t.prepared == "" || !t.settled:
		case t.outcome == aborted:
			ids = append(ids, t.prepared)
		case last == "":
			last = t.prepared
		default:
			ids, last = append(ids, last), t.prepared
		}
	}
	return ids
}

func (h *history) resolveWrong(i *instance, id oncelog.PreparedID) {
	if i.maybeFenced && i.waiting() == nil {
		return
	}
	h.wantRefused(i.service, fmt.Sprint("Resolve of ", h.preparedIDs[id]), oncelog.ErrDiverged, func() error { return i.producer.Resolve(h.ctx, id) })
}

// takeOver uses the id of a service without two-phase commit. That must be refused while a
// transaction is prepared, and must otherwise keep the last committed id.
func (h *history) takeOver(s *service) {
	create := func() error {
		p, err := h.store.NewProducer(h.ctx, oncelog.ProducerOptions{TransactionalID: s.id})
		if err != nil {
			return err
		}
		return p.Close(h.ctx)
	}
	switch {
	case s.waiting() == nil && h.describe(s).Prepared == "":
		s.fenceAll()
		err := create()
		if h.tracef("%s: a producer without TwoPhase: %v", s.id, err); err != nil {
			h.fail("%s: a producer without TwoPhase: %v", s.id, err)
		}
	case h.chance(0.7):
		h.wantRefused(s, "a producer without TwoPhase", oncelog.ErrPrepared, create)
	default:
		h.wantRefused(s, "an abort that is not forced", oncelog.ErrPrepared, func() error { return h.store.Transactions().Abort(h.ctx, s.id) })
	}
}

// wantRefused checks that a call returns an error, and leaves the state of the id unchanged.
func (h *history) wantRefused(s *service, what string, want error, call func() error) {
	h.count.TwoPhase.Mistakes++
	before := fmt.Sprintf("%+v", h.describe(s))
	err := call()
	if h.tracef("%s: %s: %v", s.id, what, err); !errors.Is(err, want) {
		h.fail("%s: %s is not refused with %q", s.id, what, want)
	}
	if after := fmt.Sprintf("%+v", h.describe(s)); after != before {
		h.fail("%s: %s is refused, and changes\n%s to\n%s", s.id, what, before, after)
	}
}
