//go:build interop

package interop

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// State that the engine's coordinator leaves for Kafka's.
const (
	engineReaders  = "readers-engine" // group of the offsets that it commits
	preparedCommit = "engine-prepared-commit"
	preparedAbort  = "engine-prepared-abort"
)

// engineCoordinates runs the engine's coordinator on the state of Kafka's, with existing
// and new transactional ids and groups. Then Kafka's coordinator continues. Transactions
// are complete, ongoing, or decided but not complete.
func (s *story) engineCoordinates(t *testing.T) *tally {
	copyBroker(t, s.second, s.coordinated)
	data := filepath.Join(s.coordinated, "data")
	o := options()
	o.Transactions = oncelog.TransactionOptions{StateRecords: 1}
	x := &coordination{
		writer: &writer{t: t, store: open(t, data, o), model: newModel(s.observed), c: new(tally), n: 1 << 20},
		state:  decode[rawState](t, readFile(t, s.state)),
	}
	x.model.coordinated = true
	x.compare(s.observed.transactions, s.observed.groupOffsets)
	x.continueOngoing()
	x.work()
	x.leaveOngoing()
	x.trim()
	prepared := x.prepare()
	want, groups := x.describe()
	closeStore(t, x.store)
	x.decide(data, prepared)
	x.c.merge(s.k.wantSound(t, data))
	s.command.run(t, "verify", data)
	state, err := json.Marshal(x.state)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, s.state, state)

	b := s.k.start(t, s.coordinated, idleCleaner)
	defer b.stop(t)
	s.observed = b.observeCompleted(t, "coordinated")
	x.c.merge(compareModel(t, s.observed, x.model))
	for _, p := range prepared { // Kafka completed them
		i := slices.IndexFunc(want, func(m map[string]any) bool { return m["transactional_id"] == p.id })
		want[i]["state"], want[i]["epoch"], want[i]["partitions"] = p.done, p.record.Producer.Epoch, []any{}
	}
	x.c.merge(compareCoordinators(t, s.observed, &truth{transactions: want, groupOffsets: groups}))
	return x.c
}

// observeCompleted returns the truth of a broker after its coordinator has completed the
// transactions that were decided before it started.
func (b *broker) observeCompleted(t *testing.T, name string) *truth {
	t.Helper()
	for i := 0; ; i++ {
		u := b.observe(t, fmt.Sprint(name, "-", i))
		under := slices.ContainsFunc(u.transactions, func(m map[string]any) bool { return strings.HasPrefix(m["state"].(string), "Prepare") })
		if !under || i == 5 {
			return u
		}
	}
}

// coordination is the work of a store with a coordinator.
type coordination struct {
	*writer
	state rawState
}

// describe returns the store's transactions and groups in the form of the truth.
func (x *coordination) describe() (transactions, groups []map[string]any) {
	x.t.Helper()
	for _, d := range x.store.Transactions().List(txn.Filter{}) {
		start, partitions := int64(-1), []string{}
		if !d.Start.IsZero() {
			start = d.Start.UnixMilli()
		}
		for _, tp := range d.Partitions {
			partitions = append(partitions, tp.String())
		}
		slices.Sort(partitions)
		transactions = append(transactions, x.words(map[string]any{
			"transactional_id": d.TransactionalID, "error": 0, "state": d.State.String(), "producer_id": d.Producer.ID, "epoch": d.Producer.Epoch,
			"timeout_ms": d.Timeout.Milliseconds(), "start_ms": start, "partitions": partitions,
		}))
	}
	all, err := x.store.Groups().List(x.t.Context())
	if err != nil {
		x.t.Fatal(err)
	}
	for _, g := range all {
		committed, err := x.store.Groups().FetchAll(x.t.Context(), nil, g.Name, false)
		if err != nil {
			x.t.Fatal(err)
		}
		offsets := []map[string]any{}
		for _, c := range committed {
			offsets = append(offsets, map[string]any{
				"topic": c.Partition.Topic, "partition": c.Partition.Index, "error": 0, "offset": c.Offset,
				"leader_epoch": c.LeaderEpoch, "metadata": c.Metadata,
			})
		}
		groups = append(groups, x.words(map[string]any{"group": g.Name, "require_stable": false, "topics": "all", "error": 0, "offsets": offsets}))
	}
	return transactions, groups
}

// words converts numbers and lists to the types of decoded JSON.
func (x *coordination) words(m map[string]any) map[string]any {
	x.t.Helper()
	b, err := json.Marshal(m)
	if err != nil {
		x.t.Fatal(err)
	}
	return decode[map[string]any](x.t, b)
}

// compare compares the store's transactions and groups with those of Kafka's
// coordinators.
func (x *coordination) compare(transactions, groups []map[string]any) {
	x.t.Helper()
	got := new(truth)
	got.transactions, got.groupOffsets = x.describe()
	c := compareCoordinators(x.t, got, &truth{transactions: transactions, groupOffsets: groups})
	for _, name := range c.names {
		x.c.add(name+", known to the engine", c.counts[name])
	}
}

// session is the producer of a transactional id.
type session struct {
	x        *coordination
	id       string
	producer batch.Producer
	verify   bool // transactions of version 1: partitions are added first, and the epoch does not change
	sequence map[topic.Partition]int32
	involved []topic.Partition // of the ongoing transaction, without the partition for offsets
	last     map[topic.Partition]batch.Batch
	base     map[topic.Partition]int64
}

// session initialises an existing or new transactional id.
func (x *coordination) session(id string, verify bool) *session {
	x.t.Helper()
	// Kafka must not end a transaction for its age while this machine is busy.
	p, err := x.store.Transactions().InitProducerID(x.t.Context(), id, txn.InitOptions{Wait: true, Timeout: 15 * time.Minute})
	if err != nil {
		x.t.Fatal(err)
	}
	s := &session{x: x, id: id, producer: p, verify: verify, sequence: map[topic.Partition]int32{}}
	s.last, s.base = map[topic.Partition]batch.Batch{}, map[topic.Partition]int64{}
	return s
}

func (s *session) send(tp topic.Partition, n int) {
	x := s.x
	x.t.Helper()
	if s.verify && !slices.Contains(s.involved, tp) {
		if err := x.store.Transactions().AddPartitions(x.t.Context(), s.id, s.producer, []topic.Partition{tp}); err != nil {
			x.t.Fatal(err)
		}
	}
	o := batch.BuilderOptions{Producer: s.producer, BaseSequence: s.sequence[tp], LeaderEpoch: batch.None, Transactional: true}
	o.Codec = codecs[x.n%len(codecs)]
	b := slices.Clone(x.batch(n, o))
	a, err := x.store.Append(x.t.Context(), tp, b, oncelog.AppendOptions{TransactionalID: s.id, Verify: s.verify})
	if err != nil {
		x.t.Fatalf("%s: append to %v: %v", s.id, tp, err)
	}
	x.enter(tp, b, a)
	s.last[tp], s.base[tp] = b, a.BaseOffset
	s.sequence[tp] += b.RecordCount()
	if !slices.Contains(s.involved, tp) {
		s.involved = append(s.involved, tp)
	}
}

func (s *session) offsets(next int64, text string) {
	x := s.x
	x.t.Helper()
	c := oncelog.OffsetOf(topic.Partition{Topic: "codec", Index: int32(next % 5)}, next)
	c.Metadata = text
	if s.verify {
		if err := x.store.Transactions().AddOffsets(x.t.Context(), s.id, s.producer, engineReaders); err != nil {
			x.t.Fatal(err)
		}
	}
	err := x.store.Groups().CommitTransactional(x.t.Context(), oncelog.TransactionalCommit{
		Group: engineReaders, TransactionalID: s.id, Producer: s.producer, Verify: s.verify, Offsets: []oncelog.OffsetCommit{c},
	})
	if err != nil {
		x.t.Fatalf("%s: offsets: %v", s.id, err)
	}
	x.c.add("offsets that the engine commits in transactions", 1)
}

func (s *session) end(commit bool) {
	x := s.x
	x.t.Helper()
	id := s.producer.ID
	next, err := x.store.Transactions().End(x.t.Context(), s.id, s.producer, txn.EndOptions{Commit: commit, TV2: !s.verify})
	if err != nil {
		x.t.Fatalf("%s: end: %v", s.id, err)
	}
	for _, tp := range s.involved {
		x.model.partitions[tp].marked(id, commit, x.model.partitions[tp].end)
	}
	if s.producer != next {
		s.producer, s.sequence = next, map[topic.Partition]int32{}
	}
	s.involved = s.involved[:0]
	x.c.add("transactions that the engine's coordinator ends", 1)
}

// continueOngoing continues the ongoing transactions of Kafka's coordinator. It commits
// one and leaves the other for Kafka.
func (x *coordination) continueOngoing() {
	x.t.Helper()
	kept := x.state.Open[:0]
	for _, p := range x.state.Open {
		x.duplicateIn(p)
		if p.Name != "commit" {
			kept = append(kept, p)
			continue
		}
		s := &session{x: x, id: p.TransactionalID.(string), producer: batch.Producer{ID: p.ProducerID, Epoch: p.Epoch},
			sequence: map[topic.Partition]int32{p.partition(): p.NextSequence}, last: map[topic.Partition]batch.Batch{}, base: map[topic.Partition]int64{}}
		s.send(p.partition(), 3)
		s.end(true)
		s.send(topic.Partition{Topic: "orders"}, 2)
		s.end(false)
	}
	x.state.Open = kept
	for _, p := range kept {
		x.held(p)
	}
}

// duplicateIn sends the last batch of a producer that Kafka knew.
func (x *coordination) duplicateIn(p rawProducer) {
	x.t.Helper()
	a, err := x.store.Append(x.t.Context(), p.partition(), x.decodeBatch(&p), oncelog.AppendOptions{TransactionalID: p.TransactionalID.(string), Verify: p.Flow == 1})
	if err != nil || !a.Duplicate || a.BaseOffset != p.LastBaseOffset {
		x.t.Fatalf("duplicate of %s: %+v, %v; want offset %d", p.Name, a, err, p.LastBaseOffset)
	}
	x.c.add("duplicates that the engine answers", 1)
}

// held sets the last stable offset in the model to the first record of a transaction. All
// transactions before it had ended.
func (x *coordination) held(p rawProducer) {
	x.t.Helper()
	l, err := owner.Inside(x.store).Log(p.partition())
	if err != nil {
		x.t.Fatal(err)
	}
	info, known := l.Producer(p.ProducerID)
	if !known || info.TxnFirst < 0 {
		x.t.Fatalf("the transaction of %s is not ongoing: %+v", p.Name, info)
	}
	x.model.partitions[p.partition()].held = info.TxnFirst
}

// work runs transactions of both versions with existing and new ids, one after the other
// and concurrently.
func (x *coordination) work() {
	x.t.Helper()
	partitions := x.model.userPartitions()
	partitions = slices.DeleteFunc(partitions, func(tp topic.Partition) bool { return tp.Topic == "open" })
	slices.SortFunc(partitions, topic.Partition.Compare)
	var all []*session
	for i, id := range []string{"java-a", "raw-1", "raw-2", "engine-1", "engine-2"} {
		all = append(all, x.session(id, i%2 == 1))
	}
	for round := range 12 {
		for i, s := range all {
			for j := range 3 {
				s.send(partitions[(round*7+i*3+j*5)%len(partitions)], 1+(round+j)%4)
			}
			if round%3 != 0 {
				s.offsets(int64(100+round*10+i), s.id)
			}
		}
		for i, s := range all {
			s.end((round+i)%3 != 0)
		}
	}
}

// leaveOngoing begins transactions that Kafka continues. The program Continue sends the
// last batch of each again, and another one. Then it commits or aborts the transaction,
// by the name of the id.
func (x *coordination) leaveOngoing() {
	x.t.Helper()
	tp := topic.Partition{Topic: "open"}
	for i, name := range []string{"commit", "abort"} {
		s := x.session("engine-open-"+name, i == 1)
		s.send(tp, 2)
		s.offsets(int64(900+i), name)
		s.send(tp, 2)
		x.state.Open = append(x.state.Open, rawProducer{
			Name: name, Topic: tp.Topic, Partition: tp.Index, TransactionalID: s.id, Flow: 2 - i,
			ProducerID: s.producer.ID, Epoch: s.producer.Epoch, NextSequence: s.sequence[tp],
			LastBaseOffset: s.base[tp], LastBatch: hex.EncodeToString(s.last[tp]),
		})
	}
}

// trim moves the log starts of the state topics, and Kafka reads the rest.
func (x *coordination) trim() {
	x.t.Helper()
	x.store.Work(x.t.Context())
	shortened := map[string]int{}
	for tp := range x.model.partitions {
		if l, err := owner.Inside(x.store).Log(tp); err != nil {
			x.t.Fatal(err)
		} else if tp.Internal() && l.Frontiers().LogStart > 0 {
			shortened[tp.Topic]++
		}
	}
	if len(shortened) == 0 {
		x.t.Error("no partition of an internal topic starts later")
	}
	for name, n := range shortened {
		x.c.add("partitions of "+name+" that start later", n)
	}
}

// decision is a transaction that is decided but not completed.
type decision struct {
	id, done string
	record   txn.Transaction
}

// prepare begins the transactions for decide.
func (x *coordination) prepare() (all []decision) {
	x.t.Helper()
	for i, id := range []string{preparedCommit, preparedAbort} {
		s := x.session(id, i == 0)
		tp := topic.Partition{Topic: "orders", Index: int32(1 + i)}
		s.send(tp, 3)
		d, err := x.store.Transactions().Describe(x.t.Context(), id)
		if err != nil {
			x.t.Fatal(err)
		}
		r := txn.Transaction{
			Producer: s.producer, PrevID: s.producer.ID, NextID: -1, LastEpoch: -1, NextEpoch: -1, TimeoutMs: int32(d.Timeout.Milliseconds()),
			State: txn.PrepareCommit, Partitions: d.Partitions, StartMs: d.Start.UnixMilli(), UpdatedMs: time.Now().UnixMilli(),
		}
		done := "CompleteCommit"
		if i == 1 { // version 2: the decision has the next epoch
			r.State, done, r.ClientVersion, r.LastEpoch = txn.PrepareAbort, "CompleteAbort", 2, r.Producer.Epoch
			r.Producer.Epoch++
		}
		all = append(all, decision{id, done, r})
	}
	return all
}

// decide writes the records of decisions but no markers, as if the engine was killed in
// between. Kafka must write the markers.
func (x *coordination) decide(data string, all []decision) {
	x.t.Helper()
	store := open(x.t, data, options()) // without a coordinator, which would complete them
	defer closeStore(x.t, store)
	for _, d := range all {
		x.build.Reset(nil, batch.Plain)
		x.build.Add(d.record.UpdatedMs, txn.AppendKey(nil, d.id), txn.AppendValue(nil, &d.record))
		b, err := x.build.Finish()
		if err != nil {
			x.t.Fatal(err)
		}
		l, err := owner.Inside(store).Log(topic.Partition{Topic: topic.TransactionState, Index: int32(txn.PartitionOf(d.id, x.states()))})
		if err != nil {
			x.t.Fatal(err)
		}
		if _, err := l.Append(x.t.Context(), b, log.AppendOptions{Origin: log.OriginCoordinator}); err != nil {
			x.t.Fatal(err)
		}
		for _, tp := range d.record.Partitions {
			p := x.model.partitions[tp]
			p.marked(d.record.Producer.ID, d.record.State == txn.PrepareCommit, p.end)
		}
		x.c.add("decisions of the engine that Kafka completes", 1)
	}
}

// states returns the number of partitions of the transaction log.
func (x *coordination) states() (n int) {
	for tp := range x.model.partitions {
		if tp.Topic == topic.TransactionState {
			n++
		}
	}
	return n
}
