package journal

import (
	"errors"
	"fmt"
)

// erasePieceBytes is how much EraseSome writes at once. A flush waits for at most one piece.
const erasePieceBytes = 256 << 10

// erasure tracks which bytes of the file are from before the last BeginErasure. A freed half keeps
// its bytes until later runs overwrite them, which an idle store never does. flushMu guards it.
type erasure struct {
	sequence uint64    // of the first run after BeginErasure
	stale    [2]region // the part of each half that may have bytes from before it
	reached  [2]int64  // the end of the furthest write into each half since then
}

// inherit records that the whole file may have bytes of an earlier session.
func (e *erasure) inherit(h *header) {
	for i := range e.reached {
		_, e.reached[i] = h.half(i)
	}
}

// overwritten records that the runs of half i, which has the state h, are written up to end.
func (e *erasure) overwritten(i int, h *half, end int64) {
	if h.sequence >= e.sequence {
		e.stale[i].pos = max(e.stale[i].pos, end)
	}
}

// BeginErasure selects everything that was written so far for EraseSome. What later runs overwrite
// in the meantime need not be erased, so a busy journal has less to do the longer the caller waits.
func (j *Journal) BeginErasure() {
	j.lockIdle()
	defer j.release()
	e := &j.erasure
	for i, left := range e.stale {
		if left.pos < left.end { // the last erasure was not finished
			e.reached[i] = max(e.reached[i], left.end)
		}
		pos, _ := j.header.half(i)
		e.stale[i], e.reached[i] = region{pos, e.reached[i]}, 0
	}
	e.sequence = j.sequence
}

// ErrNotFreed is returned by EraseSome while recovery would still read a run from before
// BeginErasure. Free the halves first.
var ErrNotFreed = errors.New("the runs to erase are not freed yet")

// EraseSome overwrites a piece of what BeginErasure has selected with zeros, and reports whether
// nothing was left. It only writes where no valid run is, so a crash meanwhile changes nothing for
// recovery. The caller should pause between two calls, to let flushes run.
//
// After ErrNotFreed, and if the disk is too full to overwrite the file, it can be called again. Any
// other error ends the journal.
func (j *Journal) EraseSome() (done bool, err error) {
	j.lockIdle()
	defer j.release()
	if err := j.Err(); err != nil {
		return false, err
	}
	e := &j.erasure
	for i := range j.halves {
		if h := &j.halves[i]; (i == j.current || h.closed) && h.sequence < e.sequence {
			return false, ErrNotFreed
		}
	}
	for i := range e.stale {
		if left := &e.stale[i]; left.pos < left.end {
			return false, j.erasePiece(left)
		}
	}
	return true, nil
}

// erasePiece zeroes the first piece of a region, and removes the piece from the region. It syncs
// also after a failed write, because a run that bypasses the page cache must meet no dirty page.
func (j *Journal) erasePiece(left *region) error {
	end := min(left.pos+erasePieceBytes, left.end)
	written := noRoom(writeZeros(j.file, left.pos, end))
	if written != nil && !errors.Is(written, errNoRoom) {
		return j.fail("erase freed runs", written)
	}
	if err := j.file.Datasync(); err != nil {
		return j.fail("erase freed runs", err)
	}
	if written != nil {
		return fmt.Errorf("erase freed runs: %w", written)
	}
	left.pos = end
	return nil
}
