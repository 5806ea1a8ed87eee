package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// tableOnDisk returns a bed whose segments can be mapped, and the path of the first segment of its table.
func tableOnDisk(t *testing.T, o oncelog.Options) (b tableBed, path string) {
	dir := t.TempDir()
	o.Durability = oncelog.DurabilityOS
	o.Logger = slog.New(slog.DiscardHandler)
	o.Compaction = oncelog.CompactionOptions{Disabled: true, MapBytes: 1 << 20}
	s := must(oncelog.Open(dir, o))
	t.Cleanup(func() { check(s.Close(context.Background())) })
	check(s.CreateTopic(t.Context(), "state", stateConfig))
	b = tableBed{pipelineBed{s, t}, newProducer(t, s, oncelog.ProducerOptions{})}
	return b, filepath.Join(dir, "state-0", "00000000000000000000.log")
}

func (b tableBed) stateBytes() int64 { return must(must(b.Find(stateTP)).Metrics()).Bytes }

// TestTable_NoDamageChangesValue flips each bit of a segment, and then cuts it at each byte.
func TestTable_NoDamageChangesValue(t *testing.T) {
	sample.Slow(t)
	for _, isPread := range []bool{false, true} {
		b, path := tableOnDisk(t, oncelog.Options{Direct: true, Pread: isPread})
		values := []string{"short", "", strings.Repeat("long", 100), "last"}
		for n, value := range values {
			must(b.writer.SendTo(t.Context(), stateTP, entry(fmt.Sprint(n), value)))
		}
		check(b.writer.Flush(t.Context()))
		table := openState(t, b.Store)
		failures := func() (failed int) {
			for n, want := range values {
				got, err := table.Get(t.Context(), fmt.Append(nil, n))
				if err != nil {
					failed++
				} else if shownValue(got) != want {
					t.Fatalf("the key %d has %q, want %q", n, shownValue(got), want)
				}
			}
			return failed
		}
		content := must(os.ReadFile(path))[:b.stateBytes()]
		f := must(os.OpenFile(path, os.O_RDWR, 0))
		defer f.Close()
		for pos, c := range content {
			for bit := range 8 {
				must(f.WriteAt([]byte{c ^ 1<<bit}, int64(pos)))
				if failed := failures(); failed > 1 {
					t.Fatalf("a bit of byte %d fails %d keys", pos, failed)
				}
			}
			must(f.WriteAt([]byte{c}, int64(pos)))
		}
		for size := int64(len(content)); size >= 0; size-- {
			check(f.Truncate(size))
			failures()
		}
		if failed := failures(); failed != len(values) {
			t.Errorf("an empty file fails %d keys, want all", failed)
		}
		must(f.WriteAt(content, 0))
	}
}

func TestTable_ReadsOnlyItsRecord(t *testing.T) {
	b, _ := tableOnDisk(t, oncelog.Options{})
	const keys = 5000
	b.setAll(keys, "1")
	table := openState(t, b.Store)
	wantSmallReads := func(when, value string) {
		t.Helper()
		before := b.Metrics().ReadBytes
		for n := range keys {
			wantEntries(t, table, fmt.Sprint(n), value)
		}
		if each := (b.Metrics().ReadBytes - before) / keys; each > 400 {
			t.Errorf("%s, a lookup reads %d bytes", when, each)
		}
	}
	wantSmallReads("after the load", "1")

	b.set("0", "1")
	must(b.Compact(t.Context(), stateTP, oncelog.CompactOptions{Active: true}))
	wantSmallReads("after a compaction", "1")

	b.begin("held", "1") // The later records go through the tail.
	b.setAll(keys, "2")
	wantSmallReads("behind an ongoing transaction", "2")
}

// The cleaner moves a value that contains a copy of a deleted record to the very position of that record.
func TestTable_DeletedRecordInsideAnotherValue(t *testing.T) {
	sample.Slow(t)
	for padding := range 120 {
		mem := vfs.NewMem()
		withTableBed(t, oncelog.Options{FS: mem, Direct: true}, nil, func(t *testing.T, b tableBed) {
			b.set("pad", strings.Repeat("x", padding))
			from := b.stateBytes() + batch.HeaderSize
			b.set("a", "deleted")
			record := must(vfs.ReadFile(mem, "data/state-0/00000000000000000000.log", 1<<30))[from:b.stateBytes()]
			b.set("copy", strings.Repeat("y", 100)+string(record))
			b.setAll(100, "1") // The table then skips too few offsets to load everything again.
			table := openState(t, b.Store)
			b.set("pad", noValue)
			b.set("a", noValue)
			b.compact()
			wantEntries(t, table, "a", noValue)
		})
	}
}

// A transaction's read stays valid if the record only moves, and another lookup renews its hint.
func TestTable_MovedRecordIsNoConflict(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		b.set("old", "1")
		b.set("old", "2")
		b.set("a", "1")
		table := openState(t, b.Store)
		check(b.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			must(tx.Get(ctx, table, []byte("a")))
			must(b.Compact(ctx, stateTP, oncelog.CompactOptions{Active: true}))
			must(tx.Get(ctx, table, []byte("a")))
			must(tx.Get(ctx, table, []byte("a")))
			return tx.Put(ctx, table, []byte("a"), []byte("2"))
		}))
		if conflicts := b.Metrics().TableConflicts; conflicts != 0 {
			t.Errorf("%d conflicts without another writer", conflicts)
		}
	})
}

// A table with several partitions looks at them only after one has changed, so each kind of change must count.
func TestTable_SeesEachChangeOfManyPartitions(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		check(b.ChangeTopic(t.Context(), "state", func(c *oncelog.TopicConfig) error {
			c.Cleanup |= oncelog.CleanupDelete
			return nil
		}))
		table := openState(t, b.Store)
		for partition := int32(1); partition < 4; partition++ {
			check(b.AddPartitions(t.Context(), "state", int(partition)+1))
			key := fmt.Sprint(partition)
			wantEntries(t, table, key, noValue, key, noValue)
			b.setIn(partition, key, "1")
			wantEntries(t, table, key, "1", key, "1")
		}
		keys := b.Metrics().TableKeys
		must(must(b.Find(oncelog.TopicPartition{Topic: "state", Index: 2})).DeleteRecords(t.Context(), 1))
		wantEntries(t, table, "1", "1", "1", "1")
		if left := b.Metrics().TableKeys; left != keys-1 {
			t.Errorf("%d of %d keys are left after one has expired", left, keys)
		}
		check(b.Close(t.Context()))
		if _, err := table.Get(t.Context(), []byte("absent")); !errors.Is(err, oncelog.ErrClosed) {
			t.Errorf("a lookup in a closed store returns %v", err)
		}
	})
}

// The cleaner overtakes the table, which therefore loads again although no log has changed since it was current.
func TestTable_LookupsDuringSecondLoad(t *testing.T) {
	sample.Slow(t)
	b, _ := tableOnDisk(t, oncelog.Options{})
	check(b.AddPartitions(t.Context(), "state", 2))
	b.setIn(1, "kept", "1")
	b.setAll(1000, "0")
	table := openState(t, b.Store)
	for round := 0; round < 100 && !t.Failed(); round++ {
		for n := range 3 {
			b.setAll(1000, fmt.Sprint(round, n))
		}
		must(b.Compact(t.Context(), stateTP, oncelog.CompactOptions{Active: true}))
		var lookups sync.WaitGroup
		for range 2 {
			lookups.Go(func() {
				for range 3000 { // Each has a goroutine, so that new ones begin while others wait for the load.
					lookups.Go(func() { wantEntries(t, table, "kept", "1") })
				}
			})
		}
		lookups.Wait()
	}
}

func TestTable_EachReadsCompressedBatchesOnce(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		const keys = 5000
		plain := b.writer
		b.writer = newProducer(t, b.Store, oncelog.ProducerOptions{Compression: batch.CodecSnappy, BatchBytes: 16 << 10})
		b.setAll(keys, "old")
		b.setAll(keys/2, "new")
		b.writer = plain
		b.set("7", "plain")
		b.set("8", noValue)
		want := map[string]string{}
		for n := range keys {
			want[fmt.Sprint(n)] = []string{"new", "old"}[n/(keys/2)]
		}
		want["7"] = "plain"
		delete(want, "8")
		delete(want, "4999")

		table := openState(t, b.Store)
		before := b.Metrics().Reads
		check(table.Each(t.Context(), nil, func(key, value []byte) error {
			if string(key) == "4998" { // The next record is in the batch that Each has read.
				b.set("4999", noValue)
			}
			if string(value) != want[string(key)] {
				t.Errorf("the key %s has %q, want %q", key, value, want[string(key)])
			}
			delete(want, string(key))
			return nil
		}))
		if reads := b.Metrics().Reads - before; len(want) > 0 || reads > 50 {
			t.Errorf("Each has missed %d rows, in %d reads", len(want), reads)
		}
	})
}

func TestTable_EachLeavesOutExpiredRowsOfItsBatch(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		check(b.ChangeTopic(t.Context(), "state", func(c *oncelog.TopicConfig) error {
			c.Cleanup |= oncelog.CleanupDelete
			return nil
		}))
		b.writer = newProducer(t, b.Store, oncelog.ProducerOptions{Compression: batch.CodecSnappy})
		b.setAll(1000, "1")
		rows := 0
		check(openState(t, b.Store).Each(t.Context(), nil, func(_, _ []byte) error {
			rows++
			_, err := must(b.Find(stateTP)).DeleteRecords(t.Context(), 5)
			return err
		}))
		if rows != 996 {
			t.Errorf("Each shows %d rows, want the first and the 995 that have not expired", rows)
		}
	})
}
