package catalog

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/vfs"
)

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
