package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// bareBytes is the size of the file that bare overwrites in a circle.
const bareBytes = 64 << 20

// bare writes values into a file with one system call, and makes them durable with another.
type bare struct {
	*grouped
	file  *os.File
	flush bool
	size  int64
	value int // size of a value
	pos   int64
	run   []byte
}

func openBare(_ context.Context, dir string, w *work) (subject, error) {
	f, err := os.OpenFile(filepath.Join(dir, "file"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	b := &bare{file: f, flush: w.Flush, size: bareBytes, value: w.Size}
	zeros := make([]byte, 64<<10) // flushes are fastest after writes of this size
	for pos := int64(0); pos < b.size && err == nil; pos += int64(len(zeros)) {
		_, err = f.WriteAt(zeros, pos)
	}
	if err = errors.Join(err, f.Sync()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	b.grouped = newGrouped(w.Writers, b.write)
	return b, nil
}

func (b *bare) write(values [][]byte) error {
	run := values[0]
	if len(values) > 1 {
		b.run = b.run[:0]
		for _, v := range values {
			b.run = append(b.run, v...)
		}
		run = b.run
	}
	if b.pos+int64(len(run)) > b.size {
		b.pos = 0
	}
	if _, err := b.file.WriteAt(run, b.pos); err != nil {
		return err
	}
	b.pos += int64(len(run))
	if !b.flush {
		return nil
	}
	return unix.Fdatasync(int(b.file.Fd()))
}

func (b *bare) trim(context.Context) error {
	b.pos = 0
	return nil
}

// read reads the file in pieces of 1 MiB, which have whole values.
func (b *bare) read(_ context.Context, each func(value []byte)) error {
	piece := make([]byte, 1<<20)
	for pos := int64(0); pos < b.pos; pos += int64(len(piece)) {
		if _, err := b.file.ReadAt(piece, pos); err != nil {
			return err
		}
		for at := 0; at < len(piece) && pos+int64(at) < b.pos; at += b.value {
			each(piece[at : at+b.value])
		}
	}
	return nil
}

func (b *bare) close() error {
	b.stop()
	return b.file.Close()
}
