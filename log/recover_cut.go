package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file has the copies of what recovery cuts. docs/internals/decisions/write-once.md explains
// which of them are erased, and when.

// earlierCutsMax is the number of unacknowledged cuts of earlier recoveries that stay when a recovery
// saves more. It limits the space that repeated crashes take.
const earlierCutsMax = 3

// saveCuts saves and syncs a copy of everything that will be cut, and prepares the events.
func (p *loader) saveCuts(r *Recovery) (err error) {
	unacked := &p.log.unacked
	unacked.set(p.log.o.FS, p.log.o.Dir, p.plan.Listing.Unacked)
	if p.source.Member {
		return nil
	}
	if p.plan.Unjournaled {
		if err := unacked.removeOldest(len(unacked.files) - earlierCutsMax); err != nil {
			return err
		}
	}
	for i, c := range p.plan.Cuts {
		e := Event{Kind: EventTailCut, From: c.Offset, To: c.Offset, Bytes: c.Files.Size - c.Pos, ValidAfter: c.ValidAfter, Err: c.Err}
		if i+1 < len(p.plan.Cuts) && p.plan.Cuts[i+1].Whole {
			e.To = p.plan.Cuts[i+1].Offset
		}
		e.Unacknowledged = p.cutsUnacknowledged()
		if c.HasBytes() {
			if err := p.saveCut(c, &e); err != nil {
				return err
			}
			r.CutBytes += e.Bytes
			r.ValidAfter = r.ValidAfter || c.ValidAfter
		}
		if e.File != "" {
			r.CutFiles = append(r.CutFiles, e.File)
		}
		if c.HasBytes() || c.Zeros && c.ValidAfter {
			p.events = append(p.events, e)
		}
	}
	return nil
}

// cutsUnacknowledged reports whether no client can know of what is cut. An incomplete last run of the
// journal leaves a doubt, because it may have been damaged after its sync.
func (p *loader) cutsUnacknowledged() bool { return p.plan.Unjournaled && !p.source.RunDropped }

// saveCut saves one cut, and completes its event. A full disk must not keep a partition closed after an
// ordinary crash, so bytes that no client knows of are then cut without a copy, and with a warning.
func (p *loader) saveCut(c logscan.Cut, e *Event) (err error) {
	if !p.plan.Unjournaled {
		e.File, err = p.copyCut(c, func(at int64) string { return segment.CutName(c.Files.Base, at) })
		return err
	}
	saved := segment.UnackedCut{Base: c.Files.Base, End: p.plan.Offset}
	e.File, err = p.copyCut(c, func(at int64) string {
		saved.UnixMilli = at
		return saved.Name()
	})
	switch {
	case vfs.IsFull(err) && e.Unacknowledged:
		e.Unacknowledged, e.Err = false, fmt.Errorf("%w; no copy was saved: %w", e.Err, segment.NoSpace(err))
		return nil
	case err != nil:
		return err
	case !e.Unacknowledged:
		e.Err = fmt.Errorf("%w; the copy is temporary, so move it elsewhere to keep it", e.Err)
	}
	p.log.unacked.add(saved)
	return nil
}

// copyCut copies a cut into a new file, whose name depends on a time, and syncs it. After an error it
// leaves no file.
func (p *loader) copyCut(c logscan.Cut, nameAt func(unixMilli int64) string) (path string, err error) {
	o := &p.log.o
	from, err := o.FS.Open(c.Files.Paths[segment.KindLog])
	if err != nil {
		return "", err
	}
	defer from.Close()
	var to vfs.File
	for at := o.Now().UnixMilli(); ; at++ {
		path = filepath.Join(o.Dir, nameAt(at))
		to, err = o.FS.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
		if err == nil {
			break
		}
		if !errors.Is(err, fs.ErrExist) {
			return "", err
		}
	}
	err = logscan.CopySparse(to, from, c.Pos, c.Files.Size)
	if err == nil {
		err = to.Sync()
	}
	if err = errors.Join(err, to.Close()); err == nil {
		return path, nil
	}
	if removal := o.FS.Remove(path); removal != nil {
		return "", fmt.Errorf("remove the incomplete copy (%v): %w", err, removal)
	}
	return "", err
}

// unackedCuts has the files in which recoveries saved bytes that the journal never had. The log's
// maintainMu guards it.
type unackedCuts struct {
	fs    vfs.FS
	dir   string
	files []segment.UnackedCut // the oldest first
	// due is the least offset that makes a file due when records below it are removed, or 0 without
	// files. It is read without the lock.
	due atomic.Int64
}

// set replaces the files.
func (u *unackedCuts) set(fsys vfs.FS, dir string, files []segment.UnackedCut) {
	u.fs, u.dir, u.files = fsys, dir, nil
	u.add(files...)
}

func (u *unackedCuts) add(files ...segment.UnackedCut) {
	u.files = append(u.files, files...)
	slices.SortFunc(u.files, func(a, b segment.UnackedCut) int {
		return cmp.Or(cmp.Compare(a.End, b.End), cmp.Compare(a.UnixMilli, b.UnixMilli), cmp.Compare(a.Base, b.Base))
	})
	u.updateDue()
}

func (u *unackedCuts) updateDue() {
	due := int64(0)
	if len(u.files) > 0 {
		due = u.files[0].End + 1
	}
	u.due.Store(due)
}

// removeOldest removes the first n files. It does not sync the directory, because the next startup finds
// a file that a power loss has brought back.
func (u *unackedCuts) removeOldest(n int) error {
	defer u.updateDue()
	for ; n > 0; n-- {
		if err := u.fs.Remove(filepath.Join(u.dir, u.files[0].Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		u.files = u.files[1:]
	}
	return nil
}

// EraseCuts removes the unacknowledged cuts that may have a copy of a removed record. A record that
// was sent again has an offset from the cut's End on, so it stays until the log start or the rewritten
// segments pass that offset.
func (h held) EraseCuts(ctx context.Context) error {
	u := &h.log.unacked
	removedBelow := max(h.log.front.LogStart(), h.log.swaps.rewritten.Load())
	if due := u.due.Load(); due == 0 || removedBelow < due {
		return nil
	}
	return cleaning(h).locked(ctx, func() error {
		n := 0
		for n < len(u.files) && u.files[n].End < removedBelow {
			n++
		}
		return u.removeOldest(n)
	})
}
