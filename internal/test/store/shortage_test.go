package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// shortageFrom fails every operation that needs what errno lacks, after the first n of them.
func shortageFrom(n int, errno syscall.Errno, files *vfs.Mem) faultfs.Plan {
	needs := func(op faultfs.Op) bool {
		switch op.Kind {
		case faultfs.Open:
			_, err := files.Stat(op.Name)
			isUnchanged := err == nil && op.Flag&os.O_TRUNC == 0 // Opening such a file needs no space.
			return errno != syscall.ENOSPC || (op.Flag&os.O_CREATE != 0 && !isUnchanged)
		case faultfs.ReadDir, faultfs.SyncDir, faultfs.Lock:
			return errno != syscall.ENOSPC
		case faultfs.Write, faultfs.Allocate, faultfs.Mkdir, faultfs.Rename, faultfs.Link:
			return errno == syscall.ENOSPC
		}
		return false
	}
	return faultfs.Plan{Faults: []faultfs.Fault{{Match: needs, N: n, Forever: true, Err: errno}}}
}

// starved is a store that goes through a shortage. It begins with the topic t, which has one record.
type starved struct {
	*oncelog.Store // nil while it is not open
	t              *testing.T
	o              oncelog.Options
	mem            *vfs.Mem
	disk           *faultfs.FS
	broken         *log.Log // see breakPartition
}

func (s *starved) open(context.Context) (err error) {
	if s.Store == nil {
		s.o.FS = s.disk
		s.Store, err = oncelog.Open("data", s.o)
	}
	return err
}

// kill ends the store as the end of its process does.
func (s *starved) kill() {
	synctest.Wait()
	s.mem = s.mem.KillClone()
	check(s.Close(s.t.Context()))
	s.Store, s.disk = nil, faultfs.New(s.mem, faultfs.Plan{})
}

func (s *starved) append(ctx context.Context, tp oncelog.TopicPartition, size int) error {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(time.Now().UnixMilli(), []byte("key"), make([]byte, size))
	_, err := s.Append(ctx, tp, must(w.Finish()), oncelog.AppendOptions{})
	return err
}

// fill appends several segments.
func (s *starved) fill(ctx context.Context) (err error) {
	for i := 0; i < 7 && err == nil; i++ {
		err = s.append(ctx, partition(0), 1500)
	}
	return err
}

// breakPartition fails a sync of the partition, as a thin volume does that has run full.
func (s *starved) breakPartition() {
	ctx := s.t.Context()
	s.disk.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Forever: true, Err: syscall.ENOSPC,
		Match: func(op faultfs.Op) bool { return strings.Contains(op.Name, "t-0/") }}}})
	l := must(owner.Inside(s.Store).Log(partition(0)))
	if _, err := l.Checkpoint(ctx); err == nil || l.Failed() == nil {
		s.t.Fatalf("the partition has not failed: %v", err)
	}
	s.broken = l
	s.pass(3 * time.Second)
	if now, err := owner.Inside(s.Store).Log(partition(0)); now != l {
		s.t.Fatalf("the store has closed the log after a failed sync: %v", err)
	}
}

func (s *starved) commitOffset(ctx context.Context) error {
	return s.Groups().Commit(ctx, "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 1)}, oncelog.CommitOptions{})
}

func (s *starved) transact(ctx context.Context) error {
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1})
	if err != nil {
		return err
	}
	err = p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		_, err := tx.SendTo(ctx, partition(0), message("key", "value"))
		return err
	})
	return errors.Join(err, p.Close(ctx))
}

func (s *starved) takeJob(ctx context.Context) error {
	q, err := s.NewQueue(ctx, oncelog.QueueOptions{Group: "workers", Topic: "t"})
	if err != nil {
		return err
	}
	if err := s.append(ctx, partition(0), 1); err != nil {
		return errors.Join(err, q.Close(ctx))
	}
	d, err := q.Receive(ctx)
	if err == nil {
		err = q.Accept(ctx, d)
	}
	return errors.Join(err, q.Close(ctx))
}

// shortageCase is a call that meets a shortage. It is repeated afterwards if it has failed, and must then succeed.
type shortageCase struct {
	name    string
	prepare func(*starved)
	call    func(*starved, context.Context) error
}

var shortageCases = []shortageCase{
	{"create", nil, func(s *starved, ctx context.Context) error {
		return s.CreateTopic(ctx, "new", oncelog.TopicConfig{Partitions: 2})
	}},
	{"grow", nil, func(s *starved, ctx context.Context) error { return s.AddPartitions(ctx, "t", 3) }},
	{"delete and create", nil, func(s *starved, ctx context.Context) error {
		if err := s.DeleteTopic(ctx, "t"); err != nil && !errors.Is(err, oncelog.ErrUnknownPartition) {
			return err
		}
		return s.CreateTopic(ctx, "t", oncelog.TopicConfig{})
	}},
	{"change durability", nil, func(s *starved, ctx context.Context) error {
		other := oncelog.DurabilityOS + oncelog.DurabilityFsync - s.o.Durability
		if err := s.ChangeTopic(ctx, "t", replace.With(oncelog.TopicConfig{Durability: other})); err != nil {
			return err
		}
		return s.append(ctx, partition(0), 1)
	}},
	{"first offset", nil, (*starved).commitOffset},
	{"first transaction", nil, (*starved).transact},
	{"first queue", nil, (*starved).takeJob},
	{"first bucket", func(s *starved) {
		s.kill()
		s.o.Tier.Bucket = membucket.New()
	}, func(s *starved, ctx context.Context) error {
		if err := s.open(ctx); err != nil {
			return err
		}
		return s.SyncTier(ctx)
	}},
	{"roll", nil, (*starved).fill},
	{"delete records", func(s *starved) { check(s.fill(s.t.Context())) }, func(s *starved, ctx context.Context) error {
		err := s.DeleteRecords(ctx, []oncelog.Deletion{{Partition: partition(0), Below: 4}})[0].Err
		s.pass(10 * time.Second) // The first segment is rewritten.
		return err
	}},
	{"compact", func(s *starved) {
		check(s.ChangeTopic(s.t.Context(), "t", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 4 << 10})))
		check(s.fill(s.t.Context()))
	}, func(s *starved, ctx context.Context) error {
		_, err := s.Compact(ctx, partition(0), oncelog.CompactOptions{})
		return err
	}},
	{"reopen", (*starved).breakPartition, func(s *starved, ctx context.Context) error { return s.Reopen(ctx, partition(0)) }},
	{"start after a crash", func(s *starved) {
		check(errors.Join(s.transact(s.t.Context()), s.commitOffset(s.t.Context())))
		s.kill()
	}, (*starved).open},
}

// pass lets the background work run.
func (s *starved) pass(d time.Duration) {
	time.Sleep(d)
	if s.Store != nil && s.o.Manual {
		s.Work(s.t.Context())
	}
}

// TestShortage_Ends begins a shortage at each file operation of a call, and ends it a little later. The store must
// then work without a restart and without Reopen.
func TestShortage_Ends(t *testing.T) {
	sample.Slow(t)
	for _, c := range shortageCases {
		for _, v := range []struct {
			errno syscall.Errno
			o     oncelog.Options
		}{
			{syscall.EMFILE, oncelog.Options{Durability: oncelog.DurabilityFsync}},
			{syscall.ENFILE, oncelog.Options{Durability: oncelog.DurabilityOS, Manual: true}},
			{syscall.ENOSPC, oncelog.Options{Durability: oncelog.DurabilityFsync, Manual: true}},
			{syscall.ENOSPC, oncelog.Options{Durability: oncelog.DurabilityOS}},
		} {
			t.Run(fmt.Sprintf("%s/%v/%v", c.name, v.errno, v.o.Durability), func(t *testing.T) {
				for n, met := 0, true; met && !t.Failed(); n++ {
					if sample.Skips(n, 5) {
						continue
					}
					synctest.Test(t, func(t *testing.T) { met = c.run(t, v.o, n, v.errno) })
				}
			})
		}
	}
}

// run reports whether the call has met the shortage.
func (c *shortageCase) run(t *testing.T, o oncelog.Options, n int, errno syscall.Errno) (met bool) {
	o.JournalBytes, o.TailBytes, o.MemoryBytes = 256<<10, 256<<10, 2<<20
	s := &starved{t: t, o: o, mem: vfs.NewMem()}
	s.disk = faultfs.New(s.mem, faultfs.Plan{})
	defer func() {
		if s.Store != nil {
			s.Close(context.Background())
		}
	}()
	check(s.open(t.Context()))
	check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{SegmentBytes: 4 << 10}))
	check(s.append(t.Context(), partition(0), 1))
	if c.prepare != nil {
		c.prepare(s)
	}
	try := func(call func(*starved, context.Context) error) error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		return call(s, ctx)
	}

	s.disk.SetPlan(shortageFrom(n, errno, s.mem))
	first := try(c.call)
	s.pass(1500 * time.Millisecond)
	met = s.disk.Fired()
	s.disk.SetPlan(faultfs.Plan{})
	s.pass(3 * time.Second)

	want := func(what string, err error) {
		if err != nil {
			t.Fatalf("the shortage began at operation %d, and the call returned: %v\nafter the shortage, %s: %v", n, first, what, err)
		}
	}
	if s.Store != nil && !s.awaitsReopen() {
		want("an append", try((*starved).appendToAll))
	}
	if first != nil {
		want("the same call", try(c.call))
	}
	want("an append", try((*starved).appendToAll))
	want("a commit", try((*starved).commitOffset))
	want("a transaction", try((*starved).transact))
	topics := s.Topics()
	want("Close", s.Close(t.Context()))
	s.Store = nil
	want("Open", s.open(t.Context()))
	want("an append after a restart", try((*starved).appendToAll))
	for i, now := range s.Topics() {
		if i >= len(topics) || now.Name != topics[i].Name || len(now.Partitions) != len(topics[i].Partitions) {
			t.Fatalf("after a shortage from operation %d on, a restart changes the topics from %v to %v", n, topics, s.Topics())
		}
	}
	return met
}

// awaitsReopen reports whether the first partition still has the log that breakPartition has failed.
func (s *starved) awaitsReopen() bool {
	l, err := owner.Inside(s.Store).Log(partition(0))
	return err == nil && l == s.broken
}

// appendToAll appends to every partition, and checks that the internal ones are available.
func (s *starved) appendToAll(ctx context.Context) error {
	for _, info := range s.Topics() {
		for _, i := range info.Partitions {
			tp := oncelog.TopicPartition{Topic: info.Name, Index: i}
			l, err := owner.Inside(s.Store).Log(tp)
			if err == nil {
				err = l.Failed()
			}
			if err == nil && !tp.Internal() {
				err = s.append(ctx, tp, 1)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", tp, err)
			}
		}
	}
	return nil
}
