package vfs

import (
	"errors"
	"syscall"
	"testing"
)

func TestMem_DirectWrites(t *testing.T) {
	m := NewMem()
	must(t, Replace(m, "f", make([]byte, 2*pageSize)))
	if OpenDirect(m, "f") != nil {
		t.Fatal("a Mem has direct I/O by default")
	}
	m.SetTuning(Tuning{PortionBytes: 1}) // for direct writes
	f := OpenDirect(m, "f")
	stage := TakeStage()
	defer stage.Release()
	for _, c := range []struct{ from, to, pos int }{{1, pageSize + 1, 0}, {0, pageSize - 1, 0}, {0, pageSize, 1}} {
		if _, err := f.WriteAt(stage[c.from:c.to], int64(c.pos)); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("the unaligned write %+v returned %v", c, err)
		}
	}
	write := func(b byte) {
		stage[0] = b
		_, err := f.WriteAt(stage[:pageSize], 0)
		must(t, err)
	}
	check := func(when string, read, stored byte) {
		t.Helper()
		for m, want := range map[*Mem]byte{m: read, m.CrashClone(CrashOptions{KeepUnsynced: KeepNone}): stored} {
			b, err := ReadFile(m, "f", 2*pageSize)
			if must(t, err); b[0] != want {
				t.Errorf("%s: got %d, want %d for reads and %d after a power loss", when, b[0], read, stored)
			}
		}
	}
	write(1)
	check("before the sync", 1, 0)
	must(t, f.Datasync())
	check("after the sync", 1, 1)
	write(2)
	f.(Loser).LoseSync(CrashOptions{KeepUnsynced: KeepNone})
	check("after a failed sync", 1, 1)
}
