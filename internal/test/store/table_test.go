package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// tableBed is a pipelineBed with the compacted topic "state".
type tableBed struct {
	pipelineBed
	writer *oncelog.Producer
}

var (
	stateTP     = oncelog.TopicPartition{Topic: "state"}
	stateConfig = oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, TombstoneAge: time.Millisecond}
)

// noValue stands for a nil value in the arguments of a tableBed.
const noValue = "(none)"

func withTableBed(t *testing.T, o oncelog.Options, input []string, test func(*testing.T, tableBed)) {
	o.Compaction.MapBytes = 1 << 20
	withPipelineBed(t, o, 2, input, func(t *testing.T, b pipelineBed) {
		check(b.CreateTopic(t.Context(), "state", stateConfig))
		test(t, tableBed{b, newProducer(t, b.Store, oncelog.ProducerOptions{})})
	})
}

func entry(key, value string) oncelog.Message {
	m := oncelog.Message{Key: []byte(key), Value: []byte(value)}
	if value == noValue {
		m.Value = nil
	}
	return m
}

// set stores one record in the first partition of the table.
func (b tableBed) set(key, value string) { b.setIn(0, key, value) }

func (b tableBed) setIn(partition int32, key, value string) {
	ack := must(b.writer.SendTo(b.t.Context(), oncelog.TopicPartition{Topic: "state", Index: partition}, entry(key, value)))
	must(ack.Wait(b.t.Context()))
}

// setAll gives the keys from "0" on one value.
func (b tableBed) setAll(keys int, value string) {
	for n := range keys {
		must(b.writer.SendTo(b.t.Context(), stateTP, entry(fmt.Sprint(n), value)))
	}
	check(b.writer.Flush(b.t.Context()))
}

// begin leaves a record in an ongoing transaction.
func (b tableBed) begin(key, value string) *oncelog.Txn {
	p := newProducer(b.t, b.Store, oncelog.ProducerOptions{TransactionalID: "of-" + key})
	tx := must(p.Begin(b.t.Context()))
	must(tx.SendTo(b.t.Context(), stateTP, entry(key, value)))
	check(p.Flush(b.t.Context()))
	return tx
}

// compact removes replaced records, and then the tombstones too.
func (b tableBed) compact() {
	for range 3 {
		b.set("filler", "")
		must(b.Compact(b.t.Context(), stateTP, oncelog.CompactOptions{Active: true}))
		time.Sleep(time.Second)
	}
}

func openState(t *testing.T, s *oncelog.Store) *oncelog.Table {
	table := must(s.OpenTable(t.Context(), "state"))
	t.Cleanup(table.Close)
	return table
}

func shownValue(value []byte) string {
	if value == nil {
		return noValue
	}
	return string(value)
}

// wantEntries takes keys and their values by turns.
func wantEntries(t *testing.T, table *oncelog.Table, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		value, err := table.Get(t.Context(), []byte(pairs[i]))
		if err != nil || shownValue(value) != pairs[i+1] {
			t.Errorf("the key %q has %.50q and the error %v, want %.50q", pairs[i], shownValue(value), err, pairs[i+1])
		}
	}
}

func getErr(t *testing.T, table *oncelog.Table, key string) error {
	t.Helper()
	value, err := table.Get(t.Context(), []byte(key))
	if err == nil || value != nil {
		t.Errorf("the key %q has %q and the error %v, want only an error", key, shownValue(value), err)
	}
	return err
}

// inBackground starts a call, and returns a function that reports whether it has returned, once all goroutines wait.
func inBackground(t *testing.T, want error, call func() error) (hasReturned func() bool) {
	var isDone atomic.Bool
	go func() {
		if err := call(); !errors.Is(err, want) {
			t.Errorf("the call in the background has returned %v, want %v", err, want)
		}
		isDone.Store(true)
	}()
	return func() bool {
		time.Sleep(100 * time.Millisecond)
		return isDone.Load()
	}
}

func TestTable_NewestCommittedValue(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		large := strings.Repeat("x", 100<<10)
		b.set("a", "1")
		b.set("b", "1")
		table := openState(t, b.Store)
		b.set("a", "2")
		b.set("b", noValue)
		b.set("empty", "")
		b.set("", "of the empty key")
		b.set("large", large)
		check(b.begin("a", "aborted").Abort(t.Context()))
		wantEntries(t, table, "a", "2", "b", noValue, "empty", "", "", "of the empty key", "large", large, "unknown", noValue)

		tx := b.begin("a", "3")
		b.set("hidden", "1")
		wantEntries(t, table, "a", "2", "hidden", "1")
		table.Close()
		table = openState(t, b.Store) // It waits for no transaction.
		wantEntries(t, table, "a", "2", "hidden", "1")
		synced := inBackground(t, nil, func() error { return table.Sync(t.Context()) })
		if synced() {
			t.Error("Sync has not waited for the ongoing transaction")
		}
		check(tx.Commit(t.Context()))
		if !synced() {
			t.Error("Sync still waits after the commit")
		}
		wantEntries(t, table, "a", "3", "hidden", "1")
	})
}

func TestTable_Mistakes(t *testing.T) {
	withTableBed(t, oncelog.Options{}, []string{"a"}, func(t *testing.T, b tableBed) {
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		for name, want := range map[string]error{
			"missing": oncelog.ErrUnknownPartition, "out": oncelog.ErrInvalidConfig, "__consumer_offsets": oncelog.ErrInternalTopic,
		} {
			_, err := b.OpenTable(t.Context(), name)
			wantIs(t, err, want)
			wantMentions(t, err, name)
		}
		b.set("a", "1")
		table, other := openState(t, b.Store), openState(t, b.Store)
		_, err := table.Get(t.Context(), nil)
		wantIs(t, err, batch.ErrInvalidRecord)
		wantMentions(t, getErr(t, new(oncelog.Table), "a"), "OpenTable")

		table.Close()
		table.Close()
		wantIs(t, getErr(t, table, "a"), oncelog.ErrClosed)
		wantIs(t, table.Sync(t.Context()), oncelog.ErrClosed)
		wantEntries(t, other, "a", "1")

		check(b.Close(t.Context()))
		wantIs(t, getErr(t, other, "a"), oncelog.ErrClosed)
		wantIs(t, getErr(t, other, "unknown"), oncelog.ErrClosed)
		wantIs(t, other.Sync(t.Context()), oncelog.ErrClosed)
	})
}

func TestTable_OpensShareOneIndex(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		b.setAll(1000, "1")
		first := openState(t, b.Store)
		one := b.Metrics()
		second := openState(t, b.Store)
		first.Close()
		two := b.Metrics()
		if one.TableKeys != 1000 || one.TableBytes < 16*1000 || two.TableKeys != 1000 || two.TableBytes != one.TableBytes || two.Reads != one.Reads {
			t.Errorf("one table has %d keys in %d bytes after %d reads, and two have %d in %d after %d",
				one.TableKeys, one.TableBytes, one.Reads, two.TableKeys, two.TableBytes, two.Reads)
		}
		second.Close()
		if m := b.Metrics(); m.TableKeys != 0 || m.TableBytes != 0 {
			t.Errorf("closed tables have %d keys in %d bytes", m.TableKeys, m.TableBytes)
		}
	})
}

// interruptingContext calls a function in the nth call of Err. A table calls Err before each read.
type interruptingContext struct {
	context.Context
	left      *int
	interrupt func()
}

func interruptAt(ctx context.Context, nth int, interrupt func()) context.Context {
	return interruptingContext{ctx, &nth, interrupt}
}

func (c interruptingContext) Err() error {
	*c.left--
	if *c.left == 0 {
		c.interrupt()
	}
	return c.Context.Err()
}

func TestTable_CompactionBetweenIndexAndRead(t *testing.T) {
	for _, next := range []string{"2", noValue} {
		withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
			b.setAll(100, "1") // The table skips too few offsets to load everything again.
			table := openState(t, b.Store)
			ctx := interruptAt(t.Context(), 1, func() {
				b.set("7", next)
				b.compact()
			})
			if got := shownValue(must(table.Get(ctx, []byte("7")))); got != next {
				t.Errorf("got %q, want %q", got, next)
			}
		})
	}
}

func TestTable_CompactionOvertakesLoad(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		b.setAll(600, strings.Repeat("1", 1000))
		table := must(b.OpenTable(interruptAt(t.Context(), 2, func() {
			b.setAll(600, "2")
			b.compact()
		}), "state"))
		defer table.Close()
		if keys := b.Metrics().TableKeys; keys != 601 {
			t.Errorf("the load has ended with %d keys, want 600 and the filler", keys)
		}
		wantEntries(t, table, "0", "2", "599", "2")
	})
}

func TestTable_LongLoad(t *testing.T) {
	var logged bytes.Buffer
	withTableBed(t, oncelog.Options{Logger: slog.New(slog.NewTextHandler(&logged, nil))}, nil, func(t *testing.T, b tableBed) {
		b.setAll(1000, strings.Repeat("1", 1000))
		ctx, cancel := context.WithCancel(t.Context())
		_, err := b.OpenTable(interruptAt(ctx, 2, cancel), "state")
		wantIs(t, err, context.Canceled)
		if keys := b.Metrics().TableKeys; keys != 0 {
			t.Errorf("a cancelled load has left %d keys", keys)
		}
		must(b.OpenTable(interruptAt(t.Context(), 2, func() { time.Sleep(6 * time.Second) }), "state")).Close()
	})
	if got := logged.String(); strings.Count(got, "a table is reading its topic") != 1 || !strings.Contains(got, "offsets=1000") {
		t.Errorf("the log has no progress, or too much:\n%s", got)
	}
}

func TestTable_RemovedRecordsLeaveIndex(t *testing.T) {
	for name, remove := range map[string]func(tableBed){
		"tombstones":                    func(b tableBed) { b.setAll(20_000, noValue) },
		"tombstones that come and go":   func(b tableBed) { b.setAll(20_000, noValue); b.compact() },
		"the start of the log is moved": func(b tableBed) { must(must(b.Find(stateTP)).DeleteRecords(b.t.Context(), 20_000)) },
		"retention": func(b tableBed) {
			time.Sleep(2 * time.Hour)
			b.set("kept", "1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
				c := stateConfig
				c.Cleanup |= oncelog.CleanupDelete
				c.RetentionAge = time.Hour
				check(b.ChangeTopic(t.Context(), "state", replace.With(c)))
				b.setAll(20_000, "1")
				b.set("kept", "1")
				table := openState(t, b.Store)
				full := b.Metrics().TableBytes
				remove(b)
				wantEntries(t, table, "kept", "1")
				if m := b.Metrics(); m.TableKeys > 2 || m.TableBytes > full/4 {
					t.Errorf("the index still has %d keys in %d of %d bytes", m.TableKeys, m.TableBytes, full)
				}
				wantEntries(t, table, "0", noValue, "19999", noValue)
			})
		})
	}
}

func TestTable_TopicCreatedAgain(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		b.set("old", "1")
		table := openState(t, b.Store)
		check(b.DeleteTopic(t.Context(), "state"))
		check(b.CreateTopic(t.Context(), "state", stateConfig))
		b.set("new", "1")
		wantEntries(t, openState(t, b.Store), "old", noValue, "new", "1")
		for _, key := range []string{"old", "new"} {
			err := getErr(t, table, key)
			wantIs(t, err, oncelog.ErrUnknownPartition)
			wantMentions(t, err, "open the table again")
		}
		table.Close()
		if keys := b.Metrics().TableKeys; keys != 1 {
			t.Errorf("after the old table was closed, the store counts %d keys, want that of the new one", keys)
		}
	})
}

func TestTable_Reopen(t *testing.T) {
	for _, loses := range []bool{false, true} {
		var fails atomic.Bool
		mem := oncelog.NewMemFS()
		disk := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if fails.Load() && op.Kind == faultfs.Sync {
				return syscall.EIO
			}
			return nil
		}})
		withTableBed(t, oncelog.Options{FS: disk, Manual: true, Direct: true, Durability: oncelog.DurabilityOS}, nil, func(t *testing.T, b tableBed) {
			b.set("a", "1")
			keptBytes := must(must(b.Find(stateTP)).Metrics()).Bytes
			b.set("a", "2")
			table := openState(t, b.Store)
			fails.Store(true)
			wantIs(t, b.Sync(t.Context()), syscall.EIO)
			fails.Store(false)
			if loses {
				f := must(mem.OpenFile("data/state-0/00000000000000000000.log", os.O_RDWR, 0))
				check(errors.Join(f.Truncate(keptBytes), f.Close()))
			}
			check(b.Reopen(t.Context(), stateTP))
			b.set("b", "1")
			if !loses {
				wantEntries(t, table, "a", "2", "b", "1")
				return
			}
			wantEntries(t, openState(t, b.Store), "a", "1", "b", "1")
			wantIs(t, getErr(t, table, "b"), oncelog.ErrTruncated)
		})
	}
}

func TestTable_DamagedBatch(t *testing.T) {
	mem := vfs.NewMem()
	withTableBed(t, oncelog.Options{FS: mem, Direct: true}, nil, func(t *testing.T, b tableBed) {
		b.set("a", "old")
		b.set("a", "damaged")
		b.set("b", "1")
		table := openState(t, b.Store)
		change(t, mem, "data/state-0/00000000000000000000.log", func(content []byte) { content[bytes.Index(content, []byte("damaged"))]++ })
		for range 2 {
			err := getErr(t, table, "a")
			wantIs(t, err, oncelog.ErrCorrupt)
			wantMentions(t, err, "oncelog repair")
		}
		wantEntries(t, table, "b", "1")
		table.Close()
		_, err := b.OpenTable(t.Context(), "state")
		wantIs(t, err, oncelog.ErrCorrupt)
	})
}

func TestTable_KeyInTwoPartitions(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		b.setAll(100, "1")
		table := openState(t, b.Store)
		check(b.AddPartitions(t.Context(), "state", 5))
		b.setIn(4, "1", "2")
		b.setIn(4, "2", "2")
		b.setIn(3, "new", "1")
		wantMentions(t, getErr(t, table, "1"), `"1"`, "partitions 0 and 4")
		wantEntries(t, table, "0", "1", "new", "1")
		b.set("1", noValue)
		wantEntries(t, table, "1", "2")
		b.set("2", noValue)
		b.compact() // The table misses this tombstone.
		wantEntries(t, table, "2", "2")
	})
}

func TestTable_ReadOnlyStoreAndBackup(t *testing.T) {
	mem := oncelog.NewMemFS()
	withTableBed(t, oncelog.Options{FS: mem}, nil, func(t *testing.T, b tableBed) {
		b.setAll(100, "1")
		must(b.Compact(t.Context(), stateTP, oncelog.CompactOptions{Active: true}))
		tx := b.begin("1", "ongoing")
		check(b.Snapshot(t.Context(), "backup"))
		open := func(dir string) *oncelog.Store {
			s := must(oncelog.Open(dir, oncelog.Options{FS: mem, ReadOnly: true}))
			t.Cleanup(func() { s.Close(context.Background()) })
			return s
		}
		table, late := openState(t, open("data")), open("data")
		wantEntries(t, table, "1", "1")
		wantIs(t, table.Sync(t.Context()), oncelog.ErrReadOnly)

		check(tx.Commit(t.Context()))
		b.setAll(100, "2")
		b.compact()
		wantEntries(t, openState(t, open("backup")), "1", "1", "99", "1")
		wantEntries(t, openState(t, open("data")), "1", "2")
		// The earlier stores have the old value or an error, but never a missing key.
		wantOld := func(value []byte, err error) {
			t.Helper()
			if err == nil && string(value) != "1" || err != nil && !strings.Contains(err.Error(), "again") {
				t.Errorf("after the writer has compacted, a lookup returns %q and %v", shownValue(value), err)
			}
		}
		wantOld(table.Get(t.Context(), []byte("50")))
		if table, err := late.OpenTable(t.Context(), "state"); err != nil {
			wantOld(nil, err)
		} else {
			wantOld(table.Get(t.Context(), []byte("50")))
		}
	})
}

// The writer removes a file that the read-only store has listed, but has not opened yet.
func TestTable_ReadOnlyStoreAfterSegmentIsRemoved(t *testing.T) {
	mem := oncelog.NewMemFS()
	withTableBed(t, oncelog.Options{FS: mem}, nil, func(t *testing.T, b tableBed) {
		check(b.CreateTopic(t.Context(), "small", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete, SegmentBytes: 1 << 20}))
		tp := oncelog.TopicPartition{Topic: "small"}
		for i := range 12 {
			must(b.writer.SendAndWait(t.Context(), tp.Topic, entry(fmt.Sprint(i), strings.Repeat("v", 400<<10))))
		}
		time.Sleep(time.Minute) // A checkpoint follows, so Open reads none of the older segments.
		reader := must(oncelog.Open("data", oncelog.Options{FS: mem, ReadOnly: true}))
		defer reader.Close(context.Background())
		must(must(b.Find(tp)).DeleteRecords(t.Context(), 7))
		time.Sleep(time.Minute)

		_, err := reader.OpenTable(t.Context(), tp.Topic)
		wantIs(t, err, fs.ErrNotExist)
		if err != nil && strings.Count(err.Error(), "open the directory again") != 1 {
			t.Errorf("OpenTable returns %q, which must say once to open the directory again", err)
		}
	})
}

func TestTable_WarnsOnceOfLargeBatches(t *testing.T) {
	var logged bytes.Buffer
	withTableBed(t, oncelog.Options{Logger: slog.New(slog.NewTextHandler(&logged, nil))}, nil, func(t *testing.T, b tableBed) {
		value := strings.Repeat("1", 1000)
		b.set("alone", strings.Repeat(value, 500))
		b.setAll(500, value)
		table := openState(t, b.Store)
		must(table.Get(t.Context(), []byte("alone")))
		wantEntries(t, table, "1", value)
		if strings.Contains(logged.String(), "slow") {
			t.Errorf("one large record or the batches of a default producer cause a warning:\n%s", &logged)
		}
		b.writer = newProducer(t, b.Store, oncelog.ProducerOptions{BatchBytes: 1 << 20, Compression: batch.CodecSnappy})
		b.setAll(500, value)
		wantEntries(t, table, "1", value, "2", value)
		if strings.Count(logged.String(), "lookups in a table are slow") != 1 {
			t.Errorf("want one warning, got:\n%s", &logged)
		}
	})
}

// TestTable_ConcurrentReaders has counters that only rise, so each reader must see at least what was stored before its call.
func TestTable_ConcurrentReaders(t *testing.T) {
	sample.Slow(t)
	const keys, rounds = 50, 100
	s := newStore(t, 1, oncelog.Options{Durability: oncelog.DurabilityOS, Compaction: oncelog.CompactionOptions{MapBytes: 1 << 20, BytesPerSecond: -1}})
	check(s.CreateTopic(t.Context(), "state", stateConfig))
	b := tableBed{pipelineBed{s, t}, newProducer(t, s, oncelog.ProducerOptions{})}
	b.setAll(keys, "000")
	var stored atomic.Int64
	var readers sync.WaitGroup
	for range 4 {
		table := openState(t, s)
		readers.Go(func() {
			for n := 0; stored.Load() < rounds && !t.Failed(); n++ {
				least := fmt.Sprintf("%03d", stored.Load())
				if value, err := table.Get(t.Context(), fmt.Append(nil, n%keys)); err != nil || string(value) < least {
					t.Errorf("got %q and %v, want at least %s", shownValue(value), err, least)
				}
			}
		})
	}
	for round := range int64(rounds) {
		b.setAll(keys, fmt.Sprintf("%03d", round+1))
		stored.Store(round + 1)
		if round%4 == 0 {
			must(s.Compact(t.Context(), stateTP, oncelog.CompactOptions{Active: true}))
		}
	}
	readers.Wait()
}
