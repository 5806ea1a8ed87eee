package log

import (
	"errors"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
)

var _ wal.ShareWriter = member{}

// WriteShare implements wal.ShareWriter. It declines while another goroutine holds flushMu, because that
// one may be waiting for the journal, and during a shortage of space, in which a sync may fail.
//
// After an I/O error the log has failed, and the journal takes the bytes as it does for any failed log.
// The failure is recorded before flushMu is released, because a later sync of the file would succeed.
func (m member) WriteShare(base, from, to int64) bool {
	if m.o.Workers.room.IsShort() || !m.flushMu.TryLock() {
		return false
	}
	defer m.unlockFlush()
	v := m.view.Load()
	i := v.find(base)
	if m.life.stopped(FrontierDurable) != nil || i < 0 || v.segments[i].Base != base {
		return false
	}
	err := v.segments[i].WriteDirect(from, to)
	if errors.Is(err, wal.ErrNotDirect) {
		return false
	}
	if err == nil && m.unsyncedNames.Swap(false) {
		if err = m.o.FS.SyncDir(m.o.Dir); vfs.IsOutOfFiles(err) {
			m.unsyncedNames.Store(true)
			return false
		}
	}
	if err != nil {
		_ = m.fail("write", err) // its waiters and later appends get the error
		m.writeSoon()            // reports the event, which the flusher must not wait for
	}
	return err == nil
}
