package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// TestStateTopics_StrongestLevel: the state of transactions and groups must not be lost before
// the records that it is about. So the state topics have the strongest level of all topics,
// also if that topic is created later.
func TestStateTopics_StrongestLevel(t *testing.T) {
	os, fsync := oncelog.Options{Durability: oncelog.DurabilityOS}, oncelog.TopicConfig{Durability: oncelog.DurabilityFsync}
	for name, strengthen := range map[string]func(s *oncelog.Store) error{
		"a stronger topic comes": func(s *oncelog.Store) error { return s.CreateTopic(t.Context(), "strong", fsync) },
		"a topic is made so":     func(s *oncelog.Store) error { return s.ChangeTopic(t.Context(), "t", replace.With(fsync)) },
		"the store is opened so": nil,
	} {
		t.Run(name, func(t *testing.T) {
			o := os
			o.FS = oncelog.NewMemFS()
			s := newStore(t, 1, o)
			transactOnce(t, s)
			wantLevels(t, s, oncelog.DurabilityOS)
			if strengthen != nil {
				if err := strengthen(s); err != nil {
					t.Fatal(err)
				}
				wantLevels(t, s, oncelog.DurabilityFsync)
				return
			}
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			o.Durability = oncelog.DurabilityDefault
			s, err := oncelog.Open("data", o)
			if err != nil {
				t.Fatal(err)
			}
			wantLevels(t, s, oncelog.DurabilityFsync)
			transactOnce(t, s)
			if err := s.Close(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestStateTopics_StoreOpenedWeaker checks that in a store that is opened with a weaker level
// than before, the state topics keep the level of the strongest topic.
func TestStateTopics_StoreOpenedWeaker(t *testing.T) {
	o := oncelog.Options{FS: oncelog.NewMemFS()}
	s := newStore(t, 1, o)
	if err := s.CreateTopic(t.Context(), "strong", oncelog.TopicConfig{Durability: oncelog.DurabilityFsync}); err != nil {
		t.Fatal(err)
	}
	transactOnce(t, s)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	o.Durability = oncelog.DurabilityOS
	s, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	wantLevels(t, s, oncelog.DurabilityFsync)
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestStateTopics_CannotBeWeakened checks that ChangeTopic cannot lower the level of a state
// topic below that of other topics. Otherwise a marker could survive a crash and its decision
// could be lost.
func TestStateTopics_CannotBeWeakened(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	weak := oncelog.TopicConfig{Durability: oncelog.DurabilityOS}
	if err := s.CreateTopic(t.Context(), "__transaction_state", weak); err != nil {
		t.Fatal(err)
	}
	transactOnce(t, s)
	wantLevels(t, s, oncelog.DurabilityFsync)
	for _, name := range []string{"__transaction_state", "__consumer_offsets"} {
		if err := s.ChangeTopic(t.Context(), name, replace.With(weak)); err != nil {
			t.Fatal(err)
		}
	}
	wantLevels(t, s, oncelog.DurabilityFsync)
}

// transactOnce creates the state topics, if they do not exist.
func transactOnce(t *testing.T, s *oncelog.Store) {
	t.Helper()
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	err := p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
		if _, err := tx.SendTo(ctx, partition(0), message("", "x")); err != nil {
			return err
		}
		return tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), 1))
	})
	if err != nil {
		t.Fatal(err)
	}
}

func wantLevels(t *testing.T, s *oncelog.Store, want oncelog.Durability) {
	t.Helper()
	for _, name := range []string{"__transaction_state", "__consumer_offsets"} {
		l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: name})
		if err != nil {
			t.Fatal(err)
		}
		if got := l.Config().Durability; got != want {
			t.Errorf("%s is at level %v, want %v", name, got, want)
		}
	}
}

// TestStateTopics_RefuseRecords checks that clients cannot append to state topics, because an
// unreadable record would make all transactions and groups in the partition unavailable.
func TestStateTopics_RefuseRecords(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	transactOnce(t, s)
	p := newProducer(t, s, oncelog.ProducerOptions{})
	for _, name := range []string{"__transaction_state", "__consumer_offsets"} {
		tp := oncelog.TopicPartition{Topic: name}
		_, sent := p.Send(t.Context(), name, message("key", "value"))
		_, sentTo := p.SendTo(t.Context(), tp, message("key", "value"))
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(1, []byte("key"), []byte("value"))
		b, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		_, appended := s.Append(t.Context(), tp, b, oncelog.AppendOptions{})
		for _, err := range []error{sent, sentTo, appended} {
			if !errors.Is(err, oncelog.ErrInternalTopic) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	if err := p.Flush(t.Context()); err != nil {
		t.Error(err)
	}
	transactOnce(t, s)
}

// TestTransaction_TopicCreatedAgain deletes a topic during a transaction that wrote to it, and
// creates it again. Whatever the outcome of the transaction, and whatever happens in between,
// the new topic must have exactly what was written to it, from offset 0 on, and the others what
// was decided.
func TestTransaction_TopicCreatedAgain(t *testing.T) {
	gone, stays := partition(0), oncelog.TopicPartition{Topic: "stays"}
	restarts := map[string]func(s *oncelog.Store, mem *oncelog.MemFS) *oncelog.MemFS{
		"at once": nil,
		"after a clean stop": func(s *oncelog.Store, mem *oncelog.MemFS) *oncelog.MemFS {
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			return mem
		},
		"after a kill":       func(_ *oncelog.Store, mem *oncelog.MemFS) *oncelog.MemFS { return mem.KillClone() },
		"after a power loss": func(_ *oncelog.Store, mem *oncelog.MemFS) *oncelog.MemFS { return mem.CrashClone(vfs.CrashOptions{}) },
	}
	for name, restart := range restarts {
		for _, commit := range []bool{true, false} {
			for _, again := range []bool{true, false} { // the topic is created again, or only deleted
				t.Run(fmt.Sprint(name, ", commit ", commit, ", made again ", again), func(t *testing.T) {
					o := oncelog.Options{FS: oncelog.NewMemFS(), JournalBytes: 1 << 20}
					s := newStore(t, 1, o)
					if err := s.CreateTopic(t.Context(), stays.Topic, oncelog.TopicConfig{}); err != nil {
						t.Fatal(err)
					}
					c := newClient(t, s, "id", txn.InitOptions{})
					c.mustSend(s, gone, "lost")
					c.mustSend(s, gone, "lost too")
					c.mustSend(s, stays, "kept")
					if err := s.DeleteTopic(t.Context(), gone.Topic); err != nil {
						t.Fatal(err)
					}
					if restart != nil {
						o.FS = restart(s, o.FS.(*oncelog.MemFS))
						var err error
						if s, err = oncelog.Open("data", o); err != nil {
							t.Fatal(err)
						}
						defer s.Close(context.Background())
					}
					if again {
						if err := s.CreateTopic(t.Context(), gone.Topic, oncelog.TopicConfig{}); err != nil {
							t.Fatal(err)
						}
						mustAppend(t, s, gone, "a", "b", "c")
					}
					if err := c.end(s, commit); err != nil {
						t.Fatal(err)
					}
					var want []string
					if commit {
						want = append(want, "0:0=kept")
					}
					wantRecords(t, newReader(t, s, oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{stays}, Isolation: oncelog.ReadCommitted}), want...)
					if !again {
						return
					}
					r := oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{gone}, Isolation: oncelog.ReadCommitted}
					wantRecords(t, newReader(t, s, r), "0:0=a", "0:1=b", "0:2=c")
					c.mustSend(s, gone, "next")
					if err := c.end(s, true); err != nil {
						t.Fatal(err)
					}
					wantRecords(t, newReader(t, s, r), "0:0=a", "0:1=b", "0:2=c", "0:4=next") // after the marker at 3
				})
			}
		}
	}
}

// TestTransaction_TopicDeleted checks that a producer whose transaction includes a deleted
// topic commits to the others, and can continue.
func TestTransaction_TopicDeleted(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	topics := []oncelog.TopicPartition{{Topic: "a"}, {Topic: "b"}}
	for _, tp := range topics {
		if err := s.CreateTopic(t.Context(), tp.Topic, oncelog.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
	}
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1})
	transact := func(during func() error, to ...oncelog.TopicPartition) error {
		return p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			for _, tp := range to {
				if _, err := tx.SendTo(ctx, tp, message("", "x")); err != nil {
					return err
				}
			}
			return during()
		})
	}
	if err := transact(func() error { return s.DeleteTopic(t.Context(), "t") }, append(topics, partition(0))...); err != nil {
		t.Errorf("commit: %v", err)
	}
	if err := transact(func() error { return nil }, topics...); err != nil {
		t.Errorf("the next one: %v", err)
	}
	if err := transact(func() error { return nil }, partition(0)); !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("one to the deleted topic: %v", err)
	}
	if err := transact(func() error { return nil }, topics...); err != nil {
		t.Errorf("the one after it: %v", err)
	}
	r := oncelog.ReaderOptions{Partitions: topics, Isolation: oncelog.ReadCommitted}
	wantRecords(t, newReader(t, s, r), "0:0=x", "0:2=x", "0:4=x", "0:0=x", "0:2=x", "0:4=x")
}

// TestTransaction_SetAside: the records of another program are kept, and the journal is set
// aside. It had a part of an ongoing transaction, which must be aborted.
func TestTransaction_SetAside(t *testing.T) {
	o := oncelog.Options{FS: oncelog.NewMemFS()}
	s := newStore(t, 3, o)
	p, err := s.Transactions().InitProducerID(t.Context(), "id", txn.InitOptions{})
	if err != nil {
		t.Fatal(err)
	}
	send := func(to int) {
		t.Helper()
		b := recordsOf(batch.BuilderOptions{Producer: p, Transactional: true}, "x")
		if _, err := s.Append(t.Context(), partition(to), b, oncelog.AppendOptions{TransactionalID: "id"}); err != nil {
			t.Fatal(err)
		}
	}
	send(0)
	if err := s.Close(t.Context()); err != nil { // up to here everything is in the segments
		t.Fatal(err)
	}
	if s, err = oncelog.Open("data", o); err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	send(1)
	mustAppend(t, s, partition(2), "ours")

	left := o.FS.(*oncelog.MemFS).KillClone()
	other := recordsOf(batch.Plain, "other")
	other.Stamp(0, 0)
	f, err := left.OpenFile("data/t-2/00000000000000000000.log", os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt(other, 0)
		err = errors.Join(err, f.Sync(), f.Close(), left.Remove("data/.lock"))
	}
	if err != nil {
		t.Fatal(err)
	}
	o.FS, o.AcceptForeign = left, true
	again, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close(context.Background())
	if got := valuesOf(t, again, oncelog.ReadUncommitted); !slices.Equal(got, []string{"x", "other"}) {
		t.Errorf("the logs have %q", got)
	}
	if d, err := again.Transactions().Describe(t.Context(), "id"); err != nil || d.State != txn.Empty { // aborted, and renewed
		t.Errorf("the transaction is %+v, %v", d, err)
	}
}

// TestTransaction_TornByPowerLoss checks that after a power loss exactly those ongoing
// transactions are aborted that have a partition at DurabilityOS.
func TestTransaction_TornByPowerLoss(t *testing.T) {
	o := oncelog.Options{FS: oncelog.NewMemFS()}
	s := newStore(t, 1, o)
	if err := s.CreateTopic(t.Context(), "weak", oncelog.TopicConfig{Durability: oncelog.DurabilityOS}); err != nil {
		t.Fatal(err)
	}
	for _, topic := range []string{"t", "weak"} {
		p, err := s.Transactions().InitProducerID(t.Context(), topic, txn.InitOptions{})
		if err != nil {
			t.Fatal(err)
		}
		b := recordsOf(batch.BuilderOptions{Producer: p, Transactional: true}, "x")
		if _, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: topic}, b, oncelog.AppendOptions{TransactionalID: topic}); err != nil {
			t.Fatal(err)
		}
	}
	o.FS = o.FS.(*oncelog.MemFS).CrashClone(vfs.CrashOptions{})
	left, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	defer left.Close(context.Background())
	for id, want := range map[string]txn.State{"t": txn.Ongoing, "weak": txn.CompleteAbort} {
		if d, err := left.Transactions().Describe(t.Context(), id); err != nil || d.State != want {
			t.Errorf("%s is %+v, %v, want %s", id, d, err, want)
		}
	}
}
