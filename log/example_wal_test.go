package log_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// raftLog stores each Raft entry as a record. Its offset is the index, and its key is the term.
type raftLog struct{ *log.Log }

// store writes entries from an index on, in place of those that the log has from there.
func (l raftLog) store(ctx context.Context, index int64, term uint64, entries ...string) error {
	if index < l.Frontiers().LogEnd {
		if err := l.Rewind(ctx, index); err != nil {
			return err
		}
	}
	key := binary.BigEndian.AppendUint64(nil, term)
	records := make([]batch.DraftRecord, len(entries))
	for i, entry := range entries {
		records[i] = batch.DraftRecord{Timestamp: time.Now().UnixMilli(), Key: key, Value: []byte(entry)}
	}
	_, err := l.AppendRecords(ctx, records, log.AppendOptions{Expect: log.ExpectOffset(index)})
	return err
}

// print prints all entries.
func (l raftLog) print() {
	bounds := l.Frontiers()
	for index := bounds.LogStart; index < bounds.HighWatermark; index++ {
		record := must(l.ReadRecord(index, nil))
		fmt.Printf("index %d, term %d: %s\n", index, binary.BigEndian.Uint64(record.Key), record.Value)
	}
}

// A write-ahead log for Raft is cut at both ends, and begins again after a snapshot.
func Example_writeAheadLog() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "raft"))
	defer os.RemoveAll(dir)
	// Only whole segments are freed, so choose a size of which the log's disk space holds eight or more.
	config := log.Config{SegmentBytes: 16 << 20}
	wal := raftLog{must(log.Open(dir, log.Options{Config: config}))}
	defer wal.Close(ctx)

	check(wal.Reset(ctx, 1)) // Raft's first index is 1.
	check(wal.store(ctx, 1, 1, "apples", "pears", "never committed"))
	check(wal.store(ctx, 3, 2, "plums")) // A new leader replaces the last entry.
	must(wal.DeleteRecords(ctx, 2))      // The node's own snapshot covers the first one.
	wal.print()

	check(wal.Reset(ctx, 101)) // The leader's snapshot covers everything up to index 100.
	check(wal.store(ctx, 101, 7, "cherries"))
	wal.print()
	// Output:
	// index 2, term 1: pears
	// index 3, term 2: plums
	// index 101, term 7: cherries
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
