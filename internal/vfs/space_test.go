package vfs

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

func wantUsed(t *testing.T, fsys *Mem, want int) {
	t.Helper()
	if got := fsys.Used(); got != int64(want)*pageSize {
		t.Errorf("%d bytes in use, want %d pages", got, want)
	}
}

func TestCapacity(t *testing.T) {
	fsys := NewMem()
	fsys.SetCapacity(3 * pageSize)
	f := create(t, fsys, "f")
	n, err := f.WriteAt([]byte(strings.Repeat("x", 5*pageSize)), 100)
	if n != 3*pageSize-100 {
		t.Errorf("wrote %d bytes, want what fits", n)
	}
	wantErr(t, err, syscall.ENOSPC)
	n, err = f.WriteVAt([][]byte{[]byte("over"), []byte(strings.Repeat("y", pageSize))}, 2*pageSize+100)
	if n != pageSize-100 {
		t.Errorf("wrote %d bytes, want what fits", n)
	}
	wantErr(t, err, syscall.ENOSPC)
	if size, _ := f.Size(); size != 3*pageSize {
		t.Errorf("length %d", size)
	}
	wantUsed(t, fsys, 3)

	g := create(t, fsys, "g")
	wantErr(t, g.Allocate(1), syscall.ENOSPC)
	must(t, g.Truncate(1<<30)) // a hole takes no space
	must(t, f.Truncate(pageSize))
	wantUsed(t, fsys, 1)
	must(t, g.Allocate(2*pageSize))
	wantErr(t, g.Allocate(2*pageSize+1), syscall.ENOSPC)
	writeAt(t, g, "into reserved blocks", pageSize)
	_, err = g.WriteAt([]byte("into the hole"), 2*pageSize)
	wantErr(t, err, syscall.ENOSPC)
	_, err = g.Map(3*pageSize, true)
	wantErr(t, err, syscall.ENOSPC)
	wantUsed(t, fsys, 3)

	for _, clone := range []*Mem{fsys.KillClone(), fsys.CrashClone(CrashOptions{KeepUnsynced: KeepAll})} {
		wantUsed(t, clone, 3)
		h, err := clone.OpenFile("f", os.O_RDWR, 0)
		must(t, err)
		_, err = h.WriteAt([]byte("x"), pageSize)
		wantErr(t, err, syscall.ENOSPC)
	}

	// A removed file frees its blocks when its last user closes it.
	must(t, fsys.Remove("g"))
	wantUsed(t, fsys, 3)
	m := mapFile(t, g, pageSize, true)
	must(t, g.Close())
	wantUsed(t, fsys, 3)
	must(t, m.Close())
	wantUsed(t, fsys, 1)

	fsys.SetCapacity(0)
	writeAt(t, f, strings.Repeat("x", 10*pageSize), 0)
	wantUsed(t, fsys, 10)
	must(t, f.Close())
	create(t, fsys, "h")
	must(t, fsys.Rename("h", "f"))
	wantUsed(t, fsys, 0)
}

func TestAllocateCountsOnce(t *testing.T) {
	fsys := NewMem()
	f := create(t, fsys, "f")
	writeAt(t, f, "x", 3*pageSize)
	wantUsed(t, fsys, 1)
	must(t, f.Allocate(2*pageSize))
	wantUsed(t, fsys, 3)
	must(t, f.Allocate(5*pageSize))
	wantUsed(t, fsys, 5)
	must(t, f.Truncate(pageSize+1))
	wantUsed(t, fsys, 2)
	must(t, f.Truncate(5*pageSize))
	writeAt(t, f, "x", 4*pageSize)
	wantUsed(t, fsys, 3)
}

func TestMemFileTooLong(t *testing.T) {
	f := create(t, NewMem(), "f")
	wantErr(t, f.Truncate(sizeMax+1), syscall.EFBIG)
	wantErr(t, f.Allocate(sizeMax+1), syscall.EFBIG)
	_, err := f.WriteAt([]byte("x"), sizeMax)
	wantErr(t, err, syscall.EFBIG)
}

func TestMemRenameStaysInDirectory(t *testing.T) {
	fsys := NewMem()
	must(t, fsys.Mkdir("d", 0o755))
	create(t, fsys, "f")
	wantErr(t, fsys.Rename("f", "d/f"), syscall.EXDEV)
}

func TestCopyOnWrite(t *testing.T) {
	fsys := NewMem()
	fsys.SetCopyOnWrite(true)
	f := create(t, fsys, "f")
	must(t, f.Allocate(3*pageSize))
	fsys.SetCapacity(3 * pageSize)
	writeAt(t, f, "into a block that was never stored", 0)
	writeAt(t, f, "again, before it is", 10)
	must(t, f.Sync())
	_, err := f.WriteAt([]byte("over it"), 0)
	wantErr(t, err, syscall.ENOSPC)
	wantErr(t, f.Truncate(10), syscall.ENOSPC)
	writeAt(t, f, "another one", pageSize)
	n, err := f.WriteAt([]byte(strings.Repeat("x", 2*pageSize)), 2*pageSize-10) // its end is after the last block
	if n != pageSize+10 {
		t.Errorf("wrote %d bytes", n)
	}
	wantErr(t, err, syscall.ENOSPC)
	_, err = fsys.KillClone().OpenFile("f", os.O_RDWR|os.O_TRUNC, 0)
	must(t, err)

	fsys.SetCapacity(4 * pageSize)
	writeAt(t, f, "over it", 0)
	must(t, f.Truncate(10))
}

func TestSpace(t *testing.T) {
	eachFS(t, func(t *testing.T, fsys FS, dir string) {
		if mem, ok := fsys.(*Mem); ok {
			if free, total := Space(mem, dir); free != -1 || total != -1 {
				t.Errorf("without a capacity %d of %d bytes are free", free, total)
			}
			mem.SetCapacity(3 * pageSize)
			writeAt(t, create(t, mem, "f"), "x", 0)
			if free, total := Space(&Retry{FS: mem}, dir); free != 2*pageSize || total != 3*pageSize {
				t.Errorf("%d of %d bytes are free, want 2 of 3 pages", free, total)
			}
			return
		}
		var s syscall.Statfs_t
		must(t, syscall.Statfs(dir, &s))
		if free, total := Space(fsys, dir); free <= 0 || free >= total || total != int64(s.Blocks)*int64(s.Bsize) {
			t.Errorf("%d of %d bytes are free, on a device with %d blocks", free, total, s.Blocks)
		}
		if free, total := Space(fsys, dir+"/missing"); free != -1 || total != -1 {
			t.Errorf("in a missing directory %d of %d bytes are free", free, total)
		}
	})
}
