package catalog

import (
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// heldBack returns a directory whose rescue file has records of a-0 and b-0. Their directories
// were away when it was opened after a crash, and are back.
func heldBack(t *testing.T) *vfs.Mem {
	t.Helper()
	mem := usedDirectory(t, true)
	rename := func(from, to string) {
		if err := errors.Join(mem.Rename(filepath.Join(dataDir, from), filepath.Join(dataDir, to)), mem.SyncDir(dataDir)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"a-0", "b-0"} {
		rename(name, name+".away")
	}
	mustClose(t, mustOpen(t, on(mem)))
	for _, name := range []string{"a-0", "b-0"} {
		rename(name+".away", name)
	}
	return mem
}

// refusedIn opens a directory and returns which partitions are refused, each because of the
// rescue file and with an event. They can be read; the others have all records and take
// another.
func refusedIn(t *testing.T, mem *vfs.Mem, want map[topic.Partition]int) (refused []topic.Partition) {
	t.Helper()
	var mu sync.Mutex
	reported := map[topic.Partition]bool{}
	o := on(mem)
	o.Events = func(e Event) {
		mu.Lock()
		defer mu.Unlock()
		reported[e.Partition] = reported[e.Partition] || e.Kind == storage.EventPartitionRefused
	}
	c := mustOpen(t, o)
	defer mustClose(t, c)
	for _, p := range c.all() {
		if p.err == nil {
			if got := len(values(t, c, p.Partition)); got != want[p.Partition] {
				t.Errorf("%s serves %d records, want %d", p.Partition, got, want[p.Partition])
			}
			continue
		}
		refused = append(refused, p.Partition)
		if !errors.Is(p.err, log.ErrCorrupt) || !reported[p.Partition] || p.around == nil {
			t.Errorf("%s refuses with %v; reported %v, readable %v", p.Partition, p.err, reported[p.Partition], p.around != nil)
		}
		if err := c.Reopen(t.Context(), p.Partition); !errors.Is(err, log.ErrCorrupt) {
			t.Errorf("%s opens again: %v", p.Partition, err)
		}
	}
	return refused
}

// TestOpen_DamagedRescueFile damages the rescue file all over. Only the partition whose
// records are hit is refused, also at the next opening, until it is repaired.
func TestOpen_DamagedRescueFile(t *testing.T) {
	sample.Slow(t)
	if *direct {
		t.Skip("there is no journal")
	}
	mem := heldBack(t)
	want := map[topic.Partition]int{at("a", 0): 60, at("a", 1): 60, at("b", 0): 120}
	if refused := refusedIn(t, mem.KillClone(), want); len(refused) > 0 {
		t.Fatalf("without damage %v refuse", refused)
	}
	file, err := vfs.ReadFile(mem, filepath.Join(dataDir, wal.RescueFile), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	hit := map[topic.Partition]int{}
	damage := func(what string, pos int, content []byte, most int) {
		t.Helper()
		damaged := mem.KillClone()
		if err := errors.Join(vfs.WriteTemp(damaged, filepath.Join(dataDir, wal.RescueFile), content), damaged.SyncDir(dataDir)); err != nil {
			t.Fatal(err)
		}
		sameVerdict(t, damaged, uint64(pos))
		refused := refusedIn(t, damaged, want)
		if len(refused) > most {
			t.Errorf("%s %d: %v refuse", what, pos, refused)
		}
		for _, tp := range refused {
			hit[tp]++
		}
		if again := refusedIn(t, damaged, want); !slices.Equal(again, refused) {
			t.Errorf("%s %d: %v refuse, and %v when it is opened again", what, pos, refused, again)
		}
		if len(refused) == 0 {
			return
		}
		if r := mustRepair(t, damaged, true); !r.Sound {
			t.Errorf("%s %d: not repaired: %+v", what, pos, r)
		}
		c := mustOpen(t, on(damaged))
		for tp, n := range want {
			if got := len(values(t, c, tp)); got > n || got < n && !slices.Contains(refused, tp) {
				t.Errorf("%s %d: repaired %s has %d records, had %d", what, pos, tp, got, n)
			}
			mustAppend(t, c, tp, "next")
		}
		mustClose(t, c)
	}
	for pos := 0; pos < len(file); pos += 397 {
		content := slices.Clone(file)
		content[pos] ^= 0x21
		damage("byte", pos, content, 1)
	}
	if hit[at("a", 0)] == 0 || hit[at("b", 0)] == 0 || hit[at("a", 1)] > 0 {
		t.Errorf("refused, by partition: %v", hit)
	}
	for size := 0; size < len(file); size += 4096 {
		most := 2
		if size == 0 {
			most = 3 // nothing shows which partitions it had records of
		}
		damage("cut to", size, file[:size], most)
	}
}
