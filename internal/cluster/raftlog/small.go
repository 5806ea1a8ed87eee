package raftlog

// Only whole files can be given up, and never the newest one. A log that must leave its disk to the store therefore
// continues in small files.

// SmallFileBytes is the size of those files. It has room for a few batches of the largest usual size.
const SmallFileBytes = 4 << 20

// KeepSmall sets whether new files are small. A write that needs more space still gets it.
func (l *Log) KeepSmall(on bool) { l.small = on }

// sizeMax returns the size up to which files grow.
func (l *Log) sizeMax() int64 {
	if l.small {
		return min(SmallFileBytes, l.fileBytes)
	}
	return l.fileBytes
}

// PrepareShrink reports whether the newest file is larger than KeepSmall allows, and Shrink can run without waiting
// for Supply. It gives back a large spare file. If a file is lacking, it orders one, and must be called again later.
// It returns ErrNoRoom if that order has failed.
func (l *Log) PrepareShrink() (bool, error) {
	if l.hasSpare(l.sizeMax() + 1) {
		l.GiveBack()
	}
	if l.files[len(l.files)-1].size <= l.sizeMax() {
		return false, nil
	}
	return l.pollSpare(leastFileBytes, l.sizeMax())
}

// Shrink continues the log in a new file, so that Trim can give up the one before it. No write may be in flight.
func (l *Log) Shrink() error {
	_, err := l.roll(l.last, blockBytes, l.sizeMax())
	return err
}
