package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// powered is a store with the topics a and b, whose machine can lose power.
type powered struct {
	*oncelog.Store
	t      *testing.T
	o      oncelog.Options
	mem    *oncelog.MemFS
	atSync func() // called before every sync; may be nil
}

// eachPath runs a test with the write-ahead path and without, in a store at a level whose topics
// a and b are at topics.
func eachPath(t *testing.T, store, topics oncelog.Durability, test func(*testing.T, *powered)) {
	for _, o := range []oncelog.Options{{JournalBytes: 1 << 20, TailBytes: 1 << 20}, {Direct: true}} {
		t.Run(fmt.Sprint("direct=", o.Direct), func(t *testing.T) {
			o.Durability, o.Manual, o.SegmentBytes = store, true, 1<<20
			m := (&powered{t: t, o: o}).on(oncelog.NewMemFS())
			for _, name := range []string{"a", "b"} {
				check(m.CreateTopic(t.Context(), name, oncelog.TopicConfig{Durability: topics}))
			}
			test(t, m)
		})
	}
}

// on opens a store with the options of m on a disk.
func (m *powered) on(mem *oncelog.MemFS) *powered {
	next := &powered{t: m.t, o: m.o, mem: mem}
	next.o.FS = faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync && next.atSync != nil {
			next.atSync()
		}
		return nil
	}})
	next.Store = must(oncelog.Open("data", next.o))
	m.t.Cleanup(func() { next.Close(context.Background()) })
	return next
}

// losePower returns the store after a power loss before which only these topics were synced.
func (m *powered) losePower(synced ...string) *powered {
	m.sync(synced...)
	return m.on(m.mem.CrashClone(oncelog.CrashOptions{}))
}

func (m *powered) sync(topics ...string) {
	for _, name := range topics {
		check(must(owner.Inside(m.Store).Log(oncelog.TopicPartition{Topic: name})).Sync(m.t.Context()))
	}
}

func (m *powered) producer(level oncelog.Durability) *oncelog.Producer {
	return must(m.NewProducer(m.t.Context(), oncelog.ProducerOptions{TransactionalID: "id", Durability: level, Linger: -1}))
}

// begin begins a transaction, and appends a value to a and b, and commits an offset of a group
// that is named after it.
func (m *powered) begin(p *oncelog.Producer, value string) *oncelog.Txn {
	ctx := m.t.Context()
	tx := must(p.Begin(ctx))
	for _, name := range []string{"a", "b"} {
		must(tx.Send(ctx, name, message("", value)))
	}
	check(tx.SendOffsets(ctx, "g-"+value, oncelog.OffsetOf(oncelog.TopicPartition{Topic: "a"}, 0)))
	check(p.Flush(ctx))
	return tx
}

// shown returns where a value of begin is committed: in a, in b, and in its group (g).
func (m *powered) shown(value string) (where string) {
	for _, name := range []string{"a", "b"} {
		r := must(m.NewReader(oncelog.ReaderOptions{Topic: name, Isolation: oncelog.ReadCommitted}))
		for record, err := range r.Records(m.t.Context()) {
			if check(err); string(record.Value) == value {
				where += name
			}
		}
		r.Close()
	}
	if len(must(m.Groups().FetchAll(m.t.Context(), nil, "g-"+value, false))) > 0 {
		where += "g"
	}
	return where
}

// commitAnew has a new producer commit, which must be whole.
func (m *powered) commitAnew() {
	m.t.Helper()
	if err := m.begin(m.producer(0), "next").Commit(m.t.Context()); err != nil {
		m.t.Fatalf("the first new producer: %v", err)
	}
	if got := m.shown("next"); got != "abg" {
		m.t.Errorf("the commit of the first new producer is shown in %q", got)
	}
}

const stateTopic, offsetsTopic = "__transaction_state", "__consumer_offsets"

// TestPowerLoss_PartitionsAhead: partitions and offsets have an ongoing transaction that is some
// epochs ahead of the one in the transaction log. That holds also for a store that is opened at
// another level.
func TestPowerLoss_PartitionsAhead(t *testing.T) {
	for _, c := range []struct {
		ahead int
		then  oncelog.Durability
	}{{1, oncelog.DurabilityOS}, {2, oncelog.DurabilityOS}, {100, oncelog.DurabilityOS}, {1, oncelog.DurabilityFsync}} {
		eachPath(t, oncelog.DurabilityOS, 0, func(t *testing.T, m *powered) {
			p := m.producer(0)
			for i := range c.ahead {
				tx := m.begin(p, "old")
				if i == 0 {
					m.sync(stateTopic)
				}
				check(tx.Commit(t.Context()))
			}
			m.begin(p, "never committed")
			m.o.Durability = c.then
			m = m.losePower("b", offsetsTopic)
			if m.commitAnew(); m.shown("never committed") != "" {
				t.Errorf("%+v: uncommitted records are shown in %q", c, m.shown("never committed"))
			}
		})
	}
}

// TestPowerLoss_EpochsGoBack: a partition knows epochs that the transaction log has lost, and
// has no ongoing transaction.
func TestPowerLoss_EpochsGoBack(t *testing.T) {
	eachPath(t, oncelog.DurabilityOS, 0, func(t *testing.T, m *powered) {
		p := m.producer(0)
		m.sync(stateTopic)
		for range 100 {
			check(m.begin(p, "old").Commit(t.Context()))
		}
		m.losePower("a").commitAnew()
	})
}

// TestPowerLoss_AcknowledgedCommit: a commit in topics at level os is whole unless all of the
// store is at that level.
func TestPowerLoss_AcknowledgedCommit(t *testing.T) {
	commit := func(m *powered) { check(m.begin(m.producer(0), "v").Commit(m.t.Context())) }
	strong := func(m *powered) {
		check(m.CreateTopic(m.t.Context(), "strong", oncelog.TopicConfig{Durability: oncelog.DurabilityFsync}))
	}
	for name, c := range map[string]struct {
		store oncelog.Durability
		steps []func(*powered)
	}{
		"store at fsync":       {oncelog.DurabilityFsync, []func(*powered){commit}},
		"another topic":        {oncelog.DurabilityOS, []func(*powered){strong, commit}},
		"another topic, later": {oncelog.DurabilityOS, []func(*powered){commit, strong}},
	} {
		eachPath(t, c.store, oncelog.DurabilityOS, func(t *testing.T, m *powered) {
			for _, step := range c.steps {
				step(m)
			}
			if got := m.losePower("a").shown("v"); got != "abg" {
				t.Errorf("%s: the commit is shown in %q", name, got)
			}
		})
	}
}

// TestPowerLoss_CommitAtFsync: in a store at level os, the power fails before each sync of a
// commit that asks for level fsync, and again after the opening. The transaction log is synced
// as early as it can be.
func TestPowerLoss_CommitAtFsync(t *testing.T) {
	eachPath(t, oncelog.DurabilityOS, 0, func(t *testing.T, m *powered) {
		tx := m.begin(m.producer(oncelog.DurabilityFsync), "v")
		var left []*oncelog.MemFS
		m.atSync = func() { left = append(left, m.mem.CrashClone(oncelog.CrashOptions{})) }
		check(tx.Commit(t.Context()))
		m.atSync()
		m.atSync = nil
		var got []string
		for _, mem := range left {
			first := m.on(mem)
			shown := first.shown("v")
			if again := first.losePower(stateTopic).shown("v"); again != shown {
				t.Errorf("shown in %q, and after another power loss in %q", shown, again)
			}
			got = append(got, shown)
		}
		if want := []string{"", "abg"}; !slices.Equal(slices.Compact(slices.Clone(got)), want) {
			t.Errorf("the commit is shown in %q, want %q in turn", got, want)
		}
	})
}

// TestPowerLoss_ClientGoesOn: a client whose transaction left no trace cannot commit the rest
// of it. It can be initialised again, unless it was fenced before or another one was faster.
func TestPowerLoss_ClientGoesOn(t *testing.T) {
	eachPath(t, oncelog.DurabilityOS, 0, func(t *testing.T, m *powered) {
		ctx := t.Context()
		initialise := func(expected *batch.Producer) (batch.Producer, error) {
			return m.Transactions().InitProducerID(ctx, "id", txn.InitOptions{Expected: expected})
		}
		send := func(p batch.Producer, name string) error {
			b := recordsOf(batch.BuilderOptions{Producer: p, Transactional: true}, "x")
			_, err := m.Append(ctx, oncelog.TopicPartition{Topic: name}, b, oncelog.AppendOptions{TransactionalID: "id"})
			return err
		}
		fenced, client := must(initialise(nil)), must(initialise(nil))
		m.sync(stateTopic)
		check(send(client, "a"))
		successor := batch.Producer{ID: client.ID, Epoch: client.Epoch + 1} // as if its initialisation was lost too
		m = m.losePower()

		if err := send(client, "b"); !errors.Is(err, txn.ErrInvalidIDMapping) {
			t.Errorf("the rest of the transaction: %v", err)
		}
		if _, err := initialise(&fenced); !errors.Is(err, txn.ErrProducerFenced) {
			t.Errorf("the producer that was fenced before: %v", err)
		}
		next, err := initialise(&client)
		if err != nil || next.ID == client.ID {
			t.Fatalf("the client %v is initialised as %v, %v", client, next, err)
		}
		if _, err := initialise(&successor); !errors.Is(err, txn.ErrProducerFenced) {
			t.Errorf("a second survivor: %v", err)
		}
		check(send(next, "b"))
		must(m.Transactions().End(ctx, "id", next, txn.EndOptions{Commit: true, TV2: true}))
	})
}

// TestKill_FencesNoProducer: at level os the death of the process is not taken for a power loss,
// with or without a mapped file, and also if nothing was appended.
func TestKill_FencesNoProducer(t *testing.T) {
	eachPath(t, oncelog.DurabilityOS, 0, func(t *testing.T, m *powered) {
		m.begin(m.producer(0), "v")
		before := describe(t, m.Store, "id")
		m = m.on(m.mem.KillClone())
		check(m.Close(t.Context()))
		m = m.on(m.mem)
		m = m.on(m.mem.KillClone())
		must(m.Transactions().End(t.Context(), "id", before.Producer, txn.EndOptions{Commit: true, TV2: true}))
		if got := m.shown("v"); got != "abg" {
			t.Errorf("the commit is shown in %q", got)
		}
	})
}

// TestPowerLoss_PreparedForAnother: a store that is only prepared for another program ends what
// lost records, since that program could commit it.
func TestPowerLoss_PreparedForAnother(t *testing.T) {
	eachPath(t, oncelog.DurabilityOS, 0, func(t *testing.T, m *powered) {
		p := m.producer(0)
		m.sync(stateTopic)
		m.begin(p, "never committed")
		m.o.Durability, m.o.Transactions = 0, onlyCompleting()
		m = m.losePower("b")
		if open := must(owner.Inside(m.Store).Log(oncelog.TopicPartition{Topic: "b"})).Ongoing(); len(open) > 0 {
			t.Errorf("ongoing are %+v", open)
		}
	})
}
