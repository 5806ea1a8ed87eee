package producersim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

const (
	txnRemainder = 4                // of the seeds with transactions, after a division by onceShare
	expiration   = 20 * time.Minute // of transactional ids, and of the state of producers
	pastTimeout  = 3 * time.Minute
	pastExpiry   = 85 * time.Minute // The coordinator looks for unused ids once in an hour.
)

var (
	txnPartitions  = []oncelog.TopicPartition{{Topic: "a"}, {Topic: "a", Index: 1}, {Topic: "b"}, {Topic: "b", Index: 1}}
	statePartition = oncelog.TopicPartition{Topic: "__transaction_state"}
	strayPartition = oncelog.TopicPartition{Topic: "strays"}
)

// txnHistory is a history of transactional producers.
type txnHistory struct {
	*history
	ctx       context.Context // It ends if a marker fails, because a call could then wait for ever.
	wall      time.Time
	clients   []*client
	sent      int
	committed []txnRecord
}

// client is a transactional producer. Each id has a present one, and may have the one that this has replaced.
type client struct {
	id       string
	producer *oncelog.Producer
	open     *transaction // or nil

	isFenced    bool // it must not commit a record
	mayBeFenced bool
	mayWait     bool // an expectation may have failed, so Begin waits for the other transactions
}

// transaction is an open transaction, with what has happened to it.
type transaction struct {
	*oncelog.Txn
	records   []txnRecord
	isKnown   bool // the coordinator certainly knows it
	isAborted bool // by the coordinator
	mayFail   bool
}

// txnRecord is a record that was sent in a transaction.
type txnRecord struct {
	oncelog.TopicPartition
	key      string
	topic    *topic
	expected int64 // its offset, or -1
}

func (h *txnHistory) play() {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	h.ctx = ctx
	h.wall = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	h.options.Now = func() time.Time { return h.wall }
	h.options.ProducerExpiration = expiration
	h.options.Transactions.Expiration = expiration
	h.options.Transactions.Events = func(e txn.Event) {
		if e.Kind == txn.EventMarkerFailed {
			cancel(fmt.Errorf("a marker has failed in %s, which works: %w", e.Partition, e.Err))
		}
	}
	h.open()
	defer func() { _ = h.store.Close(ctx) }() // It may have failed.
	h.must(h.create(strayPartition.Topic))
	h.start("x")
	h.start("y")
	for range 20 + h.rng.IntN(60) {
		c := pick(h.history, h.clients...)
		if !h.calm && h.rng.IntN(6) == 0 {
			h.disturb(c)
		} else {
			h.act(c)
		}
		h.checkOngoing()
	}
	h.commitAll()
	h.checkOngoing()
	h.must(h.store.Sync(ctx))
	h.checkRecords(h.store)
	h.options.FS = h.mem.CrashClone(oncelog.CrashOptions{})
	after, err := oncelog.Open("data", h.options)
	h.must(err)
	defer func() { h.must(after.Close(ctx)) }()
	h.checkRecords(after)
}

// start starts a producer, which fences the others with its id.
func (h *txnHistory) start(id string) {
	h.tracef("a producer starts as %s", id)
	p, err := h.store.NewProducer(h.ctx, oncelog.ProducerOptions{
		TransactionalID: id, Durability: oncelog.DurabilityFsync, Linger: time.Hour, BatchBytes: pick(h.history, 1, 0, 0),
	})
	h.must(errors.Join(context.Cause(h.ctx), err))
	for _, c := range h.clientsOf(id) {
		c.isFenced = true
		c.mayBeFenced = true
		if c.open != nil {
			c.open.isAborted = true
		}
	}
	h.clients = append(h.clients, &client{id: id, producer: p})
}

func (h *txnHistory) clientsOf(id string) []*client {
	return slices.DeleteFunc(slices.Clone(h.clients), func(c *client) bool { return c.id != id })
}

// transactions returns those that their clients have not ended.
func (h *txnHistory) transactions() (open []*transaction) {
	for _, c := range h.clients {
		if c.open != nil {
			open = append(open, c.open)
		}
	}
	return open
}

func (h *txnHistory) log(tp oncelog.TopicPartition) *log.Log {
	l, err := owner.Inside(h.store).Catalog().Partition(tp)
	h.must(err)
	return l
}

// act makes the next call of a client.
func (h *txnHistory) act(c *client) {
	switch choice := h.rng.IntN(16); {
	case c.open == nil:
		h.begin(c)
	case choice < 8:
		h.send(c)
	case choice < 10:
		if h.answered(c, "Flush", c.producer.Flush(h.ctx)) && len(c.open.records) > 0 {
			c.open.isKnown = true
			h.addStray(c)
		}
	case choice < 12:
		h.commit(h.ctx, c)
	case choice < 14:
		h.interrupt(c)
	case choice < 15 && !h.calm:
		h.stall(c)
	default:
		h.abort(c)
	}
}

func (h *txnHistory) begin(c *client) {
	if c.mayWait {
		h.commitAll()
	}
	c.mayWait = false
	ctx, cancel := context.WithTimeout(h.ctx, time.Minute) // Nothing else runs, so a wait would never end.
	defer cancel()
	t, err := c.producer.Begin(ctx)
	h.must(context.Cause(ctx))
	if h.answered(c, "Begin", err) {
		c.open = &transaction{Txn: t, isAborted: c.isFenced}
		h.send(c)
	}
}

func (h *txnHistory) send(c *client) {
	h.sent++
	r := txnRecord{TopicPartition: pick(h.history, txnPartitions...), key: fmt.Sprint("r", h.sent), expected: -1}
	r.topic = h.topics[r.Topic]
	if h.rng.IntN(8) == 0 {
		r.expected = max(h.log(r.TopicPartition).Frontiers().LogEnd-pick[int64](h.history, 0, 0, 1), 0)
		c.mayWait = true
		if !h.answered(c, fmt.Sprint("Expect ", r.expected), c.open.Expect(h.ctx, r.TopicPartition, r.expected)) {
			return
		}
	}
	c.open.records = append(c.open.records, r)
	_, err := c.open.SendTo(h.ctx, r.TopicPartition, oncelog.Message{Key: []byte(r.key)})
	h.answered(c, fmt.Sprintf("SendTo %s with %s", r.TopicPartition, r.key), err)
}

func (h *txnHistory) commit(ctx context.Context, c *client) {
	t := c.open
	err := t.Commit(ctx)
	if errors.Is(err, oncelog.ErrOutcomeUnknown) {
		err = t.Commit(h.ctx)
	} else if errors.Is(err, context.Canceled) {
		h.tracef("the commit of %s is interrupted: %v", c.id, err)
		return
	}
	if !h.answered(c, "Commit", err) {
		return
	}
	if t.isAborted {
		h.fail("%s has committed after it was fenced", c.id)
	}
	c.open = nil
	h.committed = append(h.committed, t.records...)
	h.counts.Stored += len(t.records)
}

func (h *txnHistory) commitAll() {
	for _, c := range slices.Clone(h.clients) {
		if c.open != nil {
			h.commit(h.ctx, c)
		}
	}
}

func (h *txnHistory) abort(c *client) {
	t := c.open
	err := t.Abort(h.ctx)
	c.open = nil
	c.mayBeFenced = c.mayBeFenced || err != nil && t.mayFail
	h.counts.Lost += len(t.records)
	h.answered(c, "Abort", err)
}

// stepping is a context that calls step whenever a call asks for its error, which that does between its steps.
type stepping struct {
	context.Context
	step func()
}

func (c *stepping) Err() error {
	c.step()
	return c.Context.Err()
}

// interrupt stops a commit at some step, often after it has added its partitions and before it has appended to them.
func (h *txnHistory) interrupt(c *client) {
	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	left := h.rng.IntN(10)
	h.commit(&stepping{ctx, func() {
		left--
		if left < 0 {
			cancel()
		}
	}}, c)
	if !h.calm && h.rng.IntN(2) == 0 {
		h.disturb(c)
	}
}

// stall makes a commit time out after its first append. The other partitions may get no marker, or forget it.
func (h *txnHistory) stall(c *client) {
	before, hasStalled := h.countOngoing(), false
	h.commit(&stepping{h.ctx, func() {
		if hasStalled || h.countOngoing() <= before {
			return
		}
		hasStalled = true
		c.open.isKnown = true
		if h.rng.IntN(3) == 0 {
			h.reopen(statePartition)
		}
		h.pass(pick(h.history, pastTimeout, pastTimeout, pastExpiry))
		h.recreate()
	}}, c)
}

func (h *txnHistory) countOngoing() (n int) {
	for _, tp := range txnPartitions {
		n += len(h.log(tp).Ongoing())
	}
	return n
}

// answered reports whether a call has succeeded. Otherwise the model must know a reason, and the client recovers.
func (h *txnHistory) answered(c *client, call string, err error) bool {
	h.tracef("%s (fenced: %t) calls %s: %v", c.id, c.isFenced, call, err)
	h.must(context.Cause(h.ctx))
	switch {
	case err == nil:
		return true
	case !c.mayBeFenced && !h.mayFail(c.open, err):
		h.fail("%s of %s has failed without a reason: %v", call, c.id, err)
	case c.open != nil:
		h.abort(c)
	default:
		_ = c.producer.Close(h.ctx) // It may repeat the error.
		h.clients = slices.DeleteFunc(h.clients, func(other *client) bool { return other == c })
		if !c.isFenced {
			h.start(c.id)
		}
	}
	return false
}

// mayFail reports whether a transaction, which may be nil, has a reason for an error.
func (h *txnHistory) mayFail(t *transaction, err error) bool {
	if t == nil {
		return false
	}
	wrong, isConflict := errors.AsType[*oncelog.UnexpectedEndError](err)
	return t.mayFail || isConflict && slices.ContainsFunc(t.records, func(r txnRecord) bool {
		return r.expected == wrong.Expected && r.expected != h.log(r.TopicPartition).Frontiers().LogEnd
	})
}

// disturb makes something stale that the producers or the coordinator have looked up.
func (h *txnHistory) disturb(c *client) {
	switch h.rng.IntN(8) {
	case 0:
		h.start(c.id)
	case 1:
		h.pass(pastTimeout)
	case 2:
		h.pass(pastExpiry)
	case 3:
		h.reopen(statePartition)
	case 4, 5:
		h.reopen(pick(h.history, txnPartitions...))
	default:
		h.recreate()
	}
}

func (h *txnHistory) recreate() {
	name := pick(h.history, topicNames...)
	h.tracef("%s is deleted and created again", name)
	h.must(h.store.DeleteTopic(h.ctx, name))
	h.must(h.create(name))
	for _, t := range h.transactions() {
		t.mayFail = t.mayFail || slices.ContainsFunc(t.records, func(r txnRecord) bool { return r.Topic == name })
	}
}

// pass lets more time pass than a transaction may take.
func (h *txnHistory) pass(d time.Duration) {
	h.tracef("%v pass", d)
	for range d / time.Minute { // A longer step would be a gap of the clock.
		h.wall = h.wall.Add(time.Minute)
		h.store.Work(h.ctx)
	}
	for _, t := range h.transactions() {
		t.mayFail = true
		t.isAborted = t.isAborted || t.isKnown
	}
}

// forgetOwners notes that the first client to return may get its id, even if it was replaced.
func (h *txnHistory) forgetOwners() {
	for _, c := range h.clients {
		if len(h.clientsOf(c.id)) > 1 {
			c.isFenced = false
			c.mayBeFenced = true
		}
	}
}

// reopen makes a partition lose what it has not synced, if there is any, and opens it again.
func (h *txnHistory) reopen(tp oncelog.TopicPartition) {
	h.dropAtSync()
	err := h.log(tp).Sync(h.ctx)
	h.disk.SetPlan(faultfs.Plan{})
	h.tracef("sync %s: %v", tp, err)
	if err == nil {
		return
	}
	h.must(h.store.Reopen(h.ctx, tp))
	if h.options.Durability == oncelog.DurabilityOS { // A lost marker or epoch makes the coordinator fence producers.
		for _, c := range h.clients {
			c.mayBeFenced = true
		}
		if tp == statePartition {
			h.forgetOwners()
		}
	}
	for _, t := range h.transactions() {
		t.mayFail = t.mayFail || t.has(tp) || tp == statePartition
	}
}

func (t *transaction) has(tp oncelog.TopicPartition) bool {
	return slices.ContainsFunc(t.records, func(r txnRecord) bool { return r.TopicPartition == tp })
}

// addStray adds a partition to a transaction, in which an earlier one of its producer has got no marker. No commit may
// show that record.
func (h *txnHistory) addStray(c *client) {
	d, err := h.store.Transactions().Describe(h.ctx, c.id)
	if err != nil || d.State != txn.Ongoing || d.Producer.Epoch == 0 {
		return
	}
	l := h.log(strayPartition)
	earlier := batch.Producer{ID: d.Producer.ID, Epoch: d.Producer.Epoch - 1}
	guard, _, err := l.Guard(earlier, 0, true)
	h.must(err)
	if guard == 0 { // The partition has the record already, or the marker.
		return
	}
	h.tracef("%s gets a stray record", c.id)
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: earlier, LeaderEpoch: batch.None, Transactional: true})
	w.Add(h.wall.UnixMilli(), []byte("stray"), nil)
	b, err := w.Finish()
	h.must(err)
	_, err = l.Append(h.ctx, b, log.AppendOptions{Guard: guard})
	h.must(err)
	h.must(h.store.Transactions().Enlist(h.ctx, c.id, d.Producer, []oncelog.TopicPartition{strayPartition}))
}

// checkOngoing checks that no partition has more ongoing transactions than can still end there.
func (h *txnHistory) checkOngoing() {
	h.must(context.Cause(h.ctx))
	for _, tp := range txnPartitions {
		live := slices.DeleteFunc(h.transactions(), func(t *transaction) bool { return t.isAborted || !t.has(tp) })
		if ongoing := h.log(tp).Ongoing(); len(ongoing) > len(live) {
			h.fail("a transaction hangs in %s: it has %+v, and %d are open", tp, ongoing, len(live))
		}
	}
}

// checkRecords checks that a store shows the committed records, and no others.
func (h *txnHistory) checkRecords(s *oncelog.Store) {
	found := map[string]place{}
	for _, name := range slices.Sorted(maps.Keys(h.topics)) {
		of, err := read(s, name)
		h.must(err)
		maps.Copy(found, of)
	}
	for _, r := range h.committed {
		at, there := found[r.key]
		delete(found, r.key)
		switch {
		case !there && r.topic == h.topics[r.Topic]:
			h.fail("%s was committed, and is not visible", r.key)
		case there && (at.partition != r.Index || r.expected >= 0 && at.offset != r.expected):
			h.fail("%+v is at %+v", r, at)
		}
	}
	if len(found) > 0 {
		h.fail("these records are visible without a commit: %v", found)
	}
}
