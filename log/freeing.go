package log

import "github.com/oncelog/oncelog/internal/vfs"

// useFS sets the file system of a log that is being opened.
func (l *Log) useFS(fsys vfs.FS) {
	l.o.FS = fsys
	l.env.FS = fsys
}

// afterMaintenance is called whenever maintainMu was unlocked.
func (l *Log) afterMaintenance() { l.deliver() }
