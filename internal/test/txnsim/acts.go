package txnsim

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/txn"
)

// act performs one random operation.
func (h *history) act() {
	h.now += int64(h.rng.IntN(20))
	c := h.pickClient()
	h.acting = c
	switch n := h.rng.IntN(100); {
	case h.full.service != nil:
		h.actWhileFull()
	case len(h.services) > 0 && h.chance(0.4):
		h.actTwoPhase()
	case failsSyncs(h.seed) && h.chance(0.1):
		h.commitWithFailedSync(c)
	case h.isCompacted(compactedTopic) && h.chance(0.08):
		h.untilDead(h.compact)
	case n < 3:
		h.check()
	case n < 5:
		h.tracef("work")
		h.store.Work(h.ctx)
	case n < 7:
		h.passTimeout()
	case n < 8:
		h.passExpiration()
	case n < 9:
		h.forceAbort(c)
	case n < 10:
		h.stepClock()
		h.store.Work(h.ctx)
	case n < 20:
		h.resendLate()
	case n < 21:
		h.changeLevel()
	case n < 29:
		h.syncOne()
	case n < 33 || !c.ready:
		h.initialise(c)
	default:
		h.continueTxn(c)
	}
}

// pickClient returns a client that neither warms up nor belongs to a service.
func (h *history) pickClient() *client {
	return h.clients[1+h.rng.IntN(len(h.clients)-1-len(h.services))]
}

// actDuringSync lets another client act while a file is synced. That client must not wait for
// the device itself, for example to begin a transaction in a partition where this needs a
// flush: it would wait for the sync that it interrupts.
func (h *history) actDuringSync() {
	if !h.warm || !h.chance(0.3) {
		return
	}
	h.count.DuringSync++
	c := h.pickClient()
	h.tracef("  during a sync:")
	switch {
	case h.chance(0.4) && h.ordered():
		h.lateBatch()
	case c != h.acting && c.ready && c.current != nil: // a client does one thing at a time
		tp := h.partitions[h.rng.IntN(len(h.partitions))]
		if _, there := c.current.first[tp]; there || h.ordered() {
			h.sendTo(c, tp, true)
		}
	}
}

// initialise gives a client an identity, and fences the previous user of the transactional id.
func (h *history) initialise(c *client) {
	o := txn.InitOptions{Timeout: timeout}
	if c.ready && h.chance(0.5) {
		o.Expected = &c.identity
	}
	got, err := h.store.Transactions().InitProducerID(h.ctx, c.id, o)
	h.tracef("%s: init, expected %v: %v, %v", c.id, o.Expected, got, err)
	switch {
	case err == nil:
		c.restart()
		h.given(got)
		c.identity, c.ready, c.maybeFenced, c.sequence = got, true, false, map[oncelog.TopicPartition]int32{}
		h.settleUnknown(c)
	case h.disk.Dead:
		c.restart()
	case errors.Is(err, txn.ErrConcurrent): // its ongoing transaction is being aborted
		c.maybeFenced = true
	case o.Expected != nil && c.maybeFenced && errors.Is(err, txn.ErrProducerFenced):
		c.restart()
	default:
		h.fail("%s: init: %v", c.id, err)
	}
}

// continueTxn performs the next step of a client's transaction.
func (h *history) continueTxn(c *client) {
	if c.current == nil {
		h.begin(c)
	}
	switch n := h.rng.IntN(10); {
	case n < 5:
		h.send(c)
	case n < 6:
		h.offsets(c)
	default:
		h.end(c, h.chance(0.7))
	}
}

func (h *history) begin(c *client) {
	h.serial++
	h.count.Transactions++
	c.current = &transaction{serial: h.serial, client: c, identity: c.identity,
		first: map[oncelog.TopicPartition]int64{}, joined: map[oncelog.TopicPartition]bool{}}
	c.transactions = append(c.transactions, c.current)
	if c.tv2 {
		c.sequence = map[oncelog.TopicPartition]int32{}
	}
}

// checkError checks that an error has a reason: only a client that may be fenced can be
// refused. The client then starts again.
func (h *history) checkError(c *client, what string, err error) {
	h.tracef("%s: %s: %v", c.id, what, err)
	switch {
	case h.disk.Dead:
	case errors.Is(err, txn.ErrConcurrent): // a real client could retry; this one starts again
	case !c.maybeFenced:
		h.fail("%s: %s: %v, but nothing can have fenced it", c.id, what, err)
	}
	c.restart()
}

// build returns a batch with one or two records of a transaction.
func (h *history) build(t *transaction, tp oncelog.TopicPartition) (b batch.Batch, values []string) {
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: t.identity, BaseSequence: t.client.sequence[tp], LeaderEpoch: batch.None, Transactional: true})
	for i := range 1 + h.rng.IntN(2) {
		value := fmt.Sprintf("%d.%d", t.serial, len(t.sent)+i)
		w.Add(h.now, h.key(tp), []byte(value))
		values = append(values, value)
	}
	b, err := w.Finish()
	if err != nil {
		h.fail("build: %v", err)
	}
	return b, values
}

// send sends a batch to a random partition, and sometimes sends it again.
func (h *history) send(c *client) {
	h.sendTo(c, h.partitions[h.rng.IntN(len(h.partitions))], false)
}

func (h *history) sendTo(c *client, tp oncelog.TopicPartition, inside bool) {
	t := c.current
	if !c.tv2 && !t.joined[tp] {
		if err := h.store.Transactions().AddPartitions(h.ctx, c.id, t.identity, []oncelog.TopicPartition{tp}); err != nil {
			h.checkSendError(c, inside, "add "+tp.String(), err)
			return
		}
		t.joined[tp] = true
	}
	b, values := h.build(t, tp)
	o := oncelog.AppendOptions{TransactionalID: c.id, Verify: !c.tv2, NoWait: inside || h.chance(0.6)}
	if !o.NoWait {
		o.Durability = h.callLevel()
	}
	got, err := rig.Append(h.ctx, h.store, tp, b, o)
	h.tracef("%s: send %v to %s as %v from sequence %d, no wait %v: %+v, %v", c.id, values, tp, t.identity, c.sequence[tp], o.NoWait, got, err)
	if err != nil {
		h.checkSendError(c, inside, "send", err)
		return
	}
	if got.Duplicate {
		h.fail("%s: %v of %s is taken for a duplicate: %+v", c.id, values, t, got)
	}
	atOS := cmp.Or(h.levels[tp.Topic], h.options.Durability) == oncelog.DurabilityOS // there is nothing to wait for
	t.notDurable = t.notDurable || o.NoWait && !atOS
	_, there := t.first[tp]
	if !there {
		t.first[tp] = got.BaseOffset
	}
	for _, v := range values {
		t.sent = append(t.sent, sent{tp, v})
	}
	c.sequence[tp] += int32(len(values))
	h.remember(request{transaction: t, identity: t.identity, batch: b, tp: tp})
	if h.chance(0.2) {
		again, err := h.store.Append(h.ctx, tp, b, o)
		if err == nil && (!again.Duplicate || again.BaseOffset != got.BaseOffset) {
			h.fail("%s: sent again: %+v, before: %+v", c.id, again, got)
		}
	}
	if h.warm && !inside && (o.Durability == oncelog.DurabilityFsync || atOS && !there && !h.outages) {
		h.mayFail(0)
	}
}

// checkSendError is checkError, except that a client that acts during a sync may get
// ErrConcurrent: the interrupted operation may be one of its own transaction.
func (h *history) checkSendError(c *client, inside bool, what string, err error) {
	if inside && errors.Is(err, txn.ErrConcurrent) {
		h.tracef("%s: %s: %v", c.id, what, err)
		return
	}
	h.checkError(c, what, err)
}

// offsets commits the serial number of a transaction as an offset of the client's group.
func (h *history) offsets(c *client) {
	t := c.current
	if !c.tv2 && !t.offsetIn {
		if err := h.store.Transactions().AddOffsets(h.ctx, c.id, t.identity, c.group()); err != nil {
			h.checkError(c, "add offsets", err)
			return
		}
		t.offsetIn = true
	}
	t.consumed = int64(t.serial)
	o := oncelog.OffsetOf(h.partitions[0], t.consumed)
	o.Metadata = strconv.Itoa(t.serial)
	r := oncelog.TransactionalCommit{Group: c.group(), TransactionalID: c.id, Producer: t.identity, Verify: !c.tv2,
		Offsets: []oncelog.OffsetCommit{o}, NoWait: h.chance(0.6)}
	err := h.store.Groups().CommitTransactional(h.ctx, r)
	h.tracef("%s: offset %d as %v, no wait %v: %v", c.id, t.serial, t.identity, r.NoWait, err)
	if err != nil {
		h.checkError(c, "offsets", err)
		return
	}
	t.offset, t.notDurable = true, t.notDurable || r.NoWait
}

// end commits or aborts a client's transaction, and sometimes repeats the request.
func (h *history) end(c *client, commit bool) {
	t := c.current
	o := txn.EndOptions{Commit: commit, TV2: c.tv2, Async: h.chance(0.3), Durability: h.callLevel()}
	if t.empty() && !c.tv2 && !t.offsetIn && len(t.joined) == 0 || t.empty() && commit {
		c.current, t.outcome = nil, aborted // clients do not end an empty transaction
		return
	}
	if commit {
		t.outcome, t.exposed = outcomeUnknown, o.Durability != oncelog.DurabilityFsync && h.allAt(oncelog.DurabilityOS)
	}
	if h.warm {
		h.mayFail(12) // between its stages
	}
	next, err := h.store.Transactions().End(h.ctx, c.id, t.identity, o)
	h.tracef("%s: end %v of %s, async %v, level %v: %v, %v", c.id, commit, t, o.Async, o.Durability, next, err)
	if err != nil {
		if commit && !h.disk.Dead && !errors.Is(err, txn.ErrOutcomeUnknown) {
			t.outcome = ongoing // a definite refusal
		}
		h.checkError(c, "end", err)
		return
	}
	h.setOutcome(t, commit)
	if c.tv2 {
		h.given(next)
	}
	c.current, c.identity = nil, next
	r := request{transaction: t, identity: t.identity, end: true, commit: commit, next: next}
	if h.remember(r); h.chance(0.3) {
		again, err := h.store.Transactions().End(h.ctx, c.id, t.identity, o)
		h.tracef("%s: end once more: %v, %v", c.id, again, err)
		if err == nil && again != next {
			h.fail("%s: end of %s is answered %v, and once more %v", c.id, t, next, again)
		}
		if err != nil && !h.disk.Dead && !errors.Is(err, txn.ErrConcurrent) {
			h.fail("%s: end of %s once more: %v", c.id, t, err)
		}
	}
}

// setOutcome records the final outcome of a transaction.
func (h *history) setOutcome(t *transaction, commit bool) {
	want := aborted
	if h.count.Aborted++; commit {
		h.count.Aborted--
		h.count.Committed++
		want = committed
	}
	if (t.outcome == committed || t.outcome == aborted) && t.outcome != want {
		h.fail("%s ended twice: committed %v, now %v", t, t.outcome == committed, commit)
	}
	t.outcome, t.settled = want, true
}

// passTimeout advances the clock beyond the transaction timeout, so that ongoing transactions
// are aborted.
func (h *history) passTimeout() {
	h.now += timeout.Milliseconds() + 1
	h.tracef("a minute later")
	for _, c := range h.clients {
		c.maybeFenced = c.maybeFenced || c.current != nil
	}
	h.store.Work(h.ctx)
	h.untilDead(h.checkTimedOut)
}

// passExpiration advances the clock until transactional ids and producers expire.
func (h *history) passExpiration() {
	h.passTimeout()
	h.tracef("two hours later")
	h.late = nil // requests that are so late are outside of what the store promises
	for _, c := range h.clients {
		c.maybeFenced = true
	}
	h.passTime(2 * expiration)
}

// forceAbort aborts a client's transaction as an operator does.
func (h *history) forceAbort(c *client) {
	c.maybeFenced = true
	err := h.store.Transactions().Abort(h.ctx, c.id)
	h.tracef("abort of %s by force: %v", c.id, err)
}
