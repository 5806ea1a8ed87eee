package journal

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/vfs"
)

// RescueFrame is a frame and its bytes.
type RescueFrame struct {
	Frame
	// Data reads the bytes, from position 0 on. It is nil if the kind has none.
	Data io.ReaderAt
}

// WriteRescue writes a rescue file with these frames, in this order, and replaces the existing
// one. After a crash at any moment the old file or the new one is there, complete; on return
// without error the new one is durable. If frames of the old file are still needed, the caller
// reads them with ReadRescue and includes them.
//
// The file has the header and runs of a journal, in one region up to its end. It records the
// number of runs, so that a missing one is noticed as damage.
func WriteRescue(fsys vfs.FS, dir string, frames []RescueFrame) error {
	name := filepath.Join(dir, RescueName)
	if err := writeRescueTemp(fsys, name+tempSuffix, frames); err != nil {
		_ = fsys.Remove(name + tempSuffix)
		return fmt.Errorf("write the rescue file: %w", err)
	}
	if err := fsys.Rename(name+tempSuffix, name); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

func writeRescueTemp(fsys vfs.FS, name string, frames []RescueFrame) error {
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(fillRescue(f, frames), f.Close())
}

func fillRescue(f vfs.File, frames []RescueFrame) error {
	h := header{session: rand.Uint64(), sequence: 1, chain: rand.Uint64(), write: 1}
	r := rescuer{writer: newRunWriter(f), run: runHeader{session: h.session, sequence: h.sequence, chain: h.chain, pos: halvesPos}}
	all := frames
	for len(frames) > 0 {
		n, err := r.next(frames)
		if err != nil {
			return err
		}
		frames = frames[n:]
		h.runs++
	}
	h.halfBytes = r.run.pos - halvesPos // the region that has all runs: there is no second half
	block := h.block(rescueMagic)
	putOwners(block, all)
	for i := range int64(2) {
		if _, err := f.WriteAt(block, i*blockBytes); err != nil {
			return err
		}
	}
	return f.Sync()
}

// rescuer writes the runs of a rescue file.
type rescuer struct {
	writer *runWriter
	run    runHeader // header of the next run
	piece  []byte
}

// next writes a run with the first of the frames, and returns how many it took. A run takes at
// least one frame, of any size.
func (r *rescuer) next(frames []RescueFrame) (int, error) {
	n, size := 0, int64(runFixedBytes)
	for n < len(frames) {
		more := frameHeaderBytes + frames[n].dataBytes()
		if n > 0 && (size+more > blockBytes || frames[n].Key() != frames[0].Key()) {
			break
		}
		size += more
		n++
	}
	h := r.run
	h.size, h.frames = size, uint32(n)
	if err := r.writer.begin(&h); err != nil {
		return 0, err
	}
	for i := range frames[:n] {
		if err := r.writer.frame(&frames[i].Frame); err != nil {
			return 0, err
		}
	}
	for i := range frames[:n] {
		if err := r.bytes(&frames[i]); err != nil {
			return 0, err
		}
	}
	sum, err := r.writer.end(&h)
	if err == nil {
		err = r.writer.flush()
	}
	r.run.pos = r.writer.pos
	r.run.sequence, r.run.chain = h.sequence+1, sum
	return n, err
}

// bytes writes the data of a frame.
func (r *rescuer) bytes(f *RescueFrame) error {
	if r.piece == nil {
		r.piece = make([]byte, walkBufferBytes)
	}
	for pos := int64(0); pos < f.dataBytes(); pos += walkBufferBytes {
		p := r.piece[:min(walkBufferBytes, f.dataBytes()-pos)]
		if n, err := f.Data.ReadAt(p, pos); n < len(p) {
			return fmt.Errorf("read a frame of partition %d at offset %d: %w", f.Partition, f.First, err)
		}
		if err := r.writer.add(p); err != nil {
			return err
		}
		if err := r.writer.flush(); err != nil { // p is reused
			return err
		}
	}
	return nil
}

// ReadRescue reads the rescue file of a directory and writes nothing. The file must be
// complete. Errors: fs.ErrNotExist, *DamageError, ErrNewerFormat, and those of the file
// system.
func ReadRescue(fsys vfs.FS, dir string) (*Contents, error) {
	name := filepath.Join(dir, RescueName)
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	c := &Contents{fs: fsys, name: name, file: f, magic: rescueMagic}
	if err := c.readRescue(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return c, nil
}

func (c *Contents) readRescue() error {
	h, _, err := readHeader(c.file, c.magic)
	if err != nil {
		return err
	}
	size, err := c.file.Size()
	if err != nil {
		return err
	}
	if size != halvesPos+h.halfBytes {
		return &DamageError{File: c.file.Name(), Pos: size, Reason: "the file is not as long as its header says"}
	}
	w := walker{file: c.file, header: h, regions: []region{{halvesPos, size}}, buffer: make([]byte, min(walkBufferBytes, size))}
	if err := w.walk(); err != nil {
		return err
	}
	if uint64(w.runs) != h.runs {
		return w.damage(&runHeader{sequence: h.sequence + uint64(w.runs), pos: w.last.end}, "it is not whole")
	}
	c.take(&w)
	return nil
}
