package txnsim

import (
	"context"
	"fmt"
	"reflect"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/txn"
)

// One history in twoPhaseOneIn also has services, which write to a database and to the log with
// two-phase commit.
const twoPhaseOneIn = 4

// TwoPhaseCounts reports how much of two-phase commit was tested.
type TwoPhaseCounts struct {
	Prepared, Resolved, Forced int64 // transactions
	Zombies, LateCommits       int64 // calls of fenced instances; SQL commits that succeeded after their answer was lost
	Mistakes                   int64
	Restores, FullDisks        int64 // with a prepared transaction
	Points                     int64 // restore points that became the backup
	Retentions                 int64 // with a prepared transaction
}

func (c *TwoPhaseCounts) add(d TwoPhaseCounts) {
	sum, more := reflect.ValueOf(c).Elem(), reflect.ValueOf(d)
	for i := range sum.NumField() {
		sum.Field(i).SetInt(sum.Field(i).Int() + more.Field(i).Int())
	}
}

// service is a transactional id with its database. The current transaction of its client is that
// of the newest instance, until it is prepared.
type service struct {
	*client
	db        rig.Database
	inFlight  []sqlCommit
	instances []*instance
	newest    *instance // nil: all instances are fenced
	// ahead is the id that the database had before a restore, if the restored log cannot know it.
	ahead oncelog.PreparedID
}

// sqlCommit is a SQL commit that got no answer, and may still arrive at the database.
type sqlCommit struct {
	owner int
	id    oncelog.PreparedID
}

func (h *history) addServices() {
	if h.seed%twoPhaseOneIn != 0 {
		return
	}
	h.preparedIDs = map[oncelog.PreparedID]*transaction{}
	for i := range 1 + h.rng.IntN(4)/3 {
		s := &service{client: &client{id: fmt.Sprint("s", i), tv2: true}}
		h.services, h.clients = append(h.services, s), append(h.clients, s.client)
	}
}

// unsettled returns the prepared transaction whose end was not confirmed, or nil.
func (s *service) unsettled() *transaction {
	for _, t := range s.transactions {
		if t.prepared != "" && !t.settled {
			return t
		}
	}
	return nil
}

// waiting returns the prepared transaction whose end was not requested, or nil.
func (s *service) waiting() *transaction {
	if t := s.unsettled(); t != nil && !t.ending {
		return t
	}
	return nil
}

// requestEnd notes that the end of the unsettled transaction is requested, with the outcome that
// the database has. It returns that transaction, or nil.
func (s *service) requestEnd() *transaction {
	t := s.unsettled()
	if t != nil {
		if t.ending = true; s.db.Has(t.prepared) {
			t.outcome = outcomeUnknown
		}
	}
	return t
}

// fenceAll notes that the log has fenced all instances.
func (s *service) fenceAll() {
	s.newest, s.maybeFenced = nil, false
	s.restart()
}

// actTwoPhase performs a few operations of a service, or of its operator.
func (h *history) actTwoPhase() {
	s := h.services[h.rng.IntN(len(h.services))]
	h.acting = s.client
	for n := 1 + h.rng.IntN(6); n > 0 && !h.disk.Dead && h.full.service == nil; n-- {
		h.untilDead(func() { h.actFor(s) })
	}
}

func (h *history) actFor(s *service) {
	switch n := h.rng.IntN(100); {
	case len(s.inFlight) > 0 && h.chance(0.4):
		h.deliverCommit(s)
	case s.unsettled() != nil && h.chance(0.4), n < 6:
		h.disturb(s)
	case n < 8:
		h.start(s)
	case n < 35 && len(s.instances) > 0:
		h.step(s.instances[h.rng.IntN(len(s.instances))])
	default:
		h.advance(s)
	}
}

// disturb does one of the things that a prepared transaction must survive.
func (h *history) disturb(s *service) {
	switch n := h.rng.IntN(100); {
	case n < 20:
		h.start(s)
	case n < 40:
		h.makeMistake(s)
	case n < 48:
		h.passTimeout()
	case n < 53:
		h.passExpiration()
	case n < 63:
		h.retain()
	case n < 73:
		h.backUp()
	case n < 83:
		h.fillDisk(s)
	case n < 88:
		h.force(s)
	case n < 94 && h.isCompacted(compactedTopic):
		h.compact()
	default:
		h.tracef("work")
		h.store.Work(h.ctx)
	}
}

// advance performs the next step of the newest instance, or starts one.
func (h *history) advance(s *service) {
	if s.newest == nil {
		h.start(s)
	} else {
		h.step(s.newest)
	}
}

// deliverCommit lets the oldest SQL commit without an answer arrive, or loses it.
func (h *history) deliverCommit(s *service) {
	c := s.inFlight[0]
	s.inFlight = s.inFlight[1:]
	if h.chance(0.8) && s.db.Commit(c.owner, c.id) {
		h.count.TwoPhase.LateCommits++
		h.tracef("%s: the database commits %s late", s.id, h.preparedIDs[c.id])
	}
}

// force ends a prepared transaction as an operator does, with the outcome that the database has.
func (h *history) force(s *service) {
	t := s.waiting()
	if t == nil {
		return
	}
	s.db.Fence()
	s.requestEnd()
	commit := s.db.Has(t.prepared)
	h.mayFail(12)
	err := h.store.Transactions().Force(h.ctx, s.id, t.prepared, commit)
	if h.tracef("%s: force %v of %s: %v", s.id, commit, t, err); err != nil {
		h.fail("%s: force %v of %s: %v", s.id, commit, t, err)
	}
	h.count.TwoPhase.Forced++
	h.setOutcome(t, commit)
	s.fenceAll()
}

// endInstances ends all instances after their store. Some have just sent a SQL commit.
func (h *history) endInstances() {
	for _, s := range h.services {
		for _, i := range s.instances {
			if i.next == stepStore && h.chance(0.6) {
				s.inFlight = append(s.inFlight, sqlCommit{i.owner, i.t.prepared})
			}
		}
		s.instances = nil
		s.fenceAll()
	}
	for _, p := range h.producers {
		_ = p.Close(context.Background()) // it only stops the timer, because the store is closed
	}
	h.producers = nil
}

// resolveAll starts a last instance of each service. Then the log must have committed exactly the
// transactions that the database has.
func (h *history) resolveAll() {
	h.freeDisk()
	for _, s := range h.services {
		for h.start(s); s.newest != nil && s.newest.next != stepBegin; {
			h.step(s.newest)
		}
		for _, t := range s.transactions {
			if t.prepared != "" && (!t.settled || s.db.Has(t.prepared) != (t.outcome == committed)) {
				h.fail("%s is committed in the database: %v, in the log: %v", t, s.db.Has(t.prepared), t.outcome == committed)
			}
		}
	}
}

// describe returns the state of a service in the coordinator, or the zero value.
func (h *history) describe(s *service) txn.Description {
	for _, d := range h.store.Transactions().List(txn.Filter{}) {
		if d.TransactionalID == s.id {
			return d
		}
	}
	return txn.Description{}
}

// checkServices checks that the coordinator has every prepared transaction whose end was not
// requested, and that the records that such a transaction has consumed are there.
func (h *history) checkServices() {
	for _, s := range h.services {
		t := s.waiting()
		if t == nil {
			continue
		}
		if d := h.describe(s); d.Prepared != t.prepared || d.State != txn.Ongoing {
			h.fail("%s is prepared, and its id is in state %v, prepared: %v", t, d.State, h.preparedIDs[d.Prepared])
		}
		if end := h.logOf(h.partitions[0]).Frontiers().LogEnd; t.offset && end < t.consumed {
			h.fail("%s is prepared with the offset %d, and the partition ends at %d", t, t.consumed, end)
		}
	}
}

// checkTimedOut checks after the timeout that only prepared transactions of services are ongoing.
func (h *history) checkTimedOut() {
	for _, s := range h.services {
		if d := h.describe(s); d.State == txn.Ongoing && d.Prepared == "" && h.full.service == nil {
			h.fail("%s: a transaction that was never prepared does not time out", s.id)
		}
	}
}
