package kraft

import (
	"encoding/hex"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Records with the schemas in metadata/src/main/resources/common/metadata of Kafka: frame
// version, type, version, fields.
const (
	id = "000102030405060708090a0b0c0d0e0f"
	// orders-1 has the replicas 1, 2 and 3.
	ordersTopic = "01 02 00  07 6f7264657273 " + id + " 00"
	ordersOne   = "01 03 01  00000001 " + id + " 04 00000001 00000002 00000003  02 00000001  01 01  00000001  00000000 00000000  01  00"
	ordersTwo   = "01 03 01  00000002 " + id + " 02 00000001  02 00000001  01 01  00000001  00000000 00000000  01  00"
	// orders-1 has only replica 1 from now on. The field with the in-sync replicas comes
	// first.
	ordersMoved   = "01 05 00  00000001 " + id + " 02  00 05 02 00000001  02 05 02 00000001"
	ordersRemoved = "01 09 00  " + id + " 00"
)

func TestReadReplicated(t *testing.T) {
	one := []Replicated{{topic.Partition{Topic: "orders", Index: 1}, 3}}
	for _, c := range []struct {
		name          string
		snapshot, log []string
		want          []Replicated
	}{
		{"one replica", nil, []string{ordersTopic, ordersTwo}, nil},
		{"several", nil, []string{ordersTopic, ordersTwo, ordersOne}, one},
		{"moved", nil, []string{ordersTopic, ordersOne, ordersMoved}, nil},
		{"removed", nil, []string{ordersTopic, ordersOne, ordersRemoved}, nil},
		{"cut off", nil, []string{ordersTopic, ordersOne[:60], ordersOne[:5], ordersOne}, one},
		{"snapshot", []string{ordersTopic, ordersOne}, nil, one},
		{"log behind a snapshot", []string{ordersTopic, ordersOne}, []string{ordersTopic, ordersOne, ordersTwo, ordersMoved}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := vfs.NewMem()
			put := func(name string, records []string) {
				if err := vfs.Replace(mem, filepath.Join("data", Dir, name), batchOf(t, records)); err != nil {
					t.Fatal(err)
				}
			}
			for _, dir := range []string{"data", "data/" + Dir} {
				if err := mem.Mkdir(dir, 0o755); err != nil {
					t.Fatal(err)
				}
			}
			if c.snapshot != nil {
				put("00000000000000000002-0000000001.checkpoint", c.snapshot)
			}
			if c.log != nil {
				put("00000000000000000000.log", c.log)
			}
			got, err := ReadReplicated(mem, "data")
			if err != nil || !slices.Equal(got, c.want) {
				t.Errorf("got %v, %v, want %v", got, err, c.want)
			}
		})
	}
}

// TestReadReplicated_Kafka reads the metadata log of a broker that was the only one in
// its cluster.
func TestReadReplicated_Kafka(t *testing.T) {
	dir := "../../../testdata/kafka-4.1.2/plain/meta"
	if got, err := ReadReplicated(vfs.Machine(), dir); err != nil || len(got) != 0 {
		t.Errorf("got %v, %v", got, err)
	}
	m := newMetadata()
	if err := m.read(vfs.Machine(), filepath.Join(dir, Dir, "00000000000000000000.log"), 0); err != nil {
		t.Fatal(err)
	}
	if len(m.topics) == 0 || len(m.replicas) < len(m.topics) {
		t.Errorf("%d topics, %d partitions", len(m.topics), len(m.replicas))
	}
	for k, n := range m.replicas {
		if n != 1 {
			t.Errorf("partition %d of %q has %d replicas", k.index, m.topics[k.topic], n)
		}
	}
}

func TestReadReplicated_NoMetadata(t *testing.T) {
	if got, err := ReadReplicated(vfs.NewMem(), "."); err != nil || got != nil {
		t.Errorf("got %v, %v", got, err)
	}
}

func batchOf(t *testing.T, records []string) batch.Batch {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for _, r := range records {
		value, _ := hex.DecodeString(strings.ReplaceAll(r, " ", ""))
		w.Add(0, nil, value)
	}
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return b
}
