// Package bare has servers that speak just enough of Kafka's protocol for the clients of the broker
// benchmark. They do only the work that no broker can avoid, so they show the limits of the machine.
//
// They validate no batch, have one topic at a time, and keep nothing across a restart. Any error ends them.
package bare

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/measure/loadgen"
)

const (
	requestBytesMax = 16 << 20
	topicBytes      = 1 << 30 // are allocated when a topic is created
)

// Options say where a server listens and stores.
type Options struct {
	Address string // for clients
	Dir     string

	// With a Certificate, which is a PEM file that also has the key, ServeCache listens on TLSAddress too.
	Certificate, TLSAddress string

	// ServeFollower listens for its leader on PeerAddress, and ServeFsync connects to such Followers.
	PeerAddress string
	Followers   []string
}

// storage is where a server keeps its topic. No request may be in progress while reset runs.
type storage interface {
	// reset drops all records, and prepares so many partitions.
	reset(partitions int) error
	// produce stores batches, and then sends the response. It keeps neither slice.
	produce(c net.Conn, batches []kmsg.ProduceRequestTopicPartition, response []byte) error
	// fetch answers the Fetch request with a correlation id.
	fetch(c net.Conn, id int32, topic *kmsg.FetchRequestTopic) error
}

type server struct {
	storage    storage
	address    *net.TCPAddr
	partitions atomic.Int32
}

// serve accepts connections on an address and from more listeners, until one of them fails or another goroutine
// reports a failure.
func serve(address string, st storage, failed chan error, more ...net.Listener) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	defer l.Close()
	s := &server{storage: st, address: l.Addr().(*net.TCPAddr)}
	for _, l := range append(more, l) {
		go acceptAll(l, s.answerAll, failed)
	}
	return <-failed
}

// acceptAll handles each connection in a goroutine of its own, which ends with the connection.
func acceptAll(l net.Listener, handle func(net.Conn) error, failed chan<- error) {
	for {
		c, err := l.Accept()
		if err != nil {
			failed <- err
			return
		}
		go func() {
			defer c.Close()
			if err := handle(c); !isDisconnected(err) {
				failed <- err
			}
		}()
	}
}

func isDisconnected(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// frames has the buffers for requests, so that the connections of a new round find memory that was used before.
var frames = sync.Pool{New: func() any { return new([]byte) }}

func (s *server) answerAll(c net.Conn) error {
	frame := frames.Get().(*[]byte)
	defer frames.Put(frame)
	for in := bufio.NewReader(c); ; {
		head, err := in.Peek(4)
		if err != nil {
			return err
		}
		size := 4 + int(binary.BigEndian.Uint32(head))
		if size > requestBytesMax {
			return fmt.Errorf("a request has %d bytes, want at most %d", size, requestBytesMax)
		}
		*frame = slices.Grow((*frame)[:0], size)[:size]
		if _, err := io.ReadFull(in, *frame); err != nil {
			return err
		}
		if err := s.answer(c, (*frame)[4:]); err != nil {
			return err
		}
	}
}

func (s *server) answer(c net.Conn, frame []byte) error {
	r := kbin.Reader{Src: frame}
	key, version, id := r.Int16(), r.Int16(), r.Int32()
	r.UnsafeNullableString() // the client id
	request := kmsg.RequestForKey(key)
	if request == nil {
		return fmt.Errorf("a request has the unknown key %d", key)
	}
	if request.SetVersion(version); request.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	if err := request.ReadFrom(r.Src); err != nil {
		return err
	}
	response := request.ResponseKind()
	switch q := request.(type) {
	case *kmsg.FetchRequest:
		return s.storage.fetch(c, id, &q.Topics[0])
	case *kmsg.ProduceRequest:
		topic := kmsg.ProduceResponseTopic{Topic: q.Topics[0].Topic}
		for _, p := range q.Topics[0].Partitions {
			stored := kmsg.NewProduceResponseTopicPartition()
			stored.Partition = p.Partition
			topic.Partitions = append(topic.Partitions, stored)
		}
		response.(*kmsg.ProduceResponse).Topics = []kmsg.ProduceResponseTopic{topic}
		return s.storage.produce(c, q.Topics[0].Partitions, encode(id, response))
	case *kmsg.EndTxnRequest: // The request itself is stored as the record of the decision.
		ended := response.(*kmsg.EndTxnResponse)
		ended.ProducerID, ended.ProducerEpoch = q.ProducerID, (q.ProducerEpoch+1)%math.MaxInt16
		return s.storage.produce(c, []kmsg.ProduceRequestTopicPartition{{Records: frame}}, encode(id, response))
	}
	if err := s.administer(request, response); err != nil {
		return err
	}
	_, err := c.Write(encode(id, response))
	return err
}

// versions has the newest served version of each API.
var versions = map[kmsg.Key]int16{
	kmsg.Produce: 12, kmsg.Fetch: loadgen.FetchVersion, kmsg.ListOffsets: 5, kmsg.Metadata: 8,
	kmsg.ApiVersions: 3, kmsg.CreateTopics: 4, kmsg.DeleteTopics: 3,
	kmsg.FindCoordinator: 2, kmsg.InitProducerID: 4, kmsg.EndTxn: 5,
}

// administer fills in the response to a request with which a client prepares or ends a round.
func (s *server) administer(request kmsg.Request, response kmsg.Response) error {
	switch r := response.(type) {
	case *kmsg.ApiVersionsResponse:
		for key, version := range versions {
			r.ApiKeys = append(r.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: int16(key), MaxVersion: version})
		}
		// With this feature, as with oncelog and Kafka, a transaction needs only Produce and EndTxn.
		r.FinalizedFeaturesEpoch = 0
		r.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{{Name: "transaction.version", MinVersionLevel: 2, MaxVersionLevel: 2}}
	case *kmsg.FindCoordinatorResponse:
		r.Host, r.Port = s.address.IP.String(), int32(s.address.Port)
	case *kmsg.InitProducerIDResponse:
		r.ProducerID = 1
	case *kmsg.MetadataResponse:
		r.ControllerID, r.Brokers = 0, []kmsg.MetadataResponseBroker{{Host: s.address.IP.String(), Port: int32(s.address.Port)}}
		for _, t := range request.(*kmsg.MetadataRequest).Topics {
			topic := kmsg.MetadataResponseTopic{Topic: t.Topic}
			for p := range s.partitions.Load() {
				topic.Partitions = append(topic.Partitions, kmsg.MetadataResponseTopicPartition{Partition: p})
			}
			r.Topics = append(r.Topics, topic)
		}
	case *kmsg.CreateTopicsResponse:
		t := request.(*kmsg.CreateTopicsRequest).Topics[0]
		r.Topics = []kmsg.CreateTopicsResponseTopic{{Topic: t.Topic}}
		s.partitions.Store(t.NumPartitions)
		return s.storage.reset(int(t.NumPartitions))
	case *kmsg.DeleteTopicsResponse:
		r.Topics = make([]kmsg.DeleteTopicsResponseTopic, 1)
		return s.storage.reset(0)
	case *kmsg.ListOffsetsResponse: // The client only waits for an answer without errors.
	default:
		return fmt.Errorf("a bare server does not answer %s", kmsg.NameForKey(request.Key()))
	}
	return nil
}

// encode returns a response as it is sent.
func encode(id int32, response kmsg.Response) []byte {
	b := kbin.AppendInt32(make([]byte, 4, 256), id)
	if response.IsFlexible() && response.Key() != kmsg.ApiVersions.Int16() {
		b = append(b, 0) // The header has no tagged fields.
	}
	b = response.AppendTo(b)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

// allocate returns a new file in dir, which has size allocated bytes and no name.
func allocate(dir string, size int64) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.Remove(f.Name()), unix.Fallocate(int(f.Fd()), 0, 0, size)); err != nil {
		return nil, errors.Join(fmt.Errorf("allocate %s: %w", f.Name(), err), f.Close())
	}
	return f, nil
}
