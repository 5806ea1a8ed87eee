package journal

import (
	"errors"
	"os"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Harden makes durable what Read returned, before recovery builds on it. The last run and those
// that were in flight with it may be whole in the page cache only, because their syncs failed or
// never happened. Harden writes those runs again in place; see vfs.Rewrite.
// It does the same with the valid copy of the header,
// since the next writer of the other copy relies on it. It can be repeated, also after a crash
// during it. The store must not be running.
func (c *Contents) Harden() error {
	f, err := c.fs.OpenFile(c.name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(vfs.Rewrite(c.fs, c.name, f, c.rewrite), f.Close())
}

func (c *Contents) rewrite(f vfs.File) error {
	if err := rewriteHeader(f, c.magic); err != nil {
		return err
	}
	w := walker{file: f, buffer: make([]byte, walkBufferBytes)}
	var writeErr error
	readErr := w.pieces(c.last, func(pos int64, p []byte) bool {
		_, writeErr = f.WriteAt(p, pos)
		return writeErr == nil
	})
	return errors.Join(readErr, writeErr)
}

// rewriteHeader writes the valid copy of the header again in place.
func rewriteHeader(f vfs.File, magic string) error {
	_, valid, err := readHeader(f, magic)
	if err != nil {
		return err
	}
	block := make([]byte, blockBytes)
	if _, err := f.ReadAt(block, int64(valid)*blockBytes); err != nil {
		return err
	}
	_, err = f.WriteAt(block, int64(valid)*blockBytes)
	return err
}
