package bare

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const (
	blockBytes = 4 << 10
	ringBytes  = groupBytes
)

// journal is where a group commit writes. It is not safe for concurrent use.
type journal interface {
	// reset prepares for a topic with so many partitions, or for none.
	reset(partitions int) error
	// store makes whole, aligned blocks durable.
	store(blocks []byte) error
}

// fresh is a journal with a newly allocated file for each topic.
type fresh struct {
	dir  string
	file *os.File
	pos  int64
}

func (f *fresh) reset(partitions int) (err error) {
	if f.file != nil {
		err = f.file.Close()
	}
	if f.file, f.pos = nil, 0; err != nil || partitions == 0 {
		return err
	}
	return f.open(topicBytes)
}

func (f *fresh) open(size int64) (err error) {
	if f.file, err = allocate(f.dir, size); err != nil {
		return err
	}
	if _, err = unix.FcntlInt(f.file.Fd(), unix.F_SETFL, unix.O_DIRECT); errors.Is(err, unix.EINVAL) {
		return nil // This file system has no direct I/O, so no broker can use it either.
	}
	return err
}

func (f *fresh) store(blocks []byte) error {
	if _, err := f.file.WriteAt(blocks, f.pos); err != nil {
		return err
	}
	f.pos += int64(len(blocks))
	return unix.Fdatasync(int(f.file.Fd()))
}

// ring is a journal that overwrites one file again and again, so that a flush has no metadata to write.
type ring struct{ fresh }

func newRing(dir string) (*ring, error) {
	r := &ring{fresh{dir: dir}}
	if err := r.open(ringBytes); err != nil {
		return nil, err
	}
	empty, err := newGroup()
	if err != nil {
		return nil, err
	}
	zeros := empty.data[:ringBytes]
	return r, errors.Join(r.store(zeros), unix.Munmap(zeros))
}

func (*ring) reset(int) error { return nil }

func (r *ring) store(blocks []byte) error {
	if r.pos+int64(len(blocks)) > ringBytes {
		r.pos = 0
	}
	return r.fresh.store(blocks)
}
