package journal

import (
	"errors"
	"io"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Contents has what Read found: the frames of the valid runs. It keeps the file open and reads
// the frames' bytes only when asked. Its methods are safe for concurrent use, except Close and
// Harden.
type Contents struct {
	Session uint64
	Store   [16]byte // as Options.Store was
	Frames  []Frame  // in the order of publishing
	Runs    int
	// DroppedRun is the first run that was begun and is not whole, or nil. Neither it nor a later
	// run was acknowledged, and Frames has none of their frames.
	DroppedRun *DroppedRun

	fs     vfs.FS
	name   string // of file in fs, which a wrapper can map to another one
	file   vfs.File
	header header
	magic  string
	last   region
}

// DroppedRun is a run that was begun and never completed.
type DroppedRun struct {
	Pos      int64  // in the file
	Sequence uint64 // of the run in its session
}

// errMoved is returned if the file was written while it was read.
var errMoved = errors.New("the journal was written while read")

// readsMax is how often a journal that is being overwritten is read.
const readsMax = 16

// Read reads the journal of a directory and writes nothing. The store may be running: then
// Contents is the state at some moment of the call, and Current reports later whether its
// bytes can still be read. Errors: fs.ErrNotExist, *DamageError, ErrNewerFormat, ErrBusy, and
// those of the file system.
func Read(fsys vfs.FS, dir string) (*Contents, error) { return readBelow(fsys, dir, 0) }

// ReadDurable is Read for the store that writes the journal. It leaves out the runs that are not synced
// yet: if the store copied a part of one into a segment or the rescue file, that part could survive a
// power loss without the rest. It returns the error of Err if there is one.
func (j *Journal) ReadDurable() (*Contents, error) {
	j.lockIdle()
	end, err := j.sequence, j.Err()
	j.release()
	if err != nil {
		return nil, err
	}
	return readBelow(j.o.FS, j.o.Dir, end)
}

// readBelow reads the runs whose sequence is below end, or all runs if end is 0.
func readBelow(fsys vfs.FS, dir string, end uint64) (*Contents, error) {
	name := filepath.Join(dir, Name)
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	c := &Contents{fs: fsys, name: name, file: f, magic: journalMagic}
	for range readsMax {
		if err = c.read(end); err != errMoved {
			break
		}
	}
	if err == errMoved {
		err = ErrBusy
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return c, nil
}

// read reads the file once. Its result, damage included, is valid only if the header was the
// same before and afterwards: a half is overwritten only after a header was written that no
// longer includes it.
func (c *Contents) read(end uint64) error {
	h, _, err := readHeader(c.file, c.magic)
	if err != nil {
		return err
	}
	size, err := c.file.Size()
	if err != nil {
		return err
	}
	if size != h.fileBytes() {
		return &DamageError{File: c.file.Name(), Pos: size, Reason: "the file is not as long as its header says"}
	}
	w := walker{file: c.file, header: h, end: end, buffer: make([]byte, min(walkBufferBytes, size))}
	for i := range 2 {
		from, to := h.half(int(h.first) ^ i)
		w.regions = append(w.regions, region{from, to})
	}
	walkErr := w.walk()
	c.header = h
	if same, err := c.Current(); err != nil {
		return err
	} else if !same {
		return errMoved
	}
	if walkErr != nil {
		return walkErr
	}
	c.take(&w)
	return nil
}

func (c *Contents) take(w *walker) {
	c.Session, c.Store, c.header = w.header.session, w.header.store, w.header
	c.Frames, c.Runs, c.DroppedRun, c.last = w.frames, w.runs, w.dropped, w.last
}

// Current reports whether everything that was read is still in the file. After reading bytes
// of a running store's journal, check it: if it returns false, they may be others.
func (c *Contents) Current() (bool, error) {
	h, _, err := readHeader(c.file, c.magic)
	return err == nil && h == c.header, err
}

// ReadFrame reads from the bytes of a frame, from position off in them, as io.ReaderAt does.
// Only a frame of KindBytes has bytes.
func (c *Contents) ReadFrame(f Frame, p []byte, off int64) (int, error) {
	size := f.dataBytes()
	if off < 0 || off >= size {
		return 0, io.EOF
	}
	short := int64(len(p)) > size-off
	n, err := c.file.ReadAt(p[:min(int64(len(p)), size-off)], f.at+off)
	if err == nil && short {
		err = io.EOF
	}
	return n, err
}

// ReaderAt returns a reader of the frame's bytes.
func (c *Contents) ReaderAt(f Frame) io.ReaderAt { return frameReader{c, f} }

type frameReader struct {
	contents *Contents
	frame    Frame
}

func (r frameReader) ReadAt(p []byte, off int64) (int, error) {
	return r.contents.ReadFrame(r.frame, p, off)
}

// Close closes the file.
func (c *Contents) Close() error { return c.file.Close() }
