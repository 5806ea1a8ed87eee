package sim

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// damage removes a segment of a closed partition, renames it to another base offset, or flips a
// bit that no checksum covers. Readers must get an error for the affected offsets and all other
// records.
func (h *history) damage(mem *vfs.Mem, p *partition) {
	o := h.readOnly(mem, p)
	var segments []segment.SegmentFiles
	listing, err := segment.List(mem, o.Dir)
	if err != nil {
		h.fail("%s: %v", p.tp, err)
	}
	for _, f := range listing.Segments {
		if f.Size > 0 {
			segments = append(segments, f)
		}
	}
	if len(segments) == 0 || p.start == p.end() {
		return
	}
	rng := rand.New(rand.NewPCG(h.seed, uint64(p.end()))) // a source of its own, so that the history stays the same
	i := rng.IntN(len(segments))
	f, to := segments[i], p.end()
	if i+1 < len(segments) {
		to = segments[i+1].Base
	}
	from, what := f.Base, ""
	switch kind := rng.IntN(3); {
	case kind == 0:
		what, err = "without a segment", renameSegment(mem, o.Dir, f, -1)
	case kind == 1 && to > f.Base+1:
		what, err = "with a misplaced segment", renameSegment(mem, o.Dir, f, f.Base+1+rng.Int64N(to-f.Base-1))
	default:
		var n int
		what = "with a flipped bit"
		if n, err = flipHeader(mem, f, rng); err == nil {
			entry := &p.log[p.index(f.Base)+n]
			from, to = entry.header.BaseOffset, entry.next()
		}
	}
	if err != nil {
		h.fail("%s: %v", p.tp, err)
	}
	l, err := owner.Inside(&o).Load()
	if errors.Is(err, log.ErrCorrupt) {
		o.ReadAround = true
		l, err = owner.Inside(&o).Load()
	}
	if err != nil {
		h.fail("%s %s at offset %d does not open: %v", p.tp, what, from, err)
	}
	h.readAround(p, l, from, to, what)
	if err := l.Abandon(); err != nil {
		h.fail("%s: %v", p.tp, err)
	}
}

// readAround reads a damaged log from its start. Everything outside of [from, to) must be
// there, and missing offsets must return an error.
func (h *history) readAround(p *partition, l *log.Log, from, to int64, what string) {
	start := max(p.start, l.Frontiers().LogStart)
	if epochs := l.Epochs(); len(epochs) > 0 {
		start = max(start, epochs[0].Start) // below it are records whose removal failed and whose epochs are unknown
	}
	for at := start; at < p.end(); {
		f, err := l.Read(at, log.ReadOptions{Replica: true})
		if bad, ok := errors.AsType[*log.CorruptionError](err); ok {
			next := bad.ReadableFrom
			if next < 0 {
				next = p.end()
			}
			if next <= at || at < from || next > to {
				h.fail("%s %s, offsets %d to %d: from %d on the error is %v", p.tp, what, from, to-1, at, err)
			}
			at = next
			continue
		}
		if err != nil {
			h.fail("%s %s at offset %d cannot be read from %d: %v", p.tp, what, from, at, err)
		}
		before := at
		for b := range f.Batches() {
			if e := &p.log[p.index(at)]; !bytes.Equal(b, e.bytes) {
				h.fail("%s %s at offset %d returns %+v at %d and no error", p.tp, what, from, b.Header(), at)
			}
			at = b.NextOffset()
		}
		next := f.NextOffset()
		f.Close()
		if at == before || next != at {
			h.fail("%s %s at offset %d returns nothing at %d and no error", p.tp, what, from, at)
		}
	}
}

// renameSegment renames the files of a segment to another base offset, or removes them if that
// is −1.
func renameSegment(mem *vfs.Mem, dir string, f segment.SegmentFiles, base int64) error {
	for k, path := range f.Paths {
		var err error
		switch {
		case path == "":
		case base < 0:
			err = mem.Remove(path)
		default:
			err = mem.Rename(path, filepath.Join(dir, segment.FileName(base, segment.Kind(k))))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// flipHeader flips a bit in the base offset or the leader epoch of a random batch, and returns
// the index of the batch in the segment.
func flipHeader(mem *vfs.Mem, f segment.SegmentFiles, rng *rand.Rand) (n int, err error) {
	file, err := mem.OpenFile(f.Paths[segment.KindLog], 2, 0)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	content := make([]byte, f.Size)
	if _, err := file.ReadAt(content, 0); err != nil {
		return 0, err
	}
	var starts []int
	for pos := 0; pos < len(content); {
		b, err := batch.Parse(content[pos:])
		if err != nil {
			return 0, err
		}
		starts, pos = append(starts, pos), pos+len(b)
	}
	n = rng.IntN(len(starts))
	at := starts[n] + [...]int{0, 1, 2, 3, 4, 5, 6, 7, 12, 13, 14, 15}[rng.IntN(12)]
	_, err = file.WriteAt([]byte{content[at] ^ 1<<rng.IntN(8)}, int64(at))
	return n, err
}
