package journal

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs"
)

// filler writes the zeros of a new file ahead of its runs, so that the first append does not
// wait for all of them. If the process ends before it is done, later flushes are slower until
// the runs have passed the whole file once.
type filler struct {
	file   vfs.File     // opened separately, so that the flusher gets the errors of its own writes
	filled atomic.Int64 // everything below is written; MaxInt64 when the filler has ended
	moved  wait.Signal  // filled has changed
	ended  atomic.Bool  // set by stop
}

// A new file is filled up to fillFirst before the first run, and then in pieces of zerosBytes.
const (
	fillFirst  = 1 << 20
	zerosBytes = 1 << 20
)

// zerosWriteBytes is the size of one write of zeros. The kernel caches a file in pages as large as
// the writes that made them, and each flush visits all blocks of its page: with 1 MiB a small run
// takes 7 % longer, and with 4 KiB a large one 50 %.
const zerosWriteBytes = 64 << 10

func writeZeros(f vfs.File, from, to int64) error {
	zeros := make([]byte, min(to-from, zerosWriteBytes))
	for pos := from; pos < to; pos += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), to-pos)], pos); err != nil {
			return err
		}
	}
	return nil
}

func newFiller(o *Options) (*filler, error) {
	file, err := o.FS.OpenFile(filepath.Join(o.Dir, Name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	f := &filler{file: file}
	f.filled.Store(fillFirst)
	return f, nil
}

// run writes and syncs one piece after the other, up to size. After an error the rest stays allocated
// only: if the device has failed, the next run gets the same error.
func (f *filler) run(size int64) {
	for pos := int64(fillFirst); pos < size; pos += zerosBytes {
		end := min(pos+zerosBytes, size)
		if writeZeros(f.file, pos, end) != nil || f.file.Datasync() != nil || !f.advance(end) {
			break
		}
	}
	f.advance(math.MaxInt64)
	_ = f.file.Close() // everything that was written is synced, or not needed
}

// advance returns false if the filler must end.
func (f *filler) advance(to int64) bool {
	f.filled.Store(to)
	f.moved.Notify()
	return !f.ended.Load()
}

func (f *filler) stop() { f.ended.Store(true) }

// wait returns when nothing below end will be filled any more, and reports whether the filler
// has ended.
func (f *filler) wait(end int64) bool {
	_ = wait.Until(context.Background(), func() error { // Only a context could make it fail.
		if f.filled.Load() < end {
			return wait.ErrBlocked
		}
		return nil
	}, &f.moved)
	return f.filled.Load() == math.MaxInt64
}
