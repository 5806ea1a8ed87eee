package pins

import (
	"math"
	"sync"

	"github.com/oncelog/oncelog/internal/vfs"
)

// file is a file of an FS that is open for writing.
type file[H comparable] struct {
	vfs.FileWrapper
	fsys *FS[H]
	node *node[H]
	left sync.Once
}

// change calls an operation that changes some bytes of the file.
func (f *file[H]) change(s span, do func() error) error {
	defer f.end(s)
	if err := f.begin(s); err != nil {
		return err
	}
	return do()
}

// begin keeps new pins away from a span until end, and rescues the holders of the others.
func (f *file[H]) begin(s span) error {
	f.fsys.mu.Lock()
	f.node.changing = append(f.node.changing, s)
	holders := f.node.appendHolders(nil, s)
	f.fsys.mu.Unlock()
	return f.fsys.rescueAll(holders)
}

func (f *file[H]) end(s span) {
	f.fsys.mu.Lock()
	defer f.fsys.mu.Unlock()
	f.node.changing = without(f.node.changing, s)
}

// WriteAt implements vfs.File.
func (f *file[H]) WriteAt(b []byte, pos int64) (n int, err error) {
	err = f.change(span{pos, pos + int64(len(b))}, func() (err error) {
		n, err = f.File.WriteAt(b, pos)
		return err
	})
	return n, err
}

// WriteVAt implements vfs.File.
func (f *file[H]) WriteVAt(bufs [][]byte, pos int64) (n int, err error) {
	s := span{pos, pos}
	for _, b := range bufs {
		s.to += int64(len(b))
	}
	err = f.change(s, func() (err error) {
		n, err = f.File.WriteVAt(bufs, pos)
		return err
	})
	return n, err
}

// Truncate implements vfs.File.
func (f *file[H]) Truncate(size int64) error {
	return f.change(span{size, math.MaxInt64}, func() error { return f.File.Truncate(size) })
}

// Map implements vfs.File. A writable mapping counts as a change until it is closed.
func (f *file[H]) Map(size int64, writable bool) (m vfs.Mapping, err error) {
	if !writable {
		return f.File.Map(size, false)
	}
	s := span{0, size}
	if err = f.begin(s); err == nil {
		m, err = f.File.Map(size, true)
	}
	if err != nil {
		f.end(s)
		return nil, err
	}
	f.fsys.mu.Lock()
	defer f.fsys.mu.Unlock()
	f.node.writers++
	user := &file[H]{fsys: f.fsys, node: f.node}
	return mapping{m, sync.OnceFunc(func() {
		user.end(s)
		user.leave()
	})}, nil
}

// Close implements vfs.File.
func (f *file[H]) Close() error {
	f.leave()
	return f.File.Close()
}

// leave ends the use of the node.
func (f *file[H]) leave() {
	f.left.Do(func() {
		f.fsys.mu.Lock()
		defer f.fsys.mu.Unlock()
		f.node.writers--
		f.fsys.forgetIfUnusedLocked(f.node)
	})
}

// mapping is a writable mapping of a file.
type mapping struct {
	vfs.Mapping
	leave func()
}

// Close implements vfs.Mapping.
func (m mapping) Close() error {
	defer m.leave()
	return m.Mapping.Close()
}
