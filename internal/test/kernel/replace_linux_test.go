package kernel

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/test/loopdisk"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestReplace_AfterUnreportedFailure uses a temporary file again that a killed process has left. The kernel has
// failed to write it, and keeps that error although the file is emptied.
func TestReplace_AfterUnreportedFailure(t *testing.T) {
	if !*runFlag {
		t.Skip("make kernels runs it")
	}
	check(t, loopdisk.Check())
	for _, fileSystem := range loopdisk.FileSystems {
		t.Run(fileSystem, func(t *testing.T) {
			disk, err := loopdisk.NewThin(t.TempDir(), fileSystem)
			t.Cleanup(func() { check(t, disk.Close()) })
			check(t, err)
			name := filepath.Join(disk.Dir(), "file")
			content := bytes.Repeat([]byte("x"), 8192)

			left, err := os.Create(name + ".tmp")
			check(t, err)
			defer left.Close()
			check(t, unix.Fallocate(int(left.Fd()), 0, 0, int64(len(content))))
			check(t, disk.Starve([]string{left.Name()}))
			_, err = left.Write(content)
			check(t, err)
			if unix.Syncfs(int(left.Fd())) == nil { // That does not take the error of the file.
				t.Fatal("no write-back has failed")
			}
			check(t, left.Close())
			check(t, disk.Feed())

			check(t, vfs.Replace(vfs.Machine(), name, content))
			check(t, disk.Remount())
			stored, err := os.ReadFile(name)
			check(t, err)
			if !bytes.Equal(stored, content) {
				t.Error("the device lacks the new content")
			}
		})
	}
}
