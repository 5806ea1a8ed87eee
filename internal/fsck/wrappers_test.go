package fsck

import (
	"io/fs"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/vfstest"
)

func TestWrappers_PassOptionalMethodsOn(t *testing.T) {
	// Only Open wraps its files, so the test opens all of them with it.
	vfstest.CheckWrapper(t, func(inner vfs.FS) vfs.FS { return opensForReading{patient(inner)} }, vfstest.Reads...)
}

type opensForReading struct{ patientFS }

func (o opensForReading) OpenFile(name string, _ int, _ fs.FileMode) (vfs.File, error) {
	return o.Open(name)
}
