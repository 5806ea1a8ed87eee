package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

var t0, t1 = partition("t", 0), partition("t", 1)

// leadWithTopic makes the first node lead, with a topic t of two partitions.
func (c *cluster) leadWithTopic() (*oncelog.Store, *term) {
	s, q := c.nodes[0].lead()
	check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{Partitions: 2}))
	return s, q
}

func (c *cluster) sequenced(p batch.Producer, sequence int32, transactional bool) batch.Batch {
	return c.recordOf(batch.BuilderOptions{Producer: p, BaseSequence: sequence, LeaderEpoch: batch.None, Transactional: transactional}, "k", fmt.Sprint("s", sequence), 0)
}

// The write waits while the term ends. Whether its entry was committed or not, it is never
// acknowledged, and the retry on the next leader stores it exactly once.
func TestFailOver_WaitingWrite(t *testing.T) {
	for _, stored := range []bool{false, true} {
		run(t, 2, func(c *cluster) {
			s, q := c.leadWithTopic()
			p := must(s.Transactions().NewProducerID(ctx))
			must(s.Append(ctx, t0, c.sequenced(p, 0, false), oncelog.AppendOptions{}))
			q.left, q.lastToo = 0, stored
			_, err := s.Append(ctx, t0, c.sequenced(p, 1, false), oncelog.AppendOptions{})
			wantError(err, oncelog.ErrOutcomeUnknown, oncelog.ErrNotLeader)
			want(must(must(s.Find(t0)).Offsets()).HighWatermark == 1, "the deposed leader shows the batch")
			for _, tp := range []oncelog.TopicPartition{t0, t1} { // neither a duplicate nor out of order
				_, err = s.Append(ctx, tp, c.sequenced(p, 1, false), oncelog.AppendOptions{})
				wantError(err, oncelog.ErrNotLeader)
				want(oncelog.ClassOf(err) == oncelog.ClassFatal && !errors.Is(err, oncelog.ErrLatched), "after the term: %v", err)
			}
			next, _ := c.nodes[1].lead()
			a := must(next.Append(ctx, t0, c.sequenced(p, 1, false), oncelog.AppendOptions{}))
			want(a.BaseOffset == 1 && a.Duplicate == stored, "the retry: %+v", a)
			want(must(next.Append(ctx, t0, c.sequenced(p, 2, false), oncelog.AppendOptions{})).BaseOffset == 2, "the sequence does not go on")
			wantEqual(c.nodes[0].reopen().catchUp().store(), next)
		})
	}
}

func TestFailOver_RetryWaitsForOriginal(t *testing.T) {
	run(t, 1, func(c *cluster) {
		s, q := c.leadWithTopic()
		p := must(s.Transactions().NewProducerID(ctx))
		must(s.Append(ctx, t0, c.sequenced(p, 0, false), oncelog.AppendOptions{NoWait: true}))
		q.left = 0
		_, err := s.Append(ctx, t0, c.sequenced(p, 0, false), oncelog.AppendOptions{})
		wantError(err, oncelog.ErrOutcomeUnknown)
	})
}

// A leader that was replaced, and does not know it, refuses no conditional append for the end that it
// has: the next leader may have the expected one. Its own last batch may never be committed.
func TestFailOver_ConditionalAppend(t *testing.T) {
	for _, uncommitted := range []bool{false, true} {
		run(t, 1, func(c *cluster) {
			s, q := c.leadWithTopic()
			b := c.recordOf(batch.Plain, "k", "v", 0)
			o := oncelog.AppendOptions{Expect: oncelog.ExpectOffset(5)}
			_, err := s.Append(ctx, t0, b, o)
			wantError(err, oncelog.ErrUnexpectedEnd)
			if q.left = 0; uncommitted {
				must(s.Append(ctx, t0, b, oncelog.AppendOptions{NoWait: true}))
			}
			_, err = s.Append(ctx, t0, b, o)
			for _, err := range []error{err, s.AppendAll(ctx, []oncelog.Submission{{Partition: t0, Batch: b}}, o)} {
				wantError(err, oncelog.ErrNotLeader)
				want(!errors.Is(err, oncelog.ErrUnexpectedEnd) && !errors.Is(err, oncelog.ErrOutcomeUnknown), "after the term: %v", err)
			}
		})
	}
}

// A large batch is in its segment before it is committed.
func TestFailOver_LargeBatchRemoved(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, q := c.leadWithTopic()
		must(s.Append(ctx, t0, c.record("", "kept", 40<<10), oncelog.AppendOptions{}))
		must(c.nodes[0].Checkpoint(ctx))
		q.left = 0
		_, err := s.Append(ctx, t0, c.record("", "lost", 40<<10), oncelog.AppendOptions{})
		wantError(err, oncelog.ErrOutcomeUnknown)
		records := committed(c.nodes[0].reopen().catchUp().store(), t0)
		want(len(records) == 1 && records[0].value == "kept", "the records are %.40v", records)
		for _, e := range must(c.nodes[0].mem.ReadDir(dirName + "/t-0")) {
			want(!strings.HasSuffix(e.Name(), ".cut"), "%s is kept", e.Name())
		}
		wantEqual(c.nodes[1].catchUp().store(), c.nodes[0].store())
	})
}

// A checkpoint of a partition does not wait for the quorum, and must stay below what that lacks.
func TestFailOver_CheckpointOfUncommitted(t *testing.T) { run(t, 2, checkpointUncommitted) }

func checkpointUncommitted(c *cluster) {
	s, q := c.leadWithTopic()
	c.fill(s, t0, 2)
	must(s.Append(ctx, t0, c.record("", "lost", 40<<10), oncelog.AppendOptions{NoWait: true}))
	must(must(s.Find(t0)).DeleteRecords(ctx, 1)) // records the points
	q.left = 0
	wantEqual(c.nodes[0].reopen().catchUp().store(), c.nodes[1].catchUp().store())
}

// While a follower replays, it shows no change that it had undone before its crash.
func TestFollower_ReplayGoesNotBack(t *testing.T) { run(t, 2, replayChanges) }

func replayChanges(c *cluster) {
	s, _ := c.nodes[0].lead()
	check(s.SetProperty(ctx, "access.users", "a former user"))
	check(s.SetProperty(ctx, "access.users", ""))
	n := c.nodes[1].catchUp().powerLoss(nil)
	want(n.Applied() == 0, "it has made a checkpoint")
	want(must(n.applyTo(2).store().Property("access.users")) == "", "the user is back")
}

// A new leader does not assign the producer ids that it has applied as a follower.
func TestFailOver_MirroredProducerIDs(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, _ := c.leadWithTopic()
		must(s.Transactions().NewProducerID(ctx))

		s, _ = c.nodes[1].lead()
		mirrored := batch.Producer{ID: 1000} // the first id of the next block
		must(s.Append(ctx, t0, c.sequenced(mirrored, 0, false), oncelog.AppendOptions{}))

		s, _ = c.nodes[0].reopen().lead()
		p := must(s.Transactions().NewProducerID(ctx))
		want(p.ID > mirrored.ID, "the new leader assigns the id %d", p.ID)
	})
}

// A transaction with records and offsets spans two terms, and the answer to its commit is lost.
func TestFailOver_Transaction(t *testing.T) {
	for _, decided := range []bool{false, true} {
		run(t, 3, func(c *cluster) {
			s, _ := c.leadWithTopic()
			in, commit := oncelog.AppendOptions{TransactionalID: "x"}, txn.EndOptions{Commit: true, TV2: true}
			offset := func(s *oncelog.Store) oncelog.OffsetCommitted {
				return must(s.Groups().Fetch(ctx, nil, "g", []oncelog.TopicPartition{t0}, true))[0]
			}
			check(s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(t0, 3)}, oncelog.CommitOptions{}))
			p := must(s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{}))
			must(s.Append(ctx, t0, c.sequenced(p, 0, true), in))

			s, q := c.nodes[1].lead()
			must(s.Append(ctx, t1, c.sequenced(p, 0, true), in))
			check(s.Groups().CommitTransactional(ctx, oncelog.TransactionalCommit{Group: "g", TransactionalID: "x", Producer: p, Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(t0, 7)}}))
			q.left, q.lastToo = 0, decided
			_, err := s.Transactions().End(ctx, "x", p, commit)
			want(oncelog.ClassOf(err) == oncelog.ClassUnknown, "the commit: %v", err)

			s, _ = c.nodes[2].lead()
			o := offset(s)
			want(decided && o.Offset == 7 || !decided && errors.Is(o.Err, oncelog.ErrUnstable), "the offset after the fail-over: %+v", o)
			next := must(s.Transactions().End(ctx, "x", p, commit))
			want(len(committed(s, t0)) == 1 && len(committed(s, t1)) == 1 && offset(s).Offset == 7, "not all of the transaction is committed")

			must(s.Append(ctx, t0, c.sequenced(next, 0, true), in))
			_, err = s.Transactions().End(ctx, "x", p, commit) // the first request arrives late
			wantError(err, txn.ErrProducerFenced)
			want(len(committed(s, t0)) == 1, "the late request has committed the next transaction")
			for _, n := range c.nodes[:2] {
				want(offset(n.reopen().catchUp().store()).Offset == 7, "a follower has the offset %+v", offset(n.store()))
			}
		})
	}
}

func TestFailOver_Epochs(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, _ := c.leadWithTopic()
		c.fill(s, t0, 2)
		c.term = 4
		s, _ = c.nodes[1].lead()
		check(s.AddPartitions(ctx, "t", 3))
		p := must(s.Find(t0))
		ends := func() string {
			return fmt.Sprint(must(p.EpochEnd(1)), must(p.EpochEnd(3)), must(p.EpochEnd(5)), must(p.EpochEnd(6)))
		}
		want(ends() == "{1 2} {1 2} {5 2} {-1 -1}", "before the term's first batch the epochs end at %s", ends())
		c.fill(s, t0, 1)
		want(ends() == "{1 2} {1 2} {5 3} {-1 -1}", "the epochs end at %s", ends())
		want(fmt.Sprint(must(must(s.Find(partition("t", 2))).Epochs())) == "[{5 0}]", "a new partition is not in the term")
		n := c.nodes[0].reopen().catchUp()
		_, err := n.Promote(ctx, 4, &term{cluster: c})
		wantError(err, log.ErrStaleLeaderEpoch)
	})
}

// Nothing may reach the files of a follower but entries, also after its node was promoted.
func TestFollower_RefusesWrites(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, _ := c.leadWithTopic()
		c.fill(s, t0, 2)
		check(s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(t0, 1)}, oncelog.CommitOptions{}))
		f := c.nodes[1].catchUp().store()
		p, l := must(f.Find(t0)), must(owner.Inside(f).Log(t0))
		second := func(_ any, err error) error { return err }
		wantError(second(l.Append(ctx, c.record("", "v", 0), log.AppendOptions{})), oncelog.ErrNotLeader)
		wantError(second(l.DeleteRecords(ctx, 1)), oncelog.ErrNotLeader)
		for range 2 {
			entries := len(c.entries)
			for _, err := range []error{
				second(f.Append(ctx, t0, c.record("", "v", 0), oncelog.AppendOptions{})), second(p.DeleteRecords(ctx, 1)),
				f.CreateTopic(ctx, "t", oncelog.TopicConfig{}), f.ChangeTopic(ctx, "t", replace.With(oncelog.TopicConfig{})), f.AddPartitions(ctx, "t", 3), f.DeleteTopic(ctx, "t"),
				f.SetProperty(ctx, "a", "b"), owner.Inside(f).Configure(ctx, oncelog.KafkaOptions{}),
				f.Groups().Commit(ctx, "g", nil, oncelog.CommitOptions{}), f.Groups().Delete(ctx, "g"),
				second(f.NewProducer(ctx, oncelog.ProducerOptions{})), second(f.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "x"})),
				second(f.Transactions().Describe(ctx, "x")),
			} {
				wantError(err, oncelog.ErrNotLeader)
			}
			wantError(f.Close(ctx), oncelog.ErrOwned)
			want(len(c.entries) == entries && len(committed(f, t0)) == 2, "something was written")
			if c.term == 1 {
				c.nodes[1].lead()
			}
		}
	})
}

func TestLeader_RefusesData(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, _ := c.leadWithTopic()
		p := must(s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{}))
		must(s.Append(ctx, t0, c.sequenced(p, 0, true), oncelog.AppendOptions{TransactionalID: "x"}))
		c.nodes[0].RefuseData(true)
		_, err := s.Append(ctx, t1, c.record("", "v", 0), oncelog.AppendOptions{})
		wantError(err, oncelog.ErrNoSpace)
		must(s.Transactions().End(ctx, "x", p, txn.EndOptions{Commit: true, TV2: true}))
		check(s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(t0, 1)}, oncelog.CommitOptions{}))
		must(must(s.Find(t0)).DeleteRecords(ctx, -1))
		check(s.DeleteTopic(ctx, "t"))
		c.nodes[0].RefuseData(false)
		check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
		c.fill(s, t0, 1)
		wantEqual(c.nodes[1].catchUp().store(), s)
	})
}

func TestLeader_Limits(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, _ := c.leadWithTopic()
		large := oncelog.TopicConfig{BatchBytesMax: 64<<20 + 1, SegmentBytes: 1 << 30}
		entries := len(c.entries)
		wantError(s.CreateTopic(ctx, "u", large), oncelog.ErrInvalidConfig)
		wantError(s.ChangeTopic(ctx, "t", replace.With(large)), oncelog.ErrInvalidConfig)
		wantError(owner.Inside(s).Configure(ctx, oncelog.KafkaOptions{Defaults: map[string]string{"max.message.bytes": "100000000", "segment.bytes": "1000000000"}}), oncelog.ErrInvalidConfig)
		wantError(s.CreateTopic(ctx, "t", oncelog.TopicConfig{}), oncelog.ErrTopicExists)
		want(len(c.entries) == entries && c.nodes[0].Err() == nil, "a refused change was committed")
		for _, entry := range [][]byte{{2, 1}, {1, 9}, {1, 1, 7}, {1, 3}, append([]byte{1, 2}, `{"rename":"t"}`...)} {
			wantError(c.nodes[1].Apply(ctx, 1, entry), ErrUnknownEntry)
		}
		wantEqual(c.nodes[1].catchUp().store(), s)
	})
}

// Appends that do not wait cannot get ahead of the quorum without a limit.
func TestLeader_Backlog(t *testing.T) {
	run(t, 0, func(c *cluster) {
		s, q := c.add(oncelog.Options{SegmentBytes: 1 << 30}).join().lead()
		check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
		q.left = 0
		b, published := c.record("", "v", 1<<20-100), 0
		for _, err := s.Append(ctx, t0, b, oncelog.AppendOptions{NoWait: true}); err == nil; _, err = s.Append(ctx, t0, b, oncelog.AppendOptions{NoWait: true}) {
			published++
			want(published <= 64, "%d MiB wait for their commit", published)
		}
		want(published == 64, "the append after %d MiB has waited", published)
	})
}

// The follower has smaller segments than the leader's batches.
func TestFollower_BatchLargerThanSegment(t *testing.T) {
	run(t, 1, func(c *cluster) {
		s, _ := c.leadWithTopic()
		for _, size := range []int{100, 20 << 10, 50 << 10, 100} {
			must(s.Append(ctx, t0, c.record("", "v", size), oncelog.AppendOptions{}))
		}
		n := c.add(oncelog.Options{SegmentBytes: 256}).join().catchUp()
		wantEqual(n.store(), s)
		wantEqual(n.reopen().store(), s)
	})
}

// Retention on the leader frees the space of followers too, also of their last segment.
func TestFollower_Retention(t *testing.T) {
	run(t, 2, func(c *cluster) {
		s, _ := c.nodes[0].lead()
		check(s.CreateTopic(ctx, "t", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 1000}))
		c.fill(s, t0, 100)
		kept := must(owner.Inside(c.nodes[1].catchUp().store()).Log(t0))
		_, err := kept.Retain(ctx)
		wantError(err, oncelog.ErrNotLeader)
		want(must(must(owner.Inside(s).Log(t0)).Retain(ctx)) == 1, "the leader removes no segment")
		wantEqual(c.nodes[1].catchUp().store(), s)
		must(must(s.Find(t0)).DeleteRecords(ctx, -1))
		c.nodes[1].catchUp().Work(ctx)
		for segment := range kept.Segments() {
			want(segment.Base == 100, "the follower keeps %+v", segment)
		}
	})
}

// everyEntry has entries of every kind.
func (c *cluster) everyEntry(s *oncelog.Store) {
	c.fill(s, t0, 3)
	check(s.CreateTopic(ctx, "u", oncelog.TopicConfig{}))
	c.fill(s, partition("u", 0), 1)
	check(s.DeleteTopic(ctx, "u"))
	check(s.CreateTopic(ctx, "u", oncelog.TopicConfig{Extra: "second"}))
	check(s.AddPartitions(ctx, "u", 2))
	must(s.Append(ctx, partition("u", 1), c.record("", "large", 40<<10), oncelog.AppendOptions{}))
	must(must(s.Find(t0)).DeleteRecords(ctx, 2))
	check(s.SetProperty(ctx, "access.users", "secret"))
	p := must(s.Transactions().InitProducerID(ctx, "x", txn.InitOptions{}))
	must(s.Append(ctx, t1, c.sequenced(p, 0, true), oncelog.AppendOptions{TransactionalID: "x"}))
	must(s.Transactions().End(ctx, "x", p, txn.EndOptions{TV2: true}))
}

// A follower crashes, or gets an error, at each operation of applying, checkpointing and closing.
func TestFollower_EveryOperation(t *testing.T) {
	sample.Slow(t)
	run(t, 1, func(c *cluster) {
		s, _ := c.leadWithTopic()
		c.everyEntry(s)
		work := func(n *node) {
			must(n.applyTo(uint64(len(c.entries) / 2)).Checkpoint(ctx))
			check(n.catchUp().Close(ctx))
		}
		for op := 0; ; op++ {
			n := c.add(oncelog.Options{}).join()
			left := n.crashAt(op, rand.New(rand.NewPCG(1, uint64(op))), func() {})
			work(n)
			mem := left()
			if mem == nil {
				want(op > 100, "only %d operations", op)
				return
			}
			n.use(mem)
			wantEqual(n.open().catchUp().store(), s)
			info := must(n.mem.Stat(dirName + "/oncelog.manifest"))
			want(info.Mode()&0o077 == 0, "the manifest with users has the mode %v", info.Mode())

			n = c.add(oncelog.Options{}).join()
			kinds := []faultfs.Kind{faultfs.Open, faultfs.Write, faultfs.Sync, faultfs.Truncate, faultfs.Allocate, faultfs.Remove, faultfs.Rename, faultfs.Mkdir, faultfs.SyncDir}
			n.faults.SetPlan(faultfs.FailNth(op, []error{syscall.EIO, syscall.ENOSPC}[op%2], kinds...))
			if op%3 == 0 { // its pages are lost, and marked as clean
				n.faults.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{N: op / 3, Effect: faultfs.Lose, Kinds: []faultfs.Kind{faultfs.Sync}}}})
			}
			_ = attempt(func() { work(n) })
			_ = n.Close(ctx) // it may meet the fault
			n.faults.SetPlan(faultfs.Plan{})
			wantEqual(n.open().catchUp().store(), s)
			wantEqual(n.powerLoss(nil).catchUp().store(), s)
			c.nodes = c.nodes[:1]
		}
	})
}

// slowTerm is a term whose commits let other goroutines run.
type slowTerm struct {
	mu sync.Mutex
	*term
}

func (q *slowTerm) Propose(entry []byte) (func() (uint64, error), error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	index, err := q.commit(entry)
	return func() (uint64, error) {
		for range index % 4 { // so that the waits return in any order
			runtime.Gosched()
		}
		return index, err
	}, nil
}

// With goroutines: writers, checkpoints, changes and a copy run while the term ends.
func TestFailOver_Concurrent(t *testing.T) {
	for seed := range uint64(12) {
		run(t, 1, func(c *cluster) {
			c.overlaps = seed%2 == 1
			failOverUnderLoad(c, rand.New(rand.NewPCG(seed, 5)))
		})
	}
}

func failOverUnderLoad(c *cluster, r *rand.Rand) {
	c.leadWithTopic()
	n, joiner := c.add(oncelog.Options{}), c.add(oncelog.Options{}).join()
	n.options.Manual = false
	q := &slowTerm{term: n.join().elect()}
	q.left, q.lastToo = 10+r.IntN(40), r.IntN(2) == 0
	s := must(n.Promote(ctx, q.term.term, q))
	running, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	var acknowledged [4]int
	for i := range acknowledged {
		work.Go(func() {
			defer stop()
			p, err := s.NewProducer(running, oncelog.ProducerOptions{TransactionalID: fmt.Sprint(i)})
			for err == nil {
				err = p.Transact(running, func(ctx context.Context, tx *oncelog.Txn) error {
					_, first := tx.SendTo(ctx, t0, oncelog.Message{Value: fmt.Appendf(nil, "%-*d", 1+i*i*4000, i)})
					_, second := tx.SendTo(ctx, t1, oncelog.Message{Value: fmt.Append(nil, i)})
					return errors.Join(first, second)
				})
				if err == nil {
					acknowledged[i]++
				}
			}
		})
	}
	work.Go(func() {
		defer stop()
		for _, err := n.Checkpoint(running); err == nil; _, err = n.Checkpoint(running) {
			runtime.Gosched()
		}
	})
	work.Go(func() { _ = joiner.copyFrom(n) }) // the term may end first
	<-running.Done()
	work.Wait()
	check(n.Close(ctx))
	next, _ := c.nodes[0].reopen().lead()
	count := map[string]int{}
	for _, tp := range []oncelog.TopicPartition{t0, t1} {
		for i := range acknowledged {
			must(next.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: fmt.Sprint(i)}))
		}
		for _, record := range committed(next, tp) {
			count[record.value]++
		}
	}
	for i, least := range acknowledged {
		got := count[fmt.Sprint(i)]
		want(got == 2*least || got == 2*least+2, "writer %d has %d records of %d acknowledged transactions", i, got, least)
	}
	wantEqual(joiner.catchUp().store(), next)
	wantEqual(n.powerLoss(r).catchUp().store(), next)
	check(n.Close(ctx))
}
