package broker

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"runtime/metrics"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/weight"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// budget is the memory of one request, in bytes.
type budget struct {
	ctx       context.Context // of the request; it ends a wait for memory
	account   *memory.Account
	claim     memory.Claim
	weightMax int          // see Options.weightMax
	charged   *atomic.Bool // of the connection; it is set when the request takes memory of the account

	fields  int   // charged for the elements of the request, and their usual answers
	built   int   // of the parts of the response that were passed to affords
	paid    int   // charged for the response in addition to fields
	refused error // why affords has failed

	paused  int          // what claim held before call.pause; 0: the request has not paused
	waiting memory.Claim // what it keeps meanwhile
}

// Take charges bytes to the request, and waits for them if necessary. The caller holds no lock. It
// fails only if the connection has ended. It implements batch.Budget.
func (b *budget) Take(bytes int) error {
	err := b.reserve(bytes)
	if err == nil {
		collectFor(bytes)
	}
	return err
}

// takeWithin is Take with a limit on the wait, after which it returns context.DeadlineExceeded.
func (b *budget) takeWithin(bytes int, limit time.Duration) error {
	if !b.tryTake(bytes) {
		ctx, cancel := context.WithTimeout(b.ctx, limit)
		defer cancel()
		if err := b.claim.Take(ctx, bytes); err != nil {
			return err
		}
		b.charged.Store(true)
	}
	collectFor(bytes)
	return nil
}

// reserve is Take for an upper bound that is rarely allocated, so it collects no garbage to make room.
func (b *budget) reserve(bytes int) error {
	if b.tryTake(bytes) {
		return nil
	}
	err := b.claim.Take(b.ctx, bytes)
	b.charged.Store(true)
	return err
}

// tryTake charges bytes to the request if that needs no wait, and reports whether it did.
func (b *budget) tryTake(bytes int) bool {
	taken := b.claim.TryTake(bytes)
	if b.claim.Charged() {
		b.charged.Store(true)
	}
	return taken
}

// releaseTo gives back what was charged since the request held so many bytes.
func (b *budget) releaseTo(held int) { b.claim.Release(b.claim.Held() - held) }

// affords charges a part of the response, given by a pointer. A handler calls it for each element of
// a request whose answer can be much larger than the element, because a request can repeat it. If
// the result is false, the handler returns at once, and the request is refused.
func (b *budget) affords(part any) bool {
	if b.built += weight.Of(part); b.refused == nil && b.built > b.weightMax {
		b.refused = b.tooHeavy()
	}
	if b.refused == nil {
		b.refused = b.payResponse(b.built)
	}
	return b.refused == nil
}

// payResponse raises what is charged for the response to so many bytes.
func (b *budget) payResponse(bytes int) error {
	if bytes <= b.paid {
		return nil
	}
	if err := b.Take(bytes - b.paid); err != nil {
		return err
	}
	b.paid = bytes
	return nil
}

func (b *budget) tooHeavy() error {
	return fmt.Errorf("%w: more than %d MiB; name fewer topics, partitions or groups in one request, "+
		"or raise queued.max.request.bytes", errTooHeavy, b.weightMax>>20)
}

// Limits of the memory of a request, in bytes.
const (
	// freeBytes are not charged to the account, so that small requests such as heartbeats never wait.
	// That holds for freeRequests requests of a connection at a time.
	freeBytes    = 16 << 10
	freeRequests = 5
	// The range of weightMax.
	weightLeast = 64 << 20
	weightMost  = 1 << 30
)

// weightMax limits the memory for the elements of one request, and that for the elements of its
// response. It bounds how far a request can overdraw the account.
func (o *Options) weightMax() int { return min(max(o.MemoryMax/2, weightLeast), weightMost) }

// errTooHeavy is the reason to refuse a request that exceeds weightMax.
var errTooHeavy = errors.New("broker: a request takes too much memory")

// refuseHeavy answers a request that exceeds weightMax with a code for the whole request. If the
// version of the response has no such code, it returns the reason, which closes the connection.
func (q *request) refuseHeavy(reason error) error {
	resp := kmsg.ResponseForKey(q.header.key)
	resp.SetVersion(q.call.version)
	fields, plain := reflect.ValueOf(resp).Elem(), resp.AppendTo(nil)
	if code := fields.FieldByName("ErrorCode"); code.IsValid() {
		code.SetInt(int64(errorcode.InvalidRequest))
	}
	if slices.Equal(plain, resp.AppendTo(nil)) {
		return reason
	}
	if text := fields.FieldByName("ErrorMessage"); text.Kind() == reflect.Pointer {
		text.Set(reflect.ValueOf(message(reason)))
	}
	q.conn.broker.refusedLog.Warn(q.conn.net.RemoteAddr(), reason, "api", kmsg.NameForKey(q.header.key))
	q.api, q.began, q.reply = q.conn.broker.apis[q.header.key], time.Now(), ready(resp)
	return nil
}

// payWhole charges a complete response and the buffer for its encoding. It returns the weight of the response.
func (q *request) payWhole(resp kmsg.Response) (size int, err error) {
	size = weight.Of(resp)
	q.api.expected.learn(size)
	return size, q.call.memory.payResponse(2*size + size/4)
}

// expectation is the weight of the recent large responses of an API. A request is charged that much
// before its handler runs, because a response that lists what the broker has is built in one piece.
type expectation struct{ bytes atomic.Int64 }

func (e *expectation) get() int { return int(e.bytes.Load()) }

// learn takes the weight of a response into account. Concurrent calls may overwrite each other.
func (e *expectation) learn(bytes int) {
	old := e.get()
	next := max(bytes, old-old/8)
	if next <= freeBytes {
		next = 0
	}
	if next != old {
		e.bytes.Store(int64(next))
	}
}

// collectLeast is the size below which collectFor does not even look at the heap.
const collectLeast = 4 << 20

// collectFor collects garbage if an allocation of so many bytes would exceed Go's memory limit. The runtime itself
// allocates first and collects afterwards, so two large requests in a row would take the memory of both.
//
// It acts only for an eighth of the limit or more. The runtime copes with less, and the cost of a collection stays in
// proportion to the request.
func collectFor(bytes int) {
	if bytes < collectLeast {
		return
	}
	samples := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	for range 2 { // a sync.Pool keeps its buffers through one collection
		metrics.Read(samples)
		limit, used := samples[0].Value.Uint64(), samples[1].Value.Uint64()-samples[2].Value.Uint64()-samples[3].Value.Uint64()
		if uint64(bytes) < limit/8 || used+uint64(bytes) <= limit {
			return
		}
		runtime.GC()
	}
}

// A request is charged for its whole response in advance, but most fetches of idle consumers only wait. So such a
// request pauses: it drops what it can build again, and gives its charge back. The rest is charged to an account of
// its own, together with the sessions and with the watchlists between two fetches, so that idle consumers never delay
// other requests.
//
// If that account is full, the request is answered at once. Its client would then ask all the time, so the connection
// rests after the response. The next request stays in the kernel meanwhile.

// restMax is the longest rest of a connection. It is the default wait of Kafka's consumers.
const restMax = 500 * time.Millisecond

var errWaitsMemory = errors.New("waiting fetches use all the memory that they may, so this one is answered early; " +
	"raise the memory limit or queued.max.request.bytes")

// pause reports whether a request that keeps so many bytes may wait. If so, it gives the request's charge back, and
// the caller must call resume after the wait. waitMillis is how long the client has asked to wait.
func (c *call) pause(bytes int, waitMillis int32) bool {
	b := &c.memory
	if !b.claim.Charged() {
		return true
	}
	b.waiting = c.waitMemory.Claim(0)
	if !b.waiting.TryTake(bytes) {
		c.refusedLog.Warn(c.client.socket.RemoteAddr(), errWaitsMemory)
		c.rest = min(milliseconds(waitMillis), restMax)
		return false
	}
	b.paused = b.claim.Held()
	b.claim.Close()
	return true
}

// resume charges a request again after pause, and waits for the memory if necessary.
func (c *call) resume() {
	b := &c.memory
	if b.paused == 0 {
		return
	}
	b.claim.Renew()
	_ = b.reserve(b.paused) // if it fails, the connection has ended
	b.paused = 0
	b.waiting.Close()
}

// rest sends what is left of the responses, and then delays the next request.
func (c *conn) rest(r *role, d time.Duration) {
	c.closeAfter(c.finishWriting())
	ctx, cancel := r.untilStop(c.ctx)
	defer cancel()
	_ = wait.Sleep(ctx, d)
}

// Times of reclaim.
const (
	reclaimPause = 250 * time.Millisecond // between two rounds
	patientMax   = 5 * time.Second        // a client that transfers nothing for longer has stalled
	// slowFactor times the patience is how long the transfer of one message may take.
	slowFactor = 12
)

// reclaim frees the memory that does not come back by itself, until the broker stops. It ends idle
// fetch sessions and watchlists, and while requests wait, it closes the connections that have stalled.
// These have usually moved to the spool, and then stay unless it is full.
func (b *Broker) reclaim() {
	for b.stopping.Err() == nil {
		b.reclaimOnce(time.Now(), b.account.Waited())
		_ = wait.Sleep(b.stopping, reclaimPause)
	}
}

// reclaimOnce is a round of reclaim, in which the longest wait for memory has lasted waited.
func (b *Broker) reclaimOnce(now time.Time, waited time.Duration) {
	b.sessions.Expire(now.Add(-fetchsession.IdleMax))
	b.expireWatchlists(now)
	patient := time.Duration(b.patient.Load())
	if waited < max(patient/5, reclaimPause) {
		return
	}
	spoolFull := now.UnixNano()-b.spoolFailedAt.Load() < int64(2*spoolPause)
	for _, c := range b.allConns() {
		sends := c.sending.stalled(now, patient) && (spoolFull || !c.out.spooling.Load())
		receives := c.receiving.stalled(now, patient) && (spoolFull || !c.spoolsRequest.Load())
		if (sends || receives) && c.ctx.Err() == nil {
			c.logClosed(errStalled)
			c.hangUp()
		}
	}
}

// expireWatchlists empties the watchlists that are not in use any more. They only save work, so they give way to the
// fetches that wait as soon as half of their memory is taken.
func (b *Broker) expireWatchlists(now time.Time) {
	used, unusedMax := b.waitMemory.Used(), fetchsession.IdleMax
	if used == 0 {
		return
	}
	if used > b.waitMemory.Max()/2 {
		unusedMax = reclaimPause
	}
	for _, c := range b.allConns() {
		c.watched.Expire(now.Add(-unusedMax))
	}
}

func (b *Broker) allConns() (all []*conn) {
	b.eachConn(func(c *conn) { all = append(all, c) })
	return all
}

var errStalled = errors.New("broker: the client holds memory that others wait for, and sends or receives too slowly")

// transfer is the progress of a message on its way from or to a client, in ns since 1970.
type transfer struct {
	began atomic.Int64 // 0: there is none, or it holds no memory, or the broker makes it wait
	last  atomic.Int64 // when its last part began
}

// step records that a part begins.
func (t *transfer) step(now time.Time) {
	t.last.Store(now.UnixNano())
	t.began.CompareAndSwap(0, now.UnixNano())
}

func (t *transfer) end() { t.began.Store(0) }

// age returns for how long the message has been on its way.
func (t *transfer) age(now time.Time) time.Duration {
	began := t.began.Load()
	if began == 0 {
		return 0
	}
	return time.Duration(now.UnixNano() - began)
}

// stalled reports whether the current part, or the whole message, takes too long.
func (t *transfer) stalled(now time.Time, patient time.Duration) bool {
	began := t.began.Load()
	return began != 0 && (now.UnixNano()-t.last.Load() > int64(patient) || now.UnixNano()-began > slowFactor*int64(patient))
}
