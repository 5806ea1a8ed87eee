package producersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

const (
	onceShare  = 8 // one seed in this many calls SendOnce
	onceIDs    = 12
	stepsMax   = 2               // of the clock in a history
	onceWindow = 5 * time.Minute // the default
)

// onceHistory is a history of SendOnce, over several lives of a store.
type onceHistory struct {
	*history
	weak *oncelog.Producer // It has the durability of the topics. The other producer has DurabilityFsync.

	elapsed time.Duration // the true time
	wall    time.Time
	steps   int

	unawaited []answer // of SendOnceAsync, in this life of the store
	awaited   []answer // whose Wait has succeeded, in this life
	calls     []*call
	confirmed map[request]*call // the last original that was confirmed at DurabilityFsync
}

// request is what SendOnce stores once. A topic that is created again has new requests.
type request struct {
	topic *topic
	id    string
}

// call is a call of SendOnce. The value of its record is its index.
type call struct {
	request
	at       time.Duration
	producer *oncelog.Producer
	nth      int
	isLost   bool  // its Ack has said so
	place    place // of its record, once that is confirmed
}

func (h *onceHistory) play() {
	h.confirmed = map[request]*call{}
	h.wall = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	h.options.Now = func() time.Time { return h.wall }
	h.open()
	defer func() { _ = h.store.Close(context.Background()) }() // It may have failed.
	h.weak = h.newProducer(oncelog.ProducerOptions{})
	for range 20 + h.rng.IntN(60) {
		switch choice := h.rng.IntN(40); {
		case choice < 12:
			h.check(h.sendOnce(context.Background()))
		case choice < 16:
			h.sendAsync()
		case choice < 20:
			h.check(h.await(context.Background()))
		case choice < 22:
			for _, a := range h.awaited {
				h.checkRecord(a)
			}
		case choice < 25:
			h.pass(pick(h.history, time.Second, 50*time.Second, 3*time.Minute))
		case choice < 27:
			h.copyHeaders()
		case choice < 28:
			h.step()
		case choice < 30:
			h.interrupt()
		case choice < 31:
			h.restart(h.image())
		case !h.calm:
			h.disturb()
		}
	}
	if h.heal() {
		h.pass(time.Second) // The store finds that its disk has space again.
		for len(h.unawaited) > 0 {
			a := h.await(context.Background())
			if errors.Is(a.err, oncelog.ErrOutcomeUnknown) {
				h.fail("Wait has no final answer on a store that works: %v", a.err)
			}
			h.check(a)
		}
		if a := h.sendOnce(context.Background()); a.err != nil && a.call.topic != nil {
			h.fail("SendOnce fails on a store that works: %v", a.err)
		}
	}
	h.restart(h.image())
}

func (h *onceHistory) newProducer(o oncelog.ProducerOptions) *oncelog.Producer {
	o.Linger = time.Hour
	p, err := h.store.NewProducer(context.Background(), o)
	h.must(err)
	return p
}

// answer is the result of a call.
type answer struct {
	call     *call
	isFirm   bool // it promises that the record is on the disk
	ack      oncelog.Ack
	isRepeat bool
	isLate   bool // other steps have come between the call and its wait
	err      error
}

func (h *onceHistory) sendOnce(ctx context.Context) answer {
	return h.send(ctx, (*oncelog.Producer).SendOnce)
}

// sendAsync sends a few requests, and keeps most of their Acks for later.
func (h *onceHistory) sendAsync() {
	h.tracef("without waiting:")
	for range 1 + h.rng.IntN(5) {
		a := h.send(context.Background(), (*oncelog.Producer).SendOnceAsync)
		a.isLate = true
		if a.err != nil {
			h.check(a)
		} else if h.rng.IntN(4) > 0 {
			h.unawaited = append(h.unawaited, a)
		}
	}
}

// await waits for any Ack of SendOnceAsync. If there is none, it calls SendOnce.
func (h *onceHistory) await(ctx context.Context) answer {
	if len(h.unawaited) == 0 {
		return h.sendOnce(ctx)
	}
	i := h.rng.IntN(len(h.unawaited))
	a := h.unawaited[i]
	_, a.err = a.ack.Wait(ctx)
	h.tracef("wait for call %d: %v", a.call.nth, a.err)
	if !errors.Is(a.err, oncelog.ErrOutcomeUnknown) {
		h.unawaited = slices.Delete(h.unawaited, i, i+1)
		a.call.isLost = a.err != nil
	}
	return a
}

// checkRecord compares Ack.Record with the log. It reports whether the log still has the record.
func (h *onceHistory) checkRecord(a answer) (isThere bool) {
	ctx := context.Background()
	offset, err := a.ack.Wait(ctx)
	h.must(err)
	r, err := a.ack.Record(ctx)
	if a.call.topic != h.topics[a.call.topic.name] {
		if !errors.Is(err, oncelog.ErrUnknownPartition) {
			h.fail("Record of call %d returns %v, although its topic was deleted", a.call.nth, err)
		}
		return false
	}
	originals, unreadable := h.originals(a.call.topic.name)
	if unreadable != nil {
		return false
	}
	c := originals[place{a.ack.Partition().Index, offset}]
	isThere = c == a.call || (a.isRepeat && c != nil && c.request == a.call.request && c.nth < a.call.nth)
	switch {
	case isThere && err == nil && r.Offset == offset && string(r.Value) == strconv.Itoa(c.nth):
	case !a.isFirm && !isThere && errors.Is(err, oncelog.ErrTruncated):
	default:
		h.fail("Record of call %d returns %+v and %v, where the log has %+v", a.call.nth, r, err, c)
	}
	return isThere
}

// onceCall is SendOnce or SendOnceAsync.
type onceCall func(*oncelog.Producer, context.Context, string, string, oncelog.Message) (oncelog.Ack, bool, error)

func (h *onceHistory) send(ctx context.Context, send onceCall) answer {
	name := pick(h.history, "a", "a", "a", "b")
	c := &call{request: request{h.topics[name], "id-" + strconv.Itoa(h.rng.IntN(onceIDs))}, at: h.elapsed, nth: len(h.calls)}
	value := []byte(strconv.Itoa(len(h.calls)))
	h.calls = append(h.calls, c)
	p := pick(h.history, h.producer, h.weak)
	c.producer = p
	a := answer{call: c, isFirm: p == h.producer || h.options.Durability == oncelog.DurabilityFsync}
	a.ack, a.isRepeat, a.err = send(p, ctx, name, c.id, oncelog.Message{Key: value, Value: value}) // A repeat has another key.
	h.tracef("call %s sends %s to %s, firm %t: %v, repeat %t, %v", value, c.id, name, a.isFirm, a.ack.Partition(), a.isRepeat, a.err)
	return a
}

// check compares an answer with the log and with the earlier answers.
func (h *onceHistory) check(a answer) {
	if errors.Is(a.err, oncelog.ErrOutcomeUnknown) {
		h.counts.Unknown++
	}
	if a.err != nil {
		if h.calm && !errors.Is(a.err, context.Canceled) {
			h.fail("SendOnce has failed without a reason: %v", a.err)
		}
		return
	}
	h.awaited = append(h.awaited, a)
	if !h.checkRecord(a) && a.isLate { // The record was stored, and has gone for a reason that checkRecord allows.
		return
	}
	offset, err := a.ack.Wait(context.Background())
	h.must(err)
	at := place{a.ack.Partition().Index, offset}
	first := h.confirmed[a.call.request]
	isLatest := first == nil || first.nth <= a.call.nth
	if first != nil && isLatest && a.call.at-first.at < onceWindow && first.place != at {
		h.fail("%s is at %v, but was confirmed at %v only %v ago", a.call.id, at, first.place, h.elapsed-first.at)
	}
	originals, err := h.originals(a.call.topic.name)
	if err != nil { // A partition has failed.
		return
	}
	original := originals[at]
	switch {
	case original == nil || original.request != a.call.request:
		h.fail("%s was confirmed at %v, where the log has no original with that id", a.call.id, at)
	case a.isRepeat == (original == a.call):
		h.fail("isRepeat is %t for %s", a.isRepeat, a.call.id)
	case a.isRepeat:
		h.counts.Repeats++
	default:
		h.counts.Stored++
	}
	if a.isFirm && isLatest {
		original.place = at
		h.confirmed[original.request] = original
	}
}

// scan calls do for all records of a topic.
func (h *onceHistory) scan(name string, do func(*oncelog.Record)) error {
	r, err := h.store.NewReader(oncelog.ReaderOptions{Topic: name, Isolation: oncelog.ReadUncommitted})
	if err != nil {
		return err
	}
	defer r.Close()
	return r.Scan(context.Background(), func(record *oncelog.Record) error {
		do(record)
		return nil
	})
}

// originals returns the calls whose records a topic has. It fails the history if a request is stored twice.
func (h *onceHistory) originals(name string) (map[place]*call, error) {
	found := map[place]*call{}
	err := h.scan(name, func(r *oncelog.Record) {
		if n, err := strconv.Atoi(string(r.Value)); err == nil { // Copies have no value.
			found[place{r.Index, r.Offset}] = h.calls[n]
		}
	})
	for at, c := range found {
		if c.isLost {
			h.fail("call %d is stored at %v, although its Ack has reported a loss", c.nth, at)
		}
		for otherAt, other := range found {
			isBefore := at.partition == otherAt.partition && at.offset < otherAt.offset
			if isBefore && c.producer == other.producer && c.nth > other.nth {
				h.fail("call %d has overtaken call %d", c.nth, other.nth)
			}
			if at != otherAt && c.id == other.id && (c.at-other.at).Abs() < onceWindow {
				h.fail("%s is stored twice in %s, at %v and %v", c.id, name, at, otherAt)
			}
		}
	}
	return found, err
}

// pass lets time pass in a running store.
func (h *onceHistory) pass(d time.Duration) {
	h.tracef("%v pass", d)
	for ; d > 0; d -= time.Minute {
		h.elapsed += min(d, time.Minute)
		h.wall = h.wall.Add(min(d, time.Minute))
		h.store.Work(context.Background())
	}
}

// step changes the wall clock.
func (h *onceHistory) step() {
	if h.steps == stepsMax {
		return
	}
	h.steps++
	h.wall = pick(h.history, h.wall.Add(24*time.Hour), h.wall.Add(-time.Hour), time.Unix(7200, 0))
	h.tracef("the clock steps to %v", h.wall)
	h.heal() // The store must be able to write down the step.
}

// copyHeaders copies the headers and the timestamp of a record to the other topic, as a pipeline does. In a transaction,
// it copies them to the record's own topic, and leaves the transaction ongoing until its timeout.
func (h *onceHistory) copyHeaders() {
	ctx := context.Background()
	from := h.rng.IntN(len(topicNames))
	var m oncelog.Message
	err := h.scan(topicNames[from], func(r *oncelog.Record) {
		m = oncelog.Message{Key: []byte(string(r.Key)), Headers: r.Headers.Append(nil), Timestamp: time.UnixMilli(r.Timestamp)}
	})
	if err != nil || m.Key == nil {
		return
	}
	if h.rng.IntN(2) == 0 {
		_, err = h.weak.SendAndWait(ctx, topicNames[1-from], m)
		h.tracef("copy from %s: %v", topicNames[from], err)
		return
	}
	id := fmt.Sprint("copier-", len(h.trace)) // A known id would wait for its transaction in a failed partition.
	p, err := h.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id, Linger: time.Hour})
	var tx *oncelog.Txn
	if err == nil {
		tx, err = p.Begin(ctx)
	}
	if err == nil {
		_, err = tx.Send(ctx, topicNames[from], m)
	}
	if err == nil {
		err = p.Flush(ctx)
	}
	h.tracef("copy within %s in a transaction: %v", topicNames[from], err)
}

// interrupt cancels a call, or crashes the store, at one of the call's next operations on the disk.
func (h *onceHistory) interrupt() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	left, crashes := h.rng.IntN(3), h.rng.IntN(3) > 0
	var image *oncelog.MemFS
	h.disk.SetPlan(faultfs.Plan{Hook: func(faultfs.Op) error {
		left--
		switch {
		case left != -1:
		case crashes:
			image = h.image()
		default:
			cancel()
		}
		return nil
	}})
	a := pick(h.history, h.sendOnce, h.await)(ctx)
	h.disk.SetPlan(faultfs.Plan{})
	if image != nil {
		a.call.isLost = false // That answer came after the crash.
		h.restart(image)
	} else {
		h.check(a)
	}
}

// image returns the disk after a kill or a power loss.
func (h *onceHistory) image() *oncelog.MemFS {
	h.counts.Crashes++
	if h.rng.IntN(3) == 0 {
		h.tracef("kill")
		return h.mem.KillClone()
	}
	keep := pick(h.history, 0, 0.2, 0.5, 0.8)
	h.tracef("power loss, which keeps %v of the unsynced pages", keep)
	return h.mem.CrashClone(oncelog.CrashOptions{Rand: rand.New(rand.NewPCG(h.rng.Uint64(), 0)), KeepUnsynced: keep, Tear: true})
}

// restart opens a new store on an image, and checks that it has the confirmed records.
func (h *onceHistory) restart(image *oncelog.MemFS) {
	_ = h.store.Close(context.Background()) // It has crashed.
	down := pick(h.history, 0, 0, 20*time.Second, 2*time.Minute)
	h.elapsed += down
	h.wall = h.wall.Add(down)
	h.mem = image
	h.disk = faultfs.New(image, faultfs.Plan{})
	h.options.FS = h.disk
	store, err := oncelog.Open("data", h.options)
	h.must(err)
	h.store = store
	h.unawaited = nil
	h.awaited = nil
	h.producer = h.newProducer(oncelog.ProducerOptions{Durability: oncelog.DurabilityFsync})
	h.weak = h.newProducer(oncelog.ProducerOptions{})
	for _, name := range topicNames {
		if h.topics[name] == nil {
			continue
		}
		originals, err := h.originals(name)
		h.must(err)
		for r, c := range h.confirmed {
			if r.topic == h.topics[name] && originals[c.place] != c {
				h.fail("%s was confirmed at %v of %s, and is not there", c.id, c.place, name)
			}
		}
	}
}
