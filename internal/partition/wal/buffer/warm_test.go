package buffer

import (
	"bytes"
	"math"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// TestStartWarming uses and closes slots while they are being warmed: nothing that was put is
// overwritten, and every slot can be used.
func TestStartWarming(t *testing.T) {
	for range 20 {
		s, err := OpenSlots(vfs.Machine(), t.TempDir(), SlotsOptions{Bytes: 1 << 20, SlotBytes: 64 << 10})
		must(t, err)
		s.StartWarming()
		buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
		want := fill(t, buffer, s, 300<<10, 1000)
		got := make([]byte, len(want))
		if _, err := buffer.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("what was put has changed: %v", err)
		}
		_, err = buffer.WriteBack(math.MaxInt64)
		must(t, err)
		buffer.Drop()
		must(t, buffer.Close())
		s.warmers.Wait()
		if stats := s.Stats(); stats.Taken != 0 || len(s.unused) != stats.Slots {
			t.Fatalf("%+v, %d slots unused", stats, len(s.unused))
		}
		must(t, s.Close(true))
	}
}

// TestStartWarming_Closed removes the file while its slots are being warmed.
func TestStartWarming_Closed(t *testing.T) {
	for range 20 {
		s, err := OpenSlots(vfs.Machine(), t.TempDir(), SlotsOptions{Bytes: 4 << 20, SlotBytes: 1 << 20})
		must(t, err)
		s.StartWarming()
		must(t, s.Close(true))
	}
}
