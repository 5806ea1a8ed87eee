package log_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// raftEntry is an entry of a Raft log.
type raftEntry struct {
	index int64
	term  uint64
	data  string
}

// raftLog stores each Raft entry as a record. Its offset is the index, and its key is the term. Only one goroutine
// may change it at a time.
type raftLog struct{ *log.Log }

// openRaftLog opens or creates a log. The index and the term are those of the last entry in the node's newest
// snapshot, or 0 if it has no snapshot.
func openRaftLog(ctx context.Context, dir string, index int64, term uint64) (raftLog, error) {
	// Only whole segments are freed, so choose a size of which the log's disk space holds eight or more.
	// BatchBytesMax limits an entry. It must fit into a segment, and be the same on all nodes.
	config := log.Config{SegmentBytes: 16 << 20, BatchBytesMax: 1 << 20}
	opened, err := log.Open(dir, log.Options{Config: config})
	if err != nil {
		return raftLog{}, err
	}
	l := raftLog{opened}
	// This makes a new log begin at index 1, and completes a call that a crash has interrupted.
	if err := l.followSnapshot(ctx, index, term); err != nil {
		_, closeErr := l.Close(ctx)
		return raftLog{}, errors.Join(err, closeErr)
	}
	return l, nil
}

// has reports whether the node has an entry. Those before the log start are committed, and are in its snapshot.
func (l raftLog) has(index int64, term uint64) (bool, error) {
	bounds := l.Frontiers()
	if index < bounds.LogStart {
		return true, nil
	}
	if index >= bounds.LogEnd {
		return false, nil
	}
	record, err := l.ReadRecord(index, nil)
	if err != nil {
		return false, err
	}
	return binary.BigEndian.Uint64(record.Key) == term, nil
}

// followSnapshot removes the entries that a snapshot covers, and all others if they contradict it. The snapshot must
// be on the disk before the call.
func (l raftLog) followSnapshot(ctx context.Context, index int64, term uint64) error {
	matches, err := l.has(index, term)
	if err != nil {
		return err
	}
	if !matches {
		return l.Reset(ctx, index+1)
	}
	_, err = l.DeleteRecords(ctx, index+1)
	return err
}

// store writes consecutive entries, after Raft has checked the entry before them. It cuts the log only at an entry
// with another term, because a late or repeated request must not remove what the node has acknowledged since.
// After an error the log may have the first entries, and the call can be repeated.
func (l raftLog) store(ctx context.Context, entries ...raftEntry) error {
	for i, e := range entries {
		matches, err := l.has(e.index, e.term)
		if err != nil {
			return err
		}
		if matches {
			continue
		}
		if e.index < l.Frontiers().LogEnd {
			if err := l.Rewind(ctx, e.index); err != nil {
				return err
			}
		}
		return l.append(ctx, entries[i:])
	}
	return nil
}

// append writes entries at the end of the log. A follower that is behind can get more at once than a segment holds.
func (l raftLog) append(ctx context.Context, entries []raftEntry) error {
	records := make([]batch.DraftRecord, len(entries))
	for i, e := range entries {
		key := binary.BigEndian.AppendUint64(nil, e.term)
		records[i] = batch.DraftRecord{Timestamp: time.Now().UnixMilli(), Key: key, Value: []byte(e.data)}
	}
	_, err := l.AppendRecords(ctx, records, log.AppendOptions{Expect: log.ExpectOffset(entries[0].index)})
	if !errors.Is(err, log.ErrBatchTooLarge) || len(entries) == 1 {
		return err
	}
	half := len(entries) / 2
	if err := l.append(ctx, entries[:half]); err != nil {
		return err
	}
	return l.append(ctx, entries[half:])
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

	wal := must(openRaftLog(ctx, dir, 0, 0))
	check(wal.store(ctx, raftEntry{1, 1, "apples"}, raftEntry{2, 1, "pears"}, raftEntry{3, 1, "never committed"}))
	check(wal.store(ctx, raftEntry{3, 2, "plums"})) // A new leader replaces the last entry.
	check(wal.store(ctx, raftEntry{2, 1, "pears"})) // A late request changes nothing.
	must(wal.Close(ctx))

	wal = must(openRaftLog(ctx, dir, 0, 0)) // A restart keeps the entries.
	check(wal.followSnapshot(ctx, 1, 1))    // The node's own snapshot covers the first one.
	wal.print()

	check(wal.followSnapshot(ctx, 100, 7)) // The leader's snapshot covers everything up to index 100.
	check(wal.store(ctx, raftEntry{101, 7, "cherries"}))
	wal.print()
	must(wal.Close(ctx))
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
