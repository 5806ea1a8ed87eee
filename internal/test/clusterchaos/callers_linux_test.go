package clusterchaos

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
)

const (
	group   = "calls"
	callMax = 1500 * time.Millisecond // shorter than a pause, so that a node wakes up to new requests
)

// history has the calls of all callers.
type history struct {
	begin time.Time
	file  *os.File // gets each call at once, so that a run that panics or is killed leaves them
	fail  func(error)

	mu      sync.Mutex
	calls   []call
	value   int64           // the last that was used
	ends    map[int32]int64 // the greatest that any caller has learned
	written time.Duration   // when the newest acknowledged write began
}

func (h *history) now() time.Duration { return time.Since(h.begin) }

func (h *history) wroteSince(t time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.written > t
}

func (h *history) next(v verb, index int32) request {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.value++
	return request{v, index, h.value, h.ends[index]}
}

func (h *history) add(c call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, c)
	if _, err := fmt.Fprintln(h.file, c.line()); err != nil {
		h.fail(err)
	}
	switch {
	case c.Outcome == done && c.Verb.appends():
		h.ends[c.Partition], h.written = max(h.ends[c.Partition], c.Offset+1), max(h.written, c.Begin)
	case c.Outcome == conflict, c.Outcome == done && c.Verb == verbEnd:
		h.ends[c.Partition] = max(h.ends[c.Partition], c.Offset)
	}
}

// caller sends requests to one node, whatever its role is.
type caller struct {
	id, node int
	address  string
	verbs    []verb
	ask      asker
}

// asker sends a request. After an error the connection is of no use.
type asker func(net.Conn, request) (answer, error)

func (c *caller) run(ctx context.Context, h *history, random *rand.Rand) {
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		conn, err := net.DialTimeout("tcp", c.address, callMax)
		if err != nil {
			continue
		}
		for err == nil && ctx.Err() == nil {
			one := call{Caller: c.id, Node: c.node, request: h.next(c.verbs[random.IntN(len(c.verbs))], random.Int32N(int32(topics[callsTopic])))}
			one.Begin = h.now()
			if err = conn.SetDeadline(time.Now().Add(callMax)); err == nil {
				one.answer, err = c.ask(conn, one.request)
			}
			if one.End = h.now(); err != nil {
				one.answer = answer{Outcome: unknown, Error: err.Error()}
			}
			h.add(one)
			time.Sleep(time.Duration(random.IntN(40)) * time.Millisecond)
		}
		_ = conn.Close() // the outcome is unknown in any case
	}
}

// batchOf returns the batch of a call. One in twenty has a key that gives it any size up to the limit.
func batchOf(value int64) ([]byte, error) {
	var key []byte
	if random := rand.New(rand.NewPCG(uint64(value), 0)); random.IntN(20) == 0 {
		key = bytes.Repeat([]byte{'k'}, random.IntN(1<<20-100)>>random.IntN(3))
	}
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(time.Now().UnixMilli(), key, strconv.AppendInt(nil, value, 10))
	return b.Finish()
}

// askBroker sends a request in Kafka's protocol, without a client that would repeat or redirect it.
func (r *run) askBroker(conn net.Conn, q request) (answer, error) {
	req, err := kafkaRequest(q)
	if err != nil {
		return answer{}, err
	}
	resp, err := exchange(conn, req)
	if err != nil {
		return answer{}, err
	}
	var code int16
	var offset int64
	switch resp := resp.(type) {
	case *kmsg.ProduceResponse:
		code, offset = resp.Topics[0].Partitions[0].ErrorCode, resp.Topics[0].Partitions[0].BaseOffset
	case *kmsg.ListOffsetsResponse:
		code, offset = resp.Topics[0].Partitions[0].ErrorCode, resp.Topics[0].Partitions[0].Offset
	case *kmsg.OffsetCommitResponse:
		code = resp.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetFetchResponse:
		if code = resp.ErrorCode; code == 0 {
			code, offset = resp.Topics[0].Partitions[0].ErrorCode, resp.Topics[0].Partitions[0].Offset
		}
	}
	switch err = kerr.ErrorForCode(code); err {
	case nil:
		return answer{Outcome: done, Offset: offset}, nil
	case kerr.NotLeaderForPartition, kerr.LeaderNotAvailable, kerr.CoordinatorLoadInProgress:
		return answer{Outcome: refused, Error: kerr.TypedErrorForCode(code).Message}, nil
	case kerr.RequestTimedOut, kerr.NotCoordinator, kerr.CoordinatorNotAvailable:
	default:
		r.fail(fmt.Errorf("%s answers %+v with a code that no fail-over may cause: %w", conn.RemoteAddr(), q, err))
	}
	return answer{Outcome: unknown, Error: kerr.TypedErrorForCode(code).Message}, nil
}

func kafkaRequest(q request) (kmsg.Request, error) {
	switch q.Verb {
	case verbAppend:
		records, err := batchOf(q.Value)
		return &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: callsTopic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: q.Partition, Records: records}}},
		}}, err
	case verbEnd:
		return &kmsg.ListOffsetsRequest{Version: 5, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: callsTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: q.Partition, CurrentLeaderEpoch: -1, Timestamp: -1}}},
		}}, nil
	case verbCommit:
		return &kmsg.OffsetCommitRequest{Version: 7, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: callsTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: q.Partition, Offset: q.Value, LeaderEpoch: -1}}},
		}}, nil
	}
	return &kmsg.OffsetFetchRequest{Version: 5, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: callsTopic, Partitions: []int32{q.Partition}}}}, nil
}

func exchange(conn net.Conn, req kmsg.Request) (kmsg.Response, error) {
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 0)); err != nil {
		return nil, err
	}
	var header [8]byte // size and correlation id
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(conn, int64(binary.BigEndian.Uint32(header[:]))-4))
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	if resp.IsFlexible() && len(body) > 0 {
		body = body[1:] // the header has no tags
	}
	return resp, resp.ReadFrom(body)
}
