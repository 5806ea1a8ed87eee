package txnsim

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// instance is one start of a service. It performs one call at a time, so anything can happen
// between two of them. It continues as a zombie when a newer instance starts.
type instance struct {
	*service
	name     string
	producer *oncelog.Producer
	next     step
	owner    int                // its number in the database
	stored   oncelog.PreparedID // that it has read there
	resolved bool
	tx       *oncelog.Txn
	t        *transaction
}

// step is a step of the protocol.
type step uint8

const (
	stepFence   step = iota // fence the older instances in the database, and read the stored id
	stepResolve             // pass that id to Resolve
	stepBegin
	stepSend  // send, prepare, or end without Prepare
	stepStore // commit the SQL transaction with the prepared id
	stepAsk   // find out whether a SQL commit without an answer has succeeded
	stepEnd   // commit or abort, as the database did
)

func (i *instance) isZombie() bool { return i != i.newest }

// start starts a new instance of a service.
func (h *history) start(s *service) {
	i := &instance{service: s, name: fmt.Sprint(s.id, "/", len(h.producers))}
	// The timer of Linger must never fire, because it runs on another goroutine.
	o := oncelog.ProducerOptions{TransactionalID: s.id, TwoPhase: true, TransactionTimeout: timeout, Linger: time.Hour, BatchBytes: h.rng.IntN(2)}
	s.fenceAll()
	s.newest = i
	h.mayFail(12)
	var err error
	if i.producer, err = h.store.NewProducer(h.ctx, o); h.succeeded(i, "new producer", err) {
		h.producers = append(h.producers, i.producer)
		s.instances = append(s.instances, i)
	}
}

// succeeded reports whether a call succeeded. Otherwise it checks that the error has a reason, and
// ends the instance. The newest instance must always be able to end a prepared transaction.
func (h *history) succeeded(i *instance, what string, err error) bool {
	h.tracef("%s: %s: %v", i.name, what, err)
	switch {
	case err == nil:
		return true
	case h.disk.Dead, i.isZombie():
	case i.unsettled() != nil:
		h.fail("%s: %s: %v, although %s is prepared", i.name, what, err, i.unsettled())
	case h.full.service != nil && errors.Is(err, oncelog.ErrNoSpace):
		h.freeDisk()
	case !i.maybeFenced || errors.Is(err, oncelog.ErrDiverged):
		h.fail("%s: %s: %v", i.name, what, err)
	}
	h.retire(i)
	return false
}

// decided is succeeded for a call that a zombie must not get through.
func (h *history) decided(i *instance, what string, err error) bool {
	if i.isZombie() {
		if h.count.TwoPhase.Zombies++; err == nil {
			h.fail("%s is fenced, and succeeds: %s", i.name, what)
		}
	}
	return h.succeeded(i, what, err)
}

// retire ends an instance. Some close their producer, which must leave a prepared transaction alone.
func (h *history) retire(i *instance) {
	i.instances = slices.DeleteFunc(i.instances, func(other *instance) bool { return other == i })
	if !i.isZombie() {
		i.fenceAll()
	}
	if i.producer != nil && h.chance(0.5) {
		h.tracef("%s: close: %v", i.name, i.producer.Close(h.ctx))
	}
}

// step performs the next step of an instance. The process may die during it, or directly after it.
func (h *history) step(i *instance) {
	switch i.next {
	case stepFence:
		i.owner, i.stored = i.db.Fence()
		i.next = stepResolve
		h.tracef("%s: the database has %v", i.name, h.preparedIDs[i.stored])
	case stepResolve:
		h.resolve(i)
	case stepBegin:
		h.beginIn(i)
	case stepSend:
		h.continueIn(i)
	case stepStore:
		h.storeID(i)
	case stepAsk:
		if i.next = stepEnd; i.db.Owns(i.owner) {
			i.owner, _ = i.db.Fence()
		}
	case stepEnd:
		h.endPrepared(i)
	}
	if i.next != stepResolve && i.next != stepSend && h.chance(0.5) {
		h.mayFail(0)
	}
}

func (h *history) resolve(i *instance) {
	var t *transaction
	if !i.isZombie() {
		if i.ahead != "" {
			h.resolveWrong(i, i.ahead)
			i.ahead = ""
		}
		t = i.requestEnd()
	}
	h.mayFail(12)
	if !h.decided(i, fmt.Sprint("resolve ", h.preparedIDs[i.stored]), i.producer.Resolve(h.ctx, i.stored)) {
		return
	}
	if t != nil {
		h.count.TwoPhase.Resolved++
		h.setOutcome(t, i.db.Has(t.prepared))
	}
	h.freeDisk()
	if i.resolved = true; h.chance(0.2) { // it is repeated
		return
	}
	i.next = stepBegin
	if slices.ContainsFunc(i.transactions, func(t *transaction) bool { return t.outcome == outcomeUnknown }) {
		h.settleUnknown(i.client)
	}
}

func (h *history) beginIn(i *instance) {
	var err error
	if i.tx, err = i.producer.Begin(h.ctx); !h.succeeded(i, "begin", err) {
		return
	}
	current := i.current
	h.begin(i.client)
	if i.t, i.next = i.current, stepSend; i.isZombie() {
		i.current, i.t.outcome = current, aborted
	}
	i.t.identity = i.producer.ID()
}

func (h *history) continueIn(i *instance) {
	switch n := h.rng.IntN(100); {
	case n < 40 || n < 85 && i.t.empty():
		for more := true; more; more = more && h.chance(0.5) {
			s, err := h.sendIn(i)
			if more = h.succeeded(i, fmt.Sprint("send ", s), err); more {
				i.t.sent = append(i.t.sent, s)
			}
		}
	case n < 55:
		h.sendOffsetIn(i)
	case n < 88:
		h.prepare(i)
	default:
		h.endUnprepared(i, h.chance(0.5))
	}
}

// sendIn sends the next record of a transaction to a random partition.
func (h *history) sendIn(i *instance) (sent, error) {
	s := sent{h.partitions[h.rng.IntN(len(h.partitions))], fmt.Sprintf("%d.%d", i.t.serial, len(i.t.sent))}
	_, err := i.tx.SendTo(h.ctx, s.tp, oncelog.Message{Key: h.key(s.tp), Value: []byte(s.value)})
	return s, err
}

// sendOffsetIn commits the offset up to which a reader can have read the first partition.
func (h *history) sendOffsetIn(i *instance) {
	t := i.t
	t.consumed = h.logOf(h.partitions[0]).Frontiers().HighWatermark
	o := oncelog.OffsetOf(h.partitions[0], t.consumed)
	o.Metadata = strconv.Itoa(t.serial)
	if h.succeeded(i, fmt.Sprint("offset ", t.consumed), i.tx.SendOffsets(h.ctx, i.group(), o)) {
		t.offset = true
	}
}

func (h *history) prepare(i *instance) {
	t := i.t
	h.mayFail(12)
	id, err := i.tx.Prepare(h.ctx)
	if !h.decided(i, fmt.Sprint("prepare ", t), err) {
		return
	}
	if before := h.preparedIDs[id]; before != nil || id == "" {
		h.fail("%s gets the prepared id of %v", t, before)
	}
	h.count.TwoPhase.Prepared++
	h.preparedIDs[id], t.prepared, i.current, i.next = t, id, nil, stepStore
	if h.chance(0.1) {
		if again, err := i.tx.Prepare(h.ctx); err != nil || again != id {
			h.fail("%s: prepare once more gives another id: %v", t, err)
		}
	}
}

// storeID ends the SQL transaction. It is rolled back, committed, or its answer is lost.
func (h *history) storeID(i *instance) {
	i.next = stepEnd
	switch n := h.rng.IntN(10); {
	case n < 1:
		h.tracef("%s: the database rolls back", i.name)
	case n < 4:
		h.tracef("%s: the database does not answer", i.name)
		i.inFlight = append(i.inFlight, sqlCommit{i.owner, i.t.prepared})
		if i.next = stepAsk; h.chance(0.5) {
			h.retire(i)
		}
	default:
		h.tracef("%s: the database commits %s: %v", i.name, i.t, i.db.Commit(i.owner, i.t.prepared))
	}
}

func (h *history) endPrepared(i *instance) {
	commit := i.db.Has(i.t.prepared)
	if !i.isZombie() {
		i.requestEnd()
	}
	// The call of a zombie may succeed if the transaction already has that outcome.
	check := h.decided
	if i.isZombie() && i.t.ending {
		check = h.succeeded
	}
	if check(i, fmt.Sprint("end ", commit, " of ", i.t), h.endIn(i, commit)) {
		h.setOutcome(i.t, commit)
		h.freeDisk()
		i.next = stepBegin
	}
}

// endUnprepared ends a transaction without Prepare, as an ordinary producer does.
func (h *history) endUnprepared(i *instance, commit bool) {
	t := i.t
	if len(t.sent) > 0 && h.full.service == nil { // a power loss may then take only the marker
		h.sync(t.sent[0].tp, oncelog.DurabilityOS)
	}
	if commit = commit && !t.empty() && !i.isZombie(); commit {
		t.outcome, t.exposed = outcomeUnknown, h.allAt(oncelog.DurabilityOS)
	}
	if h.succeeded(i, fmt.Sprint("end ", commit, " of the unprepared ", t), h.endIn(i, commit)) {
		h.setOutcome(t, commit)
		if i.next = stepBegin; !i.isZombie() {
			i.current = nil
		}
	}
}

func (h *history) endIn(i *instance, commit bool) error {
	if h.mayFail(12); commit {
		return i.tx.Commit(h.ctx)
	}
	return i.tx.Abort(h.ctx)
}
