package journal

import (
	"errors"
	"os"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// TestSalvage_OneRunDamaged checks that every other run is read, and none of an earlier pass
// over the file.
func TestSalvage_OneRunDamaged(t *testing.T) {
	w, mem := written(t, 5)
	for w.journal.current == 0 {
		w.logs[0].publish(3000, 1)
		w.journal.Run()
		w.watch()
	}
	w.logs[1].publish(10, 1)
	w.journal.Run()
	whole := read(t, mem)
	defer whole.Close()
	perRun := func(c *Contents) (runs map[int64][]Frame) {
		runs = map[int64][]Frame{}
		walk := walker{file: c.file, header: c.header, buffer: make([]byte, walkBufferBytes)}
		for pos := int64(halvesPos); pos < c.header.fileBytes(); pos += blockBytes {
			run, _, ok, err := walk.runAt(region{pos, c.header.fileBytes()})
			must(t, err)
			if ok {
				walk.frames = nil
				must(t, walk.parse(&run))
				runs[pos] = walk.frames
			}
		}
		return runs
	}(whole)
	if len(perRun) != whole.Runs {
		t.Fatalf("%d runs stand in the file, %d count", len(perRun), whole.Runs)
	}
	f, err := mem.OpenFile(Name, os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	middle := 0
	for pos, frames := range perRun {
		var b [1]byte
		at := pos + runHeaderBytes + 3
		_, err := f.ReadAt(b[:], at)
		must(t, err)
		_, err = f.WriteAt([]byte{b[0] ^ 4}, at)
		must(t, err)
		c, lost, err := Salvage(mem, ".", Name)
		must(t, err)
		_, err = f.WriteAt(b[:], at)
		must(t, err)
		if c.Runs != whole.Runs-1 || len(c.Frames) != len(whole.Frames)-len(frames) {
			t.Errorf("run at byte %d: %d runs and %d frames of %d and %d", pos, c.Runs, len(c.Frames), whole.Runs, len(whole.Frames))
		}
		middle += lost
		must(t, c.Close())
	}
	if middle != whole.Runs-1 { // the last run may never have been completed
		t.Errorf("%d of %d runs are missed", middle, whole.Runs)
	}
}

func TestSalvage_NoHeader(t *testing.T) {
	_, mem := written(t, 2)
	f, err := mem.OpenFile(Name, os.O_RDWR, 0)
	must(t, err)
	_, err = f.WriteAt(make([]byte, halvesPos), 0)
	must(t, errors.Join(err, f.Close()))
	if _, _, err := Salvage(mem, ".", Name); !errors.Is(err, ErrDamaged) {
		t.Errorf("error %v", err)
	}
	if _, _, err := Salvage(vfs.NewMem(), ".", RescueName); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("error %v", err)
	}
}
