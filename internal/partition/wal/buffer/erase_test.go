package buffer

import (
	"bytes"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// TestErase clears a free slot, one in use, and one that a reader still has, and spares one that waits
// for the next recovery.
func TestErase(t *testing.T) {
	mem := vfs.NewMem()
	slots := openSlots(t, mem, smallSlots)
	const size = 1000
	buffers := map[byte]*Buffer{}
	for i, fill := range []byte("FURK") { // free, used, read, kept
		b := New(openFile(t, mem, string(fill)), identity(int32(i)))
		if !b.Reserve(slots, 0, 0, size) {
			t.Fatal("no slot is free")
		}
		_, err := putAt(b, newBatch(0, size, fill), 0)
		must(t, err)
		buffers[fill] = b
	}
	release := func(b *Buffer) error {
		b.Skip()
		_, err := b.WriteBack(size)
		return err
	}
	expect := func(want string) {
		t.Helper()
		file, err := vfs.ReadFile(mem, FileName, 1<<20)
		must(t, err)
		var got []byte
		for _, fill := range []byte("FURK") {
			if bytes.Contains(file, bytes.Repeat([]byte{fill}, 100)) {
				got = append(got, fill)
			}
		}
		if string(got) != want {
			t.Fatalf("the file has the batches %q, want %q", got, want)
		}
	}
	read := buffers['R'].current
	read.pin()
	must(t, release(buffers['F']))
	must(t, release(buffers['R']))
	must(t, buffers['K'].Close())
	expect("FURK")
	must(t, slots.Erase(func() error {
		expect("URK")
		return release(buffers['U'])
	}))
	expect("RK")
	read.unpin()
	expect("K")
	if found, err := ReadSlots(mem, ".", smallSlots.Boot); err != nil || len(found) != 1 || found[0].Identity != identity(3) {
		t.Fatalf("recovery finds %d slots, want the kept one: %v", len(found), err)
	}
	slots.Reclaim(identity(3).Topic, 3)
	must(t, slots.Erase(func() error { return nil }))
	if expect(""); slots.Stats().Taken != 0 {
		t.Errorf("slots are lost: %+v", slots.Stats())
	}
}
