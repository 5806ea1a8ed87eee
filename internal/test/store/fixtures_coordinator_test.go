package store

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// errorUnstable is Kafka's UNSTABLE_OFFSET_COMMIT.
const errorUnstable = 88

// kafkaCopy is a copy of a directory that Kafka wrote, opened with a coordinator that continues
// its transactions. Background work runs only in work.
type kafkaCopy struct {
	t     *testing.T
	store *oncelog.Store
	clock *testClock
	truth string
}

// openCopy opens a copy of scenario/from, read-only or to continue it. Its clock starts at the
// time of the capture.
func openCopy(t *testing.T, scenario, from, truth string, readOnly bool) *kafkaCopy {
	t.Helper()
	dir := t.TempDir()
	copyTree(t, dir, filepath.Join(fixturesDir, scenario, from))
	if scenario == "unclean/recovered" { // its only group does not prove that there are two partitions
		writeClusterMetadata(t, vfs.Machine(), dir, nil)
	}
	c := &kafkaCopy{t: t, truth: filepath.Join(fixturesDir, scenario, truth)}
	c.clock = newClock(time.UnixMilli(kafkadir.Read[kafkadir.Capture](t, filepath.Join(c.truth, "capture.json")).At))
	var err error
	c.store, err = oncelog.Open(dir, oncelog.Options{ReadOnly: readOnly, Transactions: txn.Options{Manual: true}, Now: c.clock.Now})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.store.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return c
}

// hangs is the transactional id whose producer wrote without Kafka's coordinator. A store that
// continues the directory fences it, above its epoch in hang-1.
const hangs, hangsRaised = "hanging", 4

// compareState compares the transactions and groups of the store with those that Kafka
// returned.
func (c *kafkaCopy) compareState(fenced bool) (transactions, offsets int) {
	c.t.Helper()
	lines := kafkadir.Lines[kafkadir.Transaction](c.t, filepath.Join(c.truth, "transactions.jsonl"))
	for _, want := range lines {
		if fenced && want.ID == hangs {
			want.Epoch = hangsRaised
		}
		c.wantTransaction(want)
	}
	if got := len(c.store.Transactions().List(txn.Filter{})); got != len(lines) {
		c.t.Errorf("%d transactional ids, Kafka lists %d", got, len(lines))
	}
	if !exists(filepath.Join(c.truth, "group_offsets.jsonl")) {
		return len(lines), 0
	}
	for _, want := range kafkadir.Lines[kafkadir.GroupOffsets](c.t, filepath.Join(c.truth, "group_offsets.jsonl")) {
		offsets += c.wantGroup(want)
	}
	return len(lines), offsets
}

func (c *kafkaCopy) wantTransaction(want kafkadir.Transaction) {
	c.t.Helper()
	d, err := c.store.Transactions().Describe(c.t.Context(), want.ID)
	if err != nil {
		c.t.Fatal(err)
	}
	got := kafkadir.Transaction{ID: d.TransactionalID, State: d.State.String(), ProducerID: d.Producer.ID, Epoch: d.Producer.Epoch, TimeoutMs: d.Timeout.Milliseconds(), StartMs: -1}
	if !d.Start.IsZero() {
		got.StartMs = d.Start.UnixMilli()
	}
	for _, tp := range d.Partitions {
		got.Partitions = append(got.Partitions, tp.String())
	}
	slices.Sort(got.Partitions)
	slices.Sort(want.Partitions)
	if !slices.Equal(got.Partitions, want.Partitions) {
		c.t.Errorf("%s is in %v, Kafka says %v", want.ID, got.Partitions, want.Partitions)
	}
	if got.ID != want.ID || got.State != want.State || got.ProducerID != want.ProducerID || got.Epoch != want.Epoch || got.TimeoutMs != want.TimeoutMs || got.StartMs != want.StartMs {
		c.t.Errorf("%+v, Kafka says %+v", got, want)
	}
}

// wantGroup compares the committed offsets of a group, for all partitions, or for those listed
// in want. In the latter case the expected results omit partitions without an offset.
func (c *kafkaCopy) wantGroup(want kafkadir.GroupOffsets) int {
	c.t.Helper()
	var all []oncelog.OffsetCommitted
	var err error
	if want.Topics == "all" {
		all, err = c.store.Groups().FetchAll(c.t.Context(), nil, want.Group, want.Stable)
	} else {
		var named []topic.Partition
		for _, info := range c.store.Topics() {
			for _, i := range info.Partitions {
				named = append(named, topic.Partition{Topic: info.Name, Index: i})
			}
		}
		all, err = c.store.Groups().Fetch(c.t.Context(), nil, want.Group, named, want.Stable)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	var got []kafkadir.Committed
	for _, o := range all {
		code := int16(0)
		if errors.Is(o.Err, oncelog.ErrUnstable) {
			code = errorUnstable
		}
		if o.Offset >= 0 || code != 0 {
			got = append(got, kafkadir.Committed{Topic: o.Partition.Topic, Partition: o.Partition.Index, Error: code, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: o.Metadata})
		}
	}
	if !slices.Equal(got, want.Offsets) {
		c.t.Errorf("%s, of %s, stable %v:\n     %+v\nKafka says\n     %+v", want.Group, want.Topics, want.Stable, got, want.Offsets)
	}
	return len(got)
}

// TestFixtures_Coordinator checks that coordinator and groups of a store with a directory of
// Kafka return the same as Kafka's, and that ongoing transactions stay until their timeout.
func TestFixtures_Coordinator(t *testing.T) {
	sample.Slow(t)
	transactions, offsets := 0, 0
	for _, scenario := range scenarios(t, fixturesDir) {
		if !exists(filepath.Join(fixturesDir, scenario, "data", ".kafka_cleanshutdown")) {
			continue
		}
		if !exists(filepath.Join(fixturesDir, scenario, "truth", "transactions.jsonl")) || !hasTransactionLog(t, scenario) {
			continue
		}
		t.Run(scenario, func(t *testing.T) {
			for _, readOnly := range []bool{true, false} {
				c := openCopy(t, scenario, "data", "truth", readOnly)
				c.store.Transactions().Work(t.Context())
				n, m := c.compareState(!readOnly)
				transactions, offsets = transactions+n, offsets+m
			}
		})
	}
	if transactions < 120 || offsets < 120 {
		t.Errorf("%d transactions and %d offsets were compared", transactions, offsets)
	}
}

func hasTransactionLog(t *testing.T, scenario string) bool {
	t.Helper()
	return exists(filepath.Join(fixturesDir, scenario, "data", topic.TransactionState+"-0"))
}

// stable checks that a partition is stable to its end, which is at an offset, once everything
// published is durable.
func (c *kafkaCopy) stable(tp topic.Partition, end int64) {
	c.t.Helper()
	if err := c.store.Sync(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	l, err := owner.Inside(c.store).Log(tp)
	if err != nil {
		c.t.Fatal(err)
	}
	if f := l.Frontiers(); f.LastStable != end || f.LogEnd != end {
		c.t.Errorf("%s is stable to %d and ends at %d, want %d", tp, f.LastStable, f.LogEnd, end)
	}
}

// wantCommitted checks that a reader at ReadCommitted gets the same records as Kafka's
// consumer, and then these.
func (c *kafkaCopy) wantCommitted(tp topic.Partition, then ...int64) {
	c.t.Helper()
	l, err := owner.Inside(c.store).Log(tp)
	if err != nil {
		c.t.Fatal(err)
	}
	var got, want []int64
	for _, r := range consume(c.t, l, log.ReadCommitted).records {
		got = append(got, r.Offset)
	}
	for _, r := range kafkadir.Lines[kafkadir.Record](c.t, filepath.Join(c.truth, tp.String(), "records.jsonl")) {
		if r.Committed {
			want = append(want, r.Offset)
		}
	}
	if want = append(want, then...); !slices.Equal(got, want) {
		c.t.Errorf("%s: committed are\n     %v\nwant %v", tp, got, want)
	}
}

// TestFixtures_ContinueTransactions continues what Kafka left ongoing. One transaction is
// extended and committed, with the offset that Kafka added to it. Another is aborted after its
// timeout. A hanging one is found and ended.
func TestFixtures_ContinueTransactions(t *testing.T) {
	c := openCopy(t, "txn", "data", "truth", false)
	ctx, orders1, orders2 := t.Context(), topic.Partition{Topic: "orders", Index: 1}, topic.Partition{Topic: "orders", Index: 2}
	u, held, err := c.store.Undecided(orders1)
	if err != nil || !held || u.TransactionalID != "left-open-two" || u.Producer != (batch.Producer{ID: 18}) || u.Offset != 256 || u.Since.UnixMilli() != 1796077533163 {
		t.Errorf("orders-1 is held back by %+v, %v, %v", u, held, err)
	}

	// Kafka stored six records of it, sequences 0 to 5.
	producer := batch.Producer{ID: 18}
	var build batch.Builder
	build.Reset(nil, batch.BuilderOptions{Producer: producer, BaseSequence: 6, LeaderEpoch: batch.None, Transactional: true})
	build.Add(c.clock.Now().UnixMilli(), []byte("k"), []byte("ours"))
	b, err := build.Finish()
	if err != nil {
		t.Fatal(err)
	}
	a, err := c.store.Append(ctx, orders1, b, oncelog.AppendOptions{TransactionalID: u.TransactionalID})
	if err != nil || a.BaseOffset != 292 {
		t.Fatalf("%+v, %v", a, err)
	}
	next, err := c.store.Transactions().End(ctx, u.TransactionalID, producer, txn.EndOptions{Commit: true, TV2: true})
	if err != nil || next != (batch.Producer{ID: 18, Epoch: 1}) {
		t.Fatalf("%v, %v", next, err)
	}
	c.stable(orders1, 294)
	// The markers in Kafka's dump of the partition, and this transaction.
	c.wantCommitted(orders1, 256, 257, 258, 259, 260, 261, 262, 263, 267, 268, 274, 289, 290, 292)
	c.wantGroup(kafkadir.GroupOffsets{Group: "g-pending", Stable: true, Topics: "explicit", Offsets: []kafkadir.Committed{
		{Topic: "orders", Offset: 12}, {Topic: "orders", Partition: 1, Offset: 111, Metadata: "pending"}}})

	// Its timeout is 2·10⁹ ms. Kafka increases the epoch of a transaction that it aborts.
	one := kafkadir.Transaction{ID: "left-open-one", State: "Ongoing", ProducerID: 17, TimeoutMs: 2000000000, StartMs: 1796077533156, Partitions: []string{"orders-2"}}
	for end := time.UnixMilli(one.StartMs + one.TimeoutMs); c.clock.Now().Before(end); { // a single step would not count as time
		c.clock.add(min(time.Minute, end.Sub(c.clock.Now())))
		c.store.Transactions().Work(ctx)
	}
	c.wantTransaction(one)
	c.clock.add(time.Millisecond)
	c.store.Transactions().Work(ctx)
	one.State, one.Epoch, one.Partitions = "CompleteAbort", 1, nil
	c.wantTransaction(one)
	c.stable(orders2, 204)
	c.wantCommitted(orders2, 189, 190, 191, 192, 194, 196, 201, 202)
}

// TestFixtures_Hanging finds the transaction that was written without Kafka's coordinator, and
// ends it. The store knows from its transactional id that nothing else will.
func TestFixtures_Hanging(t *testing.T) {
	c := openCopy(t, "txn", "data", "truth", true)
	tp, producer := topic.Partition{Topic: "hang"}, batch.Producer{ID: 16, Epoch: 2}
	u, held, err := c.store.Undecided(tp)
	if err != nil || !held || u.TransactionalID != hangs || u.Producer != producer || u.Offset != 2 {
		t.Errorf("hang-0 is held back by %+v, %v, %v", u, held, err)
	}
	for range 60 { // a step of an hour would not count as age
		c.clock.add(time.Minute)
		if _, err := c.store.Transactions().Hanging(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
	}
	all, err := c.store.Transactions().Hanging(t.Context(), 0)
	if err != nil || len(all) != 1 || all[0] != (txn.Hanging{Partition: tp, Producer: producer, First: 2, Last: time.UnixMilli(1796077532982)}) {
		t.Fatalf("hanging are %+v, %v", all, err)
	}
	if err := c.store.Transactions().EndHanging(t.Context(), all[0]); !errors.Is(err, oncelog.ErrReadOnly) {
		t.Errorf("ended without writing: %v", err)
	}
	c = openCopy(t, "txn", "data", "truth", false)
	c.stable(tp, 8)
	c.wantCommitted(tp, 5, 6)
	if all, err := c.store.Transactions().Hanging(t.Context(), 0); err != nil || len(all) != 0 {
		t.Errorf("hanging are %+v, %v", all, err)
	}
}

// TestFixtures_CompleteDecided opens directories of a Kafka that was killed between decisions
// and their markers. The result must be the same as after Kafka's own recovery.
func TestFixtures_CompleteDecided(t *testing.T) {
	c := openCopy(t, "unclean-prepare", filepath.Join("crashed", "data"), filepath.Join("recovered", "truth"), false)
	if n, _ := c.compareState(false); n != 5 {
		t.Errorf("%d transactions", n)
	}
	for i := range int32(3) {
		tp := topic.Partition{Topic: "orders", Index: i}
		about := kafkadir.Read[kafkadir.Partition](t, filepath.Join(c.truth, tp.String(), "partition.json"))
		c.stable(tp, about.LastStable)
		c.wantCommitted(tp)
		l, err := owner.Inside(c.store).Log(tp)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range about.Producers {
			if got, known := l.Producer(p.ID); !known || got.Producer.Epoch != p.Epoch || got.LastSequence != p.LastSequence || got.TxnFirst != -1 {
				t.Errorf("%s: %+v, Kafka says %+v", tp, got, p)
			}
		}
	}
}
