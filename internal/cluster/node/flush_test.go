package node

import (
	"bytes"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// While the Raft log fills several files, the loop allocates none of them, and leaves the entries to other goroutines
// except for the first write of each file.
func TestLoop_LeavesEntriesAndSpaceToOtherTasks(t *testing.T) {
	const appends, valueBytes, files = 60, 100 << 10, 3 // The files have 1, 4 and 16 MiB.
	var allocations, onLoop, elsewhere atomic.Int64
	hook := func(op faultfs.Op) error {
		if !strings.HasSuffix(op.Name, ".raft") {
			return nil
		}
		isLoop := bytes.Contains(debug.Stack(), []byte("(*loop).run("))
		switch isEntry := op.Kind == faultfs.Write && op.Size >= valueBytes; {
		case op.Kind == faultfs.Allocate:
			if allocations.Add(1); isLoop {
				t.Errorf("the loop allocates %s", op.Name)
			}
		case isEntry && isLoop:
			onLoop.Add(1)
		case isEntry:
			elsewhere.Add(1)
		}
		return nil
	}
	nodes := startWith(t, 1, func(o *Options) string {
		o.Store.FS = faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: hook})
		return "data"
	})
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(0, nil, make([]byte, valueBytes))
	raw, err := builder.Finish()
	must(t, err)
	atLeader(t, nodes, func(s *oncelog.Store) error { return s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}) })
	for range appends {
		atLeader(t, nodes, func(s *oncelog.Store) error {
			_, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: "t"}, raw, oncelog.AppendOptions{})
			return err
		})
	}
	// An erasure may add a file on a slow machine, and the files after it are small again.
	if n := allocations.Load(); n < files || onLoop.Load() > n || onLoop.Load()+elsewhere.Load() < appends {
		t.Errorf("with %d allocations, the loop wrote %d entries and other goroutines %d", n, onLoop.Load(), elsewhere.Load())
	}
}
