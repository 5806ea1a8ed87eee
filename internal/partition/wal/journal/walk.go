package journal

import (
	"encoding/binary"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/vfs"
)

// walkBufferBytes is the size of the reads.
const walkBufferBytes = 256 << 10

// region is a part of the file in which runs follow one another.
type region struct{ pos, end int64 }

// walker reads the runs of a file in order. It keeps their frames, not their bytes.
type walker struct {
	// Set by the caller.
	file    vfs.File
	header  header
	regions []region // in the order in which they were written
	end     uint64   // the sequence of the first run that is not read; 0: all are read

	frames  []Frame
	runs    int
	starts  []int64 // the positions of the valid runs in the current region
	last    region  // the valid runs that no other one proves, without the last padding
	dropped *DroppedRun
	buffer  []byte
}

// at is what was found where a run may begin.
type at uint8

const (
	atNothing at = iota // not the expected run
	atTorn              // the expected run, incomplete
	atWhole
)

// walk reads the valid runs in order. Where the next one is missing, it checks that it was
// never durable: the header of a later run proves that it was, unless it was still in flight when
// that run was encoded.
func (w *walker) walk() error {
	sequence, chain := w.header.sequence, w.header.chain
	r, pos := 0, w.regions[0].pos
	for {
		if w.end != 0 && sequence >= w.end {
			return nil
		}
		run, sum, found, err := w.run(region{pos, w.regions[r].end}, sequence, chain)
		if err != nil {
			return err
		}
		next := region{pos, w.regions[r].end}
		if found != atWhole && r+1 < len(w.regions) {
			other, otherSum, otherFound, err := w.run(w.regions[r+1], sequence, chain)
			if err != nil {
				return err
			}
			if otherFound == atWhole {
				r, w.starts = r+1, w.starts[:0]
				run, sum, found = other, otherSum, otherFound
			} else if found == atNothing {
				run, found = other, otherFound
			}
		}
		if found != atWhole {
			if found == atTorn {
				w.dropped = &DroppedRun{Pos: run.pos, Sequence: sequence}
			}
			return w.checkEnd(append([]region{next}, w.regions[r+1:]...), sequence, chain)
		}
		if err := w.parse(&run); err != nil {
			return err
		}
		w.runs++
		w.starts = append(w.starts, run.pos)
		unproven := min(uint64(run.behind), uint64(len(w.starts)-1))
		w.last = region{w.starts[len(w.starts)-1-int(unproven)], run.pos + run.size}
		pos = run.pos + padded(run.size)
		sequence, chain = sequence+1, sum
	}
}

// run reads the expected run at the beginning of a region. It uses the size in the run's
// header only after checking the header's checksum, and within the region.
func (w *walker) run(in region, sequence, chain uint64) (h runHeader, sum uint64, found at, err error) {
	if in.end-in.pos < blockBytes {
		return h, 0, atNothing, nil
	}
	var b [runHeaderBytes]byte
	if _, err := w.file.ReadAt(b[:], in.pos); err != nil {
		return h, 0, atNothing, w.readError(err, in.pos)
	}
	h, ok := parseRunHeader(b[:])
	if expected := (runHeader{session: w.header.session, sequence: sequence, chain: chain, pos: in.pos}); !ok && expected.resembles(b[:]) {
		return expected, 0, atTorn, nil
	}
	if !ok || h.session != w.header.session || h.sequence != sequence || h.chain != chain || h.pos != in.pos {
		return h, 0, atNothing, nil
	}
	if !h.fits(in.end) {
		return h, 0, atNothing, w.damage(&h, "its size is impossible")
	}
	sum, err = w.sum(in.pos, h.size-runTrailerBytes)
	if err != nil {
		return h, 0, atNothing, err
	}
	var trailer [runTrailerBytes]byte
	end := in.pos + h.size - runTrailerBytes
	if _, err := w.file.ReadAt(trailer[:], end); err != nil {
		return h, 0, atNothing, w.readError(err, end)
	}
	if binary.LittleEndian.Uint64(trailer[:]) != sum {
		return h, 0, atTorn, nil
	}
	return h, sum, atWhole, nil
}

// sum returns the checksum of a part of the file.
func (w *walker) sum(pos, size int64) (uint64, error) {
	digest := xxhash.New()
	err := w.pieces(region{pos, pos + size}, func(_ int64, p []byte) bool {
		_, _ = digest.Write(p) // never fails
		return true
	})
	return digest.Sum64(), err
}

// pieces reads a part of the file piece by piece, until do returns false. Each piece but the
// last has walkBufferBytes.
func (w *walker) pieces(part region, do func(pos int64, p []byte) bool) error {
	for pos := part.pos; pos < part.end; pos += walkBufferBytes {
		p := w.buffer[:min(walkBufferBytes, part.end-pos)]
		if _, err := w.file.ReadAt(p, pos); err != nil {
			return w.readError(err, pos)
		}
		if !do(pos, p) {
			return nil
		}
	}
	return nil
}

// parse adds the frames of a whole run.
func (w *walker) parse(h *runHeader) error {
	table := region{h.pos + runHeaderBytes, h.pos + runHeaderBytes + int64(h.frames)*frameHeaderBytes}
	at, end := table.end, h.pos+h.size-runTrailerBytes
	const piece = walkBufferBytes / frameHeaderBytes * frameHeaderBytes
	for pos := table.pos; pos < table.end; pos += piece {
		p := w.buffer[:min(piece, table.end-pos)]
		if _, err := w.file.ReadAt(p, pos); err != nil {
			return w.readError(err, pos)
		}
		for ; len(p) > 0; p = p[frameHeaderBytes:] {
			f, ok := parseFrame(p)
			if !ok || f.dataBytes() > end-at {
				return w.damage(h, "a frame makes no sense")
			}
			f.at = at
			at += f.dataBytes()
			w.frames = append(w.frames, f)
		}
	}
	if at != end {
		return w.damage(h, "the frames do not fill it")
	}
	return nil
}

// checkEnd returns an error if a later run proves the missing one. places are where the missing run
// could be. The first run that proves it follows either that run or the runs in flight with it.
func (w *walker) checkEnd(places []region, sequence, chain uint64) error {
	for _, place := range places {
		place.end = min(place.end, place.pos+max(runMax(w.header.halfBytes), overlap.DepthMax*gatherBufferBytes)+blockBytes)
		var later *runHeader
		err := w.pieces(place, func(pos int64, p []byte) bool {
			for ; len(p) >= runHeaderBytes; p, pos = p[min(blockBytes, len(p)):], pos+blockBytes {
				h, ok := parseRunHeader(p)
				if !ok || h.session != w.header.session || h.pos != pos || h.sequence <= sequence {
					continue
				}
				if h.proves(sequence) {
					later = &h
					return false
				}
				if w.dropped == nil {
					w.dropped = &DroppedRun{Pos: places[0].pos, Sequence: sequence}
				}
			}
			return true
		})
		if err != nil {
			return err
		}
		if later != nil {
			return w.missingRun(places, sequence, chain)
		}
	}
	return nil
}

// missingRun returns the error for a run that was durable and is not there. In a running store
// it may have been written since walk looked for it: then the error is errMoved, and reading
// again will find it.
func (w *walker) missingRun(places []region, sequence, chain uint64) error {
	for _, place := range places {
		_, _, found, err := w.run(place, sequence, chain)
		if err != nil {
			return err
		}
		if found == atWhole {
			return errMoved
		}
	}
	return w.damage(&runHeader{sequence: sequence, pos: places[0].pos}, "it is not whole, but a later one follows")
}

func (w *walker) damage(h *runHeader, reason string) error {
	return &DamageError{File: w.file.Name(), Pos: h.pos, Run: h.sequence, Reason: reason}
}

// readError returns a *DamageError if the file is too short, and err otherwise.
func (w *walker) readError(err error, pos int64) error {
	if err == io.EOF {
		return &DamageError{File: w.file.Name(), Pos: pos, Reason: "the file ends early"}
	}
	return err
}
