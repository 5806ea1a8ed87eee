package buffer

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// fill puts batches of a size until the buffer has total bytes, and returns the bytes.
func fill(t testing.TB, buffer *Buffer, s Source, total, size int) []byte {
	t.Helper()
	var all []byte
	for offset := int64(0); len(all) < total; offset++ {
		b := newBatch(offset, size, byte(offset))
		if buffer.Room() < size && !buffer.Grow(s, int64(len(all)), offset, size) {
			t.Fatalf("no room after %d bytes", len(all))
		}
		putAt(buffer, b, int64(len(all)))
		all = append(all, b...)
	}
	return all
}

// TestWriteBack_Pieces checks that each write is one aligned piece, whatever the size of the chunks.
func TestWriteBack_Pieces(t *testing.T) {
	slots := openSlots(t, vfs.NewMem(), SlotsOptions{Bytes: 4 << 20, SlotBytes: 128 << 10})
	for name, source := range map[string]Source{"pool": NewPool(8 << 20), "slots": slots} {
		t.Run(name, func(t *testing.T) {
			var writes []faultfs.Op
			fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Kind == faultfs.Write {
					writes = append(writes, op)
				}
				return nil
			}})
			buffer := New(openFile(t, fsys, "segment"), identity(1))
			all := fill(t, buffer, source, 3<<20, 1000)

			n, err := buffer.WriteBack(math.MaxInt64)
			must(t, err)
			if n != int64(len(all)) {
				t.Errorf("%d of %d bytes written", n, len(all))
			}
			for i, op := range writes {
				pos := int64(i) * PieceBytes
				if size := min(PieceBytes, n-pos); op.Pos != pos || op.Size != size {
					t.Fatalf("write %d has %d bytes at %d, want %d at %d", i, op.Size, op.Pos, size, pos)
				}
			}
			got, err := vfs.ReadFile(fsys, "segment", 1<<30)
			if err != nil || !bytes.Equal(got, all) {
				t.Errorf("the file has other bytes: %v", err)
			}
			if n, err := buffer.WriteBack(math.MaxInt64); n != 0 || err != nil {
				t.Errorf("a WriteBack with nothing due wrote %d bytes: %v", n, err)
			}
		})
	}
}

// TestWriteBack_Limit checks that nothing above the given position is written.
func TestWriteBack_Limit(t *testing.T) {
	buffer := New(openFile(t, vfs.NewMem(), "segment"), identity(1))
	all := fill(t, buffer, NewPool(1<<20), 100<<10, 777)
	for below := int64(0); below < int64(len(all)); below += 9999 {
		_, err := buffer.WriteBack(below)
		must(t, err)
		if size, _ := buffer.Size(); size != below {
			t.Fatalf("the file has %d bytes after WriteBack below %d", size, below)
		}
	}
}

// TestWriteBack_Failed lets the n-th write fail, in each way.
func TestWriteBack_Failed(t *testing.T) {
	for _, effect := range []faultfs.Effect{faultfs.Fail, faultfs.Short, faultfs.Torn} {
		for n := 0; ; n++ {
			fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
			buffer := New(openFile(t, fsys, "segment"), identity(1))
			all := fill(t, buffer, NewPool(4<<20), 1<<20, 1234)
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
				Kinds: []faultfs.Kind{faultfs.Write}, N: n, Effect: effect, Err: syscall.EIO}}})
			_, err := buffer.WriteBack(math.MaxInt64)
			if fired := fsys.Fired(); fired != (err != nil) || fired && !errors.Is(err, syscall.EIO) {
				t.Fatalf("write %d failed: %t, error %v", n, fired, err)
			}
			got := make([]byte, len(all))
			if _, err := buffer.ReadAt(got, 0); err != nil || !bytes.Equal(got, all) {
				t.Fatalf("after write %d failed: %v, or other bytes", n, err)
			}
			if err == nil {
				break
			}
			count := fsys.Count(faultfs.Write)
			if _, again := buffer.WriteBack(math.MaxInt64); again != err || fsys.Count(faultfs.Write) != count {
				t.Fatalf("a WriteBack after a failed one: %v", again)
			}
			if buffer.Drop() {
				t.Fatal("unwritten bytes were dropped")
			}
		}
	}
}

// If the device is full, the bytes stay in memory until there is room.
func TestWriteBack_FullDevice(t *testing.T) {
	for _, effect := range []faultfs.Effect{faultfs.Fail, faultfs.Short, faultfs.Torn} {
		mem := vfs.NewMem()
		fsys := faultfs.New(mem, faultfs.Plan{})
		buffer := New(openFile(t, fsys, "segment"), identity(1))
		pool := NewPool(4 << 20)
		all := fill(t, buffer, pool, 1<<20, 1234)
		fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
			Kinds: []faultfs.Kind{faultfs.Write}, N: 1, Effect: effect, Err: syscall.ENOSPC}}})
		if _, err := buffer.WriteBack(math.MaxInt64); !errors.Is(err, syscall.ENOSPC) || buffer.Drop() {
			t.Fatalf("without room: %v", err)
		}
		_, err := buffer.WriteBack(math.MaxInt64)
		must(t, err)
		got, err := vfs.ReadFile(mem, "segment", 1<<30)
		must(t, err)
		if !buffer.Drop() || !bytes.Equal(got, all) {
			t.Errorf("with room %d bytes are in the file, want %d", len(got), len(all))
		}
		if lost := pool.Stats().InUse; lost != 0 {
			t.Errorf("%d bytes are still pinned", lost)
		}
	}
}

// recordingFile notes its writes, starts and syncs, with their ranges in KiB.
type recordingFile struct {
	vfs.File
	calls []string
}

func (f *recordingFile) note(call string, pos, n int64) {
	f.calls = append(f.calls, fmt.Sprintf("%s %d-%d", call, pos>>10, (pos+n)>>10))
}

func (f *recordingFile) WriteAt(p []byte, pos int64) (int, error) {
	return f.WriteVAt([][]byte{p}, pos)
}

func (f *recordingFile) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	n, err := f.File.WriteVAt(bufs, pos)
	f.note("write", pos, int64(n))
	return n, err
}

func (f *recordingFile) StartSync(pos, n int64) error {
	f.note("start", pos, n)
	return nil
}

func (f *recordingFile) Datasync() error {
	f.calls = append(f.calls, "sync")
	return f.File.Datasync()
}

func TestWriteOnce_StartsEarly(t *testing.T) {
	for _, c := range []struct {
		from, to int64 // in KiB
		want     string
	}{
		{0, 256, "write 0-256, sync"},
		{100, 400, "write 100-256, write 256-400, sync"},
		{0, 512, "write 0-256, start 0-256, write 256-512, sync"},
		{100, 600, "write 100-256, start 100-256, write 256-512, start 256-512, write 512-600, sync"},
	} {
		file := &recordingFile{File: openFile(t, vfs.NewMem(), "segment")}
		buffer := New(file, identity(1))
		fill(t, buffer, NewPool(8<<20), 1<<20, 4<<10)
		must(t, buffer.WriteOnce(c.from<<10))
		file.calls = nil
		must(t, buffer.WriteOnce(c.to<<10))
		if got := strings.Join(file.calls, ", "); got != c.want {
			t.Errorf("from %d to %d KiB: %s, want %s", c.from, c.to, got, c.want)
		}
	}
}
