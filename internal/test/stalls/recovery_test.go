package stalls

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/oncelog/oncelog"
)

// With many processors, garbage arises faster than it is collected, and can exceed the memory of a small container.
func TestRecovery_PartitionsShareBuffers(t *testing.T) {
	const partitions, bytesOfPartitionMax = 64, 256 << 10
	running, killed := t.TempDir(), t.TempDir()
	o := oncelog.Options{Manual: true, JournalBytes: 16 << 20}
	s, err := oncelog.Open(running, o)
	must(t, err)
	must(t, s.CreateTopic(t.Context(), "load", oncelog.TopicConfig{Partitions: partitions}))
	for i := range int32(partitions) {
		for _, size := range []int{400 << 10, 100} {
			_, err := s.Append(t.Context(), oncelog.TopicPartition{Topic: "load", Index: i}, batchOf(t, size), oncelog.AppendOptions{})
			must(t, err)
		}
	}
	must(t, os.CopyFS(killed, os.DirFS(running)))
	must(t, s.Close(t.Context()))

	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection frees idle buffers.
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s, err = oncelog.Open(killed, o)
	runtime.ReadMemStats(&after)
	must(t, err)
	must(t, s.Close(t.Context()))
	each := (after.TotalAlloc - before.TotalAlloc) / partitions
	t.Logf("the recovery has allocated %d bytes for each partition", each)
	if each > bytesOfPartitionMax {
		t.Errorf("want at most %d", bytesOfPartitionMax)
	}
}
