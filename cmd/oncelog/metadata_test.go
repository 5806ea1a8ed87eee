package main

import (
	"encoding/binary"
	"encoding/hex"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

// partitionRecordRest follows index and topic id in the PartitionRecord of a partition on
// broker 1, as the classes of Kafka 4.4.0 write it.
const partitionRecordRest = "02000000010200000001010100000001ffffffffffffffff020000000000000001000000000000000200"

// unproven are scenarios with too few ids to determine how many partitions the state topics
// have. The metadata of the cluster has these numbers.
var unproven = []string{"groups", "unclean/recovered"}

// metadataOf returns the arguments with the metadata of a scenario's cluster, if it is needed:
// a directory with the topics of data, as in metadata.log.dir.
func metadataOf(t testing.TB, scenario, data string) []string {
	t.Helper()
	if !slices.Contains(unproven, scenario) {
		return nil
	}
	c, err := offline.ListContents(vfs.Machine(), data)
	if err != nil {
		t.Fatal(err)
	}
	rest, err := hex.DecodeString(partitionRecordRest)
	if err != nil {
		t.Fatal(err)
	}
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	known := map[string]bool{}
	for _, tp := range c.Partitions {
		id := make([]byte, 16)
		copy(id, tp.Topic[max(len(tp.Topic)-len(id), 0):])
		if !known[tp.Topic] {
			known[tp.Topic] = true
			topic := append([]byte{1, 2, 0, byte(len(tp.Topic) + 1)}, tp.Topic...)
			w.Add(0, nil, append(append(topic, id...), 0))
		}
		record := binary.BigEndian.AppendUint32([]byte{1, 3, 1}, uint32(tp.Index))
		w.Add(0, nil, append(append(record, id...), rest...))
	}
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, kraft.Dir), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, kraft.Dir, "00000000000000000000.log"), b, 0o644); err != nil {
		t.Fatal(err)
	}
	return []string{dir}
}
