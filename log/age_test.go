package log

import (
	"io/fs"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// timelessFS refuses to set the time of a file, and counts the attempts.
type timelessFS struct {
	vfs.Wrapper
	refused *int
}

type timelessFile struct {
	vfs.FileWrapper
	refused *int
}

func (w timelessFS) OpenFile(name string, flag int, mode fs.FileMode) (vfs.File, error) {
	f, err := w.FS.OpenFile(name, flag, mode)
	if err != nil {
		return nil, err
	}
	return timelessFile{vfs.FileWrapper{File: f}, w.refused}, nil
}

func (f timelessFile) SetModified(time.Time) error {
	*f.refused++
	return syscall.EACCES
}

func TestRestoreModified_RefusalFailsNothing(t *testing.T) {
	mem, refused := vfs.NewMem(), 0
	files := timelessFS{vfs.Wrapper{FS: mem}, &refused}
	survives := func(step string, err error) {
		t.Helper()
		if err != nil || refused == 0 {
			t.Fatalf("%s returns %v after %d refusals", step, err, refused)
		}
		refused = 0
	}
	l, err := Open("d", Options{FS: files})
	succeed(t, err)
	succeed(t, second(l.Append(t.Context(), numbered(0), AppendOptions{})))
	survives("Close", second(l.Close(t.Context())))

	l, err = Open("d", Options{FS: files})
	survives("Open", err)
	succeed(t, l.Abandon())

	cleaned, err := segment.CreateCleaned(&segment.Environment{FS: files, Dir: "d"}, 0, 4096)
	succeed(t, err)
	survives("a compaction", cleaned.Finish(time.Now()))
}
