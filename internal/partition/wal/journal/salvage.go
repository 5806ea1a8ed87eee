package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Salvage reads everything that is whole in a damaged journal or rescue file; name is Name or
// RescueName. It returns the frames of all runs whose checksums are right, also of those
// behind a damaged run, and lost, the number of runs that are missing between them. If both
// copies of the header are damaged, valid runs cannot be distinguished from older ones, and
// the error is a *DamageError. Of a rescue file it also returns the frames of damaged runs if
// they follow each other; the caller must check their bytes. Other errors are those of Read.
func Salvage(fsys vfs.FS, dir, name string) (c *Contents, lost int, err error) {
	magic := journalMagic
	if name == RescueName {
		magic = rescueMagic
	}
	path := filepath.Join(dir, name)
	f, err := fsys.Open(path)
	if err != nil {
		return nil, 0, err
	}
	c = &Contents{fs: fsys, name: path, file: f, magic: magic}
	if lost, err = c.salvage(); err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return c, lost, nil
}

func (c *Contents) salvage() (lost int, err error) {
	h, _, err := readHeader(c.file, c.magic)
	if err != nil {
		return 0, err
	}
	size, err := c.file.Size()
	if err != nil {
		return 0, err
	}
	w := walker{file: c.file, header: h, buffer: make([]byte, min(walkBufferBytes, max(size, blockBytes)))}
	if c.magic == rescueMagic {
		w.regions = []region{{halvesPos, size}}
	} else {
		for i := range 2 {
			pos, end := h.half(i)
			w.regions = append(w.regions, region{pos, min(end, size)})
		}
	}
	var whole, damaged []runHeader
	sums := map[int64]uint64{} // of the whole runs, by position
	for _, r := range w.regions {
		for pos := r.pos; pos+blockBytes <= r.end; {
			run, sum, ok, err := w.runAt(region{pos, r.end})
			if err != nil {
				return 0, err
			}
			if !ok && run.size > 0 && c.magic == rescueMagic {
				damaged = append(damaged, run)
			}
			if !ok {
				pos += blockBytes
				continue
			}
			whole, sums[pos] = append(whole, run), sum
			pos += padded(run.size)
		}
	}
	runs := slices.Concat(whole, damaged)
	slices.SortFunc(runs, func(a, b runHeader) int { return cmp.Compare(a.sequence, b.sequence) })
	if c.magic == journalMagic {
		runs = withoutRepeated(runs, sums)
	}
	due := h.sequence
	for i := range runs {
		before := len(w.frames)
		err := w.parse(&runs[i])
		if err != nil && !errors.Is(err, ErrDamaged) {
			return 0, err
		}
		if err != nil || slices.Contains(damaged, runs[i]) && !continues(w.frames, before) {
			w.frames = w.frames[:before]
		} else {
			lost += int(runs[i].sequence - due)
			due = runs[i].sequence + 1
			w.runs++
		}
	}
	if end := h.sequence + h.runs; c.magic == rescueMagic && end > due {
		lost += int(end - due)
	}
	c.take(&w)
	return lost, nil
}

// withoutRepeated removes the runs that were in flight behind a run that had to be repeated (see rewind).
// Such a run does not continue the chain of the run before it, or continues that of another such run.
func withoutRepeated(runs []runHeader, sums map[int64]uint64) (kept []runHeader) {
	removed := map[uint64]bool{} // by checksum
	for _, run := range runs {
		stale := removed[run.chain]
		if n := len(kept); n > 0 {
			last := &kept[n-1]
			stale = stale || run.sequence == last.sequence || run.sequence == last.sequence+1 && run.chain != sums[last.pos]
		}
		if stale {
			removed[sums[run.pos]] = true
		} else {
			kept = append(kept, run)
		}
	}
	return kept
}

// continues reports whether the frames from index n on continue where the one before them
// ends. Then the wrong byte in their run is in the frames' data, which has checksums of its
// own.
func continues(frames []Frame, n int) bool {
	for i := n; i < len(frames); i++ {
		f := frames[i]
		fresh := f.Pos == 0 && f.First == f.Segment
		if i > 0 && frames[i-1].Key() == f.Key() {
			before := frames[i-1]
			if f.First != before.Next || !fresh && (f.Segment != before.Segment || f.Pos != before.Pos+before.Length) {
				return false
			}
		} else if !fresh || i > n {
			return false
		}
	}
	return len(frames) > n
}

// runAt returns the run at the beginning of a region, if it is valid, with its checksum, and reports
// whether it is whole. Runs of an earlier pass over the file are not valid; they have a lower sequence.
func (w *walker) runAt(in region) (h runHeader, sum uint64, ok bool, err error) {
	var b [runHeaderBytes]byte
	if _, err := w.file.ReadAt(b[:], in.pos); err != nil {
		return h, 0, false, w.readError(err, in.pos)
	}
	h, ok = parseRunHeader(b[:])
	if !ok || h.session != w.header.session || h.sequence < w.header.sequence || h.pos != in.pos || !h.fits(in.end) {
		return runHeader{}, 0, false, nil
	}
	end := in.pos + h.size - runTrailerBytes
	sum, err = w.sum(in.pos, h.size-runTrailerBytes)
	if err != nil {
		return h, 0, false, err
	}
	var trailer [runTrailerBytes]byte
	if _, err := w.file.ReadAt(trailer[:], end); err != nil {
		return h, 0, false, w.readError(err, end)
	}
	return h, sum, binary.LittleEndian.Uint64(trailer[:]) == sum, nil
}
