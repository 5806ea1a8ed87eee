package bench

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// TestTransacting: half of the transactions are aborted, the others commit their offsets,
// and a single producer waits for one flush per transaction.
func TestTransacting(t *testing.T) {
	c, err := Config{Workload: Txn, Partitions: 3, RecordsPerBatch: 2, RecordBytes: 100, WithOffsets: true, AbortShare: 0.5,
		Bytes: 1 << 40, Length: time.Millisecond}.Normalize()
	if err != nil {
		t.Fatal(err)
	}
	x := &transacting{engine: newEngine(&c, t.TempDir())}
	if err := x.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := x.close(); err != nil {
			t.Error(err)
		}
	}()
	for n := range int64(10) {
		if size, err := x.once(t.Context(), 0, n); err != nil || size != c.transactionBytes() {
			t.Fatalf("%d bytes, %v", size, err)
		}
	}
	if m := x.engine.store.Transactions().Metrics(); m.Committed != 5 || m.Aborted != 5 {
		t.Errorf("%d committed and %d aborted, want 5 and 5", m.Committed, m.Aborted)
	}
	g, err := x.engine.store.Groups().Describe(t.Context(), groupName(0))
	if err != nil || len(g.Committed) != 1 || g.Committed[0].Offset != 8 || g.Pending != nil {
		t.Errorf("%+v, %v; want offset 8, of the last commit", g, err)
	}
	for _, tp := range x.engine.partitions {
		l, err := owner.Inside(x.engine.store).Log(tp)
		if err != nil {
			t.Fatal(err)
		}
		// 10 × 2 records, and as many markers as transactions.
		if f := l.Frontiers(); f.LogEnd != 30 || f.LastStable != 30 {
			t.Errorf("%s: %+v, want 30", tp, f)
		}
	}
	c.AbortShare = 0
	s := x.side()
	s.done[0] = 10
	if _, err := s.round(t.Context()); err != nil {
		t.Fatal(err)
	}
	if x.flushes < 1 || x.records <= 0 {
		t.Errorf("%v flushes a transaction of one producer, %v records/s; want at least one", x.flushes, x.records)
	}
}

// TestCommitting: each writer commits for its groups in turn, for all partitions.
func TestCommitting(t *testing.T) {
	c, err := Config{Workload: Offsets, Partitions: 4, Groups: 5, Writers: 2, Level: "os"}.Normalize()
	if err != nil {
		t.Fatal(err)
	}
	o := &committing{engine: newEngine(&c, t.TempDir())}
	if err := o.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := o.close(); err != nil {
			t.Error(err)
		}
	}()
	for n := int64(1); n <= 5; n++ {
		for w := range 2 {
			if size, err := o.once(t.Context(), w, n); err != nil || size < 4*30 {
				t.Fatalf("%d bytes, %v", size, err)
			}
		}
	}
	for g := range 5 {
		d, err := o.engine.store.Groups().Describe(t.Context(), groupName(g))
		if err != nil || len(d.Committed) != 4 || d.Committed[3].Offset == 0 {
			t.Errorf("group %d: %+v, %v; want an offset of all 4 partitions", g, d, err)
		}
	}
}

// TestTransacting_Keyed checks that the first transaction uses all partitions, and each later one has one keyed record.
func TestTransacting_Keyed(t *testing.T) {
	c := keyedTransactions
	c.Partitions, c.Level = 4, "os"
	c = c.withDefaults()
	x := &transacting{engine: newEngine(&c, t.TempDir())}
	if err := x.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := x.close(); err != nil {
			t.Error(err)
		}
	}()
	for n := range int64(41) {
		if size, err := x.once(t.Context(), 0, n); err != nil || size != c.batchBytes() {
			t.Fatalf("%d bytes, %v; want one batch", size, err)
		}
	}
	records := map[string]int{}
	err := x.engine.store.ReadTopic(t.Context(), topicName, func(r *oncelog.Record) error {
		records[string(r.Key)]++
		if isFirst := r.Offset == 0; isFirst != (r.Key == nil) {
			t.Errorf("offset %d has the key %q", r.Offset, r.Key)
		}
		return nil
	})
	if err != nil || len(records) != 41 || records[""] != 4 {
		t.Errorf("%#v, %v; want 4 records without a key, and 40 keys", records, err)
	}
}

// BenchmarkKeyed measures the suite's keyed transactions for the published table, with rounds like those of "bench txn".
func BenchmarkKeyed(b *testing.B) {
	for _, level := range []string{"fsync", "os"} {
		b.Run(level, func(b *testing.B) {
			c := keyedTransactions
			c.Level, c.Rounds, c.Bytes = level, b.N, 0
			r, err := Run(b.Context(), workspace(b), c)
			if err != nil {
				b.Fatal(err)
			}
			_, rates := r.Results[0].rates()
			b.ReportMetric(spreadOf(rates).Median, "rate-engine-ops/s")
		})
	}
}
