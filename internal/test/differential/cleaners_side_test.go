//go:build differential

package differential

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/cleanmodel"
)

// cleanerPatience limits each wait for a broker.
const cleanerPatience = time.Minute

// side is the partition of one history on one broker. After its first error, its methods do nothing.
type side struct {
	name, data, topic string
	conn              net.Conn
	retention         int64 // ms
	err               error

	history   cleanmodel.History
	producers [historyProducers]batch.Producer
}

func (s *side) failf(format string, args ...any) {
	if s.err == nil {
		s.err = fmt.Errorf("%s: %w", s.name, fmt.Errorf(format, args...))
	}
}

// until waits for a condition.
func (s *side) until(what string, holds func() bool) {
	for end := time.Now().Add(cleanerPatience); s.err == nil && !holds(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) || interrupted.Err() != nil {
			s.failf("not within %v: %s", cleanerPatience, what)
		}
	}
}

func (s *side) exchange(req kmsg.Request) (kmsg.Response, error) {
	if err := s.conn.SetDeadline(time.Now().Add(cleanerPatience)); err != nil {
		return nil, err
	}
	if _, err := s.conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(s.conn, size[:]); err != nil {
		return nil, err
	}
	frame, resp := make([]byte, binary.BigEndian.Uint32(size[:])), req.ResponseKind()
	if _, err := io.ReadFull(s.conn, frame); err != nil {
		return nil, err
	}
	if frame = frame[4:]; resp.IsFlexible() {
		frame = frame[1:]
	}
	return resp, resp.ReadFrom(frame)
}

// succeed repeats a request while its error code is one that clients retry. use takes what it needs
// from each response, and returns the code.
func succeed[R kmsg.Response](s *side, req kmsg.Request, use func(R) int16) {
	name := kmsg.NameForKey(req.Key())
	s.until(name+" succeeds", func() bool {
		resp, err := s.exchange(req)
		if err == nil {
			err = kerr.ErrorForCode(use(resp.(R)))
		}
		if err != nil && !kerr.IsRetriable(err) && err != kerr.ConcurrentTransactions {
			s.failf("%s: %w", name, err)
		}
		return err == nil
	})
}

func (s *side) transactionalID(producer int) *string {
	if producer < firstTransactional {
		return nil
	}
	return new(fmt.Sprint(s.topic, "-", producer))
}

// create creates the topic and the producers.
func (s *side) create() {
	topic := kmsg.CreateTopicsRequestTopic{Topic: s.topic, NumPartitions: 1, ReplicationFactor: 1}
	for name, value := range map[string]string{"cleanup.policy": "compact", "segment.bytes": strconv.Itoa(historySegmentBytes),
		"min.cleanable.dirty.ratio": "0", "file.delete.delay.ms": "0", "delete.retention.ms": strconv.FormatInt(s.retention, 10)} {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	succeed(s, &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}},
		func(r *kmsg.CreateTopicsResponse) int16 { return r.Topics[0].ErrorCode })
	s.fetch(0, 0)
	succeed(s, &kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: s.topic, CoordinatorType: 1},
		func(r *kmsg.FindCoordinatorResponse) int16 { return r.ErrorCode })
	s.producers[0] = batch.NoProducer
	for i := 1; i < historyProducers; i++ {
		req := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: s.transactionalID(i), TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1}
		succeed(s, req, func(r *kmsg.InitProducerIDResponse) int16 {
			s.producers[i] = batch.Producer{ID: r.ProducerID, Epoch: r.ProducerEpoch}
			return r.ErrorCode
		})
	}
}

func (s *side) begin(producer int) {
	p := s.producers[producer]
	succeed(s, &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: *s.transactionalID(producer), ProducerID: p.ID, ProducerEpoch: p.Epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: s.topic, Partitions: []int32{0}}}},
		func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

func (s *side) produce(producer int, b batch.Batch) {
	succeed(s, &kmsg.ProduceRequest{Version: 9, TransactionID: s.transactionalID(producer), Acks: -1, TimeoutMillis: 60_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: s.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}}}},
		func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	s.noteWritten()
}

func (s *side) end(producer int, commit bool) {
	p := s.producers[producer]
	succeed(s, &kmsg.EndTxnRequest{Version: 3, TransactionalID: *s.transactionalID(producer), ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: commit},
		func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	s.noteWritten()
}

func (s *side) next() int64 {
	if n := len(s.history.Written); n > 0 {
		return s.history.Written[n-1].NextOffset()
	}
	return 0
}

// noteWritten adds the next batch to the history. It is in the active segment, so no cleaner has changed it.
func (s *side) noteWritten() {
	s.until("the batch can be read", func() bool {
		got := s.fetch(s.next(), 0)
		s.history.Written = append(s.history.Written, got...)
		return len(got) > 0
	})
}

// fetch returns the whole batches of one answer.
func (s *side) fetch(offset int64, isolation int8) (got []*cleanmodel.Batch) {
	p, req := kmsg.NewFetchRequestTopicPartition(), kmsg.NewPtrFetchRequest()
	p.FetchOffset, p.PartitionMaxBytes = offset, 8*historySegmentBytes
	req.Version, req.IsolationLevel, req.Topics = 12, isolation, []kmsg.FetchRequestTopic{{Topic: s.topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	succeed(s, req, func(r *kmsg.FetchResponse) int16 {
		var err error
		if got, err = cleanmodel.DecodeAll(r.Topics[0].Partitions[0].RecordBatches); err != nil {
			s.failf("fetch offset %d: %w", offset, err)
		}
		return r.Topics[0].Partitions[0].ErrorCode
	})
	return got
}

// awaitPass waits until the cleaner has come to an offset, and checks what it has left. No pass has begun
// before the time begin. It returns the batches of the log.
func (s *side) awaitPass(below int64, begin time.Time) []*cleanmodel.Batch {
	s.until(fmt.Sprint("the log is clean below offset ", below), func() bool {
		points, _ := os.ReadFile(filepath.Join(s.data, "cleaner-offset-checkpoint")) // it may not exist yet
		return strings.Contains(string(points), fmt.Sprintf("\n%s 0 %d\n", s.topic, below))
	})
	h := &s.history
	h.Passes = append(h.Passes, cleanmodel.Pass{Below: below, Begin: begin.UnixMilli(), End: time.Now().UnixMilli(),
		Retention: s.retention, IsOncelog: s.name == "oncelog", Last: cleanmodel.LastBatches(h.Written)})
	found, err := s.stored(below)
	if err == nil {
		err = h.Check(found)
	}
	if err == nil {
		err = h.CheckComplete(found)
	}
	if err != nil {
		s.failf("after the pass below offset %d: %w", below, err)
	}
	return found
}

// stored returns the batches in the files that begin below an offset, and then the later ones as they
// were written. The newest files may lack batches that are still in memory.
func (s *side) stored(below int64) (found []*cleanmodel.Batch, err error) {
	names, err := filepath.Glob(filepath.Join(s.data, s.topic+"-0", "*.log"))
	for i := 0; i < len(names) && err == nil; i++ {
		var base int64
		if base, err = strconv.ParseInt(strings.TrimSuffix(filepath.Base(names[i]), ".log"), 10, 64); base >= below {
			first := slices.IndexFunc(s.history.Written, func(b *cleanmodel.Batch) bool { return b.BaseOffset >= base })
			return append(found, s.history.Written[first:]...), nil
		}
		raw, readErr := os.ReadFile(names[i])
		more, decodeErr := cleanmodel.DecodeAll(raw)
		found, err = append(found, more...), errors.Join(err, readErr, decodeErr)
	}
	return found, err
}

// checkConsumer fetches as a consumer at read_committed. That must get the stored records, and must
// reach the last stable offset.
func (s *side) checkConsumer(stored []*cleanmodel.Batch, stable int64) {
	var got, want []cleanmodel.Record
	for _, b := range stored {
		if b.BaseOffset < stable {
			want = append(want, b.Records...)
		}
	}
	for position := int64(0); position < stable && s.err == nil; {
		s.until(fmt.Sprintf("a consumer gets from offset %d towards the last stable offset %d", position, stable), func() bool {
			answer := s.fetch(position, 1)
			for _, b := range answer {
				got, position = append(got, b.Records...), b.NextOffset()
			}
			return len(answer) > 0
		})
	}
	if !slices.Equal(got, want) {
		s.failf("a consumer gets %d records, which are not the %d stored ones", len(got), len(want))
	}
}

// anonymous returns copies of batches that name their producers by number, because the ids of two brokers differ.
func (s *side) anonymous(batches []*cleanmodel.Batch) (copies []*cleanmodel.Batch) {
	for _, b := range batches {
		c := *b
		c.Producer = batch.Producer{ID: int64(slices.Index(s.producers[:], b.Producer))}
		copies = append(copies, &c)
	}
	return copies
}
