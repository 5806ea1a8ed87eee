package log

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// idleTimes carries the idle times of producers from one run to the next, in the file segment.IdleName. Without it, a
// log that is opened more often than its producers expire would keep them all.
//
// The file has lengths of running time, and no time of day. So neither downtime nor a wrong clock makes a producer
// older, and a producer that retries after a long downtime is still known. A file that is stale or lost only makes
// producers expire later, so it is never synced. The cost is that producers expire slowly in a program that runs only
// briefly. The timestamps of records cannot serve instead, because they come from clients. The modification time of a
// snapshot would let downtime, a wrong clock or a copy make a producer older, and its retry would be stored twice.
type idleTimes struct {
	// The moment at which the log was loaded.
	loadedAt    int64 // Clock.Steady
	loadedLived int64 // Clock.Lived

	savedAfter atomic.Int64                        // running time from then to the last save, in ms
	hasFile    atomic.Bool                         // the file may exist
	limit      atomic.Pointer[producerstate.Limit] // of the store, or nil
}

// These shares of the time after which a producer can be removed decide when the file is written.
const (
	// A checkpoint first writes it after a hundredth. The intervals then double, up to a tenth of the expiration. So a
	// crash loses at most half of a run, and a long run writes rarely.
	idleFirstShare   = 100
	idleLongestShare = 10
	// Close writes it unless less than a ten-thousandth has passed, so that a brief opening changes no file. If the log
	// collects producers, every run counts.
	idleCloseShare = 10_000
)

// fewProducers is the number of producers that a log may keep without any extra work in Close.
const fewProducers = 16

// collectsProducers reports whether the log has more than a few producers, and this run may have added one.
func (l *Log) collectsProducers() bool {
	if !l.metrics.hasNewRecords.Load() {
		return false
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.table.Len() > fewProducers
}

func (l *Log) idlePath() string { return filepath.Join(l.o.Dir, segment.IdleName) }

// lived returns the running time since the log was loaded, in ms.
func (l *Log) lived() int64 { return l.o.host.Clock.Lived() - l.idle.loadedLived }

// shortestIdle returns the idle time after which a producer can be removed at the earliest.
func (l *Log) shortestIdle() time.Duration {
	return l.idle.limit.Load().Shorten(l.config.Load().ProducerExpiration)
}

// restoreIdleTimes gives the loaded producers their idle times. If the file is unusable, they count as just seen.
func (p *loader) restoreIdleTimes() {
	l := p.log
	l.idle.loadedAt = l.o.host.Clock.Steady()
	l.idle.loadedLived = l.o.host.Clock.Lived()
	if l.o.ReadOnly || !p.plan.Listing.HasIdleTimes {
		return
	}
	l.idle.hasFile.Store(true)
	file, err := vfs.ReadFile(l.o.FS, l.idlePath(), logscan.SnapshotMax)
	if err != nil {
		p.events = append(p.events, maintenanceEvent(l.idlePath(), err))
	}
	p.badIdleTimes = !l.table.RestoreIdle(file, p.plan.Offset)
}

// dropIdleTimes removes an unusable file. It could otherwise become valid when the log grows.
func (p *loader) dropIdleTimes() error {
	if !p.badIdleTimes {
		return nil
	}
	p.log.unsyncedNames.Add(1)
	return p.log.removeIdleTimes()
}

// removeIdleTimes removes the file, if there is one.
func (l *Log) removeIdleTimes() error {
	if !l.idle.hasFile.Load() {
		return nil
	}
	if err := l.o.FS.Remove(l.idlePath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l.idle.hasFile.Store(false)
	return nil
}

// needsIdleTimes reports whether the log needs a checkpoint to save the idle times of its producers. lived is the
// result of Clock.Lived.
func (l *Log) needsIdleTimes(lived int64) bool {
	lived -= l.idle.loadedLived
	if !l.areIdleTimesDue(lived) {
		return false
	}
	l.appendMu.Lock()
	hasProducers := l.table.Len() > 0
	l.appendMu.Unlock()
	if (hasProducers || l.idle.hasFile.Load()) && l.writable() == nil {
		return true
	}
	l.idle.savedAfter.Store(lived)
	return false
}

// areIdleTimesDue reports whether a checkpoint should write the file, after lived ms of running time.
func (l *Log) areIdleTimesDue(lived int64) bool {
	saved := l.idle.savedAfter.Load()
	first := l.shortestIdle() / idleFirstShare
	longest := l.config.Load().ProducerExpiration / idleLongestShare
	return lived-saved > min(max(saved, first.Milliseconds()), longest.Milliseconds())
}

// saveIdleTimesAtClose is saveIdleTimes for a log that is being closed.
func (l *Log) saveIdleTimesAtClose() {
	least := l.shortestIdle() / idleCloseShare
	if l.collectsProducers() {
		least = 0
	}
	if l.lived()-l.idle.savedAfter.Load() > least.Milliseconds() {
		l.saveIdleTimes()
	}
}

// saveIdleTimes writes the file. After a failure the previous file stays, and an event reports every cause except a
// shortage. The caller must hold maintainMu.
func (l *Log) saveIdleTimes() {
	l.maintainMu.AssertHeld()
	lived := l.lived()
	l.idle.savedAfter.Store(lived)
	var err error
	if file := l.encodeIdleTimes(lived); file == nil {
		err = l.removeIdleTimes()
	} else {
		_, err = l.writeDerived(func() error {
			l.idle.hasFile.Store(true)
			return replaceUnsynced(l.o.FS, l.idlePath(), file)
		})
	}
	if err != nil && !vfs.IsShortage(err) {
		l.reportMaintenance(l.idlePath(), err)
	}
}

// encodeIdleTimes returns the content of the file, or nil if no producer is idle.
func (l *Log) encodeIdleTimes(lived int64) []byte {
	current := l.o.host.Clock.SteadySpan()
	f := producerstate.NewIdleFile(producerstate.Run{Lived: lived, From: current.From, To: current.To}, l.recoveryPoint)
	file := f.Header()
	var piece []byte // so that appends do not wait while the file grows
	for more := true; more; {
		l.appendMu.Lock()
		piece, more = f.Next(piece[:0], l.table, snapshotPiece)
		l.appendMu.Unlock()
		file = append(file, piece...)
	}
	return f.Seal(file)
}

// replaceUnsynced is vfs.Replace without its syncs. A power loss can leave the file with any content.
func replaceUnsynced(fsys vfs.FS, name string, content []byte) error {
	temp := name + ".tmp"
	f, err := fsys.OpenFile(temp, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	err = errors.Join(err, f.Close())
	if err == nil {
		err = fsys.Rename(temp, name)
	}
	if err != nil {
		_ = fsys.Remove(temp) // if it stays, the next opening removes it
	}
	return err
}
