package buffer

import (
	"bytes"
	"errors"
	"math"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestEvict_AfterFailedWrite evicts bytes that a failed write left out of the file. Readers
// get what was written, then the reason; later chunks are read as before.
func TestEvict_AfterFailedWrite(t *testing.T) {
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	buffer, pool := New(openFile(t, fsys, "segment"), identity(1)), NewPool(4<<20)
	all := fill(t, buffer, pool, 1<<20, 1234)
	fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
		Kinds: []faultfs.Kind{faultfs.Write}, N: 1, Effect: faultfs.Torn, Err: syscall.EIO}}})
	if _, err := buffer.WriteBack(math.MaxInt64); !errors.Is(err, syscall.EIO) {
		t.Fatalf("write back: %v", err)
	}
	written := int64(len(all)) - buffer.Unwritten(math.MaxInt64)
	list := buffer.chunks.load()
	last := list[len(list)-1].start // its bytes are not in the journal yet

	reason := errors.New("evicted")
	buffer.Evict(last+1, reason)
	got := make([]byte, len(all))
	if n, err := buffer.ReadAt(got, 0); int64(n) != written || err != reason || !bytes.Equal(got[:n], all[:n]) {
		t.Errorf("read %d bytes and %v, want the %d that were written", n, err, written)
	}
	if n, err := buffer.ReadAt(got[last:], last); err != nil || !bytes.Equal(got[last:], all[last:]) {
		t.Errorf("read of the last chunk: %d bytes, %v", n, err)
	}
	buffer.Evict(math.MaxInt64, reason)
	if _, err := buffer.ReadAt(got[last:], last); err != reason {
		t.Errorf("read of the last chunk after its eviction: %v", err)
	}
	if held := pool.Stats().InUse; held != 0 || buffer.MemoryBytes() != 0 {
		t.Errorf("%d bytes are still in use", held)
	}
}

// A log can fail for a reason that its buffer has not seen, while a flush is about to write it back.
func TestEvict_WriteBackFailsAfterwards(t *testing.T) {
	buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	size := int64(len(fill(t, buffer, NewPool(4<<20), 10_000, 1234)))
	reason := errors.New("evicted")
	buffer.Evict(math.MaxInt64, reason)
	if _, err := buffer.WriteBack(size); err != reason {
		t.Errorf("WriteBack of evicted bytes returns %v", err)
	}
	if err := buffer.WriteOnce(size); err != reason {
		t.Errorf("WriteOnce of evicted bytes returns %v", err)
	}
}
