package store

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// client is a producer that outlives the store, like a client of a broker. It knows only its
// identity.
type client struct {
	t         *testing.T
	id        string
	producer  batch.Producer
	sequences map[oncelog.TopicPartition]int32
}

func newClient(t *testing.T, s *oncelog.Store, id string, o txn.InitOptions) *client {
	t.Helper()
	o.Wait = true
	p, err := s.Transactions().InitProducerID(t.Context(), id, o)
	if err != nil {
		t.Fatal(err)
	}
	return &client{t, id, p, map[oncelog.TopicPartition]int32{}}
}

// send returns when the record has the durability level of its topic.
func (c *client) send(s *oncelog.Store, tp oncelog.TopicPartition, value string) error {
	b := recordsOf(batch.BuilderOptions{Producer: c.producer, BaseSequence: c.sequences[tp], Transactional: true}, value)
	_, err := s.Append(c.t.Context(), tp, b, oncelog.AppendOptions{TransactionalID: c.id})
	if err == nil {
		c.sequences[tp]++
	}
	return err
}

func (c *client) mustSend(s *oncelog.Store, tp oncelog.TopicPartition, value string) {
	c.t.Helper()
	if err := c.send(s, tp, value); err != nil {
		c.t.Fatal(err)
	}
}

func (c *client) end(s *oncelog.Store, commit bool) error {
	next, err := s.Transactions().End(c.t.Context(), c.id, c.producer, txn.EndOptions{Commit: commit, TV2: true})
	if err == nil {
		c.producer = next
		clear(c.sequences)
	}
	return err
}

// TestCommit_AfterPowerLoss: a client that continues its transaction after a power loss must
// commit all of it, or nothing. That also applies if one of its partitions is at DurabilityOS,
// if the store has a stronger level now, and if the first processes after the loss are killed.
func TestCommit_AfterPowerLoss(t *testing.T) {
	sample.Slow(t)
	weak, strong := oncelog.TopicPartition{Topic: "weak"}, oncelog.TopicPartition{Topic: "strong"}
	small := oncelog.Options{JournalBytes: 1 << 20, TailBytes: 256 << 10}
	for name, c := range map[string]struct {
		o     oncelog.Options
		level oncelog.Durability // of the store, before
		weak  oncelog.Durability // of the topic
	}{
		"journal":            {small, oncelog.DurabilityFsync, oncelog.DurabilityOS},
		"direct":             {oncelog.Options{Direct: true}, oncelog.DurabilityFsync, oncelog.DurabilityOS},
		"the store was weak": {small, oncelog.DurabilityOS, oncelog.DurabilityDefault},
	} {
		t.Run(name, func(t *testing.T) {
			mem, o := oncelog.NewMemFS(), c.o
			o.FS, o.Durability = mem, c.level
			s := newStore(t, 1, o)
			o.Durability = oncelog.DurabilityFsync
			for tp, level := range map[oncelog.TopicPartition]oncelog.Durability{weak: c.weak, strong: oncelog.DurabilityFsync} {
				if err := s.CreateTopic(t.Context(), tp.Topic, oncelog.TopicConfig{Partitions: 1, Durability: level}); err != nil {
					t.Fatal(err)
				}
			}
			c := newClient(t, s, "id", txn.InitOptions{})
			c.mustSend(s, weak, "a")
			c.mustSend(s, strong, "b")
			lost := mem.CrashClone(vfs.CrashOptions{})

			// Recover the directory in the same way as the command.
			recovered := lost.KillClone()
			o.FS, o.Transactions.ReadOnly = recovered, true
			again, err := oncelog.Open("data", o)
			if err == nil {
				err = again.Close(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			o.Transactions.ReadOnly = false

			// Collect what the next process leaves if it is killed at any file operation.
			left := map[string]*oncelog.MemFS{"power lost": lost.KillClone(), "power lost, then recovered": recovered}
			var mu sync.Mutex
			o.FS = faultfs.New(lost, faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Kind == faultfs.Write || op.Kind == faultfs.Sync || op.Kind == faultfs.Rename {
					mu.Lock()
					defer mu.Unlock()
					left[fmt.Sprint("power lost, then killed before ", len(left), ": ", op.Kind, " ", op.Name)] = lost.KillClone()
				}
				return nil
			}})
			if again, err = oncelog.Open("data", o); err == nil {
				err = again.Close(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			for what, fs := range left {
				o.FS = fs
				c.goOn(what, o, weak, strong)
				delete(left, what) // release its memory
			}
		})
	}
}

// goOn continues a transaction and commits it, as a client that does not know of the crash.
func (c *client) goOn(what string, o oncelog.Options, weak, strong oncelog.TopicPartition) {
	c.t.Helper()
	s, err := oncelog.Open("data", o)
	if err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
	defer s.Close(context.Background())
	on := *c
	on.sequences = map[oncelog.TopicPartition]int32{strong: 1, weak: 1}
	_ = on.send(s, strong, "c")
	committed := on.end(s, true) == nil
	got := readAll(c.t, newReader(c.t, s, oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{weak, strong}, Isolation: oncelog.ReadCommitted}))
	if committed && !slices.Equal(got, []string{"0:0=a", "0:0=b", "0:1=c"}) || !committed && len(got) > 0 {
		c.t.Errorf("%s: committed %t, there is %q", what, committed, got)
	}
}

// TestTransaction_TimeoutOverRestarts: time while the store is closed does not count for the
// timeout, so a client that returns can continue and commit. Time while it is open does count.
func TestTransaction_TimeoutOverRestarts(t *testing.T) {
	for name, c := range map[string]struct {
		restarts int
		closed   time.Duration // each time
		open     time.Duration // each time, afterwards
		aborted  bool
	}{
		"back in time":       {1, 25 * time.Second, 0, false},
		"many restarts":      {20, time.Second, 0, false},
		"closed for a week":  {1, 7 * 24 * time.Hour, 20 * time.Second, false},
		"too long, together": {12, time.Hour, time.Second, true}, // a tenth of the timeout each time
		"too long":           {1, time.Hour, 31 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := oncelog.Options{FS: oncelog.NewMemFS(), JournalBytes: 1 << 20}
				s := newStore(t, 1, o)
				p := newClient(t, s, "id", txn.InitOptions{Timeout: 30 * time.Second})
				p.mustSend(s, partition(0), "a")
				for range c.restarts {
					if err := s.Close(t.Context()); err != nil {
						t.Fatal(err)
					}
					time.Sleep(c.closed)
					var err error
					if s, err = oncelog.Open("data", o); err != nil {
						t.Fatal(err)
					}
					time.Sleep(c.open)
				}
				defer s.Close(context.Background())
				if c.aborted {
					synctest.Wait()
					mustAppend(t, s, partition(0), "of another")
					wantRecords(t, newReader(t, s, oncelog.ReaderOptions{Topic: "t", Isolation: oncelog.ReadCommitted}), "0:2=of another")
					if err := p.end(s, true); txn.ClassOf(err) != txn.ClassFatal {
						t.Errorf("commit: %v", err)
					}
					return
				}
				p.mustSend(s, partition(0), "b")
				if err := p.end(s, true); err != nil {
					t.Errorf("commit: %v", err)
				}
				wantRecords(t, newReader(t, s, oncelog.ReaderOptions{Topic: "t", Isolation: oncelog.ReadCommitted}), "0:0=a", "0:1=b")
			})
		})
	}
}
