package costs

import (
	"context"
	"reflect"
	"strconv"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// An operation is something that users do every day.
type operation struct {
	name string
	needs
	// run gets a store that has been open for a minute. It calls one of the methods that count, unless the release
	// lacks the operation.
	run func(s *site)
}

// These are the reasons for growth that an operation would not strictly need.
const (
	oneFile      = "One file has the recovery points of all partitions."
	searchByTime = "A search by time reads up to 1 MiB from the position that the index gives, and never more."
	erasure      = "The erasure that follows overwrites what the journal has had since the last one."
	groupGaps    = "A deletion looks at the offset of each group of its topic, and reads from the highest one to the first committed record."
	sealing      = "The last segment is sealed first, which writes its indexes and the state of its producers."
	upkeep       = "Maintenance looks at all partitions every few seconds."
	tableEnds    = "The check for conflicts looks at the end of each partition of the table."
	staleOffsets = "A change of topics looks for their offsets in each group."
)

// searching is the noise of an operation that makes up to 100 binary searches, each with a few more steps in a larger store.
var searching = counts{statements: 3000}

const bulkSize = "The topic has a tenth of the size in megabytes."

// operations run on a store of each shape.
var operations = []operation{
	{name: "Open", needs: needs{touches: everything}, run: open},
	{name: "Open after a kill", needs: needs{touches: everything}, run: openAfterKill},
	{name: "Open after a kill, with 100 written partitions", needs: needs{touches: everything}, run: openWrittenAfterKill},
	{name: "Close after a commit", needs: needs{touches: allPartitions, lists: producers, walks: segments, why: "Close writes the state of all producers of a partition that has changed."}, run: func(s *site) {
		s.commit()
		s.count(s.close)
	}},
	{name: "Snapshot", needs: needs{touches: everything}, run: func(s *site) {
		s.count(func() { check(s.store.Snapshot(ctx, "copy")) })
	}},
	{name: "an idle minute", needs: needs{walks: allPartitions, why: upkeep}, run: idleMinute},
	{name: "an idle minute with a waiting reader", needs: needs{touches: partitions, walks: otherPartitions, why: upkeep}, run: func(s *site) {
		r := newReader(s.store, oncelog.Latest())
		defer r.Close()
		minute, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		s.count(func() {
			_, err := r.Next(minute)
			expect("the end of the wait", err, context.DeadlineExceeded)
		})
	}},

	{name: "100 appends", run: appends},
	{name: "100 appends with os durability", run: func(s *site) {
		check(s.store.ChangeTopic(ctx, orders, func(c *oncelog.TopicConfig) error {
			c.Durability = oncelog.DurabilityOS
			return nil
		}))
		appends(s)
	}},
	{name: "an append and its checkpoint", needs: needs{lists: allPartitions, walks: segments, why: oneFile}, run: checkpoint},
	{name: "100 calls of Send, each with a Flush", run: func(s *site) {
		s.repeat(100, func() {
			must(s.producer().SendTo(ctx, first, message))
			check(s.producer().Flush(ctx))
		})
	}},
	{name: "1,000 calls of Send, and a Flush", run: func(s *site) {
		s.repeat(1, func() {
			for range 1000 {
				must(s.producer().SendTo(ctx, first, message))
			}
			check(s.producer().Flush(ctx))
		})
	}},
	{name: "100 calls of SendOnce", run: func(s *site) {
		if send := sendOnce(s); send != nil {
			s.repeat(100, send)
		}
	}},
	{name: "500 calls of SendOnceAsync, and their waits", run: webhook},
	{name: "100 calls of Ack.Record", needs: needs{noise: searching}, run: readBack},
	{name: "the first SendOnce", needs: needs{touches: partitions | segments, lists: records, why: searchByTime}, run: func(s *site) {
		if send := sendOnce(s); send != nil {
			sleep(10 * time.Minute) // No record is within the window any more.
			s.count(send)
		}
	}},

	{name: "20 commits", run: commits},
	{name: "20 commits of one keyed record", run: keyedCommits},
	{name: "20 aborts", run: func(s *site) { s.repeat(20, func() { abort(&s.client) }) }},
	{name: "20 calls of Store.Transact", run: func(s *site) {
		store, ok := any(s.store).(interface {
			Transact(context.Context, func(context.Context, *oncelog.Txn) error) error
		})
		if !ok {
			return
		}
		s.repeat(20, func() {
			check(store.Transact(ctx, func(_ context.Context, tx *oncelog.Txn) error {
				write(tx)
				return nil
			}))
		})
	}},
	{name: "20 new transactional producers", run: func(s *site) {
		s.repeat(20, func() {
			p := must(s.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "new"}))
			check(p.Close(ctx))
		})
	}},
	{name: "20 commits of an offset", run: func(s *site) { s.repeat(20, func() { commitOffset(&s.client, "billing") }) }},
	{name: "a pipeline over all records", needs: needs{touches: allOrders}, run: func(s *site) {
		if run := pipeline(s.store); run != nil {
			s.count(func() { expect("handled records", run(), s.sample.records) })
		}
	}},
	{name: "a pipeline over one new record", needs: needs{touches: partitions, walks: producers, noise: searching}, run: func(s *site) {
		if run := pipeline(s.store); run != nil {
			run()
			s.appendOne()
			s.count(func() { expect("handled records", run(), 1) })
		}
	}},

	{name: "20 calls of Ack.WaitHandled, each with its Send and its commit", run: waitHandled},
	{name: "OpenTable", needs: needs{touches: allOrders}, run: func(s *site) {
		if open := tableOfOrders(s); open != nil {
			s.count(func() { open().Close() })
		}
	}},
	{name: "100 lookups in a table", needs: needs{noise: searching}, run: func(s *site) { lookUp(s, 100) }},
	{name: "2,000 lookups in a table whose segments can be mapped", needs: needs{walks: segments, noise: searching}, run: func(s *site) {
		s.disk.hasWindows = true
		lookUp(s, 2000)
	}},
	{name: "20 transactions that read and put a row", needs: needs{lists: partitions, noise: searching, why: tableEnds}, run: changeRow},
	{name: "100 updates of a table in a pipeline", needs: needs{touches: partitions, walks: producers, noise: searching}, run: updateTable},

	{name: "20 timers, each fired at its time", needs: needs{walks: allPartitions, why: upkeep}, run: firedTimers},
	{name: "20 timers, each cancelled", run: cancelledTimers},
	{name: "an idle minute with 200 timers", needs: needs{walks: allPartitions, why: upkeep}, run: idleTimers},
	{name: "a restart of 200 timers", needs: needs{walks: producers}, run: restartedTimers},

	{name: "Scan of all records", needs: needs{touches: allOrders}, run: func(s *site) {
		s.count(func() { expect("records", scan(s.store), s.sample.records) })
	}},
	{name: "Records of all records", needs: needs{touches: allOrders}, run: func(s *site) {
		readAll(s, func(r *oncelog.Reader) (n int) {
			for _, err := range r.Records(ctx) {
				check(err)
				n++
			}
			return n
		})
	}},
	{name: "Poll of all records", needs: needs{touches: allOrders}, run: func(s *site) {
		readAll(s, func(r *oncelog.Reader) int { return len(must(r.Poll(ctx, 500))) })
	}},
	{name: "Next of all records", needs: needs{touches: allOrders}, run: func(s *site) {
		readAll(s, func(r *oncelog.Reader) int {
			must(r.Next(ctx))
			return 1
		})
	}},
	{name: "ReadTopic", needs: needs{touches: allOrders}, run: func(s *site) {
		store, ok := any(s.store).(interface {
			ReadTopic(context.Context, string, func(*oncelog.Record) error) error
		})
		if !ok {
			return
		}
		n := 0
		s.count(func() { check(store.ReadTopic(ctx, orders, tally(&n))) })
		expect("records", n, s.sample.records)
	}},
	{name: "20 appends that a reader follows", needs: needs{touches: partitions, noise: searching}, run: func(s *site) {
		r := newReader(s.store, oncelog.Latest())
		defer r.Close()
		s.repeat(20, func() {
			s.appendOne()
			for _, err := range r.Follow(ctx) {
				check(err)
				break
			}
		})
	}},
	{name: "100 fetches of a new record", needs: needs{noise: searching}, run: func(s *site) {
		offset := end(s) - 1
		s.repeat(100, func() { fetch(s, offset) })
	}},
	{name: "a fetch of an old record after a checkpoint", run: func(s *site) {
		offset := old(s)
		fetch(s, offset)
		for range 150 {
			abort(&s.client)
		}
		sleep(40 * time.Second)
		s.count(func() { fetch(s, offset) })
	}},
	{name: "a rare read of an old record", run: func(s *site) {
		p, offset := must(s.store.Find(first)), old(s)
		rarely(s, func() { must(p.Read(offset, log.ReadOptions{BytesMax: 1})).Close() })
	}},
	{name: "a rare search by time", needs: needs{lists: records, why: searchByTime}, run: func(s *site) {
		p, at := must(s.store.Find(first)), weeksAgo(1).Add(-day)
		rarely(s, func() { must(p.OffsetForTime(at.UnixMilli(), oncelog.ReadCommitted)) })
	}},
	{name: "20 jobs of a queue", needs: needs{touches: partitions}, run: func(s *site) {
		q := must(s.store.NewQueue(ctx, oncelog.QueueOptions{Group: "workers", Topic: orders, Start: oncelog.Latest()}))
		s.repeat(20, func() {
			s.appendOne()
			check(q.Accept(ctx, must(q.Receive(ctx))))
		})
		check(q.Close(ctx))
	}},

	{name: "creating a topic", needs: needs{walks: groups, why: staleOffsets}, run: createTopic},
	{name: "deleting a small topic", needs: needs{lists: allPartitions, walks: groups, why: oneFile + "\n" + erasure}, run: func(s *site) { deleteTopic(s, bills) }},
	{name: "deleting the large topic", needs: needs{touches: partitions | segments, lists: otherPartitions | groups, why: "Each group loses its offsets.\n" + erasure}, run: func(s *site) { deleteTopic(s, orders) }},
	{name: "retention of all records", needs: needs{touches: partitions | segments, lists: otherPartitions | producers | aborts, walks: groups, why: sealing + "\n" + erasure + "\n" + groupGaps}, run: func(s *site) {
		fetch(s, 1) // The groups have read up to here, and the first read of a segment has checked its indexes.
		check(s.store.ChangeTopic(ctx, orders, replaceWith(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: time.Minute})))
		s.countWithMinutes(6, func() {})
		expect("records", scan(s.store), 0)
	}},
	{name: "compaction of one partition", needs: needs{touches: segments | records, lists: otherPartitions, why: "Compaction first empties the journal, and so visits the partitions that have used it."}, run: func(s *site) {
		check(s.store.ChangeTopic(ctx, orders, replaceWith(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})))
		s.count(func() { must(s.store.Compact(ctx, first, oncelog.CompactOptions{Active: true})) })
		expect("records were removed", scan(s.store) < s.sample.records, true)
	}},
}

// nodeOperations run on a cluster of one node, which has the Raft log of a larger one but needs no network.
var nodeOperations = []operation{
	{name: "one node: Open", needs: needs{touches: everything}, run: open},
	{name: "one node: Open after a kill", needs: needs{touches: everything}, run: openAfterKill},
	{name: "one node: an idle minute", needs: needs{walks: allPartitions, why: "An idle node writes every two seconds, to notice a disk that hangs."}, run: idleMinute},
	{name: "one node: 100 appends", run: appends},
	{name: "one node: an append and its checkpoint", needs: needs{walks: allPartitions, why: upkeep}, run: checkpoint},
	{name: "one node: 20 commits", run: commits},
	{name: "one node: creating a topic", needs: needs{walks: groups, why: staleOffsets}, run: createTopic},
	{name: "one node: appending 8 MB in bulk", needs: needs{walks: allPartitions, why: upkeep}, run: func(s *site) { s.countWithMinutes(1, func() { appendBulk(&s.client, bills, 8) }) }},
	{name: "one node: deleting a bulk topic", needs: needs{walks: allPartitions | groups, why: bulkSize}, run: func(s *site) {
		appendBulk(&s.client, bills, s.sample.size/10)
		s.count(func() { check(s.store.DeleteTopic(ctx, bills)) })
	}},
	{name: "one node: deleting a bulk topic, and the next minute", needs: needs{walks: allPartitions | groups, why: bulkSize}, run: func(s *site) {
		appendBulk(&s.client, bills, s.sample.size/10)
		deleteTopic(s, bills)
	}},
	{name: "one node: a minute with a deletion in each second", needs: needs{touches: allPartitions, why: "Each erasure of the Raft log takes a checkpoint, which visits all partitions."}, run: steadyDeletions},
}

// steadyDeletions makes a node erase its Raft log as often as it may.
func steadyDeletions(s *site) {
	const seconds = 60
	tp := oncelog.TopicPartition{Topic: "trimmed"}
	check(s.store.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{}))
	for range seconds {
		s.builder.Reset(s.batch[:0], batch.Plain)
		s.builder.Add(time.Now().UnixMilli(), message.Key, value)
		s.batch = must(s.builder.Finish())
		must(s.store.Append(ctx, tp, s.batch, oncelog.AppendOptions{}))
	}
	p := must(s.store.Find(tp))
	var slept time.Duration
	s.count(func() {
		for offset := range int64(seconds) {
			must(p.DeleteRecords(ctx, offset+1))
			began := time.Now()
			sleep(time.Second)
			slept += time.Since(began)
		}
	})
	s.cost[micros] -= slept.Microseconds()
}

func open(s *site) {
	s.close()
	s.countWithMinutes(1, s.open)
}

func openAfterKill(s *site) {
	for range 20 {
		s.commit()
	}
	s.kill()
	s.countWithMinutes(1, s.open)
}

// openWrittenAfterKill counts only the start, and not the checkpoint to which that leaves the derived files.
func openWrittenAfterKill(s *site) {
	const width = 100
	check(s.store.CreateTopic(ctx, "written", oncelog.TopicConfig{Partitions: width}))
	for i := range int32(width) {
		must(s.producer().SendTo(ctx, oncelog.TopicPartition{Topic: "written", Index: i}, message))
	}
	check(s.producer().Flush(ctx))
	s.kill()
	s.count(s.open)
}

func idleMinute(s *site) { s.countWithMinutes(1, func() {}) }
func appends(s *site)    { s.repeat(100, s.appendOne) }
func commits(s *site)    { s.repeat(20, s.commit) }

// keyedCommits uses a topic of 100 partitions, to all of which the producer has written before.
func keyedCommits(s *site) {
	const width = 100
	check(s.store.CreateTopic(ctx, "keyed", oncelog.TopicConfig{Partitions: width}))
	tx := s.begin()
	for i := range int32(width) {
		must(tx.SendTo(ctx, oncelog.TopicPartition{Topic: "keyed", Index: i}, message))
	}
	check(tx.Commit(ctx))
	keyed := oncelog.Message{Key: []byte{0}, Value: message.Value}
	s.repeat(20, func() {
		keyed.Key[0]++
		tx := s.begin()
		must(tx.Send(ctx, "keyed", keyed))
		check(tx.Commit(ctx))
	})
}

func checkpoint(s *site) {
	s.appendOne()
	sleep(time.Minute)
	s.countWithMinutes(1, s.appendOne)
}

func createTopic(s *site) {
	s.count(func() { check(s.store.CreateTopic(ctx, "new", oncelog.TopicConfig{Partitions: 4})) })
}

func deleteTopic(s *site, name string) {
	s.countWithMinutes(1, func() { check(s.store.DeleteTopic(ctx, name)) })
}

// bulk is a value that a cluster writes only once.
var bulk = make([]byte, 1_000_000)

func appendBulk(c *client, topic string, megabytes int) {
	for range megabytes {
		c.append(oncelog.TopicPartition{Topic: topic}, time.Now(), bulk, oncelog.AppendOptions{})
	}
}

func newReader(s *oncelog.Store, start oncelog.Start) *oncelog.Reader {
	return must(s.NewReader(oncelog.ReaderOptions{Topic: orders, Isolation: oncelog.ReadCommitted, Start: start}))
}

// tally returns a function that counts records in n.
func tally(n *int) func(*oncelog.Record) error {
	return func(*oncelog.Record) error {
		*n++
		return nil
	}
}

// scan returns the number of orders.
func scan(s *oncelog.Store) (n int) {
	r := newReader(s, oncelog.Earliest())
	defer r.Close()
	check(r.Scan(ctx, tally(&n)))
	return n
}

// readAll counts a new reader of all orders. Each call of some returns how many records it has read.
func readAll(s *site, some func(*oncelog.Reader) int) {
	s.count(func() {
		r := newReader(s.store, oncelog.Earliest())
		defer r.Close()
		for n := 0; n < s.sample.records; {
			got := some(r)
			expect("the reader advances", got > 0, true)
			n += got
		}
	})
}

// end returns the end of the first partition of the orders.
func end(s *site) int64 { return must(must(s.store.Find(first)).Offsets()).LogEnd }

// old returns an offset in the middle of what the shape has written to the first partition of the orders.
func old(s *site) int64 { return max(end(s)-newest-3, 0) / 2 }

// fetch fetches one batch of the first partition of the orders.
func fetch(s *site, offset int64) {
	requests := []oncelog.FetchRequest{{TopicPartition: first, Offset: offset, BytesMax: 1}}
	result := must(s.store.Fetch(ctx, requests, oncelog.FetchOptions{Isolation: oncelog.ReadCommitted}))[0]
	check(result.Err)
	expect("the fetch has a batch", result.Len() > 0, true)
	result.Close()
}

// rarely counts a second call of f, which comes after the store has closed the idle segments.
func rarely(s *site, f func()) {
	f()
	sleep(5 * time.Minute)
	s.count(f)
}

// sendOnce returns a function that sends an order with a new id, or nil if the release lacks SendOnce.
func sendOnce(s *site) func() {
	p, ok := any(s.producer()).(interface {
		SendOnce(context.Context, string, string, oncelog.Message) (oncelog.Ack, bool, error)
	})
	if !ok {
		return nil
	}
	id := 0
	return func() {
		id++
		_, isRepeat, err := p.SendOnce(ctx, orders, strconv.Itoa(id), message)
		check(err)
		expect("a repeat", isRepeat, false)
	}
}

// webhook sends the events of one request, unless the release lacks SendOnceAsync.
func webhook(s *site) {
	p, ok := any(s.producer()).(interface {
		SendOnceAsync(context.Context, string, string, oncelog.Message) (oncelog.Ack, bool, error)
	})
	if !ok {
		return
	}
	acks := make([]oncelog.Ack, 500)
	var ids []string
	for n := range 2 * len(acks) { // The first request is not counted.
		ids = append(ids, strconv.Itoa(n))
	}
	event := oncelog.Message{Key: []byte("key")}
	s.repeat(1, func() {
		for i := range acks {
			ack, isRepeat, err := p.SendOnceAsync(ctx, orders, ids[0], event)
			ids = ids[1:]
			check(err)
			expect("a repeat", isRepeat, false)
			acks[i] = ack
		}
		for _, ack := range acks {
			must(ack.Wait(ctx))
		}
	})
}

// readBack reads the record of an Ack, unless the release lacks Ack.Record.
func readBack(s *site) {
	ack, ok := any(must(s.producer().SendTo(ctx, first, message))).(interface {
		Record(context.Context) (*oncelog.Record, error)
	})
	if ok {
		s.repeat(100, func() { must(ack.Record(ctx)) })
	}
}

// pipeline returns a function that writes a bill for each new order and returns their number, or nil if the release
// lacks RunPipeline.
func pipeline(s *oncelog.Store) func() int {
	return pipelineOf(s, orders, nil, func(_ *oncelog.Record, out any) error {
		return out.(interface {
			Send(string, oncelog.Message) error
		}).Send(bills, message)
	})
}

// pipelineOf returns a function that handles the new records of a topic and returns their number, or nil if the release
// lacks RunPipeline. Such a release also lacks the types of its arguments, so the call uses reflection.
func pipelineOf(s *oncelog.Store, topic string, tables []string, each func(r *oncelog.Record, out any) error) func() int {
	method := reflect.ValueOf(s).MethodByName("RunPipeline")
	if !method.IsValid() {
		return nil
	}
	options := reflect.New(method.Type().In(1)).Elem()
	options.FieldByName("Group").SetString("pipeline")
	options.FieldByName("Topic").SetString(topic)
	options.FieldByName("StopAtEnd").SetBool(true)
	if tables != nil {
		options.FieldByName("Tables").Set(reflect.ValueOf(tables))
	}
	handled := 0
	handle := reflect.MakeFunc(method.Type().In(2), func(args []reflect.Value) []reflect.Value {
		handled++
		synctest.Wait() // Otherwise the scheduler would decide when a commit ends, and so how many there are.
		err := each(args[1].Interface().(*oncelog.Record), args[2].Interface())
		return []reflect.Value{reflect.ValueOf(&err).Elem()}
	})
	return func() int {
		handled = 0
		err, _ := method.Call([]reflect.Value{reflect.ValueOf(ctx), options, handle})[0].Interface().(error)
		check(err)
		return handled
	}
}

// waitHandled waits for orders that a group then commits, unless the release lacks Ack.WaitHandled.
func waitHandled(s *site) {
	type waiter interface {
		WaitHandled(context.Context, string) error
	}
	if _, ok := any(oncelog.Ack{}).(waiter); !ok {
		return
	}
	handled := make(chan error)
	s.repeat(20, func() {
		ack := must(s.producer().SendTo(ctx, first, message))
		go func() { handled <- any(ack).(waiter).WaitHandled(ctx, "billing") }()
		commit := oncelog.OffsetCommit{Partition: first, Offset: must(ack.Wait(ctx)) + 1}
		synctest.Wait()
		check(s.store.Groups().Commit(ctx, "billing", []oncelog.OffsetCommit{commit}, oncelog.CommitOptions{}))
		check(<-handled)
	})
}

// keyedTable has the methods of oncelog.Table, which earlier releases lack.
type keyedTable interface {
	Get(context.Context, []byte) ([]byte, error)
	Close()
}

// tableOfOrders makes the orders a compacted topic. It returns a function that opens their table, or nil if the release
// lacks OpenTable.
func tableOfOrders(s *site) func() keyedTable {
	method := reflect.ValueOf(s.store).MethodByName("OpenTable")
	if !method.IsValid() {
		return nil
	}
	// The lag keeps the cleaner away.
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, CompactionLagMin: 10_000 * day, IndexIntervalBytes: 1}
	check(s.store.ChangeTopic(ctx, orders, replaceWith(config)))
	return func() keyedTable {
		results := method.Call([]reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(orders)})
		err, _ := results[1].Interface().(error)
		check(err)
		return results[0].Interface().(keyedTable)
	}
}

func lookUp(s *site, times int) {
	open := tableOfOrders(s)
	if open == nil {
		return
	}
	table := open()
	defer table.Close()
	s.repeat(times, func() { expect("bytes of the value", len(must(table.Get(ctx, message.Key))), len(value)) })
}

// rowChanger has the methods of oncelog.Txn for tables, which earlier releases lack.
type rowChanger interface {
	Get(context.Context, *oncelog.Table, []byte) ([]byte, error)
	Put(context.Context, *oncelog.Table, []byte, []byte) error
}

func changeRow(s *site) {
	if !reflect.TypeFor[*oncelog.Txn]().Implements(reflect.TypeFor[rowChanger]()) {
		return
	}
	table := tableOfOrders(s)().(*oncelog.Table)
	defer table.Close()
	s.repeat(20, func() {
		check(s.store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			rows := any(tx).(rowChanger)
			return rows.Put(ctx, table, message.Key, must(rows.Get(ctx, table, message.Key)))
		}))
	})
}

// updateTable counts a pipeline that reads and writes 100 keys of a table that is open already.
func updateTable(s *site) {
	open := tableOfOrders(s)
	if open == nil {
		return
	}
	defer open().Close()
	found := 0
	run := pipelineOf(s.store, "changes", []string{orders}, func(r *oncelog.Record, out any) error {
		state := out.(interface {
			Get(string, []byte) ([]byte, error)
			Put(string, []byte, []byte) error
		})
		if must(state.Get(orders, r.Key)) != nil {
			found++
		}
		return state.Put(orders, r.Key, value)
	})
	check(s.store.CreateTopic(ctx, "changes", oncelog.TopicConfig{}))
	sendChanges := func() {
		for n := range 100 {
			must(s.producer().Send(ctx, "changes", oncelog.Message{Key: []byte("order-" + strconv.Itoa(n))}))
		}
		check(s.producer().Flush(ctx))
	}
	sendChanges()
	run()
	sendChanges()
	s.count(func() { run() })
	expect("keys with a value", found, 100)
}

// replaceWith returns a change that replaces the whole configuration of a topic. Earlier releases, into which this
// suite is copied, lack package replace.
func replaceWith(config oncelog.TopicConfig) func(*oncelog.TopicConfig) error {
	return func(c *oncelog.TopicConfig) error {
		*c = config
		return nil
	}
}
