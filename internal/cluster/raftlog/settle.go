package raftlog

import (
	"errors"
	"os"

	"github.com/oncelog/oncelog/internal/vfs"
)

// unstored is a part of the newest file that the log includes, and that the disk may lack. It is a header that a
// full disk has refused, or the last writes that Load has found.
//
// A header that was refused may still reach the disk, and would then replace all entries that the file before it
// has taken since. The log therefore never returns to that file, and stores the header before its next write.
//
// Until then the log trims nothing that depends on the header. A node that starts on a full disk treats
// its last writes in the same way.
type unstored struct {
	pos   int64
	bytes []byte // are kept, because the kernel may drop their pages after a failed sync
}

// Settle makes the whole log durable. That is needed after ErrNoRoom, before the entries or the end of the log are
// shown to another node. After ErrNoRoom it can be called again.
func (l *Log) Settle() error {
	u := l.unstored
	if u == nil {
		return nil
	}
	// The guard of the log refuses every sync of a file after a failed one. Rewrite does not rely on earlier syncs.
	fsys := vfs.Guard(l.fsys)
	newest := l.files[len(l.files)-1]
	name := newest.Name()
	f, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return OrNoRoom(err)
	}
	err = vfs.RewriteBytes(fsys, name, f, u.bytes, u.pos)
	if err := errors.Join(err, f.Close()); err != nil {
		return OrNoRoom(err)
	}
	l.unstored = nil
	newest.unsettled.Store(nil)
	return nil
}

// storedFiles returns the files that a power loss cannot take out of the log.
func (l *Log) storedFiles() []*file {
	if l.unstored != nil {
		return l.files[:len(l.files)-1]
	}
	return l.files
}

// storedApplied returns an applied index that a power loss cannot lower.
func (l *Log) storedApplied() uint64 {
	if l.unstored != nil {
		return l.files[len(l.files)-1].progress.Applied // the file before it ends with this progress
	}
	return l.progress.Applied
}
