package txn

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/chance"
	"github.com/oncelog/oncelog/log"
)

var (
	modelSeed = flag.Uint64("txn.seed", 0, "the one history to run; 0: many, by random seeds")
	modelRuns = flag.Int("txn.histories", 60, "how many histories to run")
)

// transaction is a client's view of one of its transactions.
type transaction struct {
	values map[topic.Partition][]string // values whose appends succeeded
	end    string                       // "commit" or "abort" after End succeeded; "?": the outcome is unknown
}

// client is a producer with its identity and its sequences. Several clients can have the
// same transactional id.
type client struct {
	id        string
	tv2       bool
	p         batch.Producer
	sequences map[topic.Partition]int32
	current   *transaction
	ended     bool // the current transaction has ended in some way
}

// model runs a random history: clients that send any requests in any order, partitions
// that fail, time that passes, and crashes. It checks the result at the end.
type model struct {
	*bed
	r       *rand.Rand
	clients []*client
	all     []*transaction
	serial  int
	steps   []string
}

// TestModel (88): each transaction is decided once. Readers see it completely or not at
// all, as its client was informed, and no transaction remains ongoing.
func TestModel(t *testing.T) {
	if *modelSeed != 0 {
		runModel(t, *modelSeed)
		return
	}
	seeds := chance.Source(t)
	for range *modelRuns {
		if seed := seeds.Uint64(); !runModel(t, seed) {
			return
		}
	}
}

func runModel(t *testing.T, seed uint64) bool {
	return t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
		m := &model{bed: newBed(t, Options{}), r: rand.New(rand.NewPCG(seed, 1))}
		m.o.TV1 = m.r.IntN(4) == 0
		for i := range 8 {
			m.clients = append(m.clients, &client{id: fmt.Sprint("id-", i%4), tv2: i%4 > 0, p: none, ended: true})
		}
		for range 300 {
			m.step()
		}
		m.finish()
		if t.Failed() {
			for _, s := range m.steps {
				t.Log(s)
			}
			t.Logf("again: go test ./txn -run TestModel -txn.seed=%d", seed)
		}
	})
}

func (m *model) note(format string, args ...any) {
	m.steps = append(m.steps, fmt.Sprintf(format, args...))
}

func (m *model) step() {
	c := m.clients[m.r.IntN(len(m.clients))]
	tp := part("t", int32(m.r.IntN(4)))
	switch n := m.r.IntN(100); {
	case n < 8:
		m.begin(c)
	case n < 55:
		m.sendTo(c, tp)
	case n < 80:
		m.finishOne(c, m.r.IntN(3) > 0)
	case n < 84:
		m.endAgain(c)
	case n < 87:
		m.serve(tp, errors.New("not now"))
		m.note("break %s", tp)
	case n < 92:
		m.serve(tp, nil)
		m.sleep(0)
		m.note("fix %s", tp)
	case n < 96:
		d := time.Duration(m.r.IntN(40)) * time.Second
		m.sleep(d)
		m.note("pass %s", d)
	case n < 98:
		_, err := m.c.InitProducerID(ctx, c.id, InitOptions{}) // an operator fences the producer
		m.note("fence %s: %v", c.id, err)
	default:
		m.note("crash")
		m.crash()
	}
}

func (m *model) begin(c *client) {
	o := InitOptions{}
	if c.p != none && m.r.IntN(2) == 0 {
		o.Expected = &c.p
	}
	p, err := m.c.InitProducerID(ctx, c.id, o)
	m.note("init %s %+v: %+v, %v", c.id, c.p, p, err)
	if err == nil {
		c.p, c.sequences, c.ended = p, map[topic.Partition]int32{}, true
	}
}

func (m *model) sendTo(c *client, tp topic.Partition) {
	if c.p == none {
		return
	}
	if c.ended {
		c.current, c.ended = &transaction{values: map[topic.Partition][]string{}}, false
		m.all = append(m.all, c.current)
	}
	m.serial++
	value := fmt.Sprint(c.id, "#", m.serial)
	err := m.sendValue(c, tp, value)
	m.note("send %s %+v %s to %s: %v", c.id, c.p, value, tp, err)
	if err == nil {
		c.current.values[tp] = append(c.current.values[tp], value)
	}
}

func (m *model) sendValue(c *client, tp topic.Partition, value string) error {
	l, err := m.Partition(tp)
	if err != nil {
		return err
	}
	sequence := c.sequences[tp]
	if !c.tv2 {
		if err := m.c.AddPartitions(ctx, c.id, c.p, []topic.Partition{tp}); err != nil {
			return err
		}
	}
	g, needed, err := l.Guard(c.p, sequence, c.tv2)
	if err == nil && needed && g != 0 {
		if c.tv2 {
			err = m.c.Enlist(ctx, c.id, c.p, []topic.Partition{tp})
		} else {
			err = m.c.Verify(ctx, c.id, c.p, []topic.Partition{tp})
		}
	}
	if err != nil {
		return err
	}
	if m.r.IntN(20) == 0 {
		m.sleep(61 * time.Second) // between the coordinator's answer and the append
	}
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{Producer: c.p, BaseSequence: sequence, Transactional: true})
	w.Add(m.o.Now().UnixMilli(), nil, []byte(value))
	raw, err := w.Finish()
	if err == nil {
		_, err = l.Append(ctx, raw, log.AppendOptions{Guard: g})
	}
	if err == nil {
		c.sequences[tp] = sequence + 1
	}
	return err
}

// finishOne commits or aborts the client's transaction.
func (m *model) finishOne(c *client, commit bool) {
	if c.p == none || c.ended {
		return
	}
	next, err := m.c.End(ctx, c.id, c.p, EndOptions{Commit: commit, TV2: c.tv2, Async: true})
	m.note("end %s %+v %t: %+v, %v", c.id, c.p, commit, next, err)
	how := map[bool]string{true: "commit", false: "abort"}[commit]
	switch {
	case err == nil:
		if c.current.end = how; c.tv2 && next != c.p {
			c.sequences = map[topic.Partition]int32{}
		}
		c.p, c.ended = next, true
	case errors.Is(err, ErrConcurrent):
	case ClassOf(err) == ClassFatal: // fenced, timed out, or no transaction was begun
		c.ended, c.p = true, none
	default:
		m.t.Errorf("end of %s: %v", c.id, err)
	}
}

// endAgain repeats an End of an earlier transaction. It must return the same result or an
// error, and change nothing. With a constant epoch this cannot be checked.
func (m *model) endAgain(c *client) {
	if !c.tv2 || c.p.Epoch < 1 {
		return
	}
	old := batch.Producer{ID: c.p.ID, Epoch: c.p.Epoch - 1}
	_, err := m.c.End(ctx, c.id, old, EndOptions{Commit: m.r.IntN(2) == 0, TV2: true, Async: true})
	m.note("end again %s %+v: %v", c.id, old, err)
}

// finish waits until nothing is in progress, and checks the result.
func (m *model) finish() {
	clear(m.broken)
	for range 5 {
		m.sleep(16 * time.Minute)
	}
	m.wantStable()
	for _, d := range m.c.List(Filter{}) {
		if !d.State.expirable() {
			m.t.Errorf("%s is left %s", d.TransactionalID, d.State)
		}
	}
	visible := map[string]topic.Partition{}
	for i := range int32(4) {
		for _, v := range m.visible(part("t", i)) {
			if _, twice := visible[v]; twice {
				m.t.Errorf("%s is there twice", v)
			}
			visible[v] = part("t", i)
		}
	}
	for _, txn := range m.all {
		m.judge(txn, visible)
	}
	for v := range visible {
		m.t.Errorf("%s is visible, but no append of it succeeded", v)
	}
	m.judgeLog()
	m.judgeMarkers()
}

// judge checks that all or none of a transaction's values are visible, and removes them
// from the visible ones.
func (m *model) judge(txn *transaction, visible map[string]topic.Partition) {
	var seen, all []string
	for _, tp := range slices.SortedFunc(maps.Keys(txn.values), topic.Partition.Compare) {
		for _, v := range txn.values[tp] {
			all = append(all, v)
			if visible[v] == tp {
				seen = append(seen, v)
				delete(visible, v)
			}
		}
	}
	switch {
	case len(seen) > 0 && len(seen) < len(all):
		m.t.Errorf("torn: of %v there are %v", all, seen)
	case txn.end == "commit" && len(seen) < len(all):
		m.t.Errorf("lost: %v was committed", all)
	case txn.end != "commit" && len(seen) > 0:
		m.t.Errorf("%v is visible, its end was answered with %q", seen, txn.end)
	}
}

// judgeLog checks that no identity with a rising epoch has two decisions.
func (m *model) judgeLog() {
	s := script{bed: m.bed}
	decided := map[batch.Producer]State{}
	s.batches(m.t, m.logs[stateLog], 0, func(b batch.Batch) {
		var records batch.Records
		defer records.Close()
		for records.Reset(b); records.Next(); {
			r := records.Record()
			if r.Value == nil {
				continue
			}
			v := must(ReadValue(r.Value))
			if !v.State.decided() || v.ClientVersion != 2 {
				continue
			}
			if was, there := decided[v.Producer]; there {
				m.t.Errorf("%+v is decided twice: %s and %s", v.Producer, was, v.State)
			}
			decided[v.Producer] = v.State
		}
	})
}

// judgeMarkers checks that epochs do not decrease, which would mean data after the marker
// that ended its transaction.
func (m *model) judgeMarkers() {
	s := script{bed: m.bed}
	for i := range int32(4) {
		epochs := map[int64]int16{}
		s.batches(m.t, m.logs[part("t", i)], 0, func(b batch.Batch) {
			if p := b.Producer(); p.Epoch < epochs[p.ID] {
				m.t.Errorf("t-%d: offset %d of %+v comes after epoch %d", i, b.BaseOffset(), p, epochs[p.ID])
			} else {
				epochs[p.ID] = p.Epoch
			}
		})
	}
}

// script runs one file: a coordinator with the partitions t-0 to t-3, the logs of the two
// state topics, and a clock that starts at 0 s.
type script struct {
	*bed
	printed int   // offset up to which the transaction log was printed
	seen    int   // number of printed events
	zero    int64 // ms
}

// TestScripts runs the files in testdata/scripts. Identities have the form id/epoch.
//
//	init ID [expect=P] [timeout=10s]
//	producer                        one without transactions
//	add ID P PARTITION...           a client that says what it writes to
//	offsets ID P GROUP
//	verify ID P PARTITION...
//	send ID P PARTITION [seq=0] [n=1] [v1]   v1: added and verified, not just written
//	end ID P commit|abort [v1] [async]
//	state ID | list [state=S] | events
//	log                             what came into the transaction log since
//	partition PARTITION             its batches, and whether anything is open
//	break|fix|delete PARTITION      it does not serve, serves again, is gone
//	pass 10s                        time goes by, and what is due is done
//	crash                           the process is killed and starts again
//	epoch ID N                      the id has used N epochs
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		s := &script{bed: newBed(t, Options{TV1: strings.Contains(path, "server_v1")}), zero: at0}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var words []string
			for _, a := range d.CmdArgs {
				if len(a.Vals) == 0 {
					words = append(words, a.Key)
				}
			}
			return s.run(t, d, words)
		})
	})
}

func (s *script) run(t *testing.T, d *datadriven.TestData, words []string) string {
	switch d.Cmd {
	case "init":
		return s.initialise(d, words[0])
	case "producer":
		p, err := s.c.NewProducerID(ctx)
		return answer(p, err)
	case "add":
		return refusal(s.c.AddPartitions(ctx, words[0], identity(words[1]), partitions(words[2:])))
	case "offsets":
		return refusal(s.c.AddOffsets(ctx, words[0], identity(words[1]), words[2]))
	case "verify":
		return refusal(s.c.Verify(ctx, words[0], identity(words[1]), partitions(words[2:])))
	case "send":
		return s.data(d, words[0], identity(words[1]), partitions(words[2:3])[0])
	case "end":
		o := EndOptions{Commit: words[2] == "commit", TV2: !d.HasArg("v1"), Async: d.HasArg("async")}
		p, err := s.c.End(ctx, words[0], identity(words[1]), o)
		return answer(p, err)
	case "state":
		got, err := s.c.Describe(ctx, words[0])
		if err != nil {
			return refusal(err)
		}
		return s.describe(got) + "\n"
	case "list":
		return s.list(d)
	case "events":
		return s.events()
	case "log":
		return s.records(t)
	case "partition":
		return s.show(t, partitions(words)[0])
	case "break", "fix", "delete":
		return s.change(d.Cmd, partitions(words)[0])
	case "pass":
		s.sleep(must(time.ParseDuration(words[0])))
		return ""
	case "crash":
		s.crash()
		return ""
	case "epoch":
		shard := s.c.shard(words[0])
		shard.mu.Lock()
		defer shard.mu.Unlock()
		shard.entries[words[0]].t.Producer.Epoch = int16(must(strconv.Atoi(words[1])))
		return ""
	}
	d.Fatalf(t, "unknown command %q", d.Cmd)
	return ""
}

func identity(s string) (p batch.Producer) {
	id, epoch, _ := strings.Cut(s, "/")
	return batch.Producer{ID: must(strconv.ParseInt(id, 10, 64)), Epoch: int16(must(strconv.Atoi(epoch)))}
}

func partitions(words []string) (list []topic.Partition) {
	for _, w := range words {
		if tp := must(topic.ParseDir(strings.TrimSuffix(w, ","))); tp.Topic != "" {
			list = append(list, tp)
		}
	}
	return list
}

func answer(p batch.Producer, err error) string {
	if err != nil {
		return refusal(err)
	}
	return fmt.Sprintf("%d/%d\n", p.ID, p.Epoch)
}

// refusal returns the name of an error with Kafka's error code.
func refusal(err error) string {
	var absent *PartitionsError
	var unknown *UnknownPartitionsError
	switch {
	case err == nil:
		return "ok\n"
	case errors.As(err, &absent):
		return fmt.Sprintf("not in the transaction (120): %v\n", absent.Partitions)
	case errors.Is(err, ErrProducerFenced): // It may be ErrInvalidState too.
		return "fenced (90)\n"
	case errors.As(err, &unknown):
		return fmt.Sprintf("unknown (3): %v\n", unknown.Partitions)
	}
	for kind, word := range map[error]string{
		ErrConcurrent: "concurrent (51)", ErrInvalidState: "invalid state (48)",
		ErrInvalidIDMapping: "invalid mapping (49)", ErrInvalidTimeout: "invalid timeout (50)", ErrInvalidRequest: "invalid request (42)",
		ErrUnknownID: "unknown id (105)", producerstate.ErrInvalidProducerEpoch: "stale epoch (47)",
		producerstate.ErrInvalidTxnState: "invalid state (48)", producerstate.ErrOutOfOrderSequence: "out of order (45)",
	} {
		if errors.Is(err, kind) {
			return word + "\n"
		}
	}
	return err.Error() + "\n"
}

func (s *script) initialise(d *datadriven.TestData, id string) string {
	var o InitOptions
	for _, a := range d.CmdArgs {
		switch a.Key {
		case "expect":
			p := identity(a.Vals[0])
			o.Expected = &p
		case "timeout":
			o.Timeout = must(time.ParseDuration(a.Vals[0]))
		}
	}
	p, err := s.c.InitProducerID(ctx, id, o)
	return answer(p, err)
}

// data appends a batch in the same way as a store.
func (s *script) data(d *datadriven.TestData, id string, p batch.Producer, tp topic.Partition) string {
	sequence, n := 0, 1
	for _, a := range d.CmdArgs {
		switch a.Key {
		case "seq":
			sequence = must(strconv.Atoi(a.Vals[0]))
		case "n":
			n = must(strconv.Atoi(a.Vals[0]))
		}
	}
	if !d.HasArg("v1") {
		return refusal(s.send(id, p, tp, int32(sequence), n))
	}
	l := s.logs[tp]
	g, needed, err := l.Guard(p, int32(sequence), false)
	if err == nil && needed {
		err = s.c.Verify(ctx, id, p, []topic.Partition{tp})
	}
	if err == nil {
		err = s.write(l, p, int32(sequence), n, log.AppendOptions{Guard: g})
	}
	return refusal(err)
}

func (s *script) seconds(ms int64) string {
	if ms < 0 {
		return "-"
	}
	return fmt.Sprintf("%gs", float64(ms-s.zero)/1000)
}

func (s *script) describe(d Description) string {
	start := int64(-1)
	if !d.Start.IsZero() {
		start = d.Start.UnixMilli()
	}
	return fmt.Sprintf("%s %d/%d %v, since %s", d.State, d.Producer.ID, d.Producer.Epoch, d.Partitions, s.seconds(start))
}

func (s *script) list(d *datadriven.TestData) string {
	var f Filter
	for _, a := range d.CmdArgs {
		if a.Key == "state" {
			state, _ := ParseState(a.Vals[0])
			f.States = append(f.States, state)
		}
	}
	var out strings.Builder
	for _, found := range s.c.List(f) {
		fmt.Fprintf(&out, "%s: %s\n", found.TransactionalID, s.describe(found))
	}
	return out.String()
}

func (s *script) events() string {
	var out strings.Builder
	for _, e := range s.bed.reported[s.seen:] {
		s.seen++
		fmt.Fprintf(&out, "%s: %s", e.Kind, e.TransactionalID)
		if e.Partition.Topic != "" {
			fmt.Fprintf(&out, " in %s", e.Partition)
		}
		out.WriteString("\n")
	}
	return out.String()
}

// records prints the new records of the transaction log.
func (s *script) records(t *testing.T) string {
	var out strings.Builder
	s.batches(t, s.logs[stateLog], int64(s.printed), func(b batch.Batch) {
		var records batch.Records
		defer records.Close()
		for records.Reset(b); records.Next(); {
			r := records.Record()
			s.printed = int(r.Offset) + 1
			id := must(ReadKey(r.Key))
			if r.Value == nil {
				fmt.Fprintf(&out, "%s: forgotten\n", id)
				continue
			}
			v := must(ReadValue(r.Value))
			fmt.Fprintf(&out, "%s: %s %d/%d last %d %v since %s", id, v.State, v.Producer.ID, v.Producer.Epoch, v.LastEpoch, v.Partitions, s.seconds(v.StartMs))
			if v.NextID >= 0 {
				fmt.Fprintf(&out, " then %d", v.NextID)
			}
			if v.ClientVersion > 0 {
				fmt.Fprintf(&out, " v%d", v.ClientVersion)
			}
			out.WriteString("\n")
		}
	})
	return out.String()
}

// show prints the batches of a partition.
func (s *script) show(t *testing.T, tp topic.Partition) string {
	var out strings.Builder
	l := s.logs[tp]
	s.batches(t, l, 0, func(b batch.Batch) {
		p := b.Producer()
		fmt.Fprintf(&out, "%d: %d/%d ", b.BaseOffset(), p.ID, p.Epoch)
		if m, ok, err := batch.ReadMarker(b); err == nil && ok {
			what := map[bool]string{true: "COMMIT", false: "ABORT"}[m.Commit]
			fmt.Fprintf(&out, "%s\n", what)
			return
		}
		fmt.Fprintf(&out, "sequence %d, %d records\n", b.BaseSequence(), b.RecordCount())
	})
	if f := l.Frontiers(); f.LastStable < f.LogEnd {
		fmt.Fprintf(&out, "open from %d\n", f.LastStable)
	}
	return out.String()
}

func (s *script) batches(t testing.TB, l *log.Log, from int64, do func(batch.Batch)) {
	for from < l.Frontiers().LogEnd {
		f, err := l.Read(from, log.ReadOptions{Replica: true})
		if err != nil {
			t.Fatal(err)
		}
		for b := range f.Batches() {
			do(b)
		}
		from = f.NextOffset()
		f.Close()
	}
}

func (s *script) change(how string, tp topic.Partition) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch how {
	case "break":
		s.broken[tp] = errors.New("does not serve")
	case "fix":
		delete(s.broken, tp)
	case "delete":
		s.gone[tp] = true
	}
	return ""
}

// worker is one of many producers. It runs transactions until it is stopped, and records
// the outcome of each.
type worker struct {
	*bed
	id        string
	r         *rand.Rand
	committed map[string]topic.Partition // values that must be visible
	ends      int
}

// TestConcurrently runs many producers over the same partitions. Meanwhile others fence
// them, partitions fail, the transaction log is read, and time passes. Readers must see
// each transaction completely or not at all.
func TestConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLive(t, Options{AbortInterval: time.Second})
		var stop atomic.Bool
		var group sync.WaitGroup
		var workers []*worker
		for i := range 8 {
			// Two workers share each id and fence each other.
			w := &worker{bed: b, id: fmt.Sprint("id-", min(i, 6)), r: rand.New(rand.NewPCG(uint64(i), 7)), committed: map[string]topic.Partition{}}
			workers = append(workers, w)
			group.Go(func() { w.work(&stop) })
		}
		group.Go(func() { b.disturb(&stop) })
		time.Sleep(15 * time.Second)
		stop.Store(true)
		group.Wait()
		for i := range int32(4) {
			b.serve(part("t", i), nil)
		}
		synctest.Sleep(20 * time.Minute)
		b.wantStable()
		visible := map[string]topic.Partition{}
		for i := range int32(4) {
			for _, v := range b.visible(part("t", i)) {
				visible[v] = part("t", i)
			}
		}
		ends := 0
		for _, w := range workers {
			w.judge(visible)
			ends += w.ends
		}
		if len(visible) > 0 {
			t.Errorf("no client wrote %v", visible)
		}
		if m := b.c.Metrics(); ends < 100 || m.Committed == 0 || m.Aborted == 0 || m.Fenced == 0 {
			t.Errorf("%d ends, metrics %+v", ends, m)
		}
	})
}

// disturb fences producers, and makes partitions unavailable.
func (b *bed) disturb(stop *atomic.Bool) {
	r := rand.New(rand.NewPCG(1, 2))
	for !stop.Load() {
		tp := part("t", int32(r.IntN(4)))
		switch r.IntN(5) {
		case 0:
			b.serve(tp, errors.New("not now"))
			time.Sleep(time.Duration(r.IntN(300)) * time.Millisecond)
			b.serve(tp, nil)
		case 1:
			l := b.logs[tp]
			owner.Inside(l).Freeze(context.Background())
			time.Sleep(10 * time.Millisecond)
			owner.Inside(l).Thaw()
		case 2:
			_ = b.c.Abort(ctx, fmt.Sprint("id-", r.IntN(7)))
		case 3:
			b.c.List(Filter{States: []State{Ongoing}})
			_, _ = b.c.Hanging(ctx, 0)
			b.c.Metrics()
		default:
			b.c.Work(ctx)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (w *worker) work(stop *atomic.Bool) {
	p := none
	for n := 0; !stop.Load(); n++ {
		if p == none {
			var err error
			if p, err = w.c.InitProducerID(ctx, w.id, InitOptions{Wait: true, Timeout: 5 * time.Second}); err != nil {
				w.t.Errorf("%s: init: %v", w.id, err)
				return
			}
		}
		p = w.transact(p, n)
		time.Sleep(time.Duration(w.r.IntN(20)) * time.Millisecond)
	}
}

// transact runs one transaction and returns the producer's identity afterwards.
func (w *worker) transact(p batch.Producer, n int) batch.Producer {
	values := map[string]topic.Partition{}
	sequences := map[topic.Partition]int32{}
	whole := true
	for i := range 1 + w.r.IntN(4) {
		tp, value := part("t", int32(w.r.IntN(4))), fmt.Sprintf("%s %d/%d %d.%d", w.id, p.ID, p.Epoch, n, i)
		if err := w.put(p, tp, sequences[tp], value); err != nil {
			whole = false
			break
		}
		sequences[tp]++
		values[value] = tp
	}
	commit := whole && w.r.IntN(3) > 0
	for {
		next, err := w.c.End(ctx, w.id, p, EndOptions{Commit: commit, TV2: true, Async: w.r.IntN(2) == 0})
		switch {
		case err == nil && commit:
			w.ends++
			maps.Copy(w.committed, values)
			return next
		case err == nil:
			return next
		case ClassOf(err) == ClassRetriable:
			time.Sleep(5 * time.Millisecond)
		case ClassOf(err) == ClassUnknown:
			w.t.Errorf("%s: end: %v", w.id, err)
			return none
		default: // fenced or aborted meanwhile
			return none
		}
	}
}

func (w *worker) put(p batch.Producer, tp topic.Partition, sequence int32, value string) error {
	l, err := w.Partition(tp)
	if err != nil {
		return err
	}
	g, needed, err := l.Guard(p, sequence, true)
	for err == nil && needed && g != 0 {
		if err = w.c.Enlist(ctx, w.id, p, []topic.Partition{tp}); !errors.Is(err, ErrConcurrent) {
			break
		}
		time.Sleep(time.Millisecond)
		g, needed, err = l.Guard(p, sequence, true)
	}
	if err != nil {
		return err
	}
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{Producer: p, BaseSequence: sequence, Transactional: true})
	b.Add(time.Now().UnixMilli(), nil, []byte(value))
	raw, err := b.Finish()
	if err == nil {
		_, err = l.Append(ctx, raw, log.AppendOptions{Guard: g})
	}
	return err
}

// judge checks that the visible values are exactly those that must be visible.
func (w *worker) judge(visible map[string]topic.Partition) {
	for v, tp := range w.committed {
		if visible[v] != tp {
			w.t.Errorf("%q was committed, and is not there", v)
		}
		delete(visible, v)
	}
}
