package store

import (
	"context"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"

	"github.com/oncelog/oncelog"
)

// All keys change twice during the call, and each time the cleaner removes the records that were still to come.
func TestReadTopic_DuringCompaction(t *testing.T) {
	const keys = 40
	ctx := t.Context()
	s := newStore(t, 1, oncelog.Options{Direct: true, Compaction: oncelog.CompactionOptions{MapBytes: 1 << 20}})
	check(s.CreateTopic(ctx, "table", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 128 << 10}))
	p := newProducer(t, s, oncelog.ProducerOptions{})
	versions := byte(0)
	change := func() {
		value := make([]byte, 50<<10)
		value[0] = versions
		versions++
		for key := range keys {
			must(p.Send(ctx, "table", oncelog.Message{Key: []byte(strconv.Itoa(key)), Value: value}))
		}
		check(p.Flush(ctx))
		must(s.Compact(ctx, oncelog.TopicPartition{Topic: "table"}, oncelog.CompactOptions{Active: true}))
	}
	change()
	table := map[string]bool{}
	check(s.ReadTopic(ctx, "table", func(r *oncelog.Record) error {
		if versions < 3 && r.Value[0] == versions-1 {
			change()
		}
		table[string(r.Key)] = true
		return nil
	}))
	if len(table) != keys || versions != 3 {
		t.Errorf("the table has %d of %d keys, after %d versions", len(table), keys, versions)
	}
}

// changingTable is the compacted topic "t" with a model of its keys. Each value is the number of its change.
type changingTable struct {
	*oncelog.Store
	t        *testing.T
	producer *oncelog.Producer
	model    map[string]int
	changes  int
}

func newChangingTable(t *testing.T, o oncelog.Options) *changingTable {
	o.Direct = true
	o.Compaction = oncelog.CompactionOptions{Disabled: true, MapBytes: 1 << 20}
	s := must(oncelog.Open("data", o))
	t.Cleanup(func() { s.Close(context.Background()) })
	check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: 2, Cleanup: oncelog.CleanupCompact}))
	return &changingTable{Store: s, t: t, producer: newProducer(t, s, oncelog.ProducerOptions{}), model: map[string]int{}}
}

// change writes a record that is large enough for a reader to fetch only a few at once.
func (c *changingTable) change(key int) {
	c.changes++
	c.model[strconv.Itoa(key)] = c.changes
	value := make([]byte, 20<<10)
	binary.BigEndian.PutUint32(value, uint32(c.changes))
	must(c.producer.SendAndWait(c.t.Context(), "t", oncelog.Message{Key: []byte(strconv.Itoa(key)), Value: value}))
}

func (c *changingTable) clean() {
	for i := range 2 {
		must(c.Compact(c.t.Context(), partition(i), oncelog.CompactOptions{Active: true}))
	}
}

// read calls ReadTopic of a store, and meanwhile after each record. It fails unless the result has a value for each key
// that is at least as new as the call.
func (c *changingTable) read(s *oncelog.Store, meanwhile func()) (table map[string]int) {
	before := maps.Clone(c.model)
	table = map[string]int{}
	check(s.ReadTopic(c.t.Context(), "t", func(r *oncelog.Record) error {
		change := int(binary.BigEndian.Uint32(r.Value))
		if change <= table[string(r.Key)] {
			c.t.Errorf("change %d of key %s comes after change %d", change, r.Key, table[string(r.Key)])
		}
		table[string(r.Key)] = change
		meanwhile()
		return nil
	}))
	for key, change := range before {
		if table[key] < change {
			c.t.Errorf("the table has change %d of key %s, which had change %d before the call", table[key], key, change)
		}
	}
	return table
}

// Old and new keys are written faster than the function takes them, and the cleaner overtakes every pass.
func TestReadTopic_SlowerThanChanges(t *testing.T) {
	const keys = 30
	for seed := range uint64(6) {
		o := oncelog.Options{FS: oncelog.NewMemFS()}
		c := newChangingTable(t, o)
		for i := range 2 * keys {
			c.change(i % keys)
		}
		s := c.Store
		if seed%3 == 0 {
			s = must(oncelog.Open("data", oncelog.Options{FS: o.FS, ReadOnly: true}))
			t.Cleanup(func() { s.Close(context.Background()) })
		}
		random, calls := rand.New(rand.NewPCG(seed, 0)), 0
		c.read(s, func() {
			calls++
			if calls > 10*keys {
				t.Fatalf("seed %d: ReadTopic has not ended after %d calls", seed, calls)
			}
			c.change(random.IntN(keys))
			c.change(random.IntN(keys))
			c.change(keys + calls)
			if calls%8 == 0 {
				c.clean()
			}
		})
	}
}

// The gaps of an earlier cleaning are no reason to read on.
func TestReadTopic_EndsAtItsEnd(t *testing.T) {
	const keys = 20
	c := newChangingTable(t, oncelog.Options{FS: oncelog.NewMemFS()})
	for i := range 2 * keys {
		c.change(i % keys)
	}
	c.clean()
	calls := 0
	table := c.read(c.Store, func() {
		calls++
		if calls == keys {
			c.change(keys)
		}
	})
	if len(table) != keys {
		t.Errorf("the table has %d keys, want the %d from before the call", len(table), keys)
	}
}

// A function that does not return delays no cleaning. The table is then that of one moment.
func TestReadTopic_DoesNotHoldCleaner(t *testing.T) {
	const keys = 20
	c := newChangingTable(t, oncelog.Options{FS: oncelog.NewMemFS()})
	for key := range keys {
		c.change(key)
	}
	table := c.read(c.Store, sync.OnceFunc(func() {
		for i := range 2 * keys {
			c.change(i % keys)
		}
		c.clean()
		if left := must(newReader(t, c.Store, oncelog.ReaderOptions{Topic: "t"}).Lag()); left != keys {
			t.Errorf("the cleaner has left %d records for %d keys", left, keys)
		}
		for key := range keys {
			c.change(key)
		}
	}))
	if !maps.Equal(table, c.model) {
		t.Errorf("the table is %v, want %v", table, c.model)
	}
}

// Markers, aborted records and deleted ones are no reason to read on.
func TestReadTopic_EndsDespiteAppends(t *testing.T) {
	ctx := t.Context()
	s := newStore(t, 1, oncelog.Options{Direct: true})
	large := string(make([]byte, 900<<10))
	for range 3 {
		mustAppend(t, s, partition(0), large)
	}
	check(leaveOngoing(t, s, "a", "t", "aborted").Abort(ctx))
	check(leaveOngoing(t, s, "a", "t", "committed").Commit(ctx))
	check(s.ReadTopic(ctx, "t", func(r *oncelog.Record) error {
		switch string(r.Value) {
		case large:
			must(must(s.Find(partition(0))).DeleteRecords(ctx, 3))
		case "committed":
			mustAppend(t, s, partition(0), "later")
		default:
			t.Errorf("the call has read on to %q", r.Value)
		}
		return nil
	}))
}
