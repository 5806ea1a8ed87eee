package catalog

import (
	"bytes"
	"encoding/hex"
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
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
