package fsck

import (
	"errors"
	"io"
	"syscall"

	"github.com/oncelog/oncelog/internal/vfs"
)

// sectorBytes is the size of the part of a device that becomes unreadable as a whole.
const sectorBytes = 4096

// patientFS returns zeros for bad sectors. So they are damage like any other, and cost only
// the batches that are in them.
type patientFS struct{ vfs.Wrapper }

func patient(fsys vfs.FS) patientFS { return patientFS{vfs.Wrapper{FS: fsys}} }

// Open implements vfs.FS.
func (p patientFS) Open(name string) (vfs.File, error) {
	f, err := p.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return patientFile{vfs.WrapReads(f)}, nil
}

type patientFile struct{ vfs.ReadWrapper }

// ReadAt implements io.ReaderAt.
func (f patientFile) ReadAt(b []byte, pos int64) (n int, err error) {
	if n, err = f.File.ReadAt(b, pos); !errors.Is(err, syscall.EIO) {
		return n, err
	}
	for n = 0; n < len(b); {
		piece := b[n:min(len(b), n+int(sectorBytes-(pos+int64(n))%sectorBytes))]
		read, err := f.File.ReadAt(piece, pos+int64(n))
		switch {
		case errors.Is(err, syscall.EIO):
			clear(piece)
			read = len(piece)
		case err == io.EOF || read < len(piece):
			return n + read, err
		}
		n += read
	}
	return n, nil
}
