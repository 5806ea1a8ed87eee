package log

import "github.com/oncelog/oncelog/internal/vfs"

// This file connects the logs to package freeing, and to the pace of background work.

// useFS sets the file system of a log that is being opened. Its segments leave their blocks to the workers when they
// are removed, unless recovery or a full disk may need the space at once.
func (l *Log) useFS(fsys vfs.FS) {
	l.o.FS = fsys
	l.env.FS = fsys
	if w := l.o.Workers; w != nil {
		l.env.FS = w.freer.Defer(fsys, func() bool { return l.life.is(stageOpened) && l.shortage() == nil })
	}
}

// afterMaintenance is called whenever maintainMu was unlocked. Manual workers free the removed segments then.
func (l *Log) afterMaintenance() {
	if w := l.o.Workers; w.isManual() {
		w.freer.FreeNow()
	}
	l.deliver()
}

// freeRemoved frees the blocks of all removed segments at once, and reports whether there were any. w may be nil.
func (w *Workers) freeRemoved() bool { return w != nil && w.freer.FreeAll() }

// FreeRemoved frees the blocks of the removed segments of w at once.
func (in workersInside) FreeRemoved() { in.Of.freeRemoved() }

// DeferFreeing returns a file system for the directories of closed logs, which leaves the blocks of their segments to w.
func (in workersInside) DeferFreeing(fsys vfs.FS) vfs.FS {
	if in.Of.isManual() {
		return fsys
	}
	return in.Of.freer.Defer(fsys, func() bool { return !in.Of.room.IsShort() })
}
