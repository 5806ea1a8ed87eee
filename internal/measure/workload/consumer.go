package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// ErrViolation reports that a group has not got each acknowledged record once and in order.
var ErrViolation = errors.New("the check of the records failed")

// topic is a topic with its clients.
type topic struct {
	name      string
	producers []*producer
	groups    []*group
}

// group is a consumer group, with the ledger of what it has got. The ledger does not grow with the records: it checks
// the order within each partition at once, and compares the number and the sum of all records at the end.
type group struct {
	name       string
	topic      *topic
	isLive     bool // It never pauses.
	partitions []position
	// hasRebalanced is set if a member has lost its partitions while the workload ran. The next one to have them
	// begins at the committed offsets, so records may come again.
	hasRebalanced atomic.Bool
}

// position is what a group has got from a partition.
type position struct {
	mu           sync.Mutex // guards all below
	offset       int64      // after the last record
	sequences    []uint64   // after the last record of each of the topic's producers
	records, sum uint64
}

// next returns the offset after the last record.
func (p *position) next() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.offset
}

// verify compares what the group has got with what was sent. The producers must have ended.
func (g *group) verify() error {
	var sent, got, sum uint64
	for _, p := range g.topic.producers {
		sent += p.sent
		sum += p.sum
	}
	for i := range g.partitions {
		p := &g.partitions[i]
		p.mu.Lock()
		got += p.records
		sum -= p.sum
		p.mu.Unlock()
	}
	if got != sent {
		return fmt.Errorf("%w: group %s got %d records, but %d were acknowledged", ErrViolation, g.name, got, sent)
	}
	if sum != 0 {
		return fmt.Errorf("%w: group %s got some records twice, and others not at all", ErrViolation, g.name)
	}
	return nil
}

// consumer is a member of a group. Only its own goroutine calls its methods, except for setJoined.
type consumer struct {
	load     *load
	group    *group
	number   int // among those of the workload
	member   int // among those of its group
	isJoined atomic.Bool
	polled   []stamp
}

// setJoined reports that the consumer has got its share of the partitions, or has lost it.
func (c *consumer) setJoined(isJoined bool) {
	if c.isJoined.Swap(isJoined) == isJoined {
		return
	}
	if isJoined {
		c.load.absent.Add(-1)
		return
	}
	c.load.absent.Add(1)
	if c.load.sent.Load() > 0 {
		c.group.hasRebalanced.Store(true)
	}
}

// awaitTurn waits while the consumers pause, and reports whether the workload goes on.
func (c *consumer) awaitTurn(ctx context.Context) bool {
	if resumed := c.load.resumed.Load(); resumed != nil && !c.group.isLive {
		select {
		case <-*resumed:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// receive enters a record into the ledger.
func (c *consumer) receive(partition int32, offset int64, header []byte, bytes int) error {
	g := c.group
	s, ok := readStamp(header, bytes)
	producer := s.producer - uint64(g.topic.producers[0].number)
	if !ok || producer >= uint64(len(g.topic.producers)) || int(partition) >= len(g.partitions) {
		return fmt.Errorf("topic %s has a record from another producer at offset %d", g.topic.name, offset)
	}
	p := &g.partitions[partition]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sequences == nil {
		p.sequences = make([]uint64, len(g.topic.producers))
	}
	if offset < p.offset && g.hasRebalanced.Load() {
		c.load.repeats.Add(1)
		return nil
	}
	if offset < p.offset || s.sequence < p.sequences[producer] {
		return fmt.Errorf("%w: group %s got record %d of producer %d twice or out of order, at offset %d of partition %d",
			ErrViolation, g.name, s.sequence, s.producer, offset, partition)
	}
	p.offset = offset + 1
	p.sequences[producer] = s.sequence + 1
	p.records++
	p.sum += s.hash()
	c.polled = append(c.polled, s)
	return nil
}

// endPoll counts the records of a poll, which has returned at a time.
func (c *consumer) endPoll(now time.Duration) {
	l := c.load
	var timedFrom time.Duration
	if !c.group.isLive {
		timedFrom = time.Duration(l.timedFrom.Load())
	}
	l.received.add(c.number, c.polled, now, timedFrom)
	if l.o.Meter != nil && l.schedule.Load().start != never {
		for _, s := range c.polled {
			l.o.Meter.Add(c.number, 1, int64(s.bytes), now-s.due)
		}
	}
	c.polled = c.polled[:0]
}
