package log

import (
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// lag is the part of a log that recovery reads although it is below the recovery point: the batches after the newest
// producer snapshot, for which the index files may lack entries too. Its size alone makes these files due in a busy
// log. In a quiet log its age does, and the smaller the lag is, the older it may get. So an idle log soon has nothing
// to recover, and a trickle of records does not cause several syncs for each. It is safe for concurrent use.
//
// With a journal, checkpoints are frequent, and syncing three small files per partition each time is expensive. A
// checkpoint therefore lets the offset and time indexes lag, because recovery can rebuild them from the batches. The
// producer snapshot lags with them. The cost is that recovery reads up to 16 MiB more of a log that was written
// recently.
//
// A fixed age would make a trickle over many partitions sync four files for each small record. Age therefore never
// applies to less than lagBytesMin, nor to less than the snapshot would take. It also waits while the disk has less
// than 16 MiB free.
//
// The transaction index is always written. An aborted transaction may have begun in a segment that is gone, so its
// entry cannot always be rebuilt.
type lag struct {
	from  atomic.Int64 // AppendedBytes at the newest snapshot; negative if that is from before the opening
	since atomic.Int64 // ms: when a snapshot was last stored, or last was due by age
}

const (
	// lagBytesMin is the smallest lag that ages. The files that would replace it take as much in whole blocks.
	lagBytesMin = 16 << 10
	// lagCostMax limits the bytes of a lag times its age in ms. So 8 MiB are due after half a minute, 1 MiB after four
	// minutes, and 64 KiB after an hour.
	lagCostMax = 256 << 20 * 1000
	// lagBytesInMemory is the least that a lag counts for if its index entries take much memory.
	lagBytesInMemory = 4 << 20
	// lagAgeLoaded is the age of a lag from an earlier run. Otherwise each short run would leave it to the next.
	lagAgeLoaded = time.Hour
)

// begin records that recovery has replayed so many bytes.
func (g *lag) begin(replayed, now int64) {
	g.from.Store(-replayed)
	if replayed > 0 {
		now -= lagAgeLoaded.Milliseconds()
	}
	g.since.Store(now)
}

// lagBytes returns the size of the lag.
func (l *Log) lagBytes() int64 { return l.appendedBytes() - l.lag.from.Load() }

// noteSnapshot records that a snapshot is stored, which was begun after so many appended bytes. The caller must hold
// maintainMu.
func (l *Log) noteSnapshot(appended int64) {
	l.maintainMu.AssertHeld()
	l.lag.from.Store(max(appended, l.lag.from.Load()))
	l.lag.since.Store(l.coarse())
}

// isLagOld reports whether age makes the indexes and a snapshot due. For most logs it takes no lock.
func (l *Log) isLagOld() bool {
	size := l.lagBytes()
	segments := l.view.Load().segments
	takesMemory := len(segments) > 0 && segments[len(segments)-1].HoldsManyEntries()
	if takesMemory {
		size = max(size, lagBytesInMemory)
	}
	if size < lagBytesMin {
		return false
	}
	age := l.coarse() - l.lag.since.Load() // The clock can go back, and an early write does no harm.
	if max(age, -age) < lagCostMax/size || l.writable() != nil {
		return false
	}
	l.appendMu.Lock()
	isWorthwhile := size >= int64(l.table.SnapshotSize())
	l.appendMu.Unlock()
	if !isWorthwhile && !takesMemory {
		return false
	}
	// A write that finds no space removes the index files, which would make recovery read more.
	free, _ := vfs.Space(l.o.FS, l.o.Dir)
	return free < 0 || free >= indexLagMax
}
