package log

import (
	"os"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// If the mapped write buffer cannot take one batch of a run, that batch and the rest go to the segment.
func TestAppendReplica_RunOutlivesAFaultOfTheWriteBuffer(t *testing.T) {
	t.Chdir(t.TempDir())
	b := diskBed(t, Config{Durability: DurabilityOS})
	b.backBy(newRoom(t, vfs.Machine(), 8<<20, 8<<20, false))
	b.append(valueOf(10))
	succeed(t, b.l.writeBack(true))
	succeed(t, os.Truncate("room/oncelog.tail", 0))
	first, second := valueOf(10), valueOf(20)
	first.Stamp(1, 0)
	second.Stamp(2, 0)
	run := slices.Concat(first, second)
	_, err := b.l.AppendReplica(t.Context(), run, ReplicaOptions{})
	succeed(t, err)
	succeed(t, b.l.writeBack(true)) // This releases the slot, which cannot be read either.
	got, err := b.l.Read(1, ReadOptions{})
	succeed(t, err)
	defer got.Close()
	if !slices.Equal(got.Bytes(), run) {
		t.Errorf("the log has %d bytes after offset 0, want the %d of the run", got.Len(), len(run))
	}
}
