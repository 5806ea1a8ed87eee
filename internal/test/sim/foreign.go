package sim

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// foreignWriter is another program that worked in the directory after a crash, as Kafka does.
// It knows segments, but not the journal, the rescue file or the write buffer. It works on one
// log at level fsync: it cuts invalid bytes off its end, and may append a batch. Changes to
// recovery points and to logs at level os are left out, because they cannot be detected.
type foreignWriter struct {
	before *vfs.Mem // the files that it found
	p      *partition
	wrote  bool
	// overwrote says that it wrote where a durable append of the store belongs.
	overwrote bool
}

// runForeignWriter sometimes lets another program work after a crash.
func (h *history) runForeignWriter() {
	list := h.partitions()
	if h.foreign != nil || !h.setup.journaled() || h.setup.replicated || len(list) == 0 || !h.chance(0.1) {
		return
	}
	p := list[h.rng.IntN(len(list))]
	if p.unopened != lossNone || p.refusedAlone || !h.ordered(p) || h.find(p.tp.Topic).pending != nil || h.find(p.tp.Topic).uncertain {
		return
	}
	mem := h.disk.Mem
	before := mem.KillClone()
	// Without a journal its writes simply count, also if a power loss takes the manifest that
	// names the journal.
	for _, files := range []*vfs.Mem{mem, mem.CrashClone(vfs.CrashOptions{})} {
		if m, err := datadir.ReadManifest(files, dir); err != nil || !m.InUse.Journal {
			return
		}
	}
	path, pos, next := newestEnd(mem, p)
	if path == "" {
		return
	}
	f := &foreignWriter{before: before, p: p, wrote: h.chance(0.6)}
	file, err := mem.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		err = file.Truncate(pos)
	}
	if err == nil && f.wrote {
		e := h.plainBatch(p)
		e.bytes.Stamp(next, p.epoch())
		_, err = file.WriteAt(e.bytes, pos)
		f.overwrote = next < p.powerSafe && !bytes.Equal(e.bytes, p.at(next))
	}
	if err == nil {
		err = errors.Join(file.Sync(), file.Close(), dropIndexes(mem, path))
	}
	if err != nil {
		h.fail("another program cannot work on %s: %v", p.tp, err)
	}
	h.tracef("another program leaves %s at %d (byte %d of %s), wrote %t, overwrote %t", p.tp, next, pos, path, f.wrote, f.overwrote)
	h.foreign = f
	h.count.Foreign++
}

// at returns the stored batch that begins at an offset, or nil.
func (p *partition) at(offset int64) []byte {
	if i := p.index(offset); i < len(p.log) && p.log[i].header.BaseOffset == offset {
		return p.log[i].bytes
	}
	return nil
}

// newestEnd returns where the valid batches in the newest segment of a log end. It returns ""
// if valid batches follow an invalid part or a gap, because the other program would have to
// remove whole segments or large batches.
func newestEnd(mem *vfs.Mem, p *partition) (path string, pos, next int64) {
	entries, err := mem.ReadDir(filepath.Join(dir, p.tp.String()))
	if err != nil {
		return "", 0, 0
	}
	end := int64(-1)
	for _, e := range entries { // in order
		n, ok := segment.ParseName(e.Name())
		if !ok || n.Kind != segment.KindLog || n.Suffix != segment.SuffixNone {
			continue
		}
		if end >= 0 && end != n.Offset {
			return "", 0, 0
		}
		path, pos, next = filepath.Join(dir, p.tp.String(), e.Name()), 0, n.Offset
		content, err := vfs.ReadFile(mem, path, 1<<30)
		if err != nil {
			return "", 0, 0
		}
		for {
			b, err := batch.Parse(content[pos:])
			if err != nil || b.Check() != nil || b.BaseOffset() != next {
				break
			}
			pos, next = pos+int64(len(b)), b.NextOffset()
		}
		end = next
		for at := int(pos) + 1; at < len(content); at++ {
			if b, err := batch.Parse(content[at:]); err == nil && b.Check() == nil {
				return "", 0, 0
			}
		}
	}
	return path, pos, next
}

// dropIndexes removes the indexes of a segment, which the other program would rebuild.
func dropIndexes(mem *vfs.Mem, path string) error {
	for _, k := range []segment.Kind{segment.KindOffsetIndex, segment.KindTimeIndex, segment.KindTxnIndex} {
		name, _ := segment.ParseName(filepath.Base(path))
		err := mem.Remove(filepath.Join(filepath.Dir(path), segment.FileName(name.Offset, k)))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return mem.SyncDir(filepath.Dir(path))
}

// detectedForeign reports whether another program's writes are the reason why the store does
// not open. Nothing may have been changed then. It restores the files from before those writes,
// as an operator would.
func (h *history) detectedForeign(err error, found *vfs.Mem) bool {
	f := h.foreign
	_, other := errors.AsType[*storage.ForeignWriterError](err)
	if f == nil || !f.wrote || !other {
		return false
	}
	if !sameFiles(found, h.disk.Mem, dir) {
		h.fail("the store does not open, and changed something: %v", err)
	}
	h.tracef("detected: %v", err)
	h.count.ForeignDetected++
	before := f.before
	h.foreign = nil
	h.setFiles(before)
	return true
}

// checkForeignDetected fails the history if the store opened although another program overwrote
// durable records.
func (h *history) checkForeignDetected() {
	if f := h.foreign; f != nil && f.overwrote {
		h.fail("%s opens, and another program overwrote durable records", f.p.tp)
	}
	h.foreign = nil
}

// sameFiles reports whether two file systems have the same content below a directory, except
// for the lock file.
func sameFiles(a, b *vfs.Mem, path string) bool {
	left, errA := a.ReadDir(path)
	right, errB := b.ReadDir(path)
	if errA != nil || errB != nil || len(left) != len(right) {
		return false
	}
	for i, e := range left {
		name := filepath.Join(path, e.Name())
		switch {
		case e.Name() != right[i].Name():
			return false
		case e.IsDir():
			if !sameFiles(a, b, name) {
				return false
			}
		case !strings.HasSuffix(name, ".lock"):
			x, errX := vfs.ReadFile(a, name, 1<<30)
			y, errY := vfs.ReadFile(b, name, 1<<30)
			if errX != nil || errY != nil || !bytes.Equal(x, y) {
				return false
			}
		}
	}
	return true
}
