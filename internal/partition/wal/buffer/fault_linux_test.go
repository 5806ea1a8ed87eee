package buffer

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/vfs"
)

// machineSlots returns slots in a file of the machine, and its directory.
func machineSlots(t *testing.T) (*Slots, string) {
	t.Helper()
	dir := t.TempDir()
	s, err := OpenSlots(vfs.Machine(), dir, smallSlots)
	must(t, err)
	t.Cleanup(func() { _ = s.Close(false) })
	return s, dir
}

// refuse makes the memory of slots read-only, or writable again. Read-only, a store faults
// as it does in a clean page on a full device that copies on write.
func refuse(t *testing.T, s *Slots, refused bool) {
	t.Helper()
	protection := unix.PROT_READ
	if !refused {
		protection |= unix.PROT_WRITE
	}
	must(t, unix.Mprotect(s.mapping.Bytes(), protection))
}

func TestSlots_DeviceFull(t *testing.T) {
	s, dir := machineSlots(t)
	held := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	all := fill(t, held, s, 3000, 1000)
	drained := New(openFile(t, vfs.NewMem(), "segment"), identity(2))
	fill(t, drained, s, 3000, 1000)

	refuse(t, s, true)
	if _, err := putAt(held, newBatch(3, 1000, 1), 3000); !errors.Is(err, vfs.ErrFault) {
		t.Fatalf("Put: %v", err)
	}
	got := make([]byte, len(all))
	if _, err := held.ReadAt(got, 0); err != nil || !bytes.Equal(got, all) {
		t.Errorf("read after it: %v, or other bytes", err)
	}
	held.Skip() // the batch goes to the file
	if held.Grow(s, 4000, 4, 1000) {
		t.Error("a slot was taken whose header cannot be written")
	}
	if _, err := drained.WriteBack(3000); err != nil || !drained.Drop() {
		t.Fatalf("write back: %v", err)
	}
	if err := s.Sync(); !errors.Is(err, vfs.ErrFault) {
		t.Errorf("Sync: %v, a crash would bring back what was drained", err)
	}

	refuse(t, s, false)
	must(t, s.Sync())
	found, err := ReadSlots(vfs.Machine(), dir, smallSlots.Boot)
	must(t, err)
	if len(found) != 1 || found[0].Identity != identity(1) || !bytes.Equal(found[0].Bytes, all) {
		t.Errorf("%d slots are in use, or other bytes", len(found))
	}
	if !held.Grow(s, 4000, 4, 1000) {
		t.Error("no slot, with room")
	}
	_, err = putAt(held, newBatch(4, 1000, 1), 4000)
	must(t, err)
	if got := s.Stats(); got.Taken != 2 {
		t.Errorf("%+v", got)
	}
}

// A truncation that cannot be written into a slot must not be acknowledged.
func TestSlots_CutOnFullDevice(t *testing.T) {
	s, _ := machineSlots(t)
	buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	fill(t, buffer, s, 3000, 1000)
	refuse(t, s, true)
	buffer.Cut(1000)
	if s.Sync() == nil {
		t.Error("Sync succeeded")
	}
	refuse(t, s, false)
	if s.Sync() == nil {
		t.Error("Sync succeeded, and a crash brings back what was cut")
	}
	buffer.Forget()
	must(t, s.Sync())
}

func TestSlots_TruncatedFile(t *testing.T) {
	s, dir := machineSlots(t)
	buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	all := fill(t, buffer, s, 3000, 1000)
	must(t, os.Truncate(filepath.Join(dir, FileName), 0))
	if _, err := buffer.ReadAt(all, 0); !errors.Is(err, vfs.ErrFault) {
		t.Errorf("read: %v", err)
	}
	if _, err := putAt(buffer, newBatch(3, 1000, 1), 3000); !errors.Is(err, vfs.ErrFault) {
		t.Errorf("Put: %v", err)
	}
	f, err := vfs.Machine().OpenFile(filepath.Join(dir, "segment"), os.O_CREATE|os.O_RDWR, 0o644)
	must(t, err)
	buffer.file = f
	if _, err := buffer.WriteBack(3000); err == nil {
		t.Error("written back")
	}
	must(t, buffer.Close())
}

// Warming leaves out a slot that could not be marked free: until it is, its batches count.
func TestStartWarming_NotMarkedFree(t *testing.T) {
	s, dir := machineSlots(t)
	buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	all := fill(t, buffer, s, 9000, 3000)
	refuse(t, s, true)
	if _, err := buffer.WriteBack(9000); err != nil || !buffer.Drop() {
		t.Fatalf("write back: %v", err)
	}
	refuse(t, s, false)
	s.StartWarming()
	s.warmers.Wait()
	found, err := ReadSlots(vfs.Machine(), dir, smallSlots.Boot)
	if err != nil || len(found) != 1 || !bytes.Equal(found[0].Bytes, all) {
		t.Errorf("%d slots are in use, or other bytes: %v", len(found), err)
	}
}
