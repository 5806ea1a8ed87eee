package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/scan"
	"github.com/oncelog/oncelog/log"
)

// Scanner reads partitions from their leaders, without changing what its client consumes. Several
// partitions may be scanned at the same time.
type Scanner struct {
	Flags     *Flags // Its timeout applies to each fetch.
	Client    *kgo.Client
	Isolation log.Isolation

	topics sync.Map // a kadm.TopicDetail by name
}

// Level returns an isolation level as the client library names it.
func Level(isolation log.Isolation) kgo.IsolationLevel {
	if isolation == log.ReadCommitted {
		return kgo.ReadCommitted()
	}
	return kgo.ReadUncommitted()
}

// Partition returns the records of a partition. A scan must not end after what the isolation level shows.
func (s *Scanner) Partition(tp topic.Partition) scan.Partition {
	return func(ctx context.Context, from, to int64, visit func(*batch.Record) bool) error {
		for from < to {
			var records []*kgo.Record
			err := s.Flags.Within(ctx, func(ctx context.Context) (err error) {
				records, from, err = s.fetchFromLeader(ctx, tp, from, to)
				return err
			})
			if err != nil {
				return err
			}
			for _, k := range records {
				r, err := RecordOf(k)
				if err != nil || r.Offset >= to || !visit(&r) {
					return err
				}
			}
		}
		return nil
	}
}

// ListedTime returns the timestamp with which ListOffsets finds where a search for a time begins. Negative
// timestamps have other meanings there, so a search for a time before 1970 begins at the start of the log.
func ListedTime(ms int64) int64 {
	const earliest = -2
	if ms < 0 {
		return earliest
	}
	return ms
}

// AtTime is Partition(tp).AtTime. A user who may not read the records gets the answer of ListOffsets, with
// a warning. That offset is never too late.
func (s *Scanner) AtTime(ctx context.Context, tp topic.Partition, ms, listed, end int64) (int64, error) {
	offset, err := s.Partition(tp).AtTime(ctx, ms, listed, end)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return offset, err
	}
	doubt := "may be a transaction marker with older records after it"
	if ms < 0 {
		doubt = "is the start, because the broker cannot search for a time before 1970"
	}
	s.Flags.note(fmt.Sprintf("%s: offset %d %s: an exact search by time needs the permission to read the topic", tp, listed, doubt))
	return listed, nil
}

// retryPause is the time between two attempts to reach the leader of a partition.
const retryPause = 250 * time.Millisecond

// fetchFromLeader repeats a fetch until it succeeds, the broker refuses it, or the context ends.
func (s *Scanner) fetchFromLeader(ctx context.Context, tp topic.Partition, from, to int64) (
	records []*kgo.Record, next int64, err error,
) {
	for {
		cached, _ := s.topics.Load(tp.Topic)
		d, known := cached.(kadm.TopicDetail)
		if _, has := d.Partitions[tp.Index]; !known || !has {
			if d, err = TopicDetail(ctx, kadm.NewClient(s.Client), tp.Topic); err != nil {
				return nil, from, err
			}
			s.topics.Store(tp.Topic, d)
		}
		records, next, err = s.fetch(ctx, &d, tp.Index, from, to)
		if _, lost := errors.AsType[unreachedError](err); !lost && !isLeaderChange(err) {
			return records, next, err
		}
		s.topics.Delete(tp.Topic)
		if wait.Sleep(ctx, retryPause) != nil {
			return nil, from, err
		}
	}
}

// isLeaderChange reports whether an error code can pass. The library also counts damaged records as that.
func isLeaderChange(err error) bool {
	return kerr.IsRetriable(err) && !errors.Is(err, kerr.CorruptMessage)
}

// unreachedError reports a fetch that got no response.
type unreachedError struct{ error }

// bytesPerOffset limits the fetches of a short scan. A broker returns the first batch even if it is larger.
const bytesPerOffset = 16 << 10

// fetch fetches once. It returns the records that a consumer sees, and the offset of the next fetch.
func (s *Scanner) fetch(ctx context.Context, d *kadm.TopicDetail, partition int32, from, to int64) (
	records []*kgo.Record, next int64, err error,
) {
	p, request := kmsg.NewFetchRequestTopicPartition(), kmsg.NewPtrFetchRequest()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, from, log.DefaultReadBytes
	if to-from < log.DefaultReadBytes/bytesPerOffset {
		p.PartitionMaxBytes = int32(to-from) * bytesPerOffset
	}
	if s.Isolation == log.ReadCommitted {
		request.IsolationLevel = 1
	}
	request.Topics = []kmsg.FetchRequestTopic{
		{Topic: d.Topic, TopicID: d.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	response, err := request.RequestWith(ctx, s.Client.Broker(int(d.Partitions[partition].Leader)))
	if err != nil {
		return nil, from, unreachedError{err}
	}
	if len(response.Topics) == 0 || len(response.Topics[0].Partitions) == 0 {
		return nil, from, cmp.Or(kerr.ErrorForCode(response.ErrorCode), error(kerr.OffsetNotAvailable))
	}
	answer := &response.Topics[0].Partitions[0]
	o := kgo.ProcessFetchPartitionOpts{
		Topic: d.Topic, Partition: partition, Offset: from, IsolationLevel: Level(s.Isolation),
	}
	fetched, next := kgo.ProcessFetchPartition(o, answer, kgo.DefaultDecompressor(), nil)
	switch {
	case next > from: // An error after these records comes again with the next fetch.
		return fetched.Records, next, nil
	case fetched.Err != nil:
		return nil, from, fetched.Err
	}
	// A new leader has not caught up yet, or the broker's read took too long. An empty response does not
	// prove that the offsets have no records, because a compacted log still ends with a batch.
	return nil, from, kerr.OffsetNotAvailable
}

// RecordOf returns a record of the client library in the form that the records of a batch have.
func RecordOf(k *kgo.Record) (batch.Record, error) {
	r := batch.Record{Offset: k.Offset, Timestamp: millisOf(k.Timestamp), Key: k.Key, Value: k.Value}
	if len(k.Headers) == 0 {
		return r, nil
	}
	headers := make([]batch.RecordHeader, len(k.Headers))
	for i, h := range k.Headers {
		headers[i] = batch.RecordHeader(h)
	}
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(0, nil, nil, headers...)
	b, err := builder.Finish()
	if err != nil {
		return r, err
	}
	var records batch.Records
	records.Reset(b)
	records.Next()
	r.Headers = records.Record().Headers
	return r, records.Err()
}

// millisOf returns the timestamp from which the client library has made a record's time. The library multiplies it by
// a million in 64 bits, which overflows before the year 1678 and after 2262. A million is 5^6 times 2^6, and the odd
// factor has an inverse. So the result is exact for all times within four million years.
func millisOf(t time.Time) int64 {
	const inverse = 0x790fb65668c26139 // of 5^6, modulo 2^64
	return (t.UnixNano() * inverse) >> 6
}
