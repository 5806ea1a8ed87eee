package replica

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

var (
	firstSeed = flag.Uint64("seed", 0, "the first history")
	seeds     = flag.Uint64("seeds", 30, "how many histories")
)

// history runs terms whose commits fail at random, on three nodes with different segment sizes that
// crash, are wiped, and copy each other. A witness applies each entry once and never stops. In the end
// all nodes must equal it, and it must have what was acknowledged.
type history struct {
	*cluster
	r       *rand.Rand
	witness *node
	leader  *node
	trimmed uint64 // a node that has applied less needs a copy

	serial       int
	appended     map[oncelog.TopicPartition]map[int64]string // acknowledged
	refused      []string                                    // values that must not be there
	transactions map[string]outcome
	possible     map[string][]string // the values that a property or offset may have
	starts       map[oncelog.TopicPartition]int64
	ids          map[int64]bool // that were given to producers
}

type outcome int

const (
	aborted outcome = iota
	unknown
	done
)

func TestHistories(t *testing.T) {
	sample.Slow(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		if err := attempt(func() { runHistory(seed) }); err != nil {
			t.Fatalf("-seed %d: %v", seed, err)
		}
	}
}

func runHistory(seed uint64) {
	h := &history{cluster: newCluster(0), r: rand.New(rand.NewPCG(seed, 23)), appended: map[oncelog.TopicPartition]map[int64]string{},
		transactions: map[string]outcome{}, possible: map[string][]string{}, starts: map[oncelog.TopicPartition]int64{}, ids: map[int64]bool{}}
	h.overlaps = seed%2 == 1
	for _, size := range []int64{64 << 10, 40 << 10, 1 << 20, 8 << 10} {
		o := oncelog.Options{SegmentBytes: size, Kafka: &oncelog.KafkaOptions{}, Transactions: oncelog.TransactionOptions{StateRecords: 6}}
		h.add(o).join()
	}
	h.witness, h.nodes = h.nodes[3], h.nodes[:3]
	s, _ := h.nodes[0].lead()
	check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{Partitions: 2}))
	check(s.CreateTopic(ctx, "d", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 1000, Durability: oncelog.DurabilityOS}))
	check(s.CreateTopic(ctx, "k", compacted))
	h.nodes[0].reopen()
	for range 5 {
		h.runTerm()
	}
	h.finish()
}

func (h *history) runTerm() {
	n := h.nodes[h.r.IntN(len(h.nodes))]
	h.recover(n)
	q := n.elect()
	q.left, q.lastToo, h.leader = h.r.IntN(50), h.r.IntN(2) == 0, n
	if h.r.IntN(2) == 0 { // what is not committed yet must stay above the recovery points
		q.during = func() { n.mem.WriteBack(vfs.CrashOptions{KeepUnsynced: 1}) }
	}
	left := n.crashAt(h.r.IntN(600), h.r, func() { q.ended = true })
	s, err := n.Promote(ctx, q.term, q)
	want(err == nil || q.ended, "promote: %v", err)
	for steps := 0; !q.ended && steps < 60; steps++ {
		if err := h.write(s); err != nil {
			want(q.ended && errors.Is(err, oncelog.ErrNotLeader) && !errors.Is(err, oncelog.ErrLatched), "the term has ended: %v; the error: %v", q.ended, err)
		}
		if other := h.nodes[h.r.IntN(len(h.nodes))]; other != n && !q.ended && h.r.IntN(3) == 0 {
			h.disturb(other)
		}
	}
	if !q.ended && n.Resign(ctx) == nil {
		wantEqual(s, h.witness.catchUp().store())
	}
	n.Depose(errDeposed)
	q.ended, h.leader = true, nil
	check(n.Close(ctx))
	if mem := left(); mem != nil {
		n.use(mem)
	}
	n.open()
}

// recover brings a node to the end of the log.
func (h *history) recover(n *node) {
	for tries := 0; n.NeedsCopy() || n.Applied() < h.trimmed; tries++ {
		if err := n.copyFrom(h.source(n)); err != nil && n.Err() != nil && tries < 2 {
			n.reopen()
		} else if err != nil && !h.ending() {
			check(err)
		}
	}
	if n.catchUp(); len(n.Damaged()) > 0 {
		if err := n.healFrom(h.source(n)); !h.ending() {
			check(err)
		}
	}
}

// ending reports whether the leader has just lost its term, in a flush for a copy.
func (h *history) ending() bool { return h.leader != nil && h.leader.Err() != nil }

// source returns a node that has all entries.
func (h *history) source(target *node) *node {
	if h.leader != nil && !h.ending() && h.leader != target && h.r.IntN(2) == 0 {
		check(h.leader.Apply(ctx, uint64(len(h.entries)), nil))
		return h.leader
	}
	return h.witness.catchUp()
}

// disturb does something to a follower.
func (h *history) disturb(n *node) {
	left := n.crashAt(h.r.IntN(300), h.r, func() {})
	switch end := uint64(len(h.entries)); h.r.IntN(10) {
	case 0, 1:
		h.recover(n)
	case 2, 3:
		if !n.NeedsCopy() && n.Applied() >= h.trimmed {
			n.applyTo(h.trimmed + h.r.Uint64N(end-h.trimmed+1))
		}
		n.Work(ctx)
	case 4:
		must(n.Checkpoint(ctx))
	case 5:
		n.reopen()
	case 6:
		h.trimmed = end
		h.witness.catchUp().compact(partition("k", 0))
	case 7:
		if !n.NeedsCopy() && len(n.Damaged()) == 0 && n.Applied() >= h.trimmed {
			n.catchUp().compact(partition("k", 0))
		}
	case 8:
		left()
		n.powerLoss(h.r)
	case 9:
		left()
		h.harm(n)
	}
	if mem := left(); mem != nil {
		n.use(mem)
		n.open()
	}
}

// harm wipes a node, or flips a bit in one of its files.
func (h *history) harm(n *node) {
	n.stop()
	switch h.r.IntN(5) {
	case 0:
		n.use(vfs.NewMem())
		n.join()
	case 1:
		if _, err := n.mem.Stat(dirName + "/oncelog.applied"); err == nil && n.sound() {
			n.flip([]string{"oncelog.applied", "oncelog.manifest"}[h.r.IntN(2)], 30)
		}
		n.open()
	default:
		name := fmt.Sprintf("t-%d/%020d.log", h.r.IntN(2), 0)
		if info, err := n.mem.Stat(dirName + "/" + name); err == nil && info.Size() > 0 && n.sound() {
			n.flip(name, h.r.Int64N(info.Size()))
		}
		check(n.open().Verify(ctx))
	}
}

// sound reports whether a stopped node has lost neither its manifest nor its points.
func (n *node) sound() bool {
	defer n.stop()
	return !n.open().NeedsCopy()
}

// write does something on the leader, and notes what it was promised.
func (h *history) write(s *oncelog.Store) error {
	h.serial++
	value := fmt.Sprint("v", h.serial)
	switch op := h.r.IntN(20); {
	case op < 6:
		return h.append(s, []oncelog.TopicPartition{partition("t", 0), partition("t", 1), partition("d", 0)}[h.r.IntN(3)], value)
	case op < 8:
		_, err := s.Append(ctx, partition("k", 0), h.record(fmt.Sprint("k", h.r.IntN(4)), []string{value, ""}[h.r.IntN(2)], 300), oncelog.AppendOptions{})
		return err
	case op < 11:
		return h.transact(s, value)
	case op < 12:
		err := s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition("t", 0), int64(h.serial))}, oncelog.CommitOptions{})
		return h.set("offset", fmt.Sprint(h.serial), err)
	case op < 13:
		name := properties[h.r.IntN(3)]
		return h.set(name, value, s.SetProperty(ctx, name, value))
	case op < 14:
		d := partition("d", 0)
		p := must(s.Find(d))
		start, err := p.DeleteRecords(ctx, h.r.Int64N(must(p.Offsets()).HighWatermark+1))
		if err == nil {
			h.starts[d] = start
		}
		return err
	case op < 15:
		_, err := must(owner.Inside(s).Log(partition("d", 0))).Retain(ctx)
		h.leader.Work(ctx)
		return err
	case op < 16:
		_, err := h.leader.Checkpoint(ctx)
		return err
	case op < 17:
		return owner.Inside(s).ChangeTopicDefaults(ctx, func(d *oncelog.TopicDefaults) error {
			d.Cluster = map[string]string{"index.interval.bytes": fmt.Sprint(100 + h.serial)}
			return nil
		})
	}
	return h.changeTopic(s, fmt.Sprint("x", h.r.IntN(2)), value)
}

func (h *history) append(s *oncelog.Store, tp oncelog.TopicPartition, value string) error {
	size := h.r.IntN(3000)
	if h.r.IntN(6) == 0 {
		size = 30 << 10
	}
	noWait := h.r.IntN(3) == 0
	a, err := s.Append(ctx, tp, h.record("", value, size), oncelog.AppendOptions{NoWait: noWait})
	switch {
	case err == nil && !noWait:
		if h.appended[tp] == nil {
			h.appended[tp] = map[int64]string{}
		}
		h.appended[tp][a.BaseOffset] = value
	case err != nil && !errors.Is(err, oncelog.ErrOutcomeUnknown):
		h.refused = append(h.refused, value)
	}
	return err
}

// set notes a write of a value.
func (h *history) set(name, value string, err error) error {
	if err == nil {
		h.possible[name] = []string{value}
	} else if errors.Is(err, oncelog.ErrOutcomeUnknown) && h.possible[name] != nil {
		h.possible[name] = append(h.possible[name], value)
	}
	return err
}

// transact writes a value into both partitions of t, and commits, aborts or leaves it.
func (h *history) transact(s *oncelog.Store, value string) error {
	o := oncelog.ProducerOptions{TransactionalID: fmt.Sprint("p", h.r.IntN(2)), Linger: -1}
	first, err := s.Transactions().NewProducerID(ctx)
	if err != nil {
		return err
	}
	want(!h.ids[first.ID], "the producer id %d is given out again", first.ID)
	h.ids[first.ID], h.transactions[value] = true, aborted
	p, err := s.NewProducer(ctx, o)
	if err != nil {
		return err
	}
	tx, err := p.Begin(ctx)
	for _, tp := range []oncelog.TopicPartition{partition("t", 0), partition("k", 0), partition("t", 1)} {
		if err == nil {
			_, err = tx.SendTo(ctx, tp, oncelog.Message{Key: []byte("k0"), Value: []byte(value)})
		}
	}
	switch end := h.r.IntN(5); {
	case err != nil || end == 0:
		return err
	case end == 1:
		return tx.Abort(ctx)
	}
	if err = tx.Commit(ctx); err == nil {
		h.transactions[value] = done
	} else if oncelog.ClassOf(err) == oncelog.ClassUnknown {
		h.transactions[value] = unknown
	}
	return err
}

// changeTopic creates, changes, writes or deletes a topic.
func (h *history) changeTopic(s *oncelog.Store, name, value string) error {
	t, err := s.Topic(name)
	switch op := h.r.IntN(5); {
	case err != nil:
		return h.set(name, value, s.CreateTopic(ctx, name, oncelog.TopicConfig{Extra: value}))
	case op == 0:
		return s.AddPartitions(ctx, name, t.Total+1)
	case op == 1:
		return h.set(name, value, s.ChangeTopic(ctx, name, replace.With(oncelog.TopicConfig{Extra: value, SegmentBytes: 600 + h.r.Int64N(2000)})))
	case op == 2:
		return h.set(name, "", s.DeleteTopic(ctx, name))
	}
	_, err = s.Append(ctx, partition(name, int32(t.Total-1)), h.record("", value, 500), oncelog.AppendOptions{NoWait: true})
	return err
}

func (h *history) finish() {
	h.recover(h.nodes[0])
	s, _ := h.nodes[0].lead()
	for _, id := range []string{"p0", "p1"} { // ends their transactions
		must(s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id}))
	}
	check(h.nodes[0].Resign(ctx))
	h.nodes[0].reopen()
	w := h.witness.catchUp().store()
	for _, n := range h.nodes {
		h.recover(n)
		wantEqual(n.store(), w)
		want(fmt.Sprint(owner.Inside(n.store()).TopicDefaults().Cluster) == fmt.Sprint(owner.Inside(w).TopicDefaults().Cluster), "the defaults are %v, want %v", owner.Inside(n.store()).TopicDefaults(), owner.Inside(w).TopicDefaults())
		wantEqual(n.powerLoss(h.r).catchUp().store(), w)
	}
	h.checkRecords(w)
	h.checkValues(w)
}

func (h *history) checkRecords(w *oncelog.Store) {
	count := map[string]int{}
	for _, tp := range []oncelog.TopicPartition{partition("t", 0), partition("t", 1), partition("d", 0)} {
		records, start := committed(w, tp), must(must(w.Find(tp)).Offsets()).LogStart
		want(start >= h.starts[tp] && (start == 0 || tp.Topic == "d"), "%s starts at %d, and %d was acknowledged", tp, start, h.starts[tp])
		for offset, value := range h.appended[tp] {
			want(offset < start || records[offset].value == value, "%s has %q at offset %d, and %q was acknowledged", tp, records[offset].value, offset, value)
		}
		for _, r := range records {
			count[r.value]++
		}
	}
	for _, value := range h.refused {
		want(count[value] == 0, "%s was refused, and is stored", value)
	}
	for value, o := range h.transactions {
		want(count[value] == 0 && o != done || count[value] == 2 && o != aborted, "transaction %s with outcome %d has %d of its 2 records", value, o, count[value])
	}
}

func (h *history) checkValues(w *oncelog.Store) {
	for name, values := range h.possible {
		got := must(w.Property(name))
		if t, err := w.Topic(name); err == nil {
			got = t.Config.Extra
		}
		if name == "offset" {
			got = fmt.Sprint(must(w.Groups().Fetch(ctx, nil, "g", []oncelog.TopicPartition{partition("t", 0)}, true))[0].Offset)
		}
		want(slices.Contains(values, got), "%s is %q, want one of %q", name, got, values)
	}
}
