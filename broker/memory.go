package broker

import (
	"errors"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/broker/internal/weight"
)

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

// Times of reclaim.
const (
	reclaimPause = 250 * time.Millisecond // between two rounds
	patientMax   = 5 * time.Second        // a client that transfers nothing for longer has stalled
	// slowFactor times the patience is how long the transfer of one message may take.
	slowFactor = 12
)

// reclaim frees the memory that does not come back by itself, until the broker stops. It ends idle
// fetch sessions, and while requests wait, it closes the connections that have stalled.
// These have usually moved to the spool, and then stay unless it is full.
func (b *Broker) reclaim() {
	for b.stopping.Err() == nil {
		b.reclaimOnce(time.Now(), b.account.Waited())
		sleep(b.stopping, reclaimPause)
	}
}

// reclaimOnce is a round of reclaim, in which the longest wait for memory has lasted waited.
func (b *Broker) reclaimOnce(now time.Time, waited time.Duration) {
	b.sessions.Expire(now.Add(-fetchsession.IdleMax))
	patient := time.Duration(b.patient.Load())
	if waited < max(patient/5, reclaimPause) {
		return
	}
	spoolFull := now.UnixNano()-b.spoolFailedAt.Load() < int64(2*spoolPause)
	var all []*conn
	b.eachConn(func(c *conn) { all = append(all, c) })
	for _, c := range all {
		sends := c.sending.stalled(now, patient) && (spoolFull || !c.out.spooling.Load())
		receives := c.receiving.stalled(now, patient) && (spoolFull || !c.spoolsRequest.Load())
		if (sends || receives) && c.ctx.Err() == nil {
			c.logClosed(errStalled)
			c.hangUp()
		}
	}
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
