package catalog

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// clockFile keeps ClockFile up to date with the clock for ages.
type clockFile struct {
	fs        vfs.FS
	dir       string
	clock     *clock.Clock
	inCluster bool
	report    func(Event)

	spanSaved int64 // the value of Clock.Since that the file has
	spanTried int64 // the same for the last attempt to write it
	savedAt   int64 // when the file was written, in ms
}

// ClockFile has the times in which the directory was in use, so that time during which no
// program had it open does not count as idle time.
const ClockFile = datadir.ClockFile

// clockInterval is how often ClockFile is written. After a crash, up to this much time in use
// may count as not in use.
const clockInterval = clock.SaveInterval

// clockSlack is how old ClockFile may be at a clean close: the clock ignores a gap of this
// length.
const clockSlack = time.Minute

// resume continues the clock for ages where the last program stopped.
func (f *clockFile) resume() {
	spans, saved := f.read()
	if saved && len(spans) > 0 {
		f.spanSaved, f.savedAt = spans[len(spans)-1].From, spans[len(spans)-1].To
	}
	f.clock.Resume(spans)
	f.saveAfterGap() // writes the file if there is none
}

// read reads ClockFile. If there is none, saved is false and the spans are estimated.
func (f *clockFile) read() (spans []clock.Span, saved bool) {
	path := filepath.Join(f.dir, ClockFile)
	b, err := vfs.ReadFile(f.fs, path, datadir.RootFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return f.usedBefore(), false
	}
	if err == nil {
		spans, err = datadir.DecodeClock(b)
	}
	if err != nil {
		f.report(Event{Kind: storage.EventCheckpointBad, File: path, Err: err})
		return f.usedBefore(), false
	}
	return spans, true
}

// usedBefore returns when Kafka or an older release last used the directory, which is when it
// wrote the recovery points. A store that could not write ClockFile in its first run may have only
// its manifest. It returns nil if the time is not known. A node of a cluster learns it from the other nodes.
func (f *clockFile) usedBefore() []clock.Span {
	if f.inCluster {
		return clock.UnknownPast()
	}
	info, err := f.fs.Stat(filepath.Join(f.dir, checkpoint.RecoveryPointFile))
	if err != nil {
		info, err = f.fs.Stat(filepath.Join(f.dir, datadir.ManifestFile))
	}
	if err != nil {
		return nil
	}
	return []clock.Span{{From: math.MinInt64, To: info.ModTime().UnixMilli()}}
}

// close writes ClockFile, unless it was written less than clockSlack ago.
func (f *clockFile) close() {
	if f.saveAfterGap(); f.clock.Now()-f.savedAt > clockSlack.Milliseconds() {
		f.save()
	}
}

// saveAfterGap writes ClockFile if there was a gap since it was written: otherwise the
// gap would not be known after a crash, and the next run could take the times of this one for old. So each
// call repeats a write that has failed.
func (f *clockFile) saveAfterGap() {
	switch f.clock.Since() {
	case f.spanSaved:
	case f.spanTried:
		_ = f.write() // save has reported the failure.
	default:
		f.save()
	}
}

// SaveClockGap writes ClockFile if the clock has a new gap, without waiting for the next tick. Errors: log.ErrClosed,
// that of ctx. A failed write is only reported as an event, because the file is optional.
func (c *Catalog) SaveClockGap(ctx context.Context) error {
	maintenance := c.tasks.upkeep[0] // It is the only other writer until Close.
	if err := maintenance.Lock(ctx); err != nil {
		return err
	}
	defer maintenance.Unlock()
	if c.closed.Load() {
		return log.ErrClosed
	}
	c.clock.saveAfterGap()
	return nil
}

// save writes ClockFile. A failure is reported as an event and otherwise ignored.
func (f *clockFile) save() {
	if err := f.write(); err != nil {
		f.report(Event{Kind: storage.EventMaintenanceFailed, File: filepath.Join(f.dir, ClockFile), Err: err})
	}
}

func (f *clockFile) write() error {
	f.spanTried, f.savedAt = f.clock.Since(), f.clock.Now()
	b, err := datadir.EncodeClock(f.clock.Spans())
	if err == nil {
		err = vfs.Replace(f.fs, filepath.Join(f.dir, ClockFile), b)
	}
	if err == nil {
		f.spanSaved = f.spanTried
	}
	return err
}
