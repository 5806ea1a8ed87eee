package costs

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
)

// parts is a set of the things that a store can have many of.
type parts uint

const (
	partitions parts = 1 << iota // of the orders
	segments                     // of the orders
	records                      // of the orders
	producers                    // with their transactional ids
	aborts
	groups
	otherPartitions // of other topics

	allPartitions = partitions | otherPartitions
	allOrders     = partitions | segments | records
	everything    = allOrders | producers | aborts | groups | otherPartitions
)

// A shape is one way in which a store becomes large.
type shape struct {
	name  string
	usual int                    // the usual size
	grows parts                  // what a larger size has more of
	build func(c *client, n int) // writes the store
	use   func(c *client, n int) // unless it is nil, runs after the store has been opened for an operation
}

var shapes = []shape{
	{name: "partitions", usual: 20, grows: allOrders, build: func(c *client, n int) { fill(c, n, 1) }},
	{name: "small segments", usual: 20, grows: allOrders, build: func(c *client, n int) { fill(c, n, 4) }},
	{name: "long history", usual: 20, grows: segments | records, build: func(c *client, n int) { fill(c, 1, n) }},
	{name: "large segment", usual: 2000, grows: records, build: func(c *client, n int) {
		for i := range n {
			c.append(first, weeksAgo(1).Add(time.Duration(i)*time.Millisecond), nil, noWait)
		}
	}},
	{name: "producers", usual: 100, grows: producers | records, build: func(c *client, n int) {
		for i := range n {
			p := must(c.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: fmt.Sprint("producer-", i)}))
			tx := must(p.Begin(ctx))
			must(tx.SendTo(ctx, first, message))
			check(tx.Commit(ctx))
			check(p.Close(ctx))
		}
	}},
	{name: "aborts", usual: 200, grows: aborts | records, build: func(c *client, n int) {
		for range n {
			abort(c)
		}
	}},
	{name: "groups", usual: 100, grows: groups, build: func(c *client, n int) {
		for i := range n {
			commitOffset(c, fmt.Sprint("group-", i))
		}
	}},
	{name: "used partitions", usual: 20, grows: otherPartitions, build: func(c *client, n int) {
		check(c.store.CreateTopic(ctx, "wide", oncelog.TopicConfig{Partitions: n}))
	}, use: func(c *client, n int) {
		tx := c.begin()
		for i := range int32(n) {
			tp := oncelog.TopicPartition{Topic: "wide", Index: i}
			must(tx.SendTo(ctx, tp, message))
			must(c.producer().SendTo(ctx, tp, message))
		}
		check(tx.Commit(ctx))
		check(c.producer().Flush(ctx))
	}},
}

// mixed is the shape of the clusters, which take too long to start for one shape after the other.
var mixed = shape{name: "mixed", usual: 10, grows: everything &^ otherPartitions, build: func(c *client, n int) {
	fill(c, n, 4)
	for _, s := range shapes {
		if s.grows&(producers|aborts|groups) != 0 {
			s.build(c, n)
		}
	}
}}

var noWait = oncelog.AppendOptions{NoWait: true}

// weeksAgo returns a time in the past. Its weeks have eight days, so that each begins a segment by default.
func weeksAgo(n int) time.Time { return time.Now().Add(-time.Duration(n) * 8 * day) }

// fill gives the orders so many partitions, each with one record in each of so many weeks.
func fill(c *client, count, weeks int) {
	if count > 1 {
		check(c.store.AddPartitions(ctx, orders, count))
	}
	for week := range weeks {
		for i := range int32(count) {
			c.append(oncelog.TopicPartition{Topic: orders, Index: i}, weeksAgo(weeks-week), value, noWait)
		}
	}
}

// abort aborts a transaction whose record has been stored.
func abort(c *client) {
	tx := c.begin()
	must(tx.SendTo(ctx, first, message))
	check(c.transactions.Flush(ctx))
	check(tx.Abort(ctx))
}

func commitOffset(c *client, group string) {
	check(c.store.Groups().Commit(ctx, group, []oncelog.OffsetCommit{{Partition: first, Offset: 1}}, oncelog.CommitOptions{}))
}

// newest is the number of plain records with which the first partition of the orders ends in every shape.
const newest = 200

// A sample is a closed store of one shape and size. Each operation gets a copy.
type sample struct {
	shape   *shape
	size    int
	files   *oncelog.MemFS
	closed  time.Time // on the clock of a bubble
	records int       // the orders that a reader sees at ReadCommitted
}

// build writes the store. It runs in a bubble.
func (p *sample) build() {
	s := site{disk: &disk{MemFS: oncelog.NewMemFS()}}
	s.open()
	defer s.close()
	// Each batch gets an index entry, so a small segment has the indexes of a large one.
	check(s.store.CreateTopic(ctx, orders, oncelog.TopicConfig{IndexIntervalBytes: 1}))
	check(s.store.CreateTopic(ctx, bills, oncelog.TopicConfig{}))
	p.shape.build(&s.client, p.size)
	s.commit() // Every shape has the state topics.
	for range newest {
		s.append(first, time.Now(), value, noWait)
	}
	check(s.store.Sync(ctx))
	p.records = scan(s.store)
	sleep(time.Minute)
	s.close()
	p.files, p.closed = s.disk.MemFS, time.Now()
}

func (p *sample) use(c *client) {
	if p.shape.use != nil {
		p.shape.use(c, p.size)
	}
}
