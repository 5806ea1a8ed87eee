package store

import (
	"io/fs"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// hookedFS calls a function before each write into a segment.
type hookedFS struct {
	oncelog.FS
	before func(name string)
}

type hookedFile struct {
	vfs.File
	before func(name string)
}

func (h hookedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := h.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return hookedFile{f, h.before}, nil
}

func (f hookedFile) WriteAt(p []byte, pos int64) (int, error) {
	f.before(f.Name())
	return f.File.WriteAt(p, pos)
}

func (f hookedFile) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	f.before(f.Name())
	return f.File.WriteVAt(bufs, pos)
}

// The write-back of partition 0 hangs until that of partition 1 has begun.
func TestWriteBack_NeighbourGoesOn(t *testing.T) {
	hangs, other := make(chan struct{}), make(chan struct{})
	beginHang, beginOther := sync.OnceFunc(func() { close(hangs) }), sync.OnceFunc(func() { close(other) })
	defer beginOther()
	s := newStore(t, 2, oncelog.Options{Durability: oncelog.DurabilityOS, FS: hookedFS{oncelog.NewMemFS(), func(name string) {
		if strings.Contains(name, "t-1") {
			beginOther()
			return
		}
		beginHang()
		<-other
	}}})
	for i, began := range []chan struct{}{hangs, other} {
		for range 3 {
			mustAppend(t, s, partition(i), strings.Repeat("x", 100<<10))
		}
		select {
		case <-began:
		case <-time.After(20 * time.Second): // less than the interval of checkpoints, which write too
			t.Fatalf("partition %d is not written back", i)
		}
	}
}
