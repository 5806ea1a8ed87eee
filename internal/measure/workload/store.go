package workload

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// Store is a store in this process. A workload uses it as a program would, and allocates nothing for a record. Its
// topics stay until the caller removes the directory, which is much faster than deleting each.
type Store struct {
	Store *oncelog.Store
	Codec batch.Codec
}

func (s *Store) createTopics(ctx context.Context, l *load) error {
	for i, t := range l.topics {
		l.o.Progress(fmt.Sprintf("%s: creating topic %d of %d", l.Name, i+1, len(l.topics)))
		if err := s.Store.CreateTopic(ctx, t.name, oncelog.TopicConfig{Partitions: l.Partitions, SegmentBytes: l.segmentBytes()}); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) removeTopics(context.Context, *load) error { return nil }
func (s *Store) probe(context.Context, *load) error        { return nil }

func (s *Store) deleteRecords(ctx context.Context, deletions []oncelog.Deletion) (err error) {
	for _, deleted := range s.Store.DeleteRecords(ctx, deletions) {
		err = cmp.Or(err, deleted.Err)
	}
	return err
}

// consume reads the consumer's share of the partitions, because the readers of a group do not divide them themselves.
func (s *Store) consume(ctx context.Context, c *consumer) error {
	const pollRecords = 500 // as in Java's client
	o := oncelog.ReaderOptions{Group: c.group.name, ReuseRecords: true}
	for index := c.member; index < c.load.Partitions; index += c.load.Consumers {
		o.Partitions = append(o.Partitions, oncelog.TopicPartition{Topic: c.group.topic.name, Index: int32(index)})
	}
	if len(o.Partitions) == 0 {
		c.setJoined(true)
		return nil
	}
	reader, err := s.Store.NewReader(o)
	if err != nil {
		return err
	}
	defer reader.Close()
	c.setJoined(true)
	var commits []oncelog.OffsetCommit
	for c.awaitTurn(ctx) {
		records, err := reader.Poll(ctx, pollRecords)
		if err != nil {
			return err
		}
		now := c.load.now()
		commits = commits[:0]
		for i := range records {
			r := &records[i]
			header, _ := r.Headers.Get(stampKey)
			if err := c.receive(r.Index, r.Offset, header, len(r.Value)); err != nil {
				return err
			}
			if i+1 == len(records) || records[i+1].Index != r.Index {
				commits = append(commits, oncelog.OffsetOf(r.TopicPartition, r.Offset+1))
			}
		}
		c.endPoll(now)
		if err := s.Store.Groups().Commit(ctx, c.group.name, commits, oncelog.CommitOptions{NoWait: true}); err != nil {
			return err
		}
		if len(records) == pollRecords { // A consumer that catches up never blocks, and would keep its processor for 10 ms at a time.
			runtime.Gosched()
		}
	}
	return nil
}

// storeSender is a Producer. Without transactions, a second goroutine flushes it whenever it has new records.
type storeSender struct {
	*producer
	client  *oncelog.Producer
	txn     *oncelog.Txn // nil unless one is ongoing
	headers []batch.RecordHeader
	hasNew  chan struct{}

	mu        sync.Mutex
	unflushed []stamp // guarded by mu
}

func (s *Store) newSender(ctx context.Context, p *producer) (sender, error) {
	o := oncelog.ProducerOptions{Compression: s.Codec, TransactionalID: p.transactionalID()}
	client, err := s.Store.NewProducer(ctx, o)
	if err != nil {
		return nil, err
	}
	to := &storeSender{producer: p, client: client, headers: []batch.RecordHeader{{Key: stampKey}}, hasNew: make(chan struct{}, 1)}
	if o.TransactionalID == "" {
		p.load.start(to.flush)
	}
	return to, nil
}

func (s *storeSender) send(ctx context.Context, records []record) (err error) {
	if s.load.Transaction > 0 && s.txn == nil {
		s.txn, err = s.client.Begin(ctx)
	}
	for i := 0; i < len(records) && err == nil; i++ {
		r := &records[i]
		s.headers[0].Value = r.appendTo(s.headers[0].Value[:0])
		m := oncelog.Message{Key: r.key, Value: r.value, Headers: s.headers}
		if s.txn != nil {
			_, err = s.txn.Send(ctx, s.topic.name, m)
		} else {
			_, err = s.client.Send(ctx, s.topic.name, m)
		}
	}
	if err != nil || s.txn != nil {
		return err
	}
	s.mu.Lock()
	for i := range records {
		s.unflushed = append(s.unflushed, records[i].stamp)
	}
	s.mu.Unlock()
	wait.Notify(s.hasNew)
	return nil
}

// flush waits for the records that were sent, and reports them as acknowledged, until ctx ends.
func (s *storeSender) flush(ctx context.Context) error {
	var stamps []stamp
	for {
		select {
		case <-s.hasNew:
		case <-ctx.Done():
			return nil
		}
		s.mu.Lock()
		stamps, s.unflushed = s.unflushed, stamps[:0]
		s.mu.Unlock()
		if len(stamps) == 0 {
			continue
		}
		if err := s.client.Flush(ctx); err != nil {
			return err
		}
		s.acknowledged(stamps)
	}
}

func (s *storeSender) commit(ctx context.Context) error {
	txn := s.txn
	s.txn = nil
	return txn.Commit(ctx)
}

// close does nothing, because closing the store closes its producers.
func (s *storeSender) close() {}
