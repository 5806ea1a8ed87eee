package log

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// compare compares a log with the model.
func (m *machine) compare() {
	m.t.Helper()
	f := m.l.Frontiers()
	if f.LogEnd != m.end() || f.LogStart != m.start[0] || f.HighWatermark > f.LogEnd || f.LastStable > f.HighWatermark {
		m.t.Errorf("frontiers %+v, the model ends at %d", f, m.end())
	}
	m.readable(f)
	var want fold
	for _, b := range m.batches {
		want.apply(b)
	}
	if got := m.producers(); !slices.Equal(got, want.sorted()) {
		m.t.Errorf("producers\n%+v, want\n%+v", got, want.sorted())
	}
	aborted, err := m.l.Aborted(f.LogStart, f.LogEnd)
	m.ok(err)
	m.sameAborted(aborted, want.aborted(f.LogStart))
	if stable := max(min(f.HighWatermark, want.firstOpen()), f.LogStart); f.HighWatermark == f.LogEnd && f.LastStable != stable {
		m.t.Errorf("last stable %d, want %d", f.LastStable, stable)
	}
	for _, b := range m.batches {
		if e := m.l.EpochFor(b.BaseOffset()); b.BaseOffset() >= f.LogStart && e != b.LeaderEpoch() {
			m.t.Errorf("epoch of %d is %d, want %d", b.BaseOffset(), e, b.LeaderEpoch())
		}
	}
	m.times(f)
}

// sameAborted compares aborted transactions. If a transaction began in a deleted segment, a
// rebuilt index may have only its remaining part, or nothing, and ignore it in the last stable
// offset of others.
func (m *machine) sameAborted(got, want []index.AbortedTxn) {
	m.t.Helper()
	head, found := bases(m.l)[0], 0
	for _, w := range want {
		i := slices.IndexFunc(got, func(g index.AbortedTxn) bool { return g.Last == w.Last && g.ProducerID == w.ProducerID })
		if i < 0 && w.First < head {
			continue
		}
		if i >= 0 {
			found++
			g := got[i]
			if w.First < head && g.First > w.First {
				g.First = w.First
			}
			if w.LastStable < head && g.LastStable > w.LastStable {
				g.LastStable = w.LastStable
			}
			if g == w {
				continue
			}
		}
		m.t.Errorf("%+v is not in %+v", w, got)
	}
	if found != len(got) {
		m.t.Errorf("aborted %+v, want %+v", got, want)
	}
}

// readable reads everything that is visible and compares it byte for byte.
func (m *machine) readable(f Frontiers) {
	m.t.Helper()
	i := 0
	for i < len(m.batches) && m.batches[i].LastOffset() < f.LogStart {
		i++
	}
	for from := f.LogStart; from < f.HighWatermark; {
		r, err := m.l.Read(from, ReadOptions{BytesMax: 700})
		if err != nil {
			m.t.Errorf("read %d: %v", from, err)
			return
		}
		if r.NextOffset() == from {
			m.t.Errorf("nothing at %d below the high watermark %d", from, f.HighWatermark)
		}
		for b := range r.Batches() {
			if i >= len(m.batches) || !bytes.Equal(b, m.batches[i]) {
				m.t.Errorf("another batch at %d", b.BaseOffset())
			}
			i++
		}
		if from == r.NextOffset() {
			return
		}
		from = r.NextOffset()
		r.Close()
	}
}

// times checks lookups by timestamp.
func (m *machine) times(f Frontiers) {
	m.t.Helper()
	for ms := int64(epoch2023 - 1); ms < epoch2023+51_000; ms += 6_700 {
		want := noTimeOffset
		for _, b := range m.batches {
			if want == noTimeOffset && b.LastOffset() >= f.LogStart && b.LastOffset() < f.HighWatermark {
				var records batch.Records
				records.Reset(b)
				for records.Next() {
					if r := records.Record(); want == noTimeOffset && r.Offset >= f.LogStart && r.Timestamp >= ms {
						want = TimeOffset{Timestamp: r.Timestamp, Offset: r.Offset}
					}
				}
				records.Close()
			}
		}
		if got, err := m.l.OffsetForTime(ms, ReadUncommitted); err != nil || got != want {
			m.t.Errorf("record at %d: %+v, want %+v, %v", ms, got, want, err)
		}
	}
}

// sound runs Verify on the files while the log is open.
func (m *machine) sound(clean bool) {
	m.t.Helper()
	o := m.o
	var err error
	if o.host.Points, err = m.points(); err != nil {
		m.t.Fatal(err)
	}
	o.host.Clean = clean
	report, err := Verify(m.t.Context(), o, VerifyOptions{})
	if err == nil {
		err = report.Err()
	}
	if err != nil {
		m.t.Errorf("verify: %v", err)
	}
}

// fold computes the state of the producers from the batches in the simplest way.
type fold struct {
	states map[int64]state
	txns   []txn
}

type state struct {
	id                        int64
	epoch                     int16
	lastSequence              int32
	lastOffset                int64
	delta                     int32
	coordinator               int32
	timestamp, transactionOff int64
}

type txn struct {
	id, first, marker int64
	aborted           bool
}

func (f *fold) apply(b batch.Batch) {
	h := b.Header()
	if h.Producer.ID < 0 {
		return
	}
	if f.states == nil {
		f.states = map[int64]state{}
	}
	s, ok := f.states[h.Producer.ID]
	if !ok {
		s = state{id: h.Producer.ID, lastSequence: -1, lastOffset: -1, coordinator: -1, transactionOff: -1}
	}
	s.epoch = h.Producer.Epoch
	if !h.IsControl() {
		s.lastSequence, s.lastOffset, s.delta, s.timestamp = h.LastSequence(), h.LastOffset(), h.LastOffsetDelta, h.MaxTimestamp
		if h.IsTransactional() && s.transactionOff < 0 {
			s.transactionOff = h.BaseOffset
			f.txns = append(f.txns, txn{id: s.id, first: h.BaseOffset, marker: -1})
		}
	} else if m, isMarker, _ := batch.ReadMarker(b); isMarker {
		for i := range f.txns {
			if t := &f.txns[i]; t.id == s.id && t.marker < 0 {
				t.marker, t.aborted = h.BaseOffset, !m.Commit
			}
		}
		s.transactionOff, s.coordinator, s.timestamp = -1, m.CoordinatorEpoch, m.Timestamp
	}
	f.states[s.id] = s
}

func (f *fold) sorted() []state {
	var all []state
	for _, s := range f.states {
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b state) int { return int(a.id - b.id) })
	return all
}

func (f *fold) firstOpen() int64 {
	for _, t := range f.txns {
		if t.marker < 0 {
			return t.first
		}
	}
	return math.MaxInt64
}

// aborted returns the aborted transactions that end at or above from, ordered by their marker.
func (f *fold) aborted(from int64) []index.AbortedTxn {
	var all []index.AbortedTxn
	for _, t := range f.txns {
		if !t.aborted || t.marker < from {
			continue
		}
		stable := t.marker + 1
		for _, o := range f.txns {
			if o.first != t.first && o.first < t.marker && (o.marker < 0 || o.marker > t.marker) {
				stable = min(stable, o.first)
			}
		}
		all = append(all, index.AbortedTxn{ProducerID: t.id, First: t.first, Last: t.marker, LastStable: stable})
	}
	slices.SortFunc(all, func(a, b index.AbortedTxn) int { return int(a.Last - b.Last) })
	return all
}

func (m *machine) producers() []state {
	var all []state
	for _, i := range m.l.Producers() {
		all = append(all, state{i.Producer.ID, i.Producer.Epoch, i.LastSequence, i.LastOffset, i.OffsetDelta,
			i.CoordinatorEpoch, i.LastTimestamp, i.TxnFirst})
	}
	slices.SortFunc(all, func(a, b state) int { return int(a.id - b.id) })
	return all
}

// scenario is one kind of operation, which tests fail and crash at every file operation.
type scenario struct {
	name       string
	config     Config
	replicated bool
	before     func(*testing.T, *machine) // without failures
	run        func(*machine) error
}

var small = Config{SegmentBytes: 1400, IndexIntervalBytes: 200}

func withOS(c Config) Config {
	c.Durability = DurabilityOS
	return c
}

func grown(n int) func(*testing.T, *machine) {
	return func(t *testing.T, m *machine) {
		m.ok(m.appendMany(n))
		m.ok(m.maintain())
	}
}

// decided is grown, with more batches until no transaction is ongoing.
func decided(n int) func(*testing.T, *machine) {
	return func(t *testing.T, m *machine) {
		for m.ok(m.appendMany(n)); len(m.l.Ongoing()) > 0 && len(m.batches) < 2*n; {
			m.ok(m.append())
		}
		m.ok(m.maintain())
	}
}

// maintain does what the workers do in the background. If the log fails meanwhile, the error is
// returned to the append that met it.
func (m *machine) maintain() error { return m.l.maintain() }

var scenarios = []scenario{
	{name: "append", config: Config{SegmentBytes: 1 << 20}, before: grown(3), run: func(m *machine) error { return m.appendMany(3) }},
	{name: "roll", config: small, before: grown(20), run: func(m *machine) error {
		if err := m.appendMany(9); err != nil {
			return err
		}
		return m.maintain()
	}},
	{name: "roll twice unsealed", config: small, before: grown(4), run: func(m *machine) error { return m.appendMany(22) }},
	{name: "roll with os durability", config: withOS(small), before: grown(20), run: func(m *machine) error {
		if err := m.appendMany(12); err != nil {
			return err
		}
		return m.maintain()
	}},
	{name: "checkpoint", config: withOS(small), before: grown(30), run: func(m *machine) error {
		if err := m.append(); err != nil {
			return err
		}
		return m.checkpoint()
	}},
	{name: "replica", config: small, before: func(t *testing.T, m *machine) { m.ok(m.replicate(14)) }, run: func(m *machine) error {
		return m.replicate(6)
	}},
	{name: "delete records", config: small, before: func(t *testing.T, m *machine) {
		m.ok(m.appendMany(40))
		m.ok(m.checkpoint())
	}, run: func(m *machine) error {
		if err := m.deleteRecords(m.batches[3].BaseOffset() + 1); err != nil {
			return err
		}
		if err := m.deleteRecords(m.batches[25].BaseOffset()); err != nil {
			return err
		}
		return m.append()
	}},
	{name: "delete all", config: small, before: grown(33), run: func(m *machine) error {
		if err := m.deleteRecords(m.end()); err != nil {
			return err
		}
		return m.append()
	}},
	{name: "retention", config: Config{SegmentBytes: 1400, IndexIntervalBytes: 200, Delete: true, RetentionBytes: 2000}, before: grown(40), run: func(m *machine) error {
		m.start[1] = m.end()
		_, err := m.l.Retain(m.t.Context())
		if err == nil {
			m.start[0] = m.l.Frontiers().LogStart
		}
		return err
	}},
	{name: "retention of all", config: Config{SegmentBytes: 1400, IndexIntervalBytes: 200, Delete: true, RetentionAge: 1}, before: decided(33), run: func(m *machine) error {
		m.start[1] = m.end()
		_, err := m.l.Retain(m.t.Context())
		if err == nil {
			m.start[0] = m.end()
			err = m.append()
		}
		return err
	}},
	{name: "truncate", config: small, replicated: true, before: func(t *testing.T, m *machine) {
		m.ok(m.replicate(40))
		m.l.AdvanceHighWatermark(m.batches[10].NextOffset())
		m.ok(m.checkpoint())
	}, run: func(m *machine) error {
		if err := m.truncate(31); err != nil {
			return err
		}
		if err := m.truncate(13); err != nil {
			return err
		}
		return m.replicate(3)
	}},
	{name: "truncate after retention", config: small, replicated: true, before: func(t *testing.T, m *machine) {
		m.ok(m.replicate(40))
		m.l.AdvanceHighWatermark(m.batches[20].NextOffset())
		m.ok(m.deleteRecords(m.batches[18].BaseOffset()))
	}, run: func(m *machine) error {
		if err := m.truncate(22); err != nil {
			return err
		}
		return m.replicate(20)
	}},
	{name: "begin an epoch", config: withOS(small), before: grown(20), run: func(m *machine) error {
		if err := m.beginEpoch(5); err != nil {
			return err
		}
		if err := m.append(); err != nil {
			return err
		}
		return m.beginEpoch(6)
	}},
	{name: "close", config: small, before: grown(25), run: func(m *machine) error {
		if err := m.appendMany(7); err != nil {
			return err
		}
		return m.close()
	}},
	{name: "open a closed log", config: small, before: func(t *testing.T, m *machine) {
		m.ok(m.appendMany(25))
		m.ok(m.close())
	}, run: func(m *machine) error {
		if err := m.open(); err != nil {
			return err
		}
		return m.appendMany(3)
	}},
	{name: "recover", config: small, before: func(t *testing.T, m *machine) { m.killed(t, 12, 29, false) }, run: func(m *machine) error {
		if err := m.open(); err != nil {
			return err
		}
		return m.appendMany(2)
	}},
	{name: "recover a torn tail", config: small, before: func(t *testing.T, m *machine) { m.killed(t, 12, 29, true) }, run: func(m *machine) error {
		if err := m.open(); err != nil {
			return err
		}
		m.follow(true)
		return m.appendMany(2)
	}},
}

// beginEpoch begins a leader epoch in the log and the model.
func (m *machine) beginEpoch(epoch int32) error {
	err := m.l.BeginEpoch(epoch)
	if err == nil {
		m.epoch = epoch
		m.must, m.mustKill = len(m.batches), len(m.batches)
	}
	return err
}

// replicate appends n more batches of the history as a replica, three at a time.
func (m *machine) replicate(n int) error {
	for n > 0 {
		var raw []byte
		for range min(n, 3) {
			b, _ := m.build()
			b.Stamp(m.end(), m.epoch)
			m.batches = append(m.batches, b)
			raw = append(raw, b...)
			n--
		}
		if _, err := m.l.AppendReplica(m.t.Context(), raw, ReplicaOptions{}); err != nil {
			return err
		}
		m.must, m.mustKill = len(m.batches), len(m.batches)
	}
	return m.l.maintain()
}

// killed leaves a log after kill -9 with a number of batches below and above its recovery
// point, and with unsealed segments.
func (m *machine) killed(t *testing.T, below, above int, torn bool) {
	m.ok(m.appendMany(below))
	m.ok(m.checkpoint())
	m.ok(m.appendMany(above - 10))
	m.ok(m.maintain())
	m.ok(m.appendMany(10))
	path := m.l.active.Path(0)
	if torn {
		// Damage the last batch, which was not acknowledged.
		at := m.l.active.Size() - 7
		f, err := m.mem.OpenFile(path, os.O_RDWR, 0)
		m.ok(err)
		_, err = f.WriteAt([]byte("damage"), at)
		m.ok(err)
		m.ok(f.Sync())
		m.ok(f.Close())
		m.must--
		m.mustKill--
	}
	m.ok(m.l.Abandon())
	n := m.on(m.mem.KillClone())
	m.mem, m.fs = n.mem, n.fs
	m.wire()
}

func (s *scenario) machine(t *testing.T) *machine {
	m := newMachine(t, s.config)
	if s.replicated {
		m.ok(m.close())
		m.o.Replicated = true
		m.ok(m.open())
	}
	s.before(t, m)
	return m
}

// TestScenarios runs each scenario without failures, so that an error in the tests with
// failures and crashes is due to those.
func TestScenarios(t *testing.T) {
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			m := s.machine(t)
			if err := s.run(m); err != nil {
				t.Fatal(err)
			}
			if m.l.life.is(stageClosed) {
				m.ok(m.open())
			}
			m.compare()
			m.sound(false)
			m.goOn()
		})
	}
}

// goOn appends to a log that matches the model, sends the last batches again, closes it and
// opens it twice.
func (m *machine) goOn() {
	m.t.Helper()
	if m.o.Replicated {
		m.ok(m.replicate(11))
	} else {
		m.ok(m.appendMany(11))
		m.repeat()
	}
	for range 2 {
		m.ok(m.close())
		m.sound(true)
		m.ok(m.open())
		m.compare()
	}
	if !m.o.Replicated {
		m.repeat()
	}
	m.ok(m.l.Abandon())
}

// repeat sends the last batch of every idempotent producer again.
func (m *machine) repeat() {
	m.t.Helper()
	done := map[int64]bool{}
	for i := len(m.batches) - 1; i >= 0; i-- {
		b := m.batches[i]
		if b.ProducerID() < 0 || b.IsControl() || done[b.ProducerID()] {
			continue
		}
		done[b.ProducerID()] = true
		sent := batch.Batch(bytes.Clone(b))
		sent.Stamp(0, batch.None)
		a, err := m.l.Append(m.t.Context(), sent, AppendOptions{})
		if err != nil || !a.Duplicate || a.BaseOffset != b.BaseOffset() || a.LastOffset != b.LastOffset() {
			m.t.Errorf("repeated batch at %d of producer %d: %+v, %v", b.BaseOffset(), b.ProducerID(), a, err)
		}
	}
}

var errDead = errors.New("the process is dead")

// dies makes every operation from the n-th on fail. If that is a write, a part of it is done.
func dies(n int, r *rand.Rand) faultfs.Plan {
	return faultfs.Plan{
		Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Effect: faultfs.Torn, Err: errDead, Rand: r, Forever: true,
			Match: func(op faultfs.Op) bool { return op.N == n }}},
		Hook: func(op faultfs.Op) error {
			if op.N > n || op.N == n && op.Kind != faultfs.Write {
				return errDead
			}
			return nil
		},
	}
}

// left is a file system after a crash. kill reports whether only the process ended.
type left struct {
	mem  *vfs.Mem
	kill bool
}

// leaves returns what the end of the process leaves, the minimum that a power loss leaves, and
// some states in between.
func leaves(mem *vfs.Mem, r *rand.Rand, between int) []left {
	all := []left{{mem.KillClone(), true}, {mem.CrashClone(vfs.CrashOptions{}), false}}
	for range between {
		all = append(all, left{mem.CrashClone(vfs.CrashOptions{Rand: r, KeepUnsynced: 0.2 + 0.6*r.Float64(), Tear: r.IntN(2) == 0}), false})
	}
	return all
}

// TestCrash runs each scenario and ends it at file operation 0, 1, 2 …, by the end of the
// process and by power losses. The recovered log must contain what was acknowledged, nothing
// that was truncated or deleted, and the state that matches its batches. Some of the recoveries
// are interrupted in the same way.
func TestCrash(t *testing.T) {
	sample.Slow(t)
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			n := 0
			defer func() {
				if t.Failed() {
					t.Logf("ended at operation %d, seed %d", n, n)
				}
			}()
			for ; ; n += stride(n) {
				r := rand.New(rand.NewPCG(uint64(n), 8))
				m := s.machine(t)
				m.fs.SetPlan(dies(n, r))
				err := s.run(m)
				if !m.fs.Fired() {
					m.ok(err)
					break
				}
				if !errors.Is(err, errDead) {
					t.Errorf("%v, want that the process died", err)
				}
				for i, l := range leaves(m.mem, r, 1) {
					m.comesUp(l, r, n%30 == 10*i)
					if t.Failed() {
						t.Fatalf("what crash %d leaves", i)
					}
				}
			}
		})
	}
}

// comesUp opens and checks what a crash left. With again, it first interrupts that opening at
// every file operation.
func (m *machine) comesUp(l left, r *rand.Rand, again bool) {
	m.t.Helper()
	for n := r.IntN(4); again; n += 1 + r.IntN(16) {
		p := m.on(l.mem.KillClone())
		p.fs.SetPlan(dies(n, r))
		err := p.open()
		if !p.fs.Fired() {
			p.ok(err)
			break
		}
		if err == nil {
			m.t.Error("opened by a dead process")
		}
		for _, second := range leaves(p.mem, r, 1) {
			q := m.on(second.mem)
			if err := q.open(); err != nil {
				m.t.Errorf("recovery ended at operation %d: %v", n, err)
				return
			}
			q.follow(l.kill && second.kill)
			q.compare()
			q.ok(q.l.Abandon())
		}
		if m.t.Failed() {
			m.t.Errorf("recovery ended at operation %d", n)
			return
		}
	}
	n := m.on(l.mem)
	if err := n.open(); err != nil {
		m.t.Error(err)
		return
	}
	n.follow(l.kill)
	n.compare()
	if r.IntN(2) == 0 {
		n.sound(false)
	}
	if r.IntN(4) == 0 {
		n.goOn()
	} else {
		n.ok(n.l.Abandon())
	}
}
