package store

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// lives is a store with the topic "t" that is opened again and again.
type lives struct {
	*oncelog.Store
	t   *testing.T
	mem *oncelog.MemFS
	o   oncelog.Options
}

func newLives(t *testing.T, partitions int, level oncelog.Durability) *lives {
	m := &lives{t: t, mem: oncelog.NewMemFS()}
	m.o = oncelog.Options{FS: m.mem, Durability: level, JournalBytes: 1 << 20, TailBytes: 1 << 20}
	m.Store = newStore(t, partitions, m.o)
	return m
}

func (m *lives) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// open opens a directory of a file system in place of the store.
func (m *lives) open(mem *oncelog.MemFS, dir string) {
	m.t.Helper()
	m.mem, m.o.FS = mem, mem
	s, err := oncelog.Open(dir, m.o)
	m.must(err)
	m.t.Cleanup(func() { s.Close(context.Background()) })
	m.Store = s
}

func (m *lives) losePower() { m.open(m.mem.CrashClone(oncelog.CrashOptions{}), "data") }
func (m *lives) kill()      { m.open(m.mem.KillClone(), "data") }
func (m *lives) restart()   { m.must(m.Close(m.t.Context())); m.open(m.mem, "data") }

func (m *lives) epochs(i int) []oncelog.EpochEntry {
	m.t.Helper()
	p, err := m.Find(partition(i))
	m.must(err)
	epochs, err := p.Epochs()
	m.must(err)
	return epochs
}

func (m *lives) current() oncelog.EpochEntry { all := m.epochs(0); return all[len(all)-1] }

// want checks the epochs of a partition: epoch, start, epoch, start …
func (m *lives) want(i int, pairs ...int64) {
	m.t.Helper()
	var got []int64
	for _, e := range m.epochs(i) {
		got = append(got, int64(e.Epoch), e.Start)
	}
	if !slices.Equal(got, pairs) {
		m.t.Fatalf("partition %d has epochs and starts %v, want %v", i, got, pairs)
	}
}

// overwrite writes into a file; at its end if pos is negative.
func (m *lives) overwrite(path string, pos int64, text string) {
	info, err := m.mem.Stat(path)
	if m.must(err); pos < 0 {
		pos = info.Size()
	}
	f, err := m.mem.OpenFile(path, os.O_RDWR, 0)
	m.must(err)
	_, err = f.WriteAt([]byte(text), pos)
	m.must(err)
	m.must(f.Close())
}

const firstOfT = "data/t-0/00000000000000000000.log"

func TestLeaderEpoch_RisesWithEachPowerLossOnly(t *testing.T) {
	m := newLives(t, 2, oncelog.DurabilityOS)
	m.must(m.CreateTopic(t.Context(), "safe", oncelog.TopicConfig{Durability: oncelog.DurabilityFsync}))
	mustAppend(t, m.Store, partition(0), "a", "b")
	m.kill()
	m.want(0, 0, 0)
	m.must(m.Sync(t.Context())) // the opening syncs behind
	for epoch := int64(1); epoch <= 3; epoch++ {
		mustAppend(t, m.Store, partition(0), "lost")
		m.losePower()
		for _, again := range []func(){m.kill, m.restart, m.restart} {
			m.want(0, 0, 0, epoch, 2)
			m.want(1, epoch, 0)
			again()
		}
	}
	mustAppend(t, m.Store, partition(0), "c")
	m.kill()
	m.restart()
	m.want(0, 0, 0, 3, 2)
	safe, err := m.Find(oncelog.TopicPartition{Topic: "safe"})
	m.must(err)
	if epochs, _ := safe.Epochs(); len(epochs) > 0 {
		t.Errorf("a topic at level fsync has begun %v", epochs)
	}

	m.must(m.DeleteTopic(t.Context(), "t"))
	m.must(m.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: 2}))
	m.restart()
	m.want(1)
}

func TestLeaderEpoch_IdlePartitionsWriteNoFile(t *testing.T) {
	m := newLives(t, 10, oncelog.DurabilityOS)
	mustAppend(t, m.Store, partition(1), "idle")
	m.restart()
	mustAppend(t, m.Store, partition(0), "lost")
	var writes atomic.Int32
	o := m.o
	o.FS = faultfs.New(m.mem.CrashClone(oncelog.CrashOptions{}), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Rename && strings.Contains(op.To, "epoch") && !strings.Contains(op.To, "t-0") {
			writes.Add(1)
		}
		return nil
	}})
	for range 2 {
		s, err := oncelog.Open("data", o)
		m.must(err)
		m.must(s.Close(t.Context()))
	}
	if writes.Load() != 1 {
		t.Errorf("%d files of epochs were written, want the one at the root", writes.Load())
	}
}

func TestLeaderEpoch_BackupRestoredTwice(t *testing.T) {
	m := newLives(t, 1, oncelog.DurabilityOS)
	mustAppend(t, m.Store, partition(0), "a", "b")
	m.must(m.Snapshot(t.Context(), "backup"))
	backup := m.mem.KillClone()
	m.losePower()
	for range 3 {
		seen := m.current()
		m.open(backup.KillClone(), "backup")
		if e := m.current(); e.Epoch <= seen.Epoch || e.Start != 2 {
			t.Fatalf("the restored store is in %+v, and clients have seen %+v", e, seen)
		}
		mustAppend(t, m.Store, partition(0), "lost")
		m.open(m.mem.CrashClone(oncelog.CrashOptions{}), "backup")
	}
}

func TestLeaderEpoch_RestoredTopicOfKafkaRisesByOne(t *testing.T) {
	m := newLives(t, 1, oncelog.DurabilityFsync)
	mustAppend(t, m.Store, partition(0), "a")
	m.must(m.Close(t.Context()))
	m.must(m.mem.Remove("data/oncelog.manifest")) // the topic is found, not created
	m.o.ReadOnly = true
	m.open(m.mem, "data")
	m.must(m.Snapshot(t.Context(), "backup"))
	m.o.ReadOnly = false
	m.open(m.mem, "backup")
	m.must(m.Close(t.Context()))
	m.open(m.mem, "backup")
	m.want(0, 0, 0, 1, 1)
	if b, err := vfs.ReadFile(m.mem, "backup/t-0/"+layout.LeaderEpochs, 100); string(b) != "0\n1\n0 0\n" {
		t.Errorf("Kafka would find %q, %v", b, err)
	}
}

func TestLeaderEpoch_TornTail(t *testing.T) {
	m := newLives(t, 2, oncelog.DurabilityFsync)
	mustAppend(t, m.Store, partition(0), "a")
	m.must(m.Close(t.Context()))
	m.must(m.mem.Remove("data/.kafka_cleanshutdown"))
	m.overwrite(firstOfT, -1, "the start of a batch")
	m.open(m.mem, "data")
	m.want(0, 0, 0, 1, 1)
	m.want(1)
}

func TestLeaderEpoch_Repair(t *testing.T) {
	t.Run("created", func(t *testing.T) { testEpochAfterRepair(t, false) })
	t.Run("found", func(t *testing.T) { testEpochAfterRepair(t, true) })
}

func testEpochAfterRepair(t *testing.T, found bool) {
	m := newLives(t, 2, oncelog.DurabilityFsync)
	mustAppend(t, m.Store, partition(0), "a")
	mustAppend(t, m.Store, partition(0), "damaged")
	m.must(m.Close(t.Context()))
	if found {
		m.must(m.mem.Remove("data/oncelog.manifest"))
	}
	info, err := m.mem.Stat(firstOfT)
	m.must(err)
	m.overwrite(firstOfT, info.Size()-5, "xxxx")
	_, err = oncelog.Repair(t.Context(), "data", oncelog.RepairOptions{Apply: true, FS: m.mem})
	m.must(err)
	m.open(m.mem, "data")
	m.want(0, 0, 0, 1, 2)
	m.want(1)
}

func TestLeaderEpoch_PartitionRefusedAtThePowerLoss(t *testing.T) {
	m := newLives(t, 1, oncelog.DurabilityOS)
	mustAppend(t, m.Store, partition(0), "lost")
	left := m.mem.CrashClone(oncelog.CrashOptions{})
	m.must(left.Rename("data/t-0", "data/away"))
	m.open(left, "data")
	m.restart()
	m.must(left.Rename("data/away", "data/t-0"))
	m.must(m.Reopen(t.Context(), partition(0)))
	m.want(0, 1, 0)
}

func TestLeaderEpoch_DamagedTable(t *testing.T) {
	m := newLives(t, 1, oncelog.DurabilityOS)
	mustAppend(t, m.Store, partition(0), "lost")
	m.losePower()
	m.must(m.Close(t.Context()))
	m.overwrite("data/"+leaderepoch.File, 20, "?")
	m.o.Now = newClock(time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)).Now
	m.open(m.mem, "data")
	m.restart()
	m.want(0, 86400, 0)
}

// A program that counts the epochs itself continues with its own.
func TestLeaderEpoch_ChosenByTheCaller(t *testing.T) {
	for name, choose := range map[string]func(*log.Log) error{
		"BeginEpoch": func(l *log.Log) error { return l.BeginEpoch(0) },
		"AppendReplica": func(l *log.Log) error {
			b := recordsOf(batch.Plain, "copied")
			b.Stamp(0, 0)
			_, err := l.AppendReplica(t.Context(), b, log.ReplicaOptions{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newLives(t, 1, oncelog.DurabilityOS)
			mustAppend(t, m.Store, partition(0), "lost")
			m.losePower()
			l, err := owner.Inside(m.Store).Log(partition(0))
			m.must(err)
			m.must(choose(l))
			mustAppend(t, m.Store, partition(0), "a")
			m.restart()
			m.want(0, 0, 0)
		})
	}
}
