package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// copyWriters are the transactional writers of TestStore_SnapshotWhileWriting.
const copyWriters = 3

// copyPartitions are the partitions that they write to, at both levels.
var copyPartitions = []oncelog.TopicPartition{{Topic: "fsync", Index: 0}, {Topic: "fsync", Index: 1}, {Topic: "os", Index: 0}}

// TestStore_SnapshotWhileWriting makes copies while writers append. In each copy a transaction
// must be in all of its partitions or in none. Records that were appended one after the other,
// over all partitions, must have no gap.
func TestStore_SnapshotWhileWriting(t *testing.T) {
	sample.Slow(t)
	for _, direct := range []bool{false, true} {
		t.Run(fmt.Sprint("direct=", direct), func(t *testing.T) {
			fs := oncelog.NewMemFS()
			s, err := oncelog.Open("data", oncelog.Options{FS: fs, Direct: direct})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close(context.Background())
			for name, c := range map[string]oncelog.TopicConfig{
				"fsync": {Partitions: 2, SegmentBytes: 20_000}, "os": {Durability: oncelog.DurabilityOS, SegmentBytes: 20_000},
			} {
				if err := errors.Join(s.CreateTopic(t.Context(), name, c), s.CreateTopic(t.Context(), "chain-"+name, c)); err != nil {
					t.Fatal(err)
				}
			}
			ctx, stop := context.WithCancel(t.Context())
			var writers sync.WaitGroup
			for w := range copyWriters {
				writers.Go(func() { writeTransactions(ctx, t, s, w) })
			}
			writers.Go(func() { writeChain(ctx, t, s, chainPartitions) })
			most := 0
			for i := 0; i < 100 && (i < 5 || most < 100); i++ {
				dir := fmt.Sprint("copy", i)
				if err := s.Snapshot(t.Context(), dir); err != nil {
					t.Error(err)
					break
				}
				most = max(most, checkStoreCopy(t, fs, dir))
			}
			stop()
			writers.Wait()
			if most < 100 {
				t.Errorf("the copies hold %d records at most", most)
			}
		})
	}
}

// writeTransactions writes increasing numbers, each to every partition in one transaction.
func writeTransactions(ctx context.Context, t *testing.T, s *oncelog.Store, writer int) {
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: fmt.Sprint("writer", writer)})
	if err != nil {
		t.Error(err)
		return
	}
	defer p.Close(context.WithoutCancel(ctx))
	for n := 0; err == nil; n++ {
		err = p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			for _, tp := range copyPartitions {
				if _, err := tx.SendTo(ctx, tp, oncelog.Message{Key: strconv.AppendInt(nil, int64(writer), 10), Value: strconv.AppendInt(nil, int64(n), 10)}); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if ctx.Err() == nil {
		t.Error(err)
	}
}

// chainPartitions alternate between the levels.
var chainPartitions = []oncelog.TopicPartition{{Topic: "chain-fsync", Index: 0}, {Topic: "chain-os", Index: 0}, {Topic: "chain-fsync", Index: 1}}

// writeChain writes 0, 1, 2 … to one partition after the other, each after the previous one is
// acknowledged.
func writeChain(ctx context.Context, t *testing.T, s *oncelog.Store, partitions []oncelog.TopicPartition) {
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{Linger: -1})
	for n := 0; err == nil && ctx.Err() == nil; n++ {
		var a oncelog.Ack
		if a, err = p.SendTo(ctx, partitions[n%len(partitions)], oncelog.Message{Value: strconv.AppendInt(nil, int64(n), 10)}); err == nil {
			_, err = a.Wait(ctx)
		}
	}
	if ctx.Err() == nil {
		t.Error(err)
	}
}

// checkStoreCopy opens a copy and returns how many records it has.
func checkStoreCopy(t *testing.T, fs oncelog.FS, dir string) int {
	s, err := oncelog.Open(dir, oncelog.Options{FS: fs})
	if err != nil {
		t.Error(err)
		return 0
	}
	defer s.Close(context.Background())
	for w := range copyWriters { // its ongoing transaction ends, so that the records after it are visible
		p, err := s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: fmt.Sprint("writer", w)})
		if err == nil {
			err = p.Close(t.Context())
		}
		if err != nil {
			t.Errorf("%s: %v", dir, err)
		}
	}
	committed := map[string][]int{} // by partition and writer
	for _, tp := range copyPartitions {
		for _, r := range committedIn(t, s, tp) {
			key := fmt.Sprint(tp, " ", string(r.Key))
			committed[key] = append(committed[key], numberOf(t, r.Value))
		}
	}
	for w := range copyWriters {
		first := committed[fmt.Sprint(copyPartitions[0], " ", w)]
		for i, n := range first {
			if i != n {
				t.Errorf("%s: writer %d committed %v", dir, w, first)
				break
			}
		}
		for _, tp := range copyPartitions[1:] {
			if other := committed[fmt.Sprint(tp, " ", w)]; !slices.Equal(first, other) {
				t.Errorf("%s: %d transactions of writer %d are in %s, and %d in %s", dir, len(first), w, copyPartitions[0], len(other), tp)
			}
		}
	}
	return checkChain(t, s, dir, chainPartitions)
}

// checkChain checks that there is no gap in the records of writeChain, and returns their
// number.
func checkChain(t *testing.T, s *oncelog.Store, dir string, partitions []oncelog.TopicPartition) int {
	var chain []int
	for _, tp := range partitions {
		for _, r := range committedIn(t, s, tp) {
			chain = append(chain, numberOf(t, r.Value))
		}
	}
	slices.Sort(chain)
	for i, n := range chain {
		if i != n {
			t.Errorf("%s has record %d, and not %d, which was acknowledged before", dir, n, i)
			break
		}
	}
	return len(chain)
}

func committedIn(t *testing.T, s *oncelog.Store, tp oncelog.TopicPartition) (all []oncelog.Record) {
	r, err := s.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{tp}, Isolation: oncelog.ReadCommitted})
	if err != nil {
		t.Error(err)
		return nil
	}
	defer r.Close()
	for record, err := range r.Records(t.Context()) {
		if err != nil {
			t.Error(err)
			return all
		}
		all = append(all, oncelog.Record{Key: slices.Clone(record.Key), Value: slices.Clone(record.Value)})
	}
	return all
}

func numberOf(t *testing.T, b []byte) int {
	n, err := strconv.Atoi(string(b))
	if err != nil {
		t.Error(err)
	}
	return n
}

// TestStore_SnapshotReadOnly copies a directory to which another process writes. At
// DurabilityFsync the copy must be a prefix of what was published, over all partitions.
func TestStore_SnapshotReadOnly(t *testing.T) {
	fs := oncelog.NewMemFS()
	s, err := oncelog.Open("data", oncelog.Options{FS: fs, JournalBytes: 64 << 10, CheckpointInterval: 10 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	if err := s.CreateTopic(t.Context(), "chain", oncelog.TopicConfig{Partitions: 5, SegmentBytes: 20_000}); err != nil {
		t.Fatal(err)
	}
	partitions := make([]oncelog.TopicPartition, 5)
	for i := range partitions {
		partitions[i] = oncelog.TopicPartition{Topic: "chain", Index: int32(i)}
	}
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() { writeChain(ctx, t, s, partitions) })
	for i, most := 0, 0; i < 100 && (i < 20 || most < 1000); i++ {
		seen, err := oncelog.Open("data", oncelog.Options{FS: fs, ReadOnly: true})
		if err != nil {
			t.Error(err)
			break
		}
		dir := fmt.Sprint("copy", i)
		if err := errors.Join(seen.Snapshot(t.Context(), dir), seen.Close(t.Context())); err != nil {
			t.Error(err)
			break
		}
		copied, err := oncelog.Open(dir, oncelog.Options{FS: fs})
		if err != nil {
			t.Error(err)
			break
		}
		most = max(most, checkChain(t, copied, dir, partitions))
		copied.Close(t.Context())
	}
	stop()
	writer.Wait()
}
