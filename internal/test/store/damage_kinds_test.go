package store

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// segmentFiles are the extensions of the files of a segment.
var segmentFiles = []string{".log", ".index", ".timeindex", ".txnindex", ".snapshot"}

// TestDamage_Kinds damages partitions that Kafka wrote. Readers must get all undamaged batches,
// and an error for the rest. After the repair every partition must open, and the offsets must
// continue.
func TestDamage_Kinds(t *testing.T) {
	sample.Slow(t)
	remove := func(extensions ...string) func(testing.TB, *vfs.Mem, string) {
		return func(t testing.TB, mem *vfs.Mem, segment string) {
			for _, extension := range extensions {
				if err := mem.Remove(segment + extension); err != nil && !errors.Is(err, fs.ErrNotExist) {
					t.Fatal(err)
				}
			}
		}
	}
	// cut leaves a part of the header of the n-th batch, and nothing after it.
	cut := func(n int) func(testing.TB, *vfs.Mem, string) {
		return func(t testing.TB, mem *vfs.Mem, segment string) {
			b, at := segmentBatches(t, mem, segment)
			writeMem(t, mem, segment+".log", b[:at[n]+20])
		}
	}
	exchange := func(other string) func(testing.TB, *vfs.Mem, string) {
		return func(t testing.TB, mem *vfs.Mem, segment string) {
			other := path.Join(path.Dir(segment), other)
			a, _ := segmentBatches(t, mem, segment)
			b, _ := segmentBatches(t, mem, other)
			writeMem(t, mem, segment+".log", b)
			writeMem(t, mem, other+".log", a)
		}
	}
	// long adds 2^26 to the number of offsets of a batch.
	long := func(t testing.TB, mem *vfs.Mem, segment string) {
		const lastOffsetDelta = 23
		b, at := segmentBatches(t, mem, segment)
		binary.BigEndian.PutUint32(b[at[1]+lastOffsetDelta:], 1<<26)
		writeMem(t, mem, segment+".log", b)
	}
	for name, c := range map[string]struct {
		dir, partition, segment string
		damage                  func(t testing.TB, mem *vfs.Mem, segment string)
	}{
		"the last segment, with markers":          {"4.1.2/txn-tv0", "orders-0", "00000000000000000095", remove(segmentFiles...)},
		"a .log with markers":                     {"4.1.2/txn-tv0", "orders-1", "00000000000000000091", remove(".log")},
		"the only .log":                           {"4.1.2/txn", "hang-1", "00000000000000000000", remove(".log")},
		"the only segment of a state topic":       {"4.1.2/txn", "__consumer_offsets-1", "00000000000000000000", remove(segmentFiles...)},
		"the first segment of a compacted log":    {"4.4/compact", "kv-codec-0", "00000000000000000000", remove(segmentFiles...)},
		"a .log of a compacted log":               {"4.4/compact", "kv-codec-0", "00000000000000000258", remove(".log")},
		"the end of a segment of a compacted log": {"4.4/compact", "kv-codec-0", "00000000000000000258", cut(3)},
		"exchanged segments":                      {"4.1.2/epochs", "ep-0", "00000000000000000000", exchange("00000000000000000068")},
		"exchanged segments of a compacted log":   {"4.4/compact", "kv-codec-0", "00000000000000000000", exchange("00000000000000000463")},
		"exchanged segments of one batch":         {"4.1.2/compact", "kv-0", "00000000000000000428", exchange("00000000000000000454")},
		"a batch that claims more offsets":        {"4.1.2/epochs", "ep-0", "00000000000000000068", long},
	} {
		t.Run(name, func(t *testing.T) {
			d := kafkaStore(t, path.Join("../../../testdata/kafka-"+c.dir, "data"))
			var err error
			if d.tp, err = topic.ParseDir(c.partition); err != nil {
				t.Fatal(err)
			}
			before := memTree(t, d.mem, "d")
			c.damage(t, d.mem, path.Join("d", c.partition, c.segment))
			d.noteHits(before, memTree(t, d.mem, "d"))
			for _, wrong := range d.check(t, false) {
				t.Error(wrong)
			}
		})
	}
}

// kafkaStore returns a copy of a directory that Kafka closed, and what can be read from it.
func kafkaStore(t testing.TB, dir string) *damagedStore {
	t.Helper()
	d := &damagedStore{mem: vfs.NewMem(), hit: map[int64]bool{}}
	loadTree(t, d.mem, "d", dir)
	writeMem(t, d.mem, path.Join("d", checkpoint.CleanShutdownFile), checkpoint.AppendCleanShutdown(nil, checkpoint.CleanShutdown{BrokerEpoch: -1}))
	var err error
	if d.whole, err = readStore(t, d.mem.KillClone(), true); err != nil {
		t.Fatal(err)
	}
	return d
}

func writeMem(t testing.TB, mem *vfs.Mem, name string, b []byte) {
	t.Helper()
	if err := vfs.WriteTemp(mem, name, b); err != nil {
		t.Fatal(err)
	}
}

// segmentBatches returns the content of a .log file, and the positions of its batches.
func segmentBatches(t testing.TB, mem *vfs.Mem, segment string) ([]byte, []int) {
	t.Helper()
	b, err := vfs.ReadFile(mem, segment+".log", 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return b, batchesIn(b)
}

// batchesIn returns the positions of whole batches.
func batchesIn(b []byte) (at []int) {
	for pos := 0; pos < len(b); {
		whole, err := batch.Parse(b[pos:])
		if err != nil {
			break
		}
		at = append(at, pos)
		pos += len(whole)
	}
	return at
}

// noteHits records the batches that are not at their old positions.
func (d *damagedStore) noteHits(before, after map[string]string) {
	for name, b := range before {
		if after[name] == b || !strings.HasSuffix(name, ".log") {
			continue
		}
		at := batchesIn([]byte(b))
		for i, from := range at {
			to := len(b)
			if i+1 < len(at) {
				to = at[i+1]
			}
			if to > len(after[name]) || after[name][from:to] != b[from:to] {
				d.hit[batch.Batch(b[from:]).BaseOffset()] = true
			}
		}
	}
}
