package store

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
)

// spacious is a store in memory whose partitions allocate space in advance. It must run in a bubble.
type spacious struct {
	*oncelog.Store
	t   *testing.T
	mem *vfs.Mem
}

// hiddenSpace is a file system that does not show its free space.
type hiddenSpace struct{ vfs.FS }

func openSpacious(t *testing.T, mem *vfs.Mem, o oncelog.Options) *spacious {
	if o.FS == nil {
		o.FS = mem
	}
	o.MemoryBytes, o.JournalBytes, o.TailBytes = 8<<20, 2<<20, 1<<20
	s := &spacious{Store: must(oncelog.Open("data", o)), t: t, mem: mem}
	t.Cleanup(func() {
		mem.SetCapacity(0)
		s.check(s.Close(context.Background()))
	})
	return s
}

func (s *spacious) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// write appends n batches with a value of a size.
func (s *spacious) write(tp oncelog.TopicPartition, n, size int) error {
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(time.Now().UnixMilli(), nil, make([]byte, size))
	raw := must(b.Finish())
	for range n {
		if _, err := s.Append(s.t.Context(), tp, raw, oncelog.AppendOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// makeBusy creates topic t with a partition that has more than 6 MiB in advance.
func (s *spacious) makeBusy() {
	s.check(s.CreateTopic(s.t.Context(), "t", oncelog.TopicConfig{}))
	s.check(s.write(partition(0), 45, 100<<10))
	s.check(must(owner.Inside(s.Store).Log(partition(0))).Roll())
	synctest.Wait()
	s.check(s.write(partition(0), 1, 100<<10))
	s.Work(s.t.Context())
	synctest.Wait()
	if unused := s.unusedBytes(); unused < 4<<20 {
		s.t.Fatalf("the busy partition has only %d bytes in advance", unused)
	}
}

// unusedBytes returns by how much the segments and the prepared files of all partitions exceed their batches.
func (s *spacious) unusedBytes() (bytes int64) {
	for _, dir := range must(s.mem.ReadDir("data")) {
		if !dir.IsDir() {
			continue
		}
		for _, e := range must(s.mem.ReadDir(filepath.Join("data", dir.Name()))) {
			if strings.HasSuffix(e.Name(), ".log") || e.Name() == "oncelog.next" {
				bytes += must(s.mem.Stat(filepath.Join("data", dir.Name(), e.Name()))).Size()
			}
		}
	}
	return bytes - s.Metrics().Bytes
}

func TestAdvance_DeletingRecordsTakesNoSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 8
		s := openSpacious(t, vfs.NewMem(), oncelog.Options{})
		s.check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: partitions}))
		for i := range partitions {
			s.check(s.write(partition(i), 10, 100))
			must(must(s.Find(partition(i))).DeleteRecords(t.Context(), 1))
		}
		time.Sleep(erasedWithin)
		if rolls, unused := s.Metrics().Rolls, s.unusedBytes(); rolls != partitions || unused > partitions*64<<10 {
			t.Errorf("after %d rolls, the partitions have %d unused bytes", rolls, unused)
		}
	})
}

func TestAdvance_IsGoneAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openSpacious(t, vfs.NewMem(), oncelog.Options{})
		s.makeBusy()
		for _, unsynced := range []float64{0, 1} {
			after := openSpacious(t, s.mem.CrashClone(vfs.CrashOptions{KeepUnsynced: unsynced}), oncelog.Options{})
			s.check(after.write(partition(0), 1, 100))
			synctest.Wait()
			if unused := after.unusedBytes(); unused > 1<<20 {
				t.Errorf("%d bytes are unused after a crash", unused)
			}
		}
	})
}

// The disk has no free byte, but one partition holds space in advance.
func TestAdvance_IsGivenBackBeforeARefusal(t *testing.T) {
	other := oncelog.TopicPartition{Topic: "other"}
	mapped := oncelog.TopicPartition{Topic: "mapped"}
	uses := map[string]func(*spacious) error{
		"append":             func(s *spacious) error { return s.write(other, 20, 100<<10) },
		"first append at os": func(s *spacious) error { return s.write(mapped, 1, 100) },
		"new topic": func(s *spacious) error {
			return s.CreateTopic(s.t.Context(), "new", oncelog.TopicConfig{Partitions: 8})
		},
		"commit of an offset": func(s *spacious) error {
			return s.Groups().Commit(s.t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(other, 0)}, oncelog.CommitOptions{})
		},
		"transaction": func(s *spacious) error {
			ctx := s.t.Context()
			p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "id"})
			if err != nil {
				return err
			}
			txn, err := p.Begin(ctx)
			if err == nil {
				_, err = txn.SendTo(ctx, other, oncelog.Message{Value: []byte("v")})
			}
			if err == nil {
				err = txn.Commit(ctx)
			}
			return errors.Join(err, p.Close(ctx))
		},
	}
	for name, use := range uses {
		for _, kind := range []string{"plain", "hidden space", "manual"} {
			t.Run(fmt.Sprint(name, "/", kind), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					mem, o := vfs.NewMem(), oncelog.Options{Manual: kind == "manual"}
					if kind == "hidden space" {
						o.FS = hiddenSpace{mem}
					}
					s := openSpacious(t, mem, o)
					s.check(s.CreateTopic(t.Context(), other.Topic, oncelog.TopicConfig{}))
					s.check(s.CreateTopic(t.Context(), mapped.Topic, oncelog.TopicConfig{Durability: oncelog.DurabilityOS}))
					s.makeBusy()
					mem.SetCapacity(mem.Used())
					s.check(use(s))
					s.check(s.write(partition(0), 1, 100<<10))
					if m := s.Metrics(); m.Full || m.NoSpace > 0 {
						t.Errorf("the store is full: %v, and has refused %d appends", m.Full, m.NoSpace)
					}
				})
			})
		}
	}
}

// Several writers fill a disk at once. Each gets its first refusal only when the space is used for records.
func TestAdvance_FullDiskHasOnlyRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, room = 4, 40 << 20
		mem := vfs.NewMem()
		s := openSpacious(t, mem, oncelog.Options{FS: hiddenSpace{mem}})
		s.check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: partitions + 1}))
		s.check(s.write(partition(0), 1, 1))
		mem.SetCapacity(mem.Used() + room)
		s.check(s.write(partition(partitions), 100, 100<<10)) // This one keeps its space in advance.
		ended := make(chan struct{})
		for i := range partitions {
			go func() {
				err := s.write(partition(i), room, (i+1)*20<<10)
				if stored := s.Metrics().Bytes; !errors.Is(err, oncelog.ErrNoSpace) || stored < room-1<<20 {
					t.Errorf("with %d bytes of records, an append returned %v", stored, err)
				}
				ended <- struct{}{}
			}()
		}
		for range partitions {
			<-ended
		}
	})
}
