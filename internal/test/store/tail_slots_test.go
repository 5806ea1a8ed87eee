package store

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog"
)

// TestAppend_ManyOSPartitions appends to 24 partitions until each has filled several slots. With few partitions, an
// oncelog.tail of this size would have only 15 slots. No append writes to its segment, and a kill loses no record.
func TestAppend_ManyOSPartitions(t *testing.T) {
	const partitions, rounds, tailBytes = 24, 130, 9 << 20
	value := func(p, round int) string { return fmt.Sprint(p, "/", round, strings.Repeat("x", 4000+100*p)) }
	disk := oncelog.NewMemFS()
	var writes atomic.Int64
	counted := hookedFS{disk, func(string) { writes.Add(1) }}
	s := newStore(t, partitions, oncelog.Options{FS: counted, Durability: oncelog.DurabilityOS, TailBytes: tailBytes, Manual: true})
	for round := range rounds {
		for p := range partitions {
			before := writes.Load()
			mustAppend(t, s, partition(p), value(p, round))
			if writes.Load() != before {
				t.Fatalf("append %d to partition %d went to its segment", round, p)
			}
		}
		s.Work(t.Context())
	}
	if size := must(disk.Stat("data/oncelog.tail")).Size(); size > tailBytes {
		t.Errorf("oncelog.tail has %d bytes, want at most %d", size, tailBytes)
	}

	after := must(oncelog.Open("data", oncelog.Options{FS: disk.KillClone()}))
	defer func() { check(after.Close(t.Context())) }()
	var read [partitions]int
	for r, err := range newReader(t, after, oncelog.ReaderOptions{Topic: "t"}).Records(t.Context()) {
		check(err)
		p := int(r.Index)
		if string(r.Value) != value(p, read[p]) {
			t.Fatalf("record %d of partition %d differs", read[p], p)
		}
		read[p]++
	}
	for p, n := range read {
		if n != rounds {
			t.Errorf("partition %d has %d records after a kill, want %d", p, n, rounds)
		}
	}
}
