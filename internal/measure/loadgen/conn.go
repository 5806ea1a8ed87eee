package loadgen

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
)

// Conn is a connection that costs as little as a client can: it sends requests that were built
// before, and looks only at the headers of what it fetches. It does not follow a change of leader.
// Only Close is safe for concurrent use.
type Conn struct {
	// Tally counts the requests of Produce and Consume, with the bytes of their batches. It may be nil.
	Tally *Tally
	// Rack is the rack that Consume names. A follower serves only the consumers of its own rack.
	Rack string
	// Until makes Consume return after the first fetch that ends later. The zero value sets no limit.
	Until time.Time
	// Foreign lets Consume read the records of other producers. Their offsets can have gaps, and a
	// partition can start within a batch.
	Foreign bool

	conn    net.Conn
	in      *bufio.Reader
	body    []byte        // of the last response
	timeout time.Duration // of each request; 0: the connection has one deadline
	stop    func() bool
}

// The client id and the limits of a Conn.
const (
	ClientID       = "oncelog-bench"
	FetchVersion   = 11 // the last without tagged fields, as is produceVersion
	InFlight       = 5  // requests of a connection, as with Kafka's clients
	produceVersion = 8
	responseMax    = 64 << 20        // bytes
	brokerWait     = 3 * time.Minute // how long a request lets the broker wait for replicas
)

// Dial connects without TLS and credentials. Waits end with ctx, or when the lifetime is over.
func Dial(ctx context.Context, address string, lifetime time.Duration) (*Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return newConn(ctx, conn), conn.SetDeadline(time.Now().Add(lifetime))
}

func newConn(ctx context.Context, conn net.Conn) *Conn {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // the call that waits reports it
	return &Conn{conn: conn, in: bufio.NewReader(conn), stop: stop}
}

// Close closes the connection.
func (c *Conn) Close() {
	c.stop()
	_ = c.conn.Close() // every answer that counts has arrived
}

// Send writes encoded requests.
func (c *Conn) Send(requests []byte) error {
	if err := c.renewDeadline(); err != nil {
		return err
	}
	_, err := c.conn.Write(requests)
	return err
}

func (c *Conn) renewDeadline() error {
	if c.timeout == 0 {
		return nil
	}
	return c.conn.SetDeadline(time.Now().Add(c.timeout))
}

// ask sends a request of a version without tagged fields, and decodes its response.
func (c *Conn) ask(response kmsg.Response, request kmsg.Request) error {
	if err := c.Send(Encode(request)); err != nil {
		return err
	}
	body, err := c.Receive()
	if err != nil {
		return err
	}
	return response.ReadFrom(body) // batches stay where they are
}

// Receive returns the next response without its header. It is valid until the next call.
func (c *Conn) Receive() ([]byte, error) {
	if err := c.renewDeadline(); err != nil {
		return nil, err
	}
	head, err := c.in.Peek(8) // length and correlation id
	if err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(head)) + 4
	if size < len(head) || size > responseMax {
		return nil, fmt.Errorf("a response of %d bytes", size)
	}
	c.body = slices.Grow(c.body[:0], size)[:size]
	_, err = io.ReadFull(c.in, c.body)
	return c.body[8:], err
}

// Encode returns a request as it is sent.
func Encode(r kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(ClientID)).AppendRequest(nil, r, 1)
}

// ProduceRequest returns a request with one batch and acks=all, as it is sent.
func ProduceRequest(topic string, partition int32, records []byte) []byte {
	return produceRequest(topic, []int32{partition}, records)
}

func produceRequest(topic string, partitions []int32, records []byte) []byte {
	r := kmsg.NewPtrProduceRequest()
	r.Version, r.Acks, r.TimeoutMillis = produceVersion, -1, int32(brokerWait.Milliseconds())
	r.Topics = []kmsg.ProduceRequestTopic{{Topic: topic}}
	for _, p := range partitions {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: records})
	}
	return Encode(r)
}

// Acknowledged waits for the response to a ProduceRequest, and returns its error.
func (c *Conn) Acknowledged(topic string) error {
	body, err := c.Receive()
	if err != nil {
		return err
	}
	code := 4 + 2 + len(topic) + 4 + 4 // behind the topics, the name, the partitions and the number
	if len(body) < code+2 {
		return fmt.Errorf("a response to Produce of %d bytes", len(body))
	}
	if partitions := binary.BigEndian.Uint32(body[code-8:]); partitions == 1 && binary.BigEndian.Uint16(body[code:]) == 0 {
		return nil
	}
	response := kmsg.ProduceResponse{Version: produceVersion}
	if err := response.ReadFrom(body); err != nil {
		return err
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) == 0 {
		return errors.New("a response to Produce without its partition")
	}
	for _, p := range response.Topics[0].Partitions {
		if p.ErrorCode != 0 {
			return brokerError(p.ErrorCode, p.ErrorMessage)
		}
	}
	return nil
}

// ThrottleMillis returns the throttle time of the response that Acknowledged has accepted last.
func (c *Conn) ThrottleMillis() int32 { return int32(binary.BigEndian.Uint32(c.body[len(c.body)-4:])) }

// Produce sends a batch again and again, at most so many times and until the time is over.
// It returns how many were acknowledged.
func (c *Conn) Produce(topic string, partition int32, records batch.Batch, most int, until time.Time) (done int, err error) {
	return c.Repeat(NewProduction(topic, []int32{partition}, records, most), until)
}

// Production is a request that is sent again and again.
type Production struct {
	topic          string
	requests       []byte // as many copies as can be in flight
	size, most     int    // of one request, and how often it is sent at most
	records, bytes int64  // of its batches
}

// NewProduction builds a request with the same batch for each partition, which is sent at most so many times.
func NewProduction(topic string, partitions []int32, records batch.Batch, most int) *Production {
	request, n := produceRequest(topic, partitions, records), int64(len(partitions))
	return &Production{
		topic: topic, requests: bytes.Repeat(request, min(most, InFlight)), size: len(request), most: most,
		records: n * int64(records.RecordCount()), bytes: n * int64(len(records)),
	}
}

// Repeat sends a request until the time is over or its limit is reached. It returns how many were acknowledged.
func (c *Conn) Repeat(p *Production, until time.Time) (done int, err error) {
	var sentAt [InFlight]time.Time
	for sent := 0; ; {
		now := time.Now()
		if n := min(InFlight-(sent-done), p.most-sent); n > 0 && (sent == 0 || now.Before(until)) {
			if err := c.Send(p.requests[:n*p.size]); err != nil {
				return done, err
			}
			for range n {
				sentAt[sent%InFlight] = now
				sent++
			}
		}
		if done == sent {
			return done, nil
		}
		for more := true; more; more = done < sent && c.in.Buffered() > 0 {
			if err := c.Acknowledged(p.topic); err != nil {
				return done, err
			}
			c.Tally.add(p.records, p.bytes, time.Since(sentAt[done%InFlight]))
			done++
		}
	}
}

// Consume fetches the partitions of a topic from offset 0 to their ends, with the limits that
// Kafka's consumer has by default. It returns the bytes of the batches.
func (c *Conn) Consume(topic string, ends []int64) (size int64, err error) {
	return c.ConsumeFrom(topic, make([]int64, len(ends)), ends)
}

// ConsumeFrom is Consume from the offsets in next. It advances them, so that a call after an error continues.
func (c *Conn) ConsumeFrom(topic string, next, ends []int64) (size int64, err error) {
	request := kmsg.NewPtrFetchRequest()
	request.Version, request.MaxBytes, request.MinBytes, request.MaxWaitMillis = FetchVersion, 50<<20, 1, 500
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic}}
	request.Rack = c.Rack
	progressed := time.Now()
	for {
		asked := request.Topics[0].Partitions[:0]
		for i, offset := range next {
			if offset < ends[i] {
				p := kmsg.NewFetchRequestTopicPartition()
				p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(i), offset, 1<<20
				asked = append(asked, p)
			}
		}
		if len(asked) == 0 {
			return size, nil
		}
		request.Topics[0].Partitions = asked
		began, records, before := time.Now(), int64(0), size
		fetched, err := c.fetch(request)
		latency := time.Since(began)
		if err != nil {
			return size, err
		}
		for i := range fetched {
			p := fetched[i].Partition
			if p < 0 || int(p) >= len(next) {
				return size, fmt.Errorf("a response with the unknown partition %d", p)
			}
			bytes, count, err := c.skipBatches(&fetched[i], &next[p])
			size += bytes
			records += count
			if err != nil {
				return size, fmt.Errorf("partition %d: %w", p, err)
			}
		}
		if size > before {
			progressed = began.Add(latency)
		} else if c.timeout > 0 && time.Since(progressed) > c.timeout {
			return size, fmt.Errorf("no records for %v, although the topic has more: %w", c.timeout, os.ErrDeadlineExceeded)
		}
		c.Tally.add(records, size-before, latency)
		isLate := !c.Until.IsZero() && time.Now().After(c.Until)
		if isLate && size > 0 {
			return size, nil
		}
	}
}

// fetch returns the partitions of the one topic of a response.
func (c *Conn) fetch(request *kmsg.FetchRequest) ([]kmsg.FetchResponseTopicPartition, error) {
	response := kmsg.FetchResponse{Version: FetchVersion}
	if err := c.ask(&response, request); err != nil {
		return nil, err
	}
	if len(response.Topics) == 0 && response.ThrottleMillis > 0 { // A quota has held the records back.
		return nil, kerr.ErrorForCode(response.ErrorCode)
	}
	if len(response.Topics) != 1 {
		return nil, errors.Join(fmt.Errorf("a response with %d topics", len(response.Topics)), kerr.ErrorForCode(response.ErrorCode))
	}
	return response.Topics[0].Partitions, nil
}

// skipBatches moves next behind the whole batches of a partition, and returns their bytes and their records.
func (c *Conn) skipBatches(p *kmsg.FetchResponseTopicPartition, next *int64) (size, records int64, err error) {
	for rest := p.RecordBatches; ; {
		b, err := batch.Parse(rest)
		if errors.Is(err, batch.ErrShort) { // Kafka cuts the last one at the limit
			return size, records, kerr.ErrorForCode(p.ErrorCode)
		}
		if err != nil {
			return size, records, err
		}
		isExpected := b.BaseOffset() == *next || (c.Foreign && b.NextOffset() > *next)
		if !isExpected {
			return size, records, fmt.Errorf("a batch at offset %d, want %d", b.BaseOffset(), *next)
		}
		if !b.IsControl() {
			records += int64(b.RecordCount())
		}
		*next, size, rest = b.NextOffset(), size+int64(len(b)), rest[len(b):]
	}
}
