package producerstate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
)

// A snapshot has only the timestamps that clients chose, so idle times are stored in a file of their own, big-endian:
//
//	+---------+-------+-----------------------------------------+-----+--------------------+
//	| version | end   | snapshot entry, 46 bytes | idle, int64  | ... | CRC-32C of all the |
//	| int8 1  | int64 |                          | ms           |     | bytes before       |
//	+---------+-------+-----------------------------------------+-----+--------------------+
//
// A record says that a producer has been in exactly this state for at least this long. That stays true however old
// the file is, because each write changes the state. Only a log that loses batches can reach a state twice, so all
// batches of the records lie below end, and the file is invalid for a log that is shorter.
//
// The file is oncelog.idle. Some checkpoints and a clean stop write it, and a log that ends before end removes it.
const (
	idleVersion    = 1
	idleHeaderSize = 9
	idleRecordSize = snapshotEntrySize + 8
	idleCRCSize    = 4

	// restoredZero is below all times. An entry whose idle time was restored has seen = restoredZero − idle, until
	// the next use of the entry overwrites that.
	restoredZero = math.MinInt64 / 2
	// idleMax keeps that difference from overflowing.
	idleMax = math.MaxInt64 / 4
)

// restoredIdle returns the idle time that RestoreIdle gave the entry, or false if the entry has a time of last use.
func (e *entry) restoredIdle() (int64, bool) {
	if e.seen > restoredZero {
		return 0, false
	}
	return restoredZero - e.seen, true
}

// Run describes the time since a table was loaded, in ms.
type Run struct {
	Lived    int64 // running time since then
	From, To int64 // the time of the table since the last gap of its clock; To is now
}

// idle returns a lower bound of the running time since the entry was last used.
func (r Run) idle(e *entry) int64 {
	if before, isRestored := e.restoredIdle(); isRestored {
		return before + r.Lived
	}
	return min(r.To-max(e.seen, r.From), r.Lived)
}

// IdleFile encodes the idle times of a table in several steps. If the table changes in between, some producers may be
// left out or listed twice, which does no harm.
type IdleFile struct {
	run  Run
	end  int64
	done uint32 // the last handle that was encoded
}

// NewIdleFile begins the file for the producers whose batches are all below end.
func NewIdleFile(run Run, end int64) *IdleFile { return &IdleFile{run: run, end: end} }

// Header returns the start of the file.
func (f *IdleFile) Header() []byte {
	return binary.BigEndian.AppendUint64([]byte{idleVersion}, uint64(f.end))
}

// Next appends the records of up to n more producers to dst. Call it under the lock of the table.
func (f *IdleFile) Next(dst []byte, t *Table, n int) (out []byte, more bool) {
	for ; n > 0 && f.done < t.entries.n; n-- {
		f.done++
		e := t.entries.at(f.done)
		idle := f.run.idle(e)
		if idle > 0 && !e.open() && e.last.lastOffset < f.end {
			dst = binary.BigEndian.AppendUint64(appendEntry(dst, e), uint64(idle))
		}
	}
	return dst, f.done < t.entries.n
}

// Seal completes a file that has the header and all records. It returns nil if there are no records.
func (f *IdleFile) Seal(file []byte) []byte {
	if len(file) == idleHeaderSize {
		return nil
	}
	return binary.BigEndian.AppendUint32(file, crc32c.Sum(file))
}

// idleRecords returns the records of a file, or false if it is damaged or was written for a longer log.
func idleRecords(file []byte, logEnd int64) ([]byte, bool) {
	size := len(file) - idleHeaderSize - idleCRCSize
	if size < 0 || size%idleRecordSize != 0 || file[0] != idleVersion {
		return nil, false
	}
	body, sum := file[:idleHeaderSize+size], file[idleHeaderSize+size:]
	if crc32c.Sum(body) != binary.BigEndian.Uint32(sum) {
		return nil, false
	}
	end := int64(binary.BigEndian.Uint64(file[1:]))
	return body[idleHeaderSize:], end <= logEnd
}

// IdleTime is a record of the file.
type IdleTime struct {
	ProducerID int64
	Millis     int64
}

// ReadIdle returns the records of a file, for tools.
func ReadIdle(file []byte) (times []IdleTime, err error) {
	records, isValid := idleRecords(file, math.MaxInt64)
	if !isValid {
		return nil, errors.New("its size, version or checksum is wrong")
	}
	for record := range slices.Chunk(records, idleRecordSize) {
		times = append(times, IdleTime{int64(binary.BigEndian.Uint64(record)), int64(binary.BigEndian.Uint64(record[snapshotEntrySize:]))})
	}
	return times, nil
}

// RestoreIdle gives the producers of a table that was just loaded their idle times from a file. Producers that the
// file lacks, or that have written since, keep their time. RestoreIdle reports whether the file is valid for a log that
// ends at logEnd. Otherwise it changes nothing, and the file must be removed before the log grows.
func (t *Table) RestoreIdle(file []byte, logEnd int64) bool {
	records, isValid := idleRecords(file, logEnd)
	if !isValid {
		return false
	}
	var restored []uint32
	state := make([]byte, 0, snapshotEntrySize)
	for record := range slices.Chunk(records, idleRecordSize) {
		handle := t.index.find(&t.entries, int64(binary.BigEndian.Uint64(record)))
		if handle == 0 {
			continue
		}
		e := t.entries.at(handle)
		idle := int64(binary.BigEndian.Uint64(record[snapshotEntrySize:]))
		isUnchanged := bytes.Equal(appendEntry(state, e), record[:snapshotEntrySize])
		if isUnchanged && !e.open() && idle > 0 && idle <= idleMax {
			e.seen = restoredZero - idle
			restored = append(restored, handle)
		}
	}
	// The idlest entry is moved last, so that it ends up first.
	slices.SortFunc(restored, func(a, b uint32) int { return cmp.Compare(t.entries.at(b).seen, t.entries.at(a).seen) })
	for _, handle := range restored {
		t.moveToFront(handle)
	}
	return true
}

// moveToFront makes an idle entry the first of its list.
func (t *Table) moveToFront(handle uint32) {
	e := t.entries.at(handle)
	l := t.listOf(e)
	if l.head == handle {
		return
	}
	t.unlink(handle)
	t.entries.at(l.head).prev = handle
	e.next = l.head
	l.head = handle
}

// ExpireRestored removes at most n producers that have not been used since RestoreIdle gave them an idle time of at
// least idle ms. It returns their number. ExpireSome removes nothing from a list while such producers are left in it,
// because they are idler than all others.
func (t *Table) ExpireRestored(idle int64, n int) int {
	expired := t.expireRestored(&t.plain, idle, n)
	return expired + t.expireRestored(&t.transactional, idle, n-expired)
}

// ForgetRestored is to ExpireRestored what Forget is to ExpireSome.
func (t *Table) ForgetRestored(idle int64, n int) (forgotten int) {
	if t.limit.retriesEnd() {
		forgotten = t.expireRestored(&t.plain, idle, n)
	}
	forgotten += t.expireRestored(&t.transactional, idle, n-forgotten)
	t.evicted += uint64(forgotten)
	return forgotten
}

// ForgetEnded removes the producers that will never send again, unless they have an ongoing transaction. It returns
// their number.
func (t *Table) ForgetEnded(hasEnded func(id int64) bool) (forgotten int) {
	for handle := t.entries.n; handle > 0; handle-- { // A removal moves the last entry into the hole.
		if e := t.entries.at(handle); !e.open() && hasEnded(e.id) {
			t.remove(handle)
			forgotten++
		}
	}
	return forgotten
}

func (t *Table) expireRestored(l *list, least int64, n int) (expired int) {
	for ; l.head != 0 && expired < n; expired++ {
		idle, isRestored := t.entries.at(l.head).restoredIdle()
		if !isRestored || idle < least {
			break
		}
		t.remove(l.head)
	}
	return expired
}
