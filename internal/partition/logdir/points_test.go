package logdir

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

var (
	earlier = Points{LogStart: 3, RecoveryPoint: 5, HighWatermark: 4, Replicated: true}
	later   = Points{LogStart: 7, RecoveryPoint: 10, HighWatermark: 10, Closed: true}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, fsys vfs.FS) *PointsFile {
	t.Helper()
	f, err := ReadPoints(fsys, ".")
	must(t, err)
	return f
}

func patch(t *testing.T, fsys vfs.FS, pos int64, text string) {
	t.Helper()
	f, err := fsys.OpenFile(PointsName, os.O_RDWR, 0)
	must(t, err)
	_, err = f.WriteAt([]byte(text), pos)
	must(t, errors.Join(err, f.Close()))
}

// The expected checksum comes from another implementation of CRC-32C.
func TestPoints_Format(t *testing.T) {
	const want = "oncelog points 1 start=7 recovery=10 watermark=10 replicated=false closed=true crc32c=be400511"
	mem := vfs.NewMem()
	must(t, read(t, mem).Write(later))
	content, err := vfs.ReadFile(mem, PointsName, 1<<20)
	must(t, err)
	block := want + strings.Repeat(" ", 4095-len(want)) + "\n"
	if string(content) != block+block {
		t.Errorf("the file has %q, want twice %q", strings.Fields(string(content)), want)
	}
}

func TestPoints_SurvivePowerLoss(t *testing.T) {
	mem := vfs.NewMem()
	f := read(t, mem)
	for _, p := range []Points{earlier, later, earlier} {
		must(t, f.Write(p))
		if got := read(t, mem.CrashClone(vfs.CrashOptions{})).Points; got != p {
			t.Errorf("a power loss leaves %+v, want %+v", got, p)
		}
	}
}

func TestPoints_WrittenOnFullDisk(t *testing.T) {
	mem := vfs.NewMem()
	must(t, read(t, mem).Write(earlier))
	mem.SetCapacity(mem.Used())
	must(t, read(t, mem).Write(later))
	if got := read(t, mem).Points; got != later {
		t.Errorf("got %+v, want %+v", got, later)
	}
}

func TestPoints_DamageToOneBlockLosesNothing(t *testing.T) {
	for _, pos := range []int64{0, 23, 70, 4095, 4096, 4096 + 23} {
		mem := vfs.NewMem()
		f := read(t, mem)
		must(t, errors.Join(f.Write(earlier), f.Write(later)))
		patch(t, mem, pos, "x")
		f = read(t, mem)
		if f.Points != later {
			t.Errorf("with damage at byte %d: got %+v, want %+v", pos, f.Points, later)
		}
		must(t, f.Write(later))
		if !read(t, mem).isIntact {
			t.Errorf("the next write has left the damage at byte %d", pos)
		}
	}
}

func TestPoints_UnreadableFileIsAnError(t *testing.T) {
	mem := vfs.NewMem()
	must(t, read(t, mem).Write(later))
	patch(t, mem, 23, "8")
	patch(t, mem, 4096+23, "8")
	if _, err := ReadPoints(mem, "."); !errors.Is(err, storage.ErrCorrupt) || !strings.Contains(err.Error(), PointsName) {
		t.Errorf("two damaged blocks: %v", err)
	}
	patch(t, mem, 15, "2")
	if _, err := ReadPoints(mem, "."); err == nil || !strings.Contains(err.Error(), "later release") {
		t.Errorf("a later version: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(encode(earlier))
	f.Add(encode(later))
	f.Add([]byte("oncelog points 1 start=-1 recovery=0 watermark=0 replicated=false closed=true"))
	f.Fuzz(func(t *testing.T, block []byte) {
		if p, isValid := decode(block); isValid && (len(block) != blockBytes || p.LogStart < 0) {
			t.Errorf("%q counts as %+v", block, p)
		}
	})
}
