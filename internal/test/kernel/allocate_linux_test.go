package kernel

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/internal/test/loopdisk"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestAllocate_OneFileFillsTheDisk grows a file far beyond the space that remains free.
func TestAllocate_OneFileFillsTheDisk(t *testing.T) {
	if !*runFlag {
		t.Skip("make kernels runs it")
	}
	check(t, loopdisk.Check())
	for _, fileSystem := range loopdisk.FileSystems {
		t.Run(fileSystem+"/dense", func(t *testing.T) { growUntilFull(t, fileSystem, false) })
		t.Run(fileSystem+"/sparse", func(t *testing.T) { growUntilFull(t, fileSystem, true) })
	}
}

func growUntilFull(t *testing.T, fileSystem string, withHoles bool) {
	const step = 4 << 20
	disk, err := loopdisk.NewPlain(t.TempDir(), fileSystem, 320<<20)
	t.Cleanup(func() { check(t, disk.Close()) })
	check(t, err)
	f, err := vfs.Machine().OpenFile(filepath.Join(disk.Dir(), "file"), os.O_RDWR|os.O_CREATE, 0o644)
	check(t, err)
	defer func() { check(t, f.Close()) }()
	var size int64
	for err == nil {
		if withHoles {
			check(t, f.Truncate(size+step/2))
		}
		size += step
		err = f.Allocate(size)
	}
	if free, _ := vfs.Space(vfs.Machine(), disk.Dir()); !vfs.IsFull(err) || free > 2*step {
		t.Errorf("the file cannot grow to %d MiB with %d MiB free: %v", size>>20, free>>20, err)
	}
	if !withHoles { // A sparse file needs the space of one step to look for its holes.
		check(t, f.Allocate(size-step)) // The file has these blocks already.
	}
}
