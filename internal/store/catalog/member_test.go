package catalog

import (
	"bytes"
	"context"
	"encoding/hex"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// Kafka 4.1.2 wrote this metadata log, of a cluster that never had a group.
func TestClusterPartitions(t *testing.T) {
	got := ClusterPartitions(vfs.Machine(), "../../../testdata/kafka-4.1.2/plain/meta")
	if got["plain-big"] != 1 || got[topic.ConsumerOffsets] != 0 || got[topic.TransactionState] != 0 {
		t.Errorf("got %v", got)
	}
	if got := ClusterPartitions(vfs.Machine(), "../../../testdata/kafka-4.1.2/plain/data"); got != nil {
		t.Errorf("without a metadata log: got %v", got)
	}
}

// Records of a metadata log as the classes of Kafka 4.4.0 write them: __consumer_offsets,
// topic t, partitions 0 and 4 of the first, partition 8 of the second.
var clusterRecords = []string{
	"010200135f5f636f6e73756d65725f6f666673657473000102030405060708090a0b0c0d0e0f00",
	"01020002740000000000000001000000000000000200",
	"01030100000000000102030405060708090a0b0c0d0e0f02000000010200000001010100000001ffffffffffffffff020000000000000001000000000000000200",
	"01030100000004000102030405060708090a0b0c0d0e0f02000000010200000001010100000001ffffffffffffffff020000000000000001000000000000000200",
	"010301000000080000000000000001000000000000000202000000010200000001010100000001ffffffffffffffff020000000000000001000000000000000200",
}

func TestClusterPartitions_Records(t *testing.T) {
	whole, behind := clusterBatch(t, clusterRecords), clusterBatch(t, clusterRecords[3:])
	flipped, long := append(bytes.Clone(whole), behind...), append(bytes.Clone(whole), behind...)
	flipped[100] ^= 1
	long[8] ^= 1 // in its length: the record would end after the file
	behind.Stamp(100, 1)
	for _, c := range []struct {
		name  string
		files map[string]batch.Batch
		want  int32 // partitions of __consumer_offsets; -1: not known
	}{
		{"whole log", map[string]batch.Batch{"00000000000000000000.log": whole}, 5},
		{"torn end", map[string]batch.Batch{"00000000000000000000.log": append(bytes.Clone(whole), whole[:70]...)}, 5},
		{"snapshot", map[string]batch.Batch{"00000000000000000100-0000000001.checkpoint": whole, "00000000000000000090.log": clusterBatch(t, clusterRecords[1:2])}, 5},
		{"later than the snapshot", map[string]batch.Batch{"00000000000000000100-0000000001.checkpoint": clusterBatch(t, clusterRecords[:3]), "00000000000000000090.log": behind}, 5},
		{"flipped bit", map[string]batch.Batch{"00000000000000000000.log": flipped}, -1},
		{"flipped length", map[string]batch.Batch{"00000000000000000000.log": long}, -1},
		{"snapshot lost", map[string]batch.Batch{"00000000000000000090.log": clusterBatch(t, clusterRecords[1:2])}, -1},
		{"damaged", map[string]batch.Batch{"00000000000000000000.log": whole[:70], "00000000000000000090.log": whole}, -1},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := newMem(t)
			dir := filepath.Join(dataDir, "__cluster_metadata-0")
			if err := mem.Mkdir(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			for name, b := range c.files {
				if err := vfs.WriteTemp(mem, filepath.Join(dir, name), b); err != nil {
					t.Fatal(err)
				}
			}
			cluster := ClusterPartitions(mem, dataDir)
			got, known := cluster[topic.ConsumerOffsets], cluster != nil
			if known != (c.want >= 0) || known && got != c.want {
				t.Errorf("got %d, %v, want %d", got, known, c.want)
			}
		})
	}
}

func clusterBatch(t *testing.T, records []string) batch.Batch {
	t.Helper()
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for _, r := range records {
		value, err := hex.DecodeString(r)
		if err != nil {
			t.Fatal(err)
		}
		w.Add(1_700_000_000_000, nil, value)
	}
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The cluster's metadata shows which missing topics exist in other directories, unless it is
// the metadata of another cluster.
func TestElsewhere(t *testing.T) {
	for _, c := range []struct {
		name, named string // in the recovery points
		want        bool   // for a topic that the metadata does not have
	}{
		{"of this cluster", "__consumer_offsets 4 0", false},
		{"without a partition that lay here", "__consumer_offsets 5 0", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := newMem(t)
			if err := mem.Mkdir("meta", 0o755); err != nil {
				t.Fatal(err)
			}
			if err := mem.Mkdir("meta/__cluster_metadata-0", 0o755); err != nil {
				t.Fatal(err)
			}
			if err := vfs.WriteTemp(mem, "meta/__cluster_metadata-0/00000000000000000000.log", clusterBatch(t, clusterRecords)); err != nil {
				t.Fatal(err)
			}
			put(t, mem, "meta.properties", "version=1\nnode.id=1\n")
			put(t, mem, "recovery-point-offset-checkpoint", "0\n1\n"+c.named+"\n")
			o := on(mem)
			o.MetadataDir = "meta"
			cat := mustOpen(t, o)
			defer mustClose(t, cat)
			if !cat.Elsewhere("t") || cat.Elsewhere("gone") != c.want {
				t.Errorf("t %v, gone %v, want true, %v", cat.Elsewhere("t"), cat.Elsewhere("gone"), c.want)
			}
		})
	}
}

// TestOpen_ReplicasElsewhere checks that an event reports partitions that other brokers have
// too, if the store is opened for writing.
func TestOpen_ReplicasElsewhere(t *testing.T) {
	mem := newMem(t)
	filled(t, mem)
	id := strings.Repeat("i", 16)
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(0, nil, []byte("\x01\x02\x00\x02a"+id+"\x00"))                                            // topic a
	w.Add(0, nil, []byte("\x01\x03\x00\x00\x00\x00\x01"+id+"\x03\x00\x00\x00\x01\x00\x00\x00\x02")) // a-1 on brokers 1 and 2
	w.Add(0, nil, []byte("\x01\x03\x00\x00\x00\x00\x63"+id+"\x03\x00\x00\x00\x01\x00\x00\x00\x02")) // a-99, which is not in this directory
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(dataDir, kraft.Dir)
	if err := mem.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := vfs.Replace(mem, filepath.Join(dir, "00000000000000000000.log"), b); err != nil {
		t.Fatal(err)
	}
	for _, readOnly := range []bool{true, false} {
		var reported events
		o := on(mem)
		o.ReadOnly, o.Events = readOnly, reported.add
		mustClose(t, mustOpen(t, o))
		got := reported.of(storage.EventReplicated)
		if readOnly && len(got) != 0 {
			t.Errorf("a read-only store reported %+v", got)
		}
		if !readOnly && (len(got) != 1 || got[0].Count != 1 || !strings.Contains(got[0].Err.Error(), "a-1 has 2")) {
			t.Errorf("reported %+v", got)
		}
	}
}

// TestAppendReplica_ManyBatchesInSlot appends runs of many small batches with os durability. Each
// batch takes a descriptor of its own in the slot.
func TestAppendReplica_ManyBatchesInSlot(t *testing.T) {
	o := on(newMem(t))
	o.SegmentBytes = 1 << 20
	c := mustOpen(t, o)
	mustCreate(t, c, "t", TopicConfig{Partitions: 1, Durability: log.DurabilityOS})
	l, err := c.Partition(at("t", 0))
	if err != nil {
		t.Fatal(err)
	}
	var all []byte
	for offset := int64(0); offset < 10_000; {
		var raw []byte
		for range 1 + offset%41 {
			b := record("v")
			b.Stamp(offset, 0)
			raw, offset = append(raw, b...), offset+1
		}
		if _, err := l.AppendReplica(context.Background(), raw, log.ReplicaOptions{}); err != nil {
			t.Fatalf("%d bytes before offset %d: %v", len(raw), offset, err)
		}
		all = append(all, raw...)
	}
	var stored []byte
	for next := int64(0); next < l.Frontiers().LogEnd; {
		f, err := l.Read(next, log.ReadOptions{})
		if err != nil {
			t.Fatal(err)
		}
		stored, next = append(stored, f.Bytes()...), f.NextOffset()
		f.Close()
	}
	if !bytes.Equal(stored, all) {
		t.Errorf("%d bytes are stored, others than the %d of %d batches", len(stored), len(all), len(all)/batch.HeaderSize)
	}
}
