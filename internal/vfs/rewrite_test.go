package vfs

import (
	"strings"
	"syscall"
	"testing"
)

// afterFailedSync returns what a new process finds: the cache has all of a file, and the disk only its first page.
func afterFailedSync(t *testing.T, size int) (mem *Mem, content string) {
	mem, content = NewMem(), strings.Repeat("0123456789", size/10+1)[:size]
	f := create(t, mem, "f")
	writeAt(t, f, content[:pageSize], 0)
	must(t, f.Sync())
	must(t, mem.SyncDir("."))
	writeAt(t, f, content[pageSize:], pageSize)
	failWriteBack(f, syscall.EIO)
	wantErr(t, f.Sync(), syscall.EIO)
	mem = mem.KillClone()
	f = reopen(t, mem, "f")
	must(t, f.Truncate(int64(size)+1)) // the length was lost too
	must(t, f.Truncate(int64(size)))
	must(t, f.Close())
	return mem, content
}

func onDisk(t *testing.T, mem *Mem) string { return contentOf(t, mem.CrashClone(CrashOptions{}), "f") }

func TestMem_WriteToStalePageIsLost(t *testing.T) {
	mem, content := afterFailedSync(t, 3*pageSize)
	f := reopen(t, mem, "f")
	writeAt(t, f, content, 0)
	must(t, f.Sync())
	if contentOf(t, mem, "f") != content || onDisk(t, mem) != content[:pageSize]+string(make([]byte, 2*pageSize)) {
		t.Error("want the bytes in the cache, and zeros on the disk")
	}
}

func TestRewrite(t *testing.T) {
	for name, c := range map[string]struct {
		mapped, direct bool
		want           error
	}{
		"cached":                       {},
		"mapped":                       {mapped: true, direct: true},
		"mapped without direct writes": {mapped: true, want: ErrNotStored},
	} {
		t.Run(name, func(t *testing.T) {
			mem, content := afterFailedSync(t, sectionBytes+3*pageSize+100)
			if c.direct {
				mem.SetTuning(Tuning{PortionBytes: 1}) // for direct writes
			}
			if c.mapped {
				mapFile(t, reopen(t, mem, "f"), int64(len(content)), false)
			}
			fsys := Guard(mem)
			f := reopen(t, fsys, "f")
			// The bytes before these are in the cache only, and must survive.
			const from = 5*pageSize + 7
			err := RewriteBytes(fsys, "f", f, []byte(content[from:]), from)
			if contentOf(t, mem, "f") != content {
				t.Error("reads have changed")
			}
			if c.want != nil {
				wantErr(t, err, c.want)
				return
			}
			must(t, err)
			writeAt(t, f, "a later append into the last page", int64(len(content)))
			must(t, f.Sync())
			if onDisk(t, mem) != content+"a later append into the last page" {
				t.Error("the disk lacks bytes")
			}
		})
	}
}

func TestRewrite_WritesOnceWithoutAFailure(t *testing.T) {
	eachFS(t, func(t *testing.T, fsys FS, dir string) {
		f, calls := create(t, fsys, dir+"/f"), 0
		must(t, f.Allocate(1<<20))
		must(t, Rewrite(fsys, dir+"/f", f, func(f File) error {
			calls++
			_, err := f.WriteAt(make([]byte, 10_000), 5000)
			return err
		}))
		if c := cacheOf(f); calls != 1 && (c == nil || c.blockState(0, 1) != blocksUnknown) {
			t.Errorf("%d calls", calls)
		}
	})
}

func TestDropStale(t *testing.T) {
	for _, mapped := range []bool{false, true} {
		mem, content := afterFailedSync(t, 4*pageSize)
		if mapped {
			mem.SetTuning(Tuning{PortionBytes: 1}) // for direct writes
			mapFile(t, reopen(t, mem, "f"), int64(len(content)), false)
		}
		f := reopen(t, mem, "f")
		must(t, f.Sync())
		must(t, DropStale(mem, "f", f))
		writeAt(t, f, "new", 2*pageSize)
		must(t, f.Sync())
		if got := onDisk(t, mem); got[:pageSize] != content[:pageSize] || got[2*pageSize:][:3] != "new" {
			t.Errorf("mapped %t: the disk lacks bytes", mapped)
		}
	}
}
