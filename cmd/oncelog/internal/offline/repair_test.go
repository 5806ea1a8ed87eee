package offline

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/log"
)

// TestRepair_ReplicasElsewhere checks that the command reports a damaged partition that another
// broker has too.
func TestRepair_ReplicasElsewhere(t *testing.T) {
	dir, id := t.TempDir(), strings.Repeat("i", 16)
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(0, nil, []byte("\x01\x02\x00\x02a"+id+"\x00"))                                            // topic a
	w.Add(0, nil, []byte("\x01\x03\x00\x00\x00\x00\x00"+id+"\x03\x00\x00\x00\x01\x00\x00\x00\x02")) // a-0 on brokers 1 and 2
	w.Add(0, nil, []byte("\x01\x03\x00\x00\x00\x00\x01"+id+"\x03\x00\x00\x00\x01\x00\x00\x00\x02")) // a-1 too
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, kraft.Dir), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, kraft.Dir, "00000000000000000000.log"), b, 0o644); err != nil {
		t.Fatal(err)
	}
	damaged, sound := log.RepairPlan{Steps: []log.RepairStep{{}}}, log.RepairPlan{}
	damaged.Partition, sound.Partition = oncelog.TopicPartition{Topic: "a"}, oncelog.TopicPartition{Topic: "a", Index: 1}
	var stderr bytes.Buffer
	r := repair{dir: dir, Stderr: &stderr, report: &oncelog.RepairReport{Partitions: []oncelog.PartitionRepair{{RepairPlan: damaged}, {RepairPlan: sound}}}}
	r.warnReplicated()
	if got := stderr.String(); !strings.HasPrefix(got, "oncelog: a-0 has 2 replicas: ") || strings.Count(got, "\n") != 1 {
		t.Errorf("printed %q", got)
	}
}
