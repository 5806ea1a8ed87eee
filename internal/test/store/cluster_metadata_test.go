package store

import (
	"encoding/binary"
	"encoding/hex"
	"maps"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// partitionRecordRest follows index and topic id in the PartitionRecord of a partition on
// broker 1, as the classes of Kafka 4.4.0 write it.
const partitionRecordRest = "02000000010200000001010100000001ffffffffffffffff020000000000000001000000000000000200"

// writeClusterMetadata writes the metadata log of a cluster with the topics in dir, and with
// the given numbers of partitions.
func writeClusterMetadata(t *testing.T, fsys oncelog.FS, dir string, partitions map[string]int32) {
	t.Helper()
	counts := map[string]int32{}
	entries, err := fsys.ReadDir(dir)
	succeed(t, err)
	for _, e := range entries {
		if at := strings.LastIndexByte(e.Name(), '-'); at > 0 && e.IsDir() && !strings.HasPrefix(e.Name(), "__cluster") {
			if index, err := strconv.Atoi(e.Name()[at+1:]); err == nil {
				counts[e.Name()[:at]] = max(counts[e.Name()[:at]], int32(index)+1)
			}
		}
	}
	maps.Copy(counts, partitions)
	rest, err := hex.DecodeString(partitionRecordRest)
	succeed(t, err)
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for name, n := range counts {
		id := make([]byte, 16)
		copy(id, name[max(len(name)-len(id), 0):])
		topic := append([]byte{1, 2, 0, byte(len(name) + 1)}, name...)
		w.Add(1_700_000_000_000, nil, append(append(topic, id...), 0))
		for i := range n {
			record := binary.BigEndian.AppendUint32([]byte{1, 3, 1}, uint32(i))
			w.Add(1_700_000_000_000, nil, append(append(record, id...), rest...))
		}
	}
	b, err := w.Finish()
	succeed(t, err)
	log := path.Join(dir, "__cluster_metadata-0")
	if _, err := fsys.Stat(log); err == nil {
		removeAll(t, fsys, log)
	}
	succeed(t, fsys.Mkdir(log, 0o755))
	writeText(t, fsys, log+"/00000000000000000000.log", string(b))
}
