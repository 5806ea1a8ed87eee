package journal

import (
	"os"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// A process has failed to sync the zeros of its journal, whose blocks are still unwritten. The runs of the
// next session must reach the device all the same.
func TestStart_AfterFailedSyncOfZeros(t *testing.T) {
	mem := vfs.NewMem()
	o := Options{FS: mem, Dir: ".", Bytes: 1 << 20, Manual: true}
	j, err := Start(o)
	must(t, err)
	must(t, j.Close())
	f, err := mem.OpenFile(Name, os.O_RDWR, 0)
	must(t, err)
	size, err := f.Size()
	must(t, err)
	must(t, f.Truncate(halvesPos))
	must(t, f.Allocate(size))
	must(t, f.Sync())
	must(t, writeZeros(f, halvesPos, size))
	f.(vfs.Loser).LoseSync(vfs.CrashOptions{})

	o.Manual = false
	j, err = Start(o)
	must(t, err)
	l := join(t, j, 1, 1)
	must(t, l.wait(l.publish(0, nil)))
	c, err := Read(mem.CrashClone(vfs.CrashOptions{}), ".")
	must(t, err)
	if len(c.Frames) != 1 {
		t.Errorf("the device has %d frames, want 1", len(c.Frames))
	}
	must(t, j.Close())
}
