package store

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// sharedPartition is a partition that a store and a log on its own use alternately. Its records have their offsets
// as values.
type sharedPartition struct {
	*testing.T
	mem *oncelog.MemFS
}

var sharedName = oncelog.TopicPartition{Topic: "orders"}

const sharedDir = "data/orders-0"

func (t *sharedPartition) ok(err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (t *sharedPartition) store() *oncelog.Store {
	t.Helper()
	s, err := oncelog.Open("data", oncelog.Options{FS: t.mem, Manual: true, JournalBytes: 1 << 20})
	t.ok(err)
	if err := s.CreateTopic(t.Context(), sharedName.Topic, oncelog.TopicConfig{}); !errors.Is(err, oncelog.ErrTopicExists) {
		t.ok(err)
	}
	return s
}

func (t *sharedPartition) log() (*log.Log, error) {
	return log.Open(sharedDir, log.Options{FS: t.mem, Workers: log.ManualWorkers()})
}

func (t *sharedPartition) record(offset int) batch.Batch {
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(1_700_000_000_000, nil, []byte(strconv.Itoa(offset)))
	built, err := b.Finish()
	t.ok(err)
	return built
}

func (t *sharedPartition) fillStore(s *oncelog.Store, from, to int) *oncelog.Store {
	t.Helper()
	for offset := from; offset < to; offset++ {
		_, err := s.Append(t.Context(), sharedName, t.record(offset), oncelog.AppendOptions{})
		t.ok(err)
	}
	return s
}

func (t *sharedPartition) wantInStore(s *oncelog.Store, from, to int) *oncelog.Store {
	t.Helper()
	r, err := s.NewReader(oncelog.ReaderOptions{Topic: sharedName.Topic})
	t.ok(err)
	defer r.Close()
	var got, want []string
	for record, err := range r.Records(t.Context()) {
		t.ok(err)
		got = append(got, string(record.Value))
	}
	for offset := from; offset < to; offset++ {
		want = append(want, strconv.Itoa(offset))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the store has %v, want %v", got, want)
	}
	return s
}

func (t *sharedPartition) wantInLog(from, to int64) *log.Log {
	t.Helper()
	l, err := t.log()
	t.ok(err)
	if f := l.Frontiers(); f.LogStart != from || f.LogEnd != to {
		t.Fatalf("the log has %+v, want the offsets from %d to %d", f, from, to)
	}
	t.ok(l.Check(t.Context()))
	return l
}

func (t *sharedPartition) closeLog(l *log.Log) {
	t.Helper()
	_, err := l.Close(t.Context())
	t.ok(err)
}

func (t *sharedPartition) deleteAndClose(s *oncelog.Store, below int64) {
	t.Helper()
	t.ok(s.DeleteRecords(t.Context(), []oncelog.Deletion{{Partition: sharedName, Below: below}})[0].Err)
	t.ok(s.Close(t.Context()))
}

func (t *sharedPartition) losePower() { t.mem = t.mem.CrashClone(oncelog.CrashOptions{}) }

func TestOwnLog_ExcludesStore(test *testing.T) {
	t := &sharedPartition{test, oncelog.NewMemFS()}
	s := t.fillStore(t.store(), 0, 3)
	if _, err := t.log(); !errors.Is(err, log.ErrLocked) {
		t.Errorf("Open in a running store: %v", err)
	}
	if _, err := log.Open("data/other-0", log.Options{FS: t.mem}); !errors.Is(err, log.ErrLocked) {
		t.Errorf("Open of a new partition in a running store: %v", err)
	}
	options := owner.Inside(&log.Options{FS: t.mem, Dir: sharedDir}).
		With(loghost.Options{Points: log.Points{Listed: true}})
	loaded, err := owner.Inside(&options).Load()
	t.ok(err)
	if _, err := owner.Inside(loaded).Recover(t.Context()); !errors.Is(err, log.ErrLocked) {
		t.Errorf("Recover in a running store: %v", err)
	}
	reader, err := log.Open(sharedDir, log.Options{FS: t.mem, ReadOnly: true})
	t.ok(err)
	t.closeLog(reader)
	t.ok(t.wantInStore(s, 0, 3).Close(t.Context()))

	l := t.wantInLog(0, 3)
	if _, err := oncelog.Open("data", oncelog.Options{FS: t.mem}); !errors.Is(err, oncelog.ErrLocked) {
		t.Errorf("a store around an open log: %v", err)
	}
	if _, err := oncelog.Repair(t.Context(), "data", oncelog.RepairOptions{FS: t.mem, Apply: true}); !errors.Is(err, oncelog.ErrLocked) {
		t.Errorf("a repair around an open log: %v", err)
	}
	t.closeLog(l)
	t.ok(t.wantInStore(t.store(), 0, 3).Close(t.Context()))
}

func TestOwnLog_RefusesRunningStoreBehindLink(t *testing.T) {
	dir := t.TempDir()
	s, err := oncelog.Open(filepath.Join(dir, "data"), oncelog.Options{Direct: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	link := filepath.Join(dir, "link")
	if err := errors.Join(s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{}), os.Symlink(filepath.Join(dir, sharedDir), link)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{link, filepath.Join(dir, sharedDir) + "/."} {
		if _, err := log.Open(name, log.Options{}); !errors.Is(err, log.ErrLocked) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOwnLog_ExcludesStoreThatLinksToIt(test *testing.T) {
	t := &sharedPartition{T: test}
	dir := t.TempDir()
	data, partition, moved := filepath.Join(dir, "data"), filepath.Join(dir, sharedDir), filepath.Join(dir, "moved")
	s, err := oncelog.Open(data, oncelog.Options{Direct: true})
	t.ok(err)
	t.ok(s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{}))
	t.ok(errors.Join(s.Close(t.Context()), os.Rename(partition, moved), os.Symlink(moved, partition)))

	s, err = oncelog.Open(data, oncelog.Options{Direct: true})
	t.ok(err)
	if _, err := log.Open(moved, log.Options{}); !errors.Is(err, log.ErrLocked) {
		t.Errorf("Open of the link's target: %v", err)
	}
	t.ok(s.Close(t.Context()))
	l, err := log.Open(moved, log.Options{})
	t.ok(err)
	if _, err := oncelog.Open(data, oncelog.Options{}); !errors.Is(err, oncelog.ErrLocked) {
		t.Errorf("a store with a link to an open log: %v", err)
	}
	t.closeLog(l)
}

// Kafka and earlier releases write a partition without changing the points that a log has left there.
func TestOwnLog_UsesNewerPointsOfStore(test *testing.T) {
	t := &sharedPartition{test, oncelog.NewMemFS()}
	t.ok(t.fillStore(t.store(), 0, 3).Close(t.Context()))
	t.closeLog(t.wantInLog(0, 3))
	stale, err := vfs.ReadFile(t.mem, sharedDir+"/oncelog.points", 1<<20)
	t.ok(err)
	t.ok(t.fillStore(t.store(), 3, 8).Close(t.Context()))
	t.ok(vfs.Replace(t.mem, sharedDir+"/oncelog.points", stale))
	f, err := t.mem.OpenFile(sharedDir+"/00000000000000000000.log", os.O_RDWR, 0)
	t.ok(err)
	_, err = f.WriteAt([]byte("x"), int64(6*len(t.record(0))-2))
	t.ok(errors.Join(err, f.Close()))
	if _, err := t.log(); !errors.Is(err, log.ErrCorrupt) {
		t.Errorf("got %v, want the damage at offset 5", err)
	}
}

// The journal of a store that has crashed may have the only copy of acknowledged records.
func TestOwnLog_RefusesCrashedStore(test *testing.T) {
	t := &sharedPartition{test, oncelog.NewMemFS()}
	t.fillStore(t.store(), 0, 3)
	t.losePower()
	if _, err := t.log(); err == nil || !strings.Contains(err.Error(), "oncelog recover") {
		t.Errorf("got %v, want the advice to recover the store", err)
	}
	t.ok(t.wantInStore(t.store(), 0, 3).Close(t.Context()))
	t.closeLog(t.wantInLog(0, 3))
}

func TestOwnLog_AlternatesWithStore(test *testing.T) {
	for _, logCrashes := range []bool{false, true} {
		for _, storeCrashes := range []bool{false, true} {
			t := &sharedPartition{test, oncelog.NewMemFS()}
			s := t.fillStore(t.store(), 0, 6)
			t.deleteAndClose(s, 2)

			l := t.wantInLog(2, 6)
			_, err := l.DeleteRecords(t.Context(), 4)
			t.ok(err)
			for offset := 6; offset < 9; offset++ {
				_, err := l.Append(t.Context(), t.record(offset), log.AppendOptions{})
				t.ok(err)
			}
			if !logCrashes {
				t.closeLog(l)
			}
			t.losePower()

			if report, err := oncelog.Repair(t.Context(), "data", oncelog.RepairOptions{FS: t.mem}); err != nil || report.Needed() {
				t.Fatalf("a repair is needed: %+v, %v", report, err)
			}
			reader, err := oncelog.Open("data", oncelog.Options{FS: t.mem, ReadOnly: true})
			t.ok(err)
			t.ok(t.wantInStore(reader, 4, 9).Close(t.Context()))
			s = t.fillStore(t.wantInStore(t.store(), 4, 9), 9, 12)
			if storeCrashes {
				t.losePower()
				s = t.store()
			}
			t.deleteAndClose(t.wantInStore(s, 4, 12), 10)
			t.closeLog(t.wantInLog(10, 12))
			t.ok(t.wantInStore(t.store(), 10, 12).Close(t.Context()))
		}
	}
}
