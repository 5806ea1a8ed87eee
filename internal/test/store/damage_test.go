package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// numbered returns the files of a killed store with the partition orders-0, whose record n has
// offset and value n, in segments of ten batches.
func numbered(t *testing.T, n int) *vfs.Mem {
	t.Helper()
	mem := vfs.NewMem()
	s, err := oncelog.Open("d", oncelog.Options{FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	l, err := owner.Inside(s).Log(ordersTP)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if i > 0 && i%10 == 0 {
			if err := l.Roll(); err != nil {
				t.Fatal(err)
			}
		}
		mustAppend(t, s, ordersTP, fmt.Sprint(i))
	}
	killed := mem.KillClone()
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	return killed
}

var ordersTP = oncelog.TopicPartition{Topic: "orders"}

// closed opens and closes a store, so that everything is in its segments.
func closed(t *testing.T, mem *vfs.Mem) *vfs.Mem {
	t.Helper()
	s, err := oncelog.Open("d", oncelog.Options{FS: mem})
	if err == nil {
		err = s.Close(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return mem
}

// change modifies the content of a file.
func change(t *testing.T, mem *vfs.Mem, name string, with func(content []byte)) {
	t.Helper()
	content, err := vfs.ReadFile(mem, name, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	with(content)
	f, err := mem.OpenFile(name, os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt(content, 0)
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// flip inverts a bit of the n-th batch of a segment.
func flip(t *testing.T, mem *vfs.Mem, base int64, n, at int, bit byte) {
	t.Helper()
	change(t, mem, fmt.Sprintf("d/orders-0/%020d.log", base), func(b []byte) {
		for ; n > 0; n-- {
			first, err := batch.Parse(b)
			if err != nil {
				t.Fatal(err)
			}
			b = b[len(first):]
		}
		b[at] ^= 1 << bit
	})
}

// readAround reads a partition from its start, and continues after each reported damage. Every
// record must have its number as its offset.
func readAround(t *testing.T, s *oncelog.Store, i oncelog.Isolation) (n int, damage []*oncelog.CorruptionError) {
	t.Helper()
	r, err := s.NewReader(oncelog.ReaderOptions{Topic: "orders", Isolation: i})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for again := true; again && len(damage) < 100; {
		again = false
		for record, err := range r.Records(t.Context()) {
			if bad, ok := errors.AsType[*oncelog.CorruptionError](err); ok {
				damage = append(damage, bad)
				if again = bad.ReadableFrom >= 0; again {
					if err := r.Seek(ordersTP, bad.ReadableFrom); err != nil {
						t.Fatal(err)
					}
				}
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			if string(record.Value) != fmt.Sprint(record.Offset) {
				t.Fatalf("offset %d has record %s", record.Offset, record.Value)
			}
			n++
		}
	}
	return n, damage
}

// TestDamage_CostsOneBatch damages a batch that recovery checks, in the last segment and before
// it. The partition must take no appends, and everything else must be readable, including
// records that are only in the journal.
func TestDamage_CostsOneBatch(t *testing.T) {
	for name, damaged := range map[string]int{"in the middle": 4, "the first": 0, "the last": 9} {
		t.Run(name, func(t *testing.T) {
			mem := closed(t, numbered(t, 30))
			s, err := oncelog.Open("d", oncelog.Options{FS: mem})
			if err != nil {
				t.Fatal(err)
			}
			mustAppend(t, s, ordersTP, "30", "31")
			killed := mem.KillClone()
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			flip(t, killed, 20, damaged, batch.HeaderSize+2, 0)
			if err := sameVerdict(killed); err != nil {
				t.Error(err)
			}
			offset := int64(20 + damaged)
			for _, readOnly := range []bool{true, false, false} {
				s, err := oncelog.Open("d", oncelog.Options{FS: killed, ReadOnly: readOnly})
				if err != nil {
					t.Fatal(err)
				}
				n, damage := readAround(t, s, oncelog.ReadCommitted)
				if n != 31 || len(damage) != 1 || damage[0].Offset != offset || damage[0].ReadableFrom != offset+1 || path.Base(damage[0].File) != fmt.Sprintf("%020d.log", 20) {
					t.Errorf("%d records, damage %v", n, damage)
				}
				_, err = s.Append(t.Context(), ordersTP, recordsOf(batch.Plain, "next"), oncelog.AppendOptions{})
				if bad, ok := errors.AsType[*oncelog.CorruptionError](err); !readOnly && (!ok || bad.Offset != offset || bad.ReadableFrom != offset+1) {
					t.Errorf("an append: %v", err)
				}
				if err := s.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			flip(t, killed, 20, damaged, batch.HeaderSize+2, 0) // undo the change
			s, err = oncelog.Open("d", oncelog.Options{FS: killed})
			if err != nil {
				t.Fatal(err)
			}
			if n, damage := readAround(t, s, oncelog.ReadCommitted); n != 32 || len(damage) > 0 {
				t.Errorf("once it is repaired: %d records, damage %v", n, damage)
			}
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestDamage_BaseOffset flips each bit that the checksum does not cover in a batch of a sealed
// segment, and of the last one. Only that batch may be lost, and readers must get an error.
func TestDamage_BaseOffset(t *testing.T) {
	sample.Slow(t)
	origin := closed(t, numbered(t, 50))
	for _, base := range []int64{20, 40} {
		for _, n := range []int{0, 5, 9} {
			for _, at := range []int{0, 3, 4, 5, 6, 7, 12, 13, 14, 15} {
				for bit := range byte(8) {
					mem := origin.KillClone()
					flip(t, mem, base, n, at, bit)
					if bit == 0 {
						if err := sameVerdict(mem); err != nil {
							t.Error(err)
						}
					}
					s, err := oncelog.Open("d", oncelog.Options{FS: mem})
					if err != nil {
						t.Fatal(err)
					}
					offset := base + int64(n)
					got, damage := readAround(t, s, oncelog.ReadUncommitted)
					if got != 49 || len(damage) != 1 || damage[0].Offset != offset || offset < 49 && damage[0].ReadableFrom != offset+1 {
						t.Errorf("segment %d, batch %d, byte %d, bit %d: %d records, damage %v", base, n, at, bit, got, damage)
					}
					if err := s.Close(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
	}
}

// TestDamage_SegmentLost removes each segment of a store that was closed: only its .log file,
// or all of its files.
func TestDamage_SegmentLost(t *testing.T) {
	origin := closed(t, numbered(t, 50))
	for base := int64(0); base < 50; base += 10 {
		for _, files := range [][]string{{"log"}, {"log", "index", "timeindex", "snapshot"}} {
			for _, readOnly := range []bool{true, false} {
				mem := origin.KillClone()
				for _, extension := range files {
					if err := mem.Remove(fmt.Sprintf("d/orders-0/%020d.%s", base, extension)); err != nil && !errors.Is(err, fs.ErrNotExist) {
						t.Fatal(err)
					}
				}
				if err := sameVerdict(mem); err != nil {
					t.Error(err)
				}
				s, err := oncelog.Open("d", oncelog.Options{FS: mem, ReadOnly: readOnly})
				if err != nil {
					t.Fatal(err)
				}
				n, damage := readAround(t, s, oncelog.ReadCommitted)
				again := base + 10
				if base == 40 {
					again = -1
				}
				if n != 40 || len(damage) != 1 || damage[0].Offset != base || damage[0].ReadableFrom != again {
					t.Errorf("segment %d, without %v: %d records, damage %v", base, files, n, damage)
				}
				if err := s.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// offsets reads a partition of Kafka from its start, skipping damage.
func offsets(t *testing.T, s *oncelog.Store, tp oncelog.TopicPartition) (all []int64, damage []*oncelog.CorruptionError) {
	t.Helper()
	l, err := owner.Inside(s).Log(tp)
	if l == nil {
		t.Fatal(err)
	}
	for at := l.Frontiers().LogStart; at >= 0 && at < l.Frontiers().LogEnd; {
		results, err := s.Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: tp, Offset: at}}, oncelog.FetchOptions{})
		if err != nil {
			t.Fatal(err)
		}
		f := results[0]
		if bad, ok := errors.AsType[*oncelog.CorruptionError](f.Err); ok && len(damage) < 100 {
			damage, at = append(damage, bad), bad.ReadableFrom
			continue
		}
		if f.Err != nil {
			t.Fatal(f.Err)
		}
		for b := range f.Batches() {
			all = append(all, b.BaseOffset())
		}
		at = f.NextOffset()
		f.Close()
	}
	return all, damage
}

// TestDamage_SegmentOfKafkaLost removes segments from partitions that Kafka wrote and closed:
// user topics and state topics. Everything else must be readable.
func TestDamage_SegmentOfKafkaLost(t *testing.T) {
	for _, c := range []struct {
		scenario string
		oncelog.TopicPartition
	}{
		{"epochs", oncelog.TopicPartition{Topic: "ep"}},
		{"idempotent", oncelog.TopicPartition{Topic: "idem"}},
		{"txn", oncelog.TopicPartition{Topic: "orders", Index: 1}},
		{"txn", oncelog.TopicPartition{Topic: "__transaction_state", Index: 1}},
		{"groups", oncelog.TopicPartition{Topic: "__consumer_offsets"}},
	} {
		read := func(dir string) ([]int64, []*oncelog.CorruptionError) {
			s, err := oncelog.Open(dir, oncelog.Options{ReadOnly: true})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close(t.Context())
			return offsets(t, s, c.TopicPartition)
		}
		data := filepath.Join("../../../testdata/kafka-4.1.2", c.scenario, "data")
		whole, damage := read(data)
		logs, err := filepath.Glob(filepath.Join(data, c.String(), "*.log"))
		if err != nil || len(logs) < 3 || len(damage) > 0 {
			t.Fatalf("%s: %v, segments %v, damage %v", c.TopicPartition, err, logs, damage)
		}
		for i, lost := range logs {
			dir := t.TempDir()
			copyTree(t, dir, data)
			base, next := baseOf(t, lost), int64(-1)
			if i+1 < len(logs) {
				next = baseOf(t, logs[i+1])
			}
			files, err := filepath.Glob(filepath.Join(dir, c.String(), fmt.Sprintf("%020d.*", base)))
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range files {
				if err := os.Remove(name); err != nil {
					t.Fatal(err)
				}
			}
			left := slices.DeleteFunc(slices.Clone(whole), func(o int64) bool { return o >= base && (next < 0 || o < next) })
			if got, damage := read(dir); !slices.Equal(got, left) || len(damage) != 1 || damage[0].Offset != base || damage[0].ReadableFrom != next {
				t.Errorf("%s without segment %d: batches %v, want %v; damage %v", c.TopicPartition, base, got, left, damage)
			}
		}
	}
}

func baseOf(t *testing.T, path string) int64 {
	t.Helper()
	base, err := strconv.ParseInt(strings.TrimSuffix(filepath.Base(path), ".log"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return base
}

// checkTimes looks up records by time in a log that cannot be read below an offset.
func checkTimes(t *testing.T, l *log.Log, readable int64) {
	t.Helper()
	if found, err := l.OffsetForTime(0, log.ReadUncommitted); err == nil {
		t.Errorf("time 0 is at %+v, want the error of reading what lies before %d", found, readable)
	}
	last, err := l.MaxTimestamp(log.ReadUncommitted)
	if err != nil || last.Offset < readable {
		t.Errorf("the newest record is %+v, %v", last, err)
	}
	if found, err := l.OffsetForTime(last.Timestamp, log.ReadUncommitted); err != nil || found != last {
		t.Errorf("time %d is at %+v, %v, want %+v", last.Timestamp, found, err, last)
	}
	if found, err := l.OffsetForTime(last.Timestamp+1, log.ReadUncommitted); err != nil || found.Offset >= 0 {
		t.Errorf("after the newest record is %+v, %v", found, err)
	}
}

// TestTieredStorage opens a partition whose first segment is only in the remote store. Kafka
// lists its log start, 0, and its leader epochs from there on, and both must be kept.
func TestTieredStorage(t *testing.T) {
	dir := t.TempDir()
	copyTree(t, dir, "../../../testdata/kafka-4.1.2/idempotent/data")
	files, err := filepath.Glob(filepath.Join(dir, "idem-0", fmt.Sprintf("%020d.*", 0)))
	for _, name := range files {
		err = errors.Join(err, os.Remove(name))
	}
	start, epochs := filepath.Join(dir, "log-start-offset-checkpoint"), filepath.Join(dir, "idem-0", layout.LeaderEpochs)
	err = errors.Join(err, os.WriteFile(start, []byte("0\n1\nidem 0 0\n"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	before := []string{readText(t, start), readText(t, epochs)}
	s, err := oncelog.Open(dir, oncelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	tp := oncelog.TopicPartition{Topic: "idem"}
	l, err := owner.Inside(s).Log(tp)
	if err != nil {
		t.Fatal(err)
	}
	local := owner.Inside(l).LocalStart()
	if f := l.Frontiers(); f.LogStart != 0 || local != 80 {
		t.Errorf("%+v, local start %d", f, local)
	}
	for _, offset := range []int64{0, local - 1} {
		remote := (*log.RemoteError)(nil)
		if _, err := l.Read(offset, log.ReadOptions{}); !errors.As(err, &remote) || !errors.Is(err, oncelog.ErrRemote) || remote.LocalStart != local {
			t.Errorf("offset %d: %v", offset, err)
		}
	}
	f, err := l.Read(local, log.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	checkTimes(t, l, local)
	if n, err := l.Retain(t.Context()); n != 0 || err != nil {
		t.Errorf("retention removed %d segments, %v", n, err)
	}
	mustAppend(t, s, tp, "next")
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if after := []string{readText(t, start), readText(t, epochs)}; !slices.Equal(before, after) {
		t.Errorf("log start and epochs were\n%q, and are\n%q", before, after)
	}
}

func readText(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
