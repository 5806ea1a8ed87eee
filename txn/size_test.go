package txn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// TestTooManyPartitions: a transaction can have as many partitions as fit in a record. It
// can always end, although the record of its decision is longer.
func TestTooManyPartitions(t *testing.T) {
	for most := 400; most < 420; most++ { // the last partition just fits, or just does not fit
		b, list := wide(t, 100)
		c := b.logs[stateLog].Config()
		if c.BatchBytesMax = most; most%2 == 0 { // the segment size is a limit too
			c.BatchBytesMax, c.SegmentBytes = 0, int64(most)
		}
		b.logs[stateLog].SetConfig(c)
		p := b.init("x")
		s := b.c.shard("x")
		s.mu.Lock()
		s.entries["x"].t.Producer.Epoch = epochsUsed // the longest decision
		s.mu.Unlock()
		p.Epoch = epochsUsed
		var err error
		added := 0
		for err == nil {
			if err = b.c.Enlist(ctx, "x", p, list[added:added+1]); err == nil {
				added++
			}
		}
		b.want(err, ErrTooManyPartitions, "one too many")
		if ClassOf(err) != ClassAbortable || added < 20 {
			t.Errorf("class %s after %d", ClassOf(err), added)
		}
		next := b.mustEnd("x", p, false)
		b.want(b.c.Enlist(ctx, "x", next, list[:1]), nil, "another transaction")
	}
}

// TestPartitionsAtOnce adds very many partitions at once, in any order and with
// duplicates.
func TestPartitionsAtOnce(t *testing.T) {
	const n = 200_000
	list := make([]topic.Partition, n, 2*n)
	for i, j := range rand.Perm(n) {
		list[i] = part("t", int32(j))
	}
	start := time.Now()
	got := (&Transaction{Partitions: []topic.Partition{part("s", 0), part("t", 5)}}).union(nil, append(list, list[:n/2]...))
	if d := time.Since(start); d > 5*time.Second { // inserting them one by one takes more than ten
		t.Errorf("it took %v", d)
	}
	if len(got) != n+1 || !slices.IsSortedFunc(got, topic.Partition.Compare) || got[0] != part("s", 0) || got[n] != part("t", n-1) {
		t.Errorf("%d partitions, from %v to %v", len(got), got[0], got[len(got)-1])
	}
}

// TestForgetLongIDs: the tombstones of long ids fit in the batches of the log.
func TestForgetLongIDs(t *testing.T) {
	b := newBed(t, Options{})
	const n = 100
	for i := range n {
		b.init(fmt.Sprint(strings.Repeat("x", idBytesMax-3), i))
	}
	b.sleep(8 * 24 * time.Hour)
	if got := len(b.c.List(Filter{})); got != 0 {
		t.Errorf("%d of %d are left", got, n)
	}
	if m := b.c.Metrics(); m.Expired != n {
		t.Errorf("metrics %+v", m)
	}
}

// TestForgetLater: an id is removed only after its tombstone is logged.
func TestForgetLater(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	c := b.logs[stateLog].Config()
	small := c
	small.BatchBytesMax = 10
	b.logs[stateLog].SetConfig(small)
	b.sleep(8 * 24 * time.Hour)
	if b.current("x") != p {
		t.Errorf("it became %+v", b.current("x"))
	}
	b.logs[stateLog].SetConfig(c)
	b.sleep(2 * time.Hour)
	if got := b.c.List(Filter{}); len(got) != 0 {
		t.Errorf("known are %+v", got)
	}
}

// TestPartitionsAreCopied: the partitions in a Description are a copy, which the next
// transaction does not change.
func TestPartitionsAreCopied(t *testing.T) {
	b := newBed(t, Options{})
	p := b.init("x")
	list := []topic.Partition{part("t", 1)}
	if err := b.c.Enlist(ctx, "x", p, list); err != nil {
		t.Fatal(err)
	}
	list[0] = part("t", 3)
	d, err := b.c.Describe(ctx, "x")
	if err != nil || d.Partitions[0] != part("t", 1) {
		t.Fatalf("%+v, %v", d, err)
	}
	p = b.mustEnd("x", p, true)
	if err := b.c.Enlist(ctx, "x", p, list); err != nil {
		t.Fatal(err)
	}
	if d.Partitions[0] != part("t", 1) {
		t.Errorf("what was described became %v", d.Partitions)
	}
}

// TestIDThatWasNotLogged: an id that could not be logged stays unknown and uses no
// memory.
func TestIDThatWasNotLogged(t *testing.T) {
	b := newBed(t, Options{})
	c := b.logs[stateLog].Config()
	c.BatchBytesMax = 10
	b.logs[stateLog].SetConfig(c)
	_, err := b.c.InitProducerID(ctx, "x", InitOptions{})
	b.want(err, ErrUnavailable, "init")
	if m := b.c.Metrics(); m.IDs != 0 {
		t.Errorf("metrics %+v", m)
	}
}
