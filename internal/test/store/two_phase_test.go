package store

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// newPowered returns a store with the topics a and b.
func newPowered(t *testing.T, o oncelog.Options) *powered {
	if o.Manual, o.SegmentBytes = true, 1<<20; !o.Direct {
		o.JournalBytes, o.TailBytes = 1<<20, 1<<20
	}
	m := (&powered{t: t, o: o}).on(oncelog.NewMemFS())
	for _, name := range []string{"a", "b"} {
		check(m.CreateTopic(t.Context(), name, oncelog.TopicConfig{}))
	}
	check(owner.Inside(m.Store).CreateStateTopic(t.Context(), offsetsTopic))
	return m
}

// successor returns a new two-phase producer, which has not resolved yet.
func (m *powered) successor() *oncelog.Producer {
	return must(m.NewProducer(m.t.Context(), oncelog.ProducerOptions{TransactionalID: "id", TwoPhase: true, Linger: -1}))
}

// resolved returns a new two-phase producer of a database that has an id.
func (m *powered) resolved(stored oncelog.PreparedID) *oncelog.Producer {
	m.t.Helper()
	p := m.successor()
	if err := p.Resolve(m.t.Context(), stored); err != nil {
		m.t.Fatalf("resolve %q: %v", stored, err)
	}
	return p
}

// prepare prepares a transaction of begin.
func (m *powered) prepare(p *oncelog.Producer, value string) (*oncelog.Txn, oncelog.PreparedID) {
	tx := m.begin(p, value)
	return tx, must(tx.Prepare(m.t.Context()))
}

// commitPrepared prepares and commits a transaction of begin.
func (m *powered) commitPrepared(p *oncelog.Producer, value string) oncelog.PreparedID {
	tx, id := m.prepare(p, value)
	check(tx.Commit(m.t.Context()))
	return id
}

// wantEnded checks where a value is shown, and that no transaction holds back readers.
func (m *powered) wantEnded(value, where string) {
	m.t.Helper()
	if got := m.shown(value); got != where {
		m.t.Errorf("%q is shown in %q, want %q", value, got, where)
	}
	for _, name := range []string{"a", "b", offsetsTopic} {
		m.wantNoneOngoing(name)
	}
}

// wantPrepared checks that the transaction with a value still waits for its outcome.
func (m *powered) wantPrepared(value string, id oncelog.PreparedID) {
	m.t.Helper()
	if d := describe(m.t, m.Store, "id"); d.Prepared != id || d.State != txn.Ongoing || m.shown(value) != "" {
		m.t.Fatalf("%q is shown in %q, and its state is %+v, want it prepared as %s", value, m.shown(value), d, id)
	}
}

// wantRefusal checks that an error is of a kind, and that its text has some parts.
func wantRefusal(t *testing.T, err, kind error, parts ...string) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("got %v, want %v", err, kind)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("the error %q lacks %q", err, part)
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestTwoPhase_CommitAndAbort(t *testing.T) {
	ctx, clock := t.Context(), newClock(time.UnixMilli(1_800_000_000_000))
	m := newPowered(t, oncelog.Options{Now: clock.Now})
	p := m.resolved("")
	tx := m.begin(p, "first")
	clock.add(time.Second)
	id := must(tx.Prepare(ctx))
	if again := must(tx.Prepare(ctx)); again != id || len(id) != 32 {
		t.Errorf("the ids are %q and %q", id, again)
	}
	m.wantPrepared("first", id)
	viewer := must(oncelog.Open("data", oncelog.Options{FS: m.mem.KillClone(), ReadOnly: true}))
	defer viewer.Close(ctx)
	m.producerOf("other")
	for _, s := range []*oncelog.Store{m.Store, viewer} {
		list, metrics := s.Transactions().List(txn.Filter{Prepared: true}), s.Transactions().Metrics()
		if len(list) != 1 || list[0].Prepared != id || !list[0].PreparedAt.Equal(clock.Now()) || metrics.Prepared != 1 || !metrics.OldestPrepared.Equal(clock.Now()) {
			t.Errorf("listed are %+v, and the metrics are %+v", list, metrics)
		}
	}
	check(tx.Commit(ctx))
	m.wantEnded("first", "abg")

	tx, second := m.prepare(p, "second")
	check(tx.Abort(ctx))
	m.wantEnded("second", "")
	if d := describe(t, m.Store, "id"); second == id || d.Prepared != "" || d.LastCommitted != id || d.Timeout != time.Minute {
		t.Errorf("after %s and %s the state is %+v", id, second, d)
	}
}

func (m *powered) producerOf(id string) *oncelog.Producer {
	return must(m.NewProducer(m.t.Context(), oncelog.ProducerOptions{TransactionalID: id, Linger: -1}))
}

// TestTwoPhase_Empty: the database stores the id of a transaction without records too.
func TestTwoPhase_Empty(t *testing.T) {
	m := newPowered(t, oncelog.Options{})
	tx := must(m.resolved("").Begin(t.Context()))
	first := must(tx.Prepare(t.Context()))
	check(tx.Commit(t.Context()))
	second := must(must(m.resolved(first).Begin(t.Context())).Prepare(t.Context()))
	m = m.losePower()
	m.commitPrepared(m.resolved(second), "next")
	m.wantEnded("next", "abg")
}

// TestTwoPhase_Resolve: a new producer gets each kind of id, and a transaction is prepared.
func TestTwoPhase_Resolve(t *testing.T) {
	for _, c := range []struct{ stored, shown, refusal string }{
		{"prepared", "abg", ""},
		{"committed", "", ""},
		{"", "", ""},
		{"aborted", "", "was aborted"},
		{"older", "", "is unknown"},
		{"0123456789abcdef0123456789abcdef", "", "is unknown"},
		{strings.Repeat("\x00", 1<<20), "", "not an id"},
	} {
		ctx, m := t.Context(), newPowered(t, oncelog.Options{})
		p := m.resolved("")
		ids := map[string]oncelog.PreparedID{c.stored: oncelog.PreparedID(c.stored)}
		ids["older"] = m.commitPrepared(p, "older")
		ids["committed"] = m.commitPrepared(p, "committed")
		var tx *oncelog.Txn
		tx, ids["aborted"] = m.prepare(p, "aborted")
		check(tx.Abort(ctx))
		check(m.begin(p, "ordinary").Commit(ctx))
		check(m.begin(m.producer(0), "of an ordinary producer").Abort(ctx))
		_, ids["prepared"] = m.prepare(m.resolved(ids["committed"]), "v")

		p, stored := m.successor(), ids[c.stored]
		if c.refusal != "" {
			err := p.Resolve(ctx, stored)
			wantRefusal(t, err, oncelog.ErrDiverged, c.refusal, string(ids["committed"]), string(ids["prepared"]))
			wantRefusal(t, errorOf(p.Begin(ctx)), oncelog.ErrUnresolved)
			if m.wantPrepared("v", ids["prepared"]); len(err.Error()) > 1000 {
				t.Errorf("the error has %d bytes", len(err.Error()))
			}
			stored = ids["committed"] // as the error advises
		}
		for range 2 {
			check(p.Resolve(ctx, stored))
			m.wantEnded("v", c.shown)
		}
		m.commitPrepared(m.resolved(stored), "next")
		m.wantEnded("next", "abg")
	}
}

func TestTwoPhase_Mistakes(t *testing.T) {
	ctx, m := t.Context(), newPowered(t, oncelog.Options{})
	wantRefusal(t, errorOf(m.NewProducer(ctx, oncelog.ProducerOptions{TwoPhase: true})), oncelog.ErrInvalidOptions)
	ordinary := m.producerOf("other")
	wantRefusal(t, ordinary.Resolve(ctx, ""), oncelog.ErrNotTwoPhase)
	wantRefusal(t, errorOf(must(ordinary.Begin(ctx)).Prepare(ctx)), oncelog.ErrNotTwoPhase)
	p := m.successor()
	wantRefusal(t, errorOf(p.Begin(ctx)), oncelog.ErrUnresolved)
	check(p.Resolve(ctx, ""))

	tx, id := m.prepare(p, "v")
	wantRefusal(t, errorOf(p.Begin(ctx)), oncelog.ErrTxnOpen)
	wantRefusal(t, p.Resolve(ctx, ""), oncelog.ErrTxnOpen)
	c := m.Transactions()
	marker := txn.MarkerRequest{Producer: p.ID(), Partitions: []oncelog.TopicPartition{partitionA}}
	for what, err := range map[string]error{
		"send":           errorOf(tx.Send(ctx, "a", message("", "late"))),
		"offsets":        tx.SendOffsets(ctx, "g-late", oncelog.OffsetOf(partitionA, 0)),
		"expect":         tx.Expect(ctx, partitionA, 0),
		"other producer": errorOf(m.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "id"})),
		"enlist":         c.Enlist(ctx, "id", p.ID(), marker.Partitions),
		"plain end":      errorOf(c.End(ctx, "id", p.ID(), txn.EndOptions{TV2: true})),
		"operator":       c.Abort(ctx, "id"),
		"marker":         c.WriteMarkers(ctx, []txn.MarkerRequest{marker})[0][0],
	} {
		if !errors.Is(err, oncelog.ErrPrepared) || oncelog.ClassOf(err) != oncelog.ClassFatal {
			t.Errorf("%s: %v", what, err)
		}
	}
	wantRefusal(t, c.EndHanging(ctx, txn.Hanging{Partition: partitionA, Producer: p.ID()}), txn.ErrInvalidState, "not hanging")
	m.wantPrepared("v", id)
	check(tx.Commit(ctx))
	m.wantEnded("v", "abg")
	m.wantEnded("late", "")
	wantRefusal(t, errorOf(tx.Prepare(ctx)), oncelog.ErrTxnEnded)

	// An operator's marker has aborted a part of the transaction before it is prepared.
	tx = m.begin(p, "cut")
	marker.Producer = p.ID()
	check(c.WriteMarkers(ctx, []txn.MarkerRequest{marker})[0][0])
	wantRefusal(t, errorOf(tx.Prepare(ctx)), txn.ErrNotInTransaction)
	check(tx.Abort(ctx))
	m.wantEnded("cut", "")
}

// TestTwoPhase_Zombies: only the newest producer decides.
func TestTwoPhase_Zombies(t *testing.T) {
	for _, end := range []func(*oncelog.Txn, context.Context) error{(*oncelog.Txn).Commit, (*oncelog.Txn).Abort} {
		ctx, m := t.Context(), newPowered(t, oncelog.Options{})
		idle := m.resolved("")
		unprepared := m.begin(m.resolved(""), "unprepared")
		tx, id := m.prepare(m.resolved(""), "v")
		second, third := m.successor(), m.successor()
		for _, err := range []error{errorOf(idle.Begin(ctx)), errorOf(unprepared.Prepare(ctx)), end(tx, ctx), second.Resolve(ctx, "")} {
			wantRefusal(t, err, txn.ErrProducerFenced)
		}
		m.wantPrepared("v", id)
		check(third.Resolve(ctx, id))
		m.wantEnded("v", "abg")
		m.wantEnded("unprepared", "")
	}
}

// TestTwoPhase_Transact: Transact never guesses the outcome of a prepared transaction.
func TestTwoPhase_Transact(t *testing.T) {
	ctx, m := t.Context(), newPowered(t, oncelog.Options{})
	p, failure := m.resolved(""), errors.New("the database does not answer")
	var id oncelog.PreparedID
	transact := func(ctx context.Context, value string, after func() error) (err error) {
		defer func() { _ = recover() }()
		return p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			must(tx.Send(ctx, "a", message("", value)))
			id = must(tx.Prepare(ctx))
			return after()
		})
	}
	check(transact(ctx, "succeeds", func() error { return nil }))
	m.wantEnded("succeeds", "a")

	last := id
	err := transact(ctx, "fails", func() error { return failure })
	wantRefusal(t, err, failure)
	wantRefusal(t, err, oncelog.ErrPrepared)
	wantRefusal(t, errorOf(p.Begin(ctx)), oncelog.ErrUnresolved)
	m.wantPrepared("fails", id)
	check(p.Resolve(ctx, last))
	m.wantEnded("fails", "")

	_ = transact(ctx, "panics", func() error { panic(failure) })
	m.wantPrepared("panics", id)
	check(p.Resolve(ctx, id))
	m.wantEnded("panics", "a")

	canceled, cancel := context.WithCancel(ctx)
	check(transact(canceled, "canceled", func() error { cancel(); return nil }))
	m.wantEnded("canceled", "a")
	tx, _ := m.prepare(p, "aborted")
	check(tx.Abort(canceled))
	m.wantEnded("aborted", "")
}

// TestTwoPhase_CommitFails: a commit that cannot be decided now is neither retriable nor abortable, and Begin
// or Close finishes it.
func TestTwoPhase_CommitFails(t *testing.T) {
	for _, closes := range []bool{false, true} {
		ctx, fsys := t.Context(), faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
		m := &powered{t: t, Store: newStore(t, 1, oncelog.Options{FS: fsys, Durability: oncelog.DurabilityOS, Direct: true, Manual: true})}
		check(errors.Join(m.CreateTopic(ctx, "a", oncelog.TopicConfig{}), m.CreateTopic(ctx, "b", oncelog.TopicConfig{})))
		p := m.resolved("")
		tx, _ := m.prepare(p, "v")
		m.producerOf("other")
		fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
			Kinds: []faultfs.Kind{faultfs.Sync}, Match: func(op faultfs.Op) bool { return strings.Contains(op.Name, stateTopic) },
		}}})
		wantRefusal(t, m.Sync(ctx), oncelog.ErrLatched)
		wantRefusal(t, tx.Commit(ctx), oncelog.ErrOutcomeUnknown)
		wantRefusal(t, tx.Abort(ctx), oncelog.ErrOutcomeUnknown)
		fsys.SetPlan(faultfs.Plan{})
		if check(m.Reopen(ctx, oncelog.TopicPartition{Topic: stateTopic})); closes {
			check(p.Close(ctx))
		} else {
			must(p.Begin(ctx))
		}
		m.wantEnded("v", "abg")
	}
}

// TestTwoPhase_Force: an operator decides, and the database agrees or not.
func TestTwoPhase_Force(t *testing.T) {
	for commit, shown := range map[bool]string{true: "abg", false: ""} {
		ctx, m := t.Context(), newPowered(t, oncelog.Options{Durability: oncelog.DurabilityOS})
		p := m.resolved("")
		before := m.commitPrepared(p, "before")
		tx, id := m.prepare(p, "v")
		c := m.Transactions()
		wantRefusal(t, c.Force(ctx, "other", id, commit), txn.ErrUnknownID)
		wantRefusal(t, c.Force(ctx, "id", "", commit), txn.ErrInvalidState, string(id))
		m.wantPrepared("v", id)
		for range 2 {
			check(c.Force(ctx, "id", id, commit))
			m.wantEnded("v", shown)
		}
		wantRefusal(t, c.Force(ctx, "id", id, !commit), txn.ErrInvalidState)
		wantRefusal(t, tx.Commit(ctx), txn.ErrProducerFenced)

		m = m.losePower()
		m.wantEnded("v", shown)
		right, wrong := before, []oncelog.PreparedID{id}
		if commit {
			right, wrong = id, []oncelog.PreparedID{before, ""}
		}
		for _, stored := range wrong {
			wantRefusal(t, m.successor().Resolve(ctx, stored), oncelog.ErrDiverged, "an operator", string(right))
		}
		m.commitPrepared(m.resolved(right), "next")
		m.wantEnded("next", "abg")
	}
}

func TestTwoPhase_OneFlushEach(t *testing.T) {
	ctx, fsys := t.Context(), faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
	s := newStore(t, 10, oncelog.Options{FS: fsys, JournalBytes: 1 << 20, Manual: true})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", TwoPhase: true, Linger: time.Hour})
	check(p.Resolve(ctx, ""))
	flushes := func() int { return fsys.Count(faultfs.Sync, faultfs.SyncDir) }
	for n := range 3 { // the first one creates the journal and the state topics
		start, tx := flushes(), must(p.Begin(ctx))
		for i := range 10 {
			must(tx.SendTo(ctx, partition(i), message("", "v")))
		}
		check(tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), int64(n))))
		must(tx.Prepare(ctx))
		prepared := flushes()
		check(tx.Commit(ctx))
		if n > 0 && (prepared-start != 1 || flushes()-prepared != 1) {
			t.Errorf("Prepare takes %d flushes, and Commit %d", prepared-start, flushes()-prepared)
		}
	}
}
