package log

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/internal/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Recovery is the result of Recover.
type Recovery struct {
	Unclean      bool
	CheckedBytes int64 // checked from the recovery point on
	CutBytes     int64 // removed, without unwritten space
	CutFiles     []string
	ValidAfter   bool // whole batches were among the removed bytes
	StateLost    bool // there is no producer snapshot, and the start of the log is missing
}

// Recover performs what Load decided and opens the log for appends. It can be interrupted at
// any point: the next Load and Recover do it again. What is cut is saved first. Data that may
// not be on the device is written again in place, because after a failed flush the page cache
// can show bytes that the device does not have. Then everything is synced. The caller records
// Points before it relies on them.
func (l *Log) Recover(ctx context.Context) (Recovery, error) {
	return finished(ctx, l, func() (Recovery, error) { return l.recover(ctx) })
}

func (l *Log) recover(ctx context.Context) (Recovery, error) {
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if l.o.ReadOnly {
		return Recovery{}, ErrReadOnly
	}
	p := l.plan
	if p == nil {
		return Recovery{}, errors.New("log: recovered before; load the log again")
	}
	l.plan = nil // the plan is valid only once, because the files change
	r := Recovery{Unclean: !l.o.Clean}
	l.checkIdle(p)
	steps := []func() error{
		l.writePieces,
		func() error { return l.finishSwaps(p) },
		func() error { return l.applyCuts(p, &r) },
		func() error { return l.rewrite(ctx, p, &r) },
		func() error { return l.reopenWalked(p) },
		func() error { return l.repairIndexes() },
		func() error { return l.dropSnapshots(p) },
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return r, fmt.Errorf("recover %s: %w", l.o.Partition, err)
		}
	}
	if err := l.makeDurable(p); err != nil {
		return r, fmt.Errorf("recover %s: %w", l.o.Partition, err)
	}
	l.written = nil
	l.opened.Store(true)
	for _, e := range p.events {
		r.StateLost = r.StateLost || e.Kind == EventProducerStateLost
	}
	l.emitPlanned(p)
	if r.Unclean && (r.CheckedBytes > 0 || len(p.cuts) > 0) {
		l.event(Event{Kind: EventRecovered, From: l.logStart.Load(), To: l.logEnd.Load(), Bytes: r.CheckedBytes})
	}
	return r, nil
}

// finishSwaps finishes interrupted swaps and deletions.
func (l *Log) finishSwaps(p *loadPlan) error {
	if err := p.listing.Apply(l.o.FS); err != nil {
		return err
	}
	byBase := map[int64]segment.Paths{}
	for _, f := range p.listing.Segments {
		byBase[f.Base] = f.Paths
	}
	for i := range p.kept {
		p.kept[i].Paths = byBase[p.kept[i].Base]
	}
	for i := range p.walked {
		p.walked[i].files.Paths = byBase[p.walked[i].files.Base]
	}
	for i := range p.cuts {
		p.cuts[i].files.Paths = byBase[p.cuts[i].files.Base]
	}
	for _, s := range l.view.Load().segments {
		s.SetPaths(byBase[s.Base])
	}
	return nil
}

// applyCuts saves what is cut in another file, syncs that, and then cuts.
func (l *Log) applyCuts(p *loadPlan, r *Recovery) (err error) {
	for i, c := range p.cuts {
		reported := Event{Kind: EventTailCut, From: c.offset, To: c.offset, Bytes: c.files.Size - c.pos, ValidAfter: c.validAfter, Err: c.cause}
		if i+1 < len(p.cuts) && p.cuts[i+1].whole {
			reported.To = p.cuts[i+1].offset
		}
		if c.zeros && c.validAfter {
			p.events = append(p.events, reported)
		}
		if c.zeros || reported.Bytes == 0 {
			continue
		}
		if reported.File, err = l.saveCut(c); err != nil {
			return err
		}
		r.CutFiles = append(r.CutFiles, reported.File)
		r.CutBytes += reported.Bytes
		r.ValidAfter = r.ValidAfter || c.validAfter
		p.events = append(p.events, reported)
	}
	if len(p.cuts) > 0 {
		if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
			return err
		}
	}
	for i := len(p.cuts) - 1; i >= 0; i-- { // from the last segment to the first, so that the log never has a gap
		c := p.cuts[i]
		if c.whole {
			if err := segment.Remove(l.env, segment.OpenSealed(l.env, c.files)); err != nil {
				return err
			}
			continue
		}
		if err := l.truncateFile(c.files.Paths[segment.KindLog], c.pos); err != nil {
			return err
		}
	}
	if !p.emptied {
		return nil
	}
	var all []*segment.Segment
	for _, f := range p.listing.Segments {
		all = append(all, segment.OpenSealed(l.env, f))
	}
	return segment.Remove(l.env, all...)
}

// saveCut saves a part of the log that is about to be cut, and syncs the copy.
func (l *Log) saveCut(c cut) (string, error) {
	from, err := l.o.FS.Open(c.files.Paths[segment.KindLog])
	if err != nil {
		return "", err
	}
	defer from.Close()
	var to vfs.File
	var name string
	for at := l.o.Now().UnixMilli(); ; at++ {
		name = filepath.Join(l.o.Dir, segment.CutName(c.files.Base, at))
		to, err = l.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
		if err == nil {
			break
		}
		if !errors.Is(err, fs.ErrExist) {
			return "", err
		}
	}
	err = copyRange(to, 0, from, c.pos, c.files.Size-c.pos)
	if err == nil {
		err = to.Sync()
	}
	return name, errors.Join(err, to.Close())
}

// copyRange copies n bytes between positions of two files, which may be the same.
func copyRange(to vfs.File, at int64, from vfs.File, pos, n int64) error {
	buffer := make([]byte, min(n, 1<<20))
	for n > 0 {
		b := buffer[:min(n, int64(len(buffer)))]
		if n, err := from.ReadAt(b, pos); err != nil && (err != io.EOF || n < len(b)) {
			return err
		}
		if _, err := to.WriteAt(b, at); err != nil {
			return err
		}
		pos, at, n = pos+int64(len(b)), at+int64(len(b)), n-int64(len(b))
	}
	return nil
}

func (l *Log) truncateFile(path string, size int64) error {
	f, err := l.o.FS.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	err = f.Truncate(size)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// reopenWalked opens the scanned segments again as sealed ones and the last as the active
// segment. If the log is empty it creates the first segment.
func (l *Log) reopenWalked(p *loadPlan) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	c := l.config.Load()
	segments := l.view.Load().segments[:max(len(p.kept)-len(p.walked), 0):max(len(p.kept)-len(p.walked), 0)]
	for i := range p.walked {
		w := &p.walked[i]
		w.files.Size = w.size
		s, err := segment.Continue(l.env, w.files, w.indexer, w.txns, w.size, c.SegmentBytes, true)
		if err != nil {
			return err
		}
		if err := w.segment.Retire(); err != nil {
			return err
		}
		s.Outcomes.Store(&unknownOutcomes)
		w.segment = s
		segments = append(segments, s)
		if i < len(p.walked)-1 {
			if err := errors.Join(s.Trim(), s.Seal()); err != nil {
				return err
			}
		} else {
			l.active = s
		}
	}
	l.view.Store(&view{segments})
	l.rollAfter = l.o.Now().UnixMilli()
	if l.active == nil {
		if err := l.activateLocked(l.logEnd.Load(), l.rollAfter, 0); err != nil {
			return err
		}
	}
	if _, open := l.table.FirstUndecided(); !open {
		return nil
	}
	// Reserve space, so that ongoing transactions can end even if the device becomes full.
	if err := l.active.Extend(segment.MarkerReserve); err != nil && !errors.Is(err, ErrNoSpace) {
		return err
	}
	return nil
}

// repairIndexes writes the index files of sealed segments that are missing or wrong. The
// caller must hold maintainMu.
func (l *Log) repairIndexes() error {
	for _, s := range l.view.Load().segments {
		repaired, err := s.RepairIndexes()
		if err != nil {
			return err
		}
		if repaired {
			l.dirUnsync.Store(true)
		}
	}
	return nil
}

// dropSnapshots removes snapshots that are unusable or beyond the log end.
func (l *Log) dropSnapshots(p *loadPlan) error {
	end := l.logEnd.Load()
	bad := map[int64]bool{}
	for _, at := range p.bad {
		bad[at] = true
	}
	for _, at := range p.listing.Snapshots {
		if at <= end && !bad[at] {
			l.snapshots = append(l.snapshots, at)
			continue
		}
		if err := l.removeSnapshot(at); err != nil {
			return err
		}
		l.dirUnsync.Store(true)
	}
	return nil
}

// makeDurable ends recovery: it syncs what recovery created, so that the whole log is below the
// recovery point.
func (l *Log) makeDurable(p *loadPlan) error {
	if l.isNew(p) {
		l.asLeft = true
		if p.idle {
			l.dirUnsync.Store(true)
		}
		if err := l.createIndexes(p); err != nil {
			return err
		}
		return l.syncNames()
	}
	l.asLeft = l.isAsLeft(p)
	if err := l.syncTimeIndex(p); err != nil {
		return err
	}
	// Write the corrected epochs: wrong entries of the file would be used again once the log
	// has grown past them.
	if err := l.epochs.write(l.o.FS, l.o.Dir); err != nil {
		return err
	}
	if !l.o.Clean {
		l.dirUnsync.Store(true)
	}
	if !l.o.Clean && !p.idle {
		if err := l.active.FlushIndexes(); err != nil {
			return err
		}
	}
	return l.syncNames()
}

// createIndexes creates the empty indexes of a new log, because Kafka reports an error for each
// one that is missing after a clean stop.
func (l *Log) createIndexes(p *loadPlan) error {
	if len(p.walked) > 0 {
		if paths := &p.walked[0].files.Paths; paths[segment.KindOffsetIndex] != "" && paths[segment.KindTimeIndex] != "" {
			return nil
		}
	}
	l.dirUnsync.Store(true)
	return l.active.CreateIndexes()
}

// syncNames makes the names of new files durable.
func (l *Log) syncNames() error {
	if !l.dirUnsync.Swap(false) {
		return nil
	}
	return l.o.FS.SyncDir(l.o.Dir)
}

// isNew reports whether the log never had a record. Then its files may all be empty. A file of
// leader epochs that says otherwise must be corrected.
func (l *Log) isNew(p *loadPlan) bool {
	return (l.o.Clean || p.idle) && l.loadedEnd == 0 && (p.epochsLost || !l.epochs.isDirty()) && l.table.Len()+len(l.epochs.known())+len(p.events)+len(p.cuts) == 0
}

// isAsLeft reports whether all files are there and complete, as a clean stop left them, and
// recovery has changed nothing.
func (l *Log) isAsLeft(p *loadPlan) bool {
	if !l.o.Clean && !l.hasClosedIndexes(p) || l.dirUnsync.Load() || l.epochs.isDirty() || len(p.events)+len(p.cuts)+len(p.walked) != 1 {
		return false
	}
	active := &p.walked[0].files
	if active.Paths[segment.KindOffsetIndex] == "" || active.Paths[segment.KindTimeIndex] == "" {
		return false
	}
	if _, open := l.table.FirstUndecided(); open { // space was reserved for its end
		return false
	}
	end := l.logEnd.Load()
	return slices.Contains(l.snapshots, end) || end == 0 && l.table.Len() == 0
}

// isUntouched reports whether the files are still as the last clean stop left them, or as those
// of a new log.
func (l *Log) isUntouched() bool {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.asLeft && l.appends == 0 && !l.prepared && !l.dirUnsync.Load() && !l.active.IsExtended() && l.logEnd.Load() == l.loadedEnd && l.logStart.Load() == l.loadedStart &&
		(len(l.epochs.known()) == 0 || !l.epochs.isDirty())
}
