package store

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// hungBed is a store with records, on a device that can hang. It has a bucket in the tests of tiering.
type hungBed struct {
	store       *oncelog.Store
	log         *log.Log
	partition   *oncelog.Partition
	producer    *oncelog.Producer // idempotent
	transactor  *oncelog.Producer
	idle        *oncelog.Producer // transactional, without a transaction
	transaction *oncelog.Txn      // ongoing, of transactor
	twoPhase    *oncelog.Txn      // ongoing, and can be prepared
	heir        *oncelog.Producer // has taken over the transaction with the id prepared
	prepared    oncelog.PreparedID
	alone       *log.Log // a log without a store on the same device; nil unless the call needs it
	reader      *oncelog.Reader
	queue       *oncelog.Queue
	table       *oncelog.Table      // in which transaction is ongoing; nil unless the call needs its topic
	held        []*oncelog.Delivery // the first two are accepted in transaction and twoPhase
	at          oncelog.TopicPartition
	next        int64 // the end of the log

	hang   chan struct{} // after it is closed, every write and sync waits for resume
	inside chan struct{} // receives a token from each waiting operation
	resume chan struct{}

	aloneHangs chan struct{} // receives a token when an operation of the log alone waits
}

func newHungBed(t *testing.T) *hungBed {
	var tier oncelog.TierOptions
	if strings.Contains(t.Name(), "Tier") {
		tier.Bucket = membucket.New()
	}
	b := &hungBed{at: oncelog.TopicPartition{Topic: "a"}, hang: make(chan struct{}), inside: make(chan struct{}, 100), resume: make(chan struct{})}
	b.aloneHangs = make(chan struct{}, 100)
	fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		select {
		case <-b.hang:
		default:
			return nil
		}
		switch op.Kind {
		case faultfs.Sync, faultfs.SyncDir, faultfs.Write:
			waiting := b.inside
			if strings.HasPrefix(op.Name, "alone") {
				waiting = b.aloneHangs
			}
			select {
			case waiting <- struct{}{}:
			case <-b.resume:
			}
			<-b.resume
		}
		return nil
	}})
	ctx := context.Background()
	b.store = must(oncelog.Open("data", oncelog.Options{FS: fsys, Tier: tier, JournalBytes: 1 << 20})) // so small that it is filled at once
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	check(b.store.CreateTopic(ctx, "a", oncelog.TopicConfig{Tiered: tier.Bucket != nil}))
	b.log, b.partition = must(owner.Inside(b.store).Log(b.at)), must(b.store.Find(b.at))
	mustAppend(t, b.store, b.at, "1", "2")
	check(b.store.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(b.at, 1)}, oncelog.CommitOptions{}))
	b.producer = must(b.store.NewProducer(ctx, oncelog.ProducerOptions{}))
	b.idle = must(b.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "idle"}))
	b.transactor = must(b.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "id"}))
	b.transaction = must(b.transactor.Begin(ctx))
	must(must(b.transaction.SendTo(ctx, b.at, oncelog.Message{Value: []byte("3")})).Wait(ctx))
	if strings.Contains(t.Name(), "Table") || strings.Contains(t.Name(), "Txn.Get") || strings.Contains(t.Name(), "Txn.Put") || strings.Contains(t.Name(), "Timers") {
		check(b.store.CreateTopic(ctx, "state", stateConfig))
		b.table = must(b.store.OpenTable(ctx, "state"))
		must(must(b.transaction.Send(ctx, "state", entry("k", "1"))).Wait(ctx))
	}
	begin := func(id string) *oncelog.Txn {
		p := must(b.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id, TwoPhase: true}))
		check(p.Resolve(ctx, ""))
		tx := must(p.Begin(ctx))
		must(must(tx.SendTo(ctx, b.at, oncelog.Message{})).Wait(ctx))
		return tx
	}
	b.twoPhase, b.prepared = begin("two-phase"), must(begin("prepared").Prepare(ctx))
	b.heir = must(b.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "prepared", TwoPhase: true}))
	must(b.producer.SendTo(ctx, b.at, oncelog.Message{Value: []byte("4")}))
	check(b.producer.Flush(ctx))
	b.reader = must(b.store.NewReader(oncelog.ReaderOptions{Topic: "a", Group: "g", Isolation: oncelog.ReadUncommitted}))
	b.queue = must(b.store.NewQueue(ctx, oncelog.QueueOptions{Group: "q", Topic: "a", Isolation: oncelog.ReadUncommitted}))
	b.held = must(b.queue.Poll(ctx, 100))
	check(errors.Join(b.transaction.Accept(ctx, b.held[0]), b.twoPhase.Accept(ctx, b.held[1])))
	b.next = b.log.Frontiers().LogEnd
	if slices.ContainsFunc([]string{"AppendRecords", "Reset", "Rewind"}, func(call string) bool { return strings.Contains(t.Name(), "Log."+call) }) {
		b.alone = must(log.Open("alone", log.Options{FS: fsys}))
		t.Cleanup(func() { _, _ = b.alone.Close(ctx) }) // The call may still be running.
		must(b.alone.AppendRecords(ctx, make([]batch.DraftRecord, 2), log.AppendOptions{}))
	}
	return b
}

// hungCalls has the methods with a context, by type and name. Each is called on a device that
// hangs.
var hungCalls = map[string]func(ctx context.Context, b *hungBed){
	"Store.AddPartitions": func(ctx context.Context, b *hungBed) { _ = b.store.AddPartitions(ctx, "a", 2) },
	"Store.Append": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.Append(ctx, b.at, recordsOf(batch.Plain, "x"), oncelog.AppendOptions{})
	},
	"Store.AppendAll": func(ctx context.Context, b *hungBed) {
		one := oncelog.Submission{Partition: b.at, Batch: recordsOf(batch.Plain, "x")}
		_ = b.store.AppendAll(ctx, []oncelog.Submission{one, one}, oncelog.AppendOptions{})
	},
	"Partition.AppendDraft": func(ctx context.Context, b *hungBed) {
		if p, err := b.store.Find(b.at); err == nil {
			_, _ = p.AppendDraft(ctx, &batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{{}}}, oncelog.AppendOptions{})
		}
	},
	"Store.Compact": func(ctx context.Context, b *hungBed) {
		_ = b.store.ChangeTopic(ctx, "a", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
		_, _ = b.store.Compact(ctx, b.at, oncelog.CompactOptions{Active: true})
	},
	"Store.Await": func(ctx context.Context, b *hungBed) {
		a, _ := b.store.Append(ctx, b.at, recordsOf(batch.Plain, "x"), oncelog.AppendOptions{NoWait: true})
		b.store.Await(ctx, []oncelog.Position{{TopicPartition: b.at, End: a.LastOffset + 1}}, oncelog.DurabilityFsync)
	},
	"Store.ChangeTopic": func(ctx context.Context, b *hungBed) {
		_ = b.store.ChangeTopic(ctx, "a", func(c *oncelog.TopicConfig) error {
			c.Durability = oncelog.DurabilityOS
			return nil
		})
	},
	"Store.ChangeTopicDefaults": func(ctx context.Context, b *hungBed) {
		_ = owner.Inside(b.store).Configure(ctx, oncelog.KafkaOptions{})
		_ = owner.Inside(b.store).ChangeTopicDefaults(ctx, func(d *oncelog.TopicDefaults) error {
			d.Node["retention.ms"] = "1"
			return nil
		})
	},
	"Store.CheckTier": func(ctx context.Context, b *hungBed) { _ = b.store.CheckTier(ctx) },
	"Store.Configure": func(ctx context.Context, b *hungBed) {
		_ = owner.Inside(b.store).Configure(ctx, oncelog.KafkaOptions{})
	},
	"Store.CreateStateTopic": func(ctx context.Context, b *hungBed) {
		_ = owner.Inside(b.store).CreateStateTopic(ctx, "__transaction_state")
	},
	"Store.Close":       func(ctx context.Context, b *hungBed) { _ = b.store.Close(ctx) },
	"Store.CreateTopic": func(ctx context.Context, b *hungBed) { _ = b.store.CreateTopic(ctx, "b", oncelog.TopicConfig{}) },
	"Store.DeleteTopic": func(ctx context.Context, b *hungBed) { _ = b.store.DeleteTopic(ctx, "a") },
	"Store.EnsureTopic": func(ctx context.Context, b *hungBed) { _ = b.store.EnsureTopic(ctx, "b", oncelog.TopicConfig{}) },
	"Store.LoadOnceIDs": func(ctx context.Context, b *hungBed) { _ = b.store.LoadOnceIDs(ctx, "a") },
	"Store.Fetch": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.Fetch(ctx, []oncelog.FetchRequest{{TopicPartition: b.at, Offset: b.next}}, oncelog.FetchOptions{BytesMin: 1, WaitMax: time.Hour})
	},
	"Store.NewProducer": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "new"})
	},
	"Store.QueueBacklog": func(ctx context.Context, b *hungBed) {
		_ = b.queue.Accept(ended(), b.held...) // the backlog waits until that is durable
		_, _ = b.store.QueueBacklog(ctx, "q", "a")
	},
	"Store.QueueStatus": func(ctx context.Context, b *hungBed) {
		_ = b.queue.Accept(ended(), b.held...)
		_, _ = b.store.QueueStatus(ctx, "q", "a")
	},
	"Store.NewQueue": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.NewQueue(ctx, oncelog.QueueOptions{Group: "new", Topic: "a"})
	},
	"Store.RunPool": func(ctx context.Context, b *hungBed) {
		_ = b.store.RunPool(ctx, oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "new", Topic: "a"}}, copyJob)
	},
	"Store.RunPipeline": func(ctx context.Context, b *hungBed) {
		_ = b.store.RunPipeline(ctx, oncelog.PipelineOptions{Group: "new", Topic: "a"}, copyRecord)
	},
	"Store.ReadTopic": func(ctx context.Context, b *hungBed) {
		_ = b.store.ReadTopic(ctx, "a", func(*oncelog.Record) error { return nil })
	},
	"Store.RunTimers": func(ctx context.Context, b *hungBed) {
		_ = b.store.RunTimers(ctx, oncelog.TimerOptions{Topic: "a", To: "state"})
	},
	"Store.OpenTable": func(ctx context.Context, b *hungBed) { _, _ = b.store.OpenTable(ctx, "state") },
	"Table.Get":       func(ctx context.Context, b *hungBed) { _, _ = b.table.Get(ctx, []byte("k")) },
	"Table.Each": func(ctx context.Context, b *hungBed) {
		_ = b.table.Each(ctx, nil, func(_, _ []byte) error { return nil })
	},
	"Txn.Get":    func(ctx context.Context, b *hungBed) { _, _ = b.transaction.Get(ctx, b.table, []byte("k")) },
	"Txn.Put":    func(ctx context.Context, b *hungBed) { _ = b.transaction.Put(ctx, b.table, []byte("k"), nil) },
	"Table.Sync": func(ctx context.Context, b *hungBed) { _ = b.table.Sync(ctx) },
	"Store.Transact": func(ctx context.Context, b *hungBed) {
		_ = b.store.Transact(ctx, func(ctx context.Context, t *oncelog.Txn) error {
			_, err := t.SendTo(ctx, b.at, oncelog.Message{})
			return err
		})
	},
	"Store.Reopen":      func(ctx context.Context, b *hungBed) { _ = b.store.Reopen(ctx, b.at) },
	"Store.SetProperty": func(ctx context.Context, b *hungBed) { _ = b.store.SetProperty(ctx, "name", "value") },
	"Store.Snapshot":    func(ctx context.Context, b *hungBed) { _ = b.store.Snapshot(ctx, "copy") },
	"Store.Sync":        func(ctx context.Context, b *hungBed) { _ = b.store.Sync(ctx) },
	"Store.SyncTier":    func(ctx context.Context, b *hungBed) { _ = b.store.SyncTier(ctx) },
	"Store.Work":        func(ctx context.Context, b *hungBed) { b.store.Work(ctx) },

	"Producer.Begin": func(ctx context.Context, b *hungBed) { _, _ = b.idle.Begin(ctx) },
	"Producer.Close": func(ctx context.Context, b *hungBed) { _ = b.transactor.Close(ctx) },
	"Producer.Flush": func(ctx context.Context, b *hungBed) {
		_, _ = b.producer.SendTo(ctx, b.at, oncelog.Message{})
		_ = b.producer.Flush(ctx)
	},
	"Producer.Resolve": func(ctx context.Context, b *hungBed) { _ = b.heir.Resolve(ctx, b.prepared) },
	"Producer.Send":    func(ctx context.Context, b *hungBed) { _, _ = b.producer.Send(ctx, "a", oncelog.Message{}) },
	"Producer.SendAndWait": func(ctx context.Context, b *hungBed) {
		_, _ = b.producer.SendAndWait(ctx, "a", oncelog.Message{})
	},
	"Producer.SendOnce": func(ctx context.Context, b *hungBed) {
		_, _, _ = b.producer.SendOnce(ctx, "a", "id", oncelog.Message{})
	},
	"Producer.SendOnceAsync": func(ctx context.Context, b *hungBed) {
		ack, _, _ := b.producer.SendOnceAsync(ctx, "a", "async", oncelog.Message{})
		_, _ = ack.Record(ctx)
	},
	"Producer.SendTo": func(ctx context.Context, b *hungBed) { _, _ = b.producer.SendTo(ctx, b.at, oncelog.Message{}) },
	"Producer.Transact": func(ctx context.Context, b *hungBed) {
		_ = b.idle.Transact(ctx, func(ctx context.Context, t *oncelog.Txn) error {
			_, err := t.SendTo(ctx, b.at, oncelog.Message{})
			return err
		})
	},

	"Txn.Abort":   func(ctx context.Context, b *hungBed) { _ = b.transaction.Abort(ctx) },
	"Txn.Accept":  func(ctx context.Context, b *hungBed) { _ = b.transaction.Accept(ctx, b.held[2]) },
	"Txn.Commit":  func(ctx context.Context, b *hungBed) { _ = b.transaction.Commit(ctx) },
	"Txn.Expect":  func(ctx context.Context, b *hungBed) { _ = b.transaction.Expect(ctx, b.at, b.next) },
	"Txn.Prepare": func(ctx context.Context, b *hungBed) { _, _ = b.twoPhase.Prepare(ctx) },
	"Txn.Send":    func(ctx context.Context, b *hungBed) { _, _ = b.transaction.Send(ctx, "a", oncelog.Message{}) },
	"Txn.SendOffsets": func(ctx context.Context, b *hungBed) {
		_ = b.transaction.SendOffsets(ctx, "g", oncelog.OffsetOf(b.at, 2))
	},
	"Txn.SendTo": func(ctx context.Context, b *hungBed) { _, _ = b.transaction.SendTo(ctx, b.at, oncelog.Message{}) },

	"Queue.Accept": func(ctx context.Context, b *hungBed) { _ = b.queue.Accept(ctx, b.held...) },
	"Queue.Close":  func(ctx context.Context, b *hungBed) { _ = b.queue.Close(ctx) },
	"Queue.Poll":   func(ctx context.Context, b *hungBed) { _, _ = b.queue.Poll(ctx, 2) },
	"Queue.Receive": func(ctx context.Context, b *hungBed) {
		_ = b.queue.Release(ended(), b.held...) // a redelivery waits until its release is durable
		_, _ = b.queue.Receive(ctx)
	},
	"Queue.Reject":       func(ctx context.Context, b *hungBed) { _ = b.queue.Reject(ctx, b.held...) },
	"Queue.Release":      func(ctx context.Context, b *hungBed) { _ = b.queue.Release(ctx, b.held...) },
	"Queue.ReleaseAfter": func(ctx context.Context, b *hungBed) { _ = b.queue.ReleaseAfter(ctx, time.Hour, b.held...) },
	"Queue.Renew":        func(ctx context.Context, b *hungBed) { _ = b.queue.Renew(ctx, b.held...) },

	"Reader.Follow": func(ctx context.Context, b *hungBed) {
		for _, err := range b.reader.Follow(ctx) {
			if err != nil {
				return
			}
		}
	},
	"Reader.Next": func(ctx context.Context, b *hungBed) { _, _ = b.reader.Next(ctx) },
	"Reader.Poll": func(ctx context.Context, b *hungBed) { _, _ = b.reader.Poll(ctx, 1) },
	"Reader.Records": func(ctx context.Context, b *hungBed) {
		for _, err := range b.reader.Records(ctx) {
			if err != nil {
				return
			}
		}
	},
	"Reader.Scan": func(ctx context.Context, b *hungBed) {
		_ = b.reader.Scan(ctx, func(*oncelog.Record) error { return nil })
	},
	"Reader.ToCommitted": func(ctx context.Context, b *hungBed) { _ = b.reader.ToCommitted(ctx) },

	"Groups.Commit": func(ctx context.Context, b *hungBed) {
		_ = b.store.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(b.at, 2)}, oncelog.CommitOptions{})
	},
	"Groups.CommitTransactional": func(ctx context.Context, b *hungBed) {
		_ = b.store.Groups().CommitTransactional(ctx, oncelog.TransactionalCommit{
			Group: "g", TransactionalID: "id", Producer: b.transactor.ID(), Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(b.at, 2)},
		})
	},
	"Groups.Delete": func(ctx context.Context, b *hungBed) { _ = b.store.Groups().Delete(ctx, "g") },
	"Groups.DeleteOffsets": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.Groups().DeleteOffsets(ctx, "g", []oncelog.TopicPartition{b.at})
	},
	"Groups.Describe": func(ctx context.Context, b *hungBed) { _, _ = b.store.Groups().Describe(ctx, "g") },
	"Groups.Expire":   func(ctx context.Context, b *hungBed) { _, _ = b.store.Groups().Expire(ctx) },
	"Groups.Fetch": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.Groups().Fetch(ctx, nil, "g", []oncelog.TopicPartition{b.at}, true)
	},
	"Groups.FetchAll": func(ctx context.Context, b *hungBed) { _, _ = b.store.Groups().FetchAll(ctx, nil, "g", true) },
	"Groups.List":     func(ctx context.Context, b *hungBed) { _, _ = b.store.Groups().List(ctx) },
	"Groups.PublishRecords": func(ctx context.Context, b *hungBed) {
		_, _ = owner.Inside(b.store.Groups()).PublishRecords(ctx, "g", []storage.GroupRecord{{Key: []byte("\x00\x03\x00\x01g"), Value: []byte("epoch")}})
	},
	"Groups.Records": func(ctx context.Context, b *hungBed) { _, _ = owner.Inside(b.store.Groups()).Records(ctx, "g") },

	"Partition.Append": func(ctx context.Context, b *hungBed) {
		_, _ = b.partition.Append(ctx, recordsOf(batch.Plain, "x"), oncelog.AppendOptions{})
	},
	"Partition.Await": func(ctx context.Context, b *hungBed) {
		a, _ := b.partition.Append(ctx, recordsOf(batch.Plain, "x"), oncelog.AppendOptions{NoWait: true})
		_ = b.partition.Await(ctx, a.LastOffset+1, oncelog.DurabilityFsync)
	},
	"Store.DeleteRecords": func(ctx context.Context, b *hungBed) {
		b.store.DeleteRecords(ctx, []oncelog.Deletion{{Partition: b.at, Below: 1}})
	},
	"Partition.DeleteRecords": func(ctx context.Context, b *hungBed) { _, _ = b.partition.DeleteRecords(ctx, 1) },
	"Partition.Wait":          func(ctx context.Context, b *hungBed) { _ = b.partition.Wait(ctx, log.FrontierDurable, b.next+1) },

	"Coordinator.Abort": func(ctx context.Context, b *hungBed) { _ = b.store.Transactions().Abort(ctx, "id") },
	"Coordinator.AddOffsets": func(ctx context.Context, b *hungBed) {
		_ = b.store.Transactions().AddOffsets(ctx, "id", b.transactor.ID(), "g")
	},
	"Coordinator.AddPartitions": func(ctx context.Context, b *hungBed) {
		_ = b.store.Transactions().AddPartitions(ctx, "idle", b.idle.ID(), []oncelog.TopicPartition{b.at})
	},
	"Coordinator.AwaitAdded": func(ctx context.Context, b *hungBed) {
		_ = b.store.Transactions().AddPartitions(ctx, "idle", b.idle.ID(), []oncelog.TopicPartition{b.at})
		_ = b.store.Transactions().AwaitAdded(ctx, "idle")
	},
	"Coordinator.Describe": func(ctx context.Context, b *hungBed) { _, _ = b.store.Transactions().Describe(ctx, "id") },
	"Coordinator.End": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.Transactions().End(ctx, "id", b.transactor.ID(), txn.EndOptions{Commit: true, TV2: true})
	},
	"Coordinator.EndHanging": func(ctx context.Context, b *hungBed) {
		_ = b.store.Transactions().EndHanging(ctx, txn.Hanging{Partition: b.at, Producer: b.transactor.ID(), First: 2})
	},
	"Coordinator.Enlist": func(ctx context.Context, b *hungBed) {
		_ = b.store.Transactions().Enlist(ctx, "idle", b.idle.ID(), []oncelog.TopicPartition{b.at})
	},
	"Coordinator.Force": func(ctx context.Context, b *hungBed) {
		_ = b.store.Transactions().Force(ctx, "prepared", b.prepared, true)
	},
	"Coordinator.Hanging": func(ctx context.Context, b *hungBed) { _, _ = b.store.Transactions().Hanging(ctx, 0) },
	"Coordinator.InitProducerID": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.Transactions().InitProducerID(ctx, "id", txn.InitOptions{Wait: true})
	},
	"Coordinator.Missing":       func(ctx context.Context, b *hungBed) { _ = owner.Inside(b.store.Transactions()).Missing(ctx) },
	"Coordinator.NewProducerID": func(ctx context.Context, b *hungBed) { _, _ = b.store.Transactions().NewProducerID(ctx) },
	"Coordinator.Prepare": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.Transactions().Prepare(ctx, "id", b.transactor.ID(), txn.PrepareOptions{Consumed: []oncelog.TopicPartition{b.at}})
	},
	"Coordinator.Resolve": func(ctx context.Context, b *hungBed) {
		_, _ = b.store.Transactions().Resolve(ctx, "prepared", b.heir.ID(), b.prepared)
	},
	"Coordinator.Settle": func(ctx context.Context, b *hungBed) { _ = owner.Inside(b.store.Transactions()).Settle(ctx, "id") },
	"Coordinator.Verify": func(ctx context.Context, b *hungBed) {
		_ = b.store.Transactions().Verify(ctx, "id", b.transactor.ID(), []oncelog.TopicPartition{b.at})
	},
	"Coordinator.Work": func(ctx context.Context, b *hungBed) { b.store.Transactions().Work(ctx) },
	"Coordinator.WriteMarkers": func(ctx context.Context, b *hungBed) {
		b.store.Transactions().WriteMarkers(ctx, []txn.MarkerRequest{{
			Producer: b.transactor.ID(), Partitions: []oncelog.TopicPartition{b.at},
		}})
	},

	"Groups.Publish": func(ctx context.Context, b *hungBed) {
		owner.Inside(b.store.Groups()).Publish(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(b.at, 2)})
	},
	"Groups.PublishTransactional": func(ctx context.Context, b *hungBed) {
		owner.Inside(b.store.Groups()).PublishTransactional(ctx, oncelog.TransactionalCommit{
			Group: "g", TransactionalID: "id", Producer: b.transactor.ID(), Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(b.at, 2)},
		})
	},

	"Log.Append": func(ctx context.Context, b *hungBed) {
		_, _ = b.log.Append(ctx, recordsOf(batch.Plain, "x"), log.AppendOptions{})
	},
	"Log.AppendMarker": func(ctx context.Context, b *hungBed) {
		_, _ = b.log.AppendMarker(ctx, batch.Marker{Producer: b.transactor.ID()}, log.MarkerOptions{})
	},
	"Log.AppendRecords": func(_ context.Context, b *hungBed) {
		// Its own write cannot be cancelled, as with Append. Its wait for another append can.
		go func() {
			_, _ = b.alone.AppendRecords(context.Background(), make([]batch.DraftRecord, 1), log.AppendOptions{})
		}()
		<-b.aloneHangs
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		_, _ = b.alone.AppendRecords(ctx, make([]batch.DraftRecord, 1), log.AppendOptions{})
	},
	"Log.Reset":  func(ctx context.Context, b *hungBed) { _ = b.alone.Reset(ctx, 10) },
	"Log.Rewind": func(ctx context.Context, b *hungBed) { _ = b.alone.Rewind(ctx, 1) },
	"Log.AppendReplica": func(ctx context.Context, b *hungBed) {
		raw := recordsOf(batch.Plain, "x")
		raw.Stamp(b.next, 0)
		_, _ = b.log.AppendReplica(ctx, raw, log.ReplicaOptions{})
	},
	"Log.Await": func(ctx context.Context, b *hungBed) {
		a, _ := b.log.Append(ctx, recordsOf(batch.Plain, "x"), log.AppendOptions{NoWait: true})
		_ = b.log.Await(ctx, a.LastOffset+1, log.DurabilityFsync)
	},
	"Log.Check":            func(ctx context.Context, b *hungBed) { _ = b.log.Check(ctx) },
	"Log.Checkpoint":       func(ctx context.Context, b *hungBed) { _, _ = b.log.Checkpoint(ctx) },
	"Log.CheckpointTo":     func(ctx context.Context, b *hungBed) { _ = owner.Inside(b.log).CheckpointTo(ctx, func(log.Points) {}) },
	"Log.Close":            func(ctx context.Context, b *hungBed) { _, _ = b.log.Close(ctx) },
	"Log.DeleteRecords":    func(ctx context.Context, b *hungBed) { _, _ = b.log.DeleteRecords(ctx, 1) },
	"Log.DeleteSuperseded": func(ctx context.Context, b *hungBed) { _, _ = owner.Inside(b.log).DeleteSuperseded(ctx, 1) },
	"Log.Recover":          func(ctx context.Context, b *hungBed) { _, _ = owner.Inside(b.log).Recover(ctx) },
	"Log.Retain":           func(ctx context.Context, b *hungBed) { _, _ = b.log.Retain(ctx) },
	"Log.Sync":             func(ctx context.Context, b *hungBed) { _ = b.log.Sync(ctx) },
	"Log.Scan": func(ctx context.Context, b *hungBed) {
		_, _ = b.log.Scan(ctx, 0, func(*batch.Record) error { return nil })
	},
	"Log.Truncate": func(ctx context.Context, b *hungBed) {
		a, _ := b.log.Append(ctx, recordsOf(batch.Plain, "x"), log.AppendOptions{NoWait: true})
		_ = b.log.Truncate(ctx, a.BaseOffset)
	},
	"Log.Wait": func(ctx context.Context, b *hungBed) { _ = b.log.Wait(ctx, log.FrontierDurable, b.next+1) },
}

// TestContext_HungDevice calls every method with a context while the device hangs, after an
// append, and after an append and a checkpoint. Each must return when its context ends.
func TestContext_HungDevice(t *testing.T) {
	takesContext := reflect.TypeFor[context.Context]()
	for _, of := range []reflect.Type{
		reflect.TypeFor[*oncelog.Store](), reflect.TypeFor[*oncelog.Producer](), reflect.TypeFor[*oncelog.Txn](),
		reflect.TypeFor[*oncelog.Reader](), reflect.TypeFor[*oncelog.Groups](), reflect.TypeFor[*log.Log](),
		reflect.TypeFor[*oncelog.Partition](), reflect.TypeFor[*txn.Coordinator](), reflect.TypeFor[*oncelog.Queue](),
		reflect.TypeFor[*oncelog.Table](),
	} {
		for method := range of.Methods() {
			if method.Type.NumIn() < 2 || method.Type.In(1) != takesContext {
				continue
			}
			name := of.Elem().Name() + "." + method.Name
			if hungCalls[name] == nil {
				t.Errorf("%s takes a context: add it to hungCalls", name)
			}
		}
	}
	for name, call := range hungCalls { // These include methods behind owner.Inside.
		t.Run(name+"/append", func(t *testing.T) { testHung(t, call, "Store.Append") })
		t.Run(name+"/checkpoint", func(t *testing.T) { testHung(t, call, "Store.Append", "Log.Checkpoint") })
	}
}

func testHung(t *testing.T, call func(context.Context, *hungBed), before ...string) {
	t.Parallel()
	b := newHungBed(t)
	var others sync.WaitGroup
	close(b.hang)
	for _, name := range before {
		others.Go(func() { hungCalls[name](context.Background(), b) })
		<-b.inside
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	call(ctx, b)
	close(b.resume)
	others.Wait()
	_ = b.store.Close(context.Background()) // the call may have closed it, or one of its logs
}

// TestContext_HungAppend ends a call of a transactional producer while an append of it hangs.
func TestContext_HungAppend(t *testing.T) {
	for name, call := range map[string]func(context.Context, *oncelog.Producer, *oncelog.Txn) error{
		"Flush":  func(ctx context.Context, p *oncelog.Producer, _ *oncelog.Txn) error { return p.Flush(ctx) },
		"Commit": func(ctx context.Context, _ *oncelog.Producer, t *oncelog.Txn) error { return t.Commit(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newHungBed(t)
			p := must(b.store.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "large", BatchBytes: 1 << 20, Linger: time.Hour}))
			transaction := must(p.Begin(t.Context()))
			ack := must(transaction.SendTo(t.Context(), b.at, oncelog.Message{Value: make([]byte, 512<<10)}))
			close(b.hang)
			var others sync.WaitGroup
			others.Go(func() { _, _ = ack.Wait(context.Background()) })
			<-b.inside
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			returned := make(chan error, 1)
			others.Go(func() { returned <- call(ctx, p, transaction) })
			select {
			case err := <-returned:
				if !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
				}
			case <-time.After(10 * time.Second):
				t.Error("the call does not end with its context")
			}
			close(b.resume)
			others.Wait()
			if err := transaction.Commit(t.Context()); err != nil {
				t.Error(err)
			}
			if err := b.store.Close(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}
