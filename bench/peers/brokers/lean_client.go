package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
)

// leanClient is a connection that costs as little as a client can: it sends requests that were
// built before, and looks only at the headers of what it fetches.
type leanClient struct {
	conn net.Conn
	in   *bufio.Reader
	body []byte // of the last response
	stop func() bool
}

const (
	leanClientID   = "lean"
	produceVersion = 8 // the last without tagged fields, as is fetchVersion
	fetchVersion   = 11
	inFlight       = 5        // requests of a connection, as with Kafka's clients
	responseMax    = 64 << 20 // bytes
)

// dialLean connects. Waits end with ctx, or after startMax.
func dialLean(ctx context.Context, address string) (*leanClient, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := &leanClient{conn: conn, in: bufio.NewReader(conn)}
	c.stop = context.AfterFunc(ctx, func() { _ = conn.Close() }) // the call that waits reports it
	return c, conn.SetDeadline(time.Now().Add(startMax))
}

func (c *leanClient) close() {
	c.stop()
	_ = c.conn.Close() // every answer that counts has arrived
}

// receive returns the next response without its header. It is valid until the next call.
func (c *leanClient) receive() ([]byte, error) {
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

// encode returns a request as it is sent.
func encode(r kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(leanClientID)).AppendRequest(nil, r, 1)
}

// produceRequest returns a request with one batch and acks=all, as it is sent.
func produceRequest(topic string, partition int32, records []byte) []byte {
	r := kmsg.NewPtrProduceRequest()
	r.Version, r.Acks, r.TimeoutMillis = produceVersion, -1, int32(startMax.Milliseconds())
	r.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}}}}
	return encode(r)
}

// acknowledged waits for the response to a produceRequest, and returns its error.
func (c *leanClient) acknowledged(topic string) error {
	body, err := c.receive()
	if err != nil {
		return err
	}
	code := 4 + 2 + len(topic) + 4 + 4 // behind the topics, the name, the partitions and the number
	if len(body) < code+2 {
		return fmt.Errorf("a response to Produce of %d bytes", len(body))
	}
	return kerr.ErrorForCode(int16(binary.BigEndian.Uint16(body[code:])))
}

// produce sends a request again and again, at most so many times and until the time is over.
// It returns how many were acknowledged.
func (c *leanClient) produce(topic string, request []byte, most int, until time.Time) (done int, err error) {
	requests := bytes.Repeat(request, inFlight)
	for sent := 0; ; {
		if n := min(inFlight-(sent-done), most-sent); n > 0 && (sent == 0 || time.Now().Before(until)) {
			if _, err := c.conn.Write(requests[:n*len(request)]); err != nil {
				return done, err
			}
			sent += n
		}
		if done == sent {
			return done, nil
		}
		for more := true; more; more = c.in.Buffered() > 0 {
			if err := c.acknowledged(topic); err != nil {
				return done, err
			}
			done++
		}
	}
}

// consume fetches the partitions of a topic from offset 0 to their ends, with the limits that
// Kafka's consumer has by default. It returns the bytes of the batches.
func (c *leanClient) consume(topic string, ends []int64) (size int64, err error) {
	request := kmsg.NewPtrFetchRequest()
	request.Version, request.MaxBytes, request.MinBytes, request.MaxWaitMillis = fetchVersion, 50<<20, 1, 500
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic}}
	for next := make([]int64, len(ends)); !slices.Equal(next, ends); {
		asked := request.Topics[0].Partitions[:0]
		for i, offset := range next {
			if offset < ends[i] {
				p := kmsg.NewFetchRequestTopicPartition()
				p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(i), offset, 1<<20
				asked = append(asked, p)
			}
		}
		request.Topics[0].Partitions = asked
		fetched, err := c.fetch(request)
		if err != nil {
			return size, err
		}
		for i := range fetched {
			n, err := skipBatches(&fetched[i], &next[fetched[i].Partition])
			if size += n; err != nil {
				return size, fmt.Errorf("partition %d: %w", fetched[i].Partition, err)
			}
		}
	}
	return size, nil
}

// fetch returns the partitions of the one topic of a response.
func (c *leanClient) fetch(request *kmsg.FetchRequest) ([]kmsg.FetchResponseTopicPartition, error) {
	if _, err := c.conn.Write(encode(request)); err != nil {
		return nil, err
	}
	body, err := c.receive()
	if err != nil {
		return nil, err
	}
	response := kmsg.FetchResponse{Version: fetchVersion}
	if err := response.ReadFrom(body); err != nil { // the batches stay where they are
		return nil, err
	}
	if len(response.Topics) != 1 {
		return nil, errors.Join(fmt.Errorf("a response with %d topics", len(response.Topics)), kerr.ErrorForCode(response.ErrorCode))
	}
	return response.Topics[0].Partitions, nil
}

// skipBatches moves next behind the whole batches of a partition, and returns their bytes.
func skipBatches(p *kmsg.FetchResponseTopicPartition, next *int64) (size int64, err error) {
	for rest := p.RecordBatches; ; {
		b, err := batch.Parse(rest)
		if errors.Is(err, batch.ErrShort) { // Kafka cuts the last one at the limit
			return size, kerr.ErrorForCode(p.ErrorCode)
		}
		if err != nil {
			return size, err
		}
		if b.BaseOffset() != *next {
			return size, fmt.Errorf("a batch at offset %d, want %d", b.BaseOffset(), *next)
		}
		*next, size, rest = b.NextOffset(), size+int64(len(b)), rest[len(b):]
	}
}
