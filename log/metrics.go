package log

import (
	"errors"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// Metrics has the counts and sizes of a log at one moment. The counts of events start at zero when the log is
// opened.
type Metrics struct {
	Frontiers
	// Appends counts the appended batches, and AppendedBytes their bytes. A call of AppendReplica counts as
	// one.
	Appends, AppendedBytes int64
	// Duplicates counts the appends of batches that were already stored.
	Duplicates       int64
	Reads, ReadBytes int64
	Flushes, Rolls   int64
	Checkpoints      int64
	// NoSpace counts the appends that were refused because the disk was full.
	NoSpace int64
	// IndexFallbacks counts the wrong index entries, each of which required a scan of the log.
	IndexFallbacks int64
	// MemoryWaits counts how often an append has waited for the write buffer.
	MemoryWaits int64
	// MemoryBytes is how much of the write buffer the log uses.
	MemoryBytes int64
	// Segments is the number of segments.
	Segments int
	// Bytes is the size of all segments.
	Bytes int64
	// Producers is the number of producers whose state the log keeps.
	Producers int
	// ProducerBytes is the memory that this state takes.
	ProducerBytes int
	// ProducersEvicted counts the producers that were removed because of Config.ProducersMax, or because of
	// the limit of a broker.
	ProducersEvicted int64
	// Full is set if the last append that needed disk space was refused.
	Full bool
	// OpenTransactions is set if the log has an ongoing transaction.
	OpenTransactions bool
	// Failed is the error that has disabled appends, or nil.
	Failed error
	// Damage is the error of a read that has found damage since the log was opened. It is cleared when the log start
	// passes the damage, or when the damaged records are cut off. It is always nil in a read-only log. It is also nil
	// in a cluster, because the cluster's status reports damage.
	Damage error
}

// counters has the counts since the log was opened.
type counters struct {
	checkpointedBytes atomic.Int64 // appendedBytes when the last checkpoint began
	hasNewRecords     atomic.Bool  // a batch was appended that is no marker

	appendedBytes, duplicates            atomic.Int64
	reads, readBytes                     atomic.Int64
	flushes, rolls, checkpoints, noSpace atomic.Int64
	indexFallbacks, memoryWaits          atomic.Int64
	latched                              atomic.Int32

	damage foundDamage
}

// appendedBytes returns the number of bytes appended since the log was opened. It takes
// no lock.
func (l *Log) appendedBytes() int64 { return l.metrics.appendedBytes.Load() }

// HasNewRecords reports whether anything but markers was appended since the log was opened. It takes no lock.
func (in inside) HasNewRecords() bool { return in.Of.metrics.hasNewRecords.Load() }

// Metrics returns the current metrics. It holds the append lock briefly.
func (l *Log) Metrics() Metrics {
	m := Metrics{
		Frontiers:     l.Frontiers(),
		AppendedBytes: l.metrics.appendedBytes.Load(),
		Duplicates:    l.metrics.duplicates.Load(),
		Reads:         l.metrics.reads.Load(), ReadBytes: l.metrics.readBytes.Load(),
		Flushes: l.metrics.flushes.Load(), Rolls: l.metrics.rolls.Load(), Checkpoints: l.metrics.checkpoints.Load(),
		NoSpace: l.metrics.noSpace.Load(), IndexFallbacks: l.metrics.indexFallbacks.Load(), MemoryWaits: l.metrics.memoryWaits.Load(),
		Failed: l.life.latched(),
		Damage: l.metrics.damage.current(l.front.LogStart()),
	}
	for s := range l.Segments() {
		m.Segments++
		m.Bytes += s.Bytes
	}
	for _, s := range l.view.Load().segments {
		m.MemoryBytes += s.Buffer().MemoryBytes()
	}
	l.appendMu.LockAfterBriefIO() // A health check notices a hanging write because this call does not return.
	defer l.appendMu.Unlock()
	m.Appends, m.Full = l.appends, l.noSpace
	m.Producers, m.ProducerBytes, m.ProducersEvicted = l.table.Len(), l.table.Bytes(), int64(l.table.Evicted())
	_, m.OpenTransactions = l.table.FirstUndecided()
	return m
}

// Measured is the result of Log.Measure.
type Measured struct {
	// Bytes is the size of the visible batches from the offset on.
	Bytes int64
	// Next is the offset after these batches.
	Next int64
	// Bound is the first offset that is not visible at the isolation level.
	Bound int64
}

// Measure returns how much there is to read from offset on, in all segments. It reads
// only the headers of batches, so that a reader can wait for a large amount without
// reading the data repeatedly. Measure does not verify the batches. If it returns an error, call Read to find out the
// cause. Measure allocates nothing in steady state.
func (l *readSide) Measure(offset int64, i Isolation) (Measured, error) {
	if err := i.check(); err != nil {
		return Measured{}, err
	}
	if l.life.is(stageClosed) {
		return Measured{}, ErrClosed
	}
	m := Measured{Next: offset, Bound: l.visibleEnd(i)} // before the list of segments
	if start := l.front.LogStart(); offset < start {
		return m, &OffsetError{Requested: offset, LogStart: start, LogEnd: l.front.LogEnd()}
	}
	v := l.view.Load()
	f := newFetched()
	defer f.Close()
	for _, s := range v.segments[max(v.find(offset), 0):] {
		if s.Base >= m.Bound {
			break
		}
		if err := m.add(s, f.grow(readSlack)); err != nil {
			return m, err
		}
	}
	return m, nil
}

// add counts the batches of a segment from the one with m.Next on.
func (m *Measured) add(s *segment.Segment, buffer []byte) error {
	h, err := s.Acquire()
	if err != nil {
		return err
	}
	size := s.Size()
	pos := s.Seek(h, m.Next)
	for pos < size && err == nil {
		window := buffer[:min(int64(len(buffer)), size-pos)]
		n, e := h.File.ReadAt(window, pos)
		if n < len(window) {
			err = e // truncated meanwhile, or damaged
			break
		}
		var passed int64
		if passed, err = m.count(window); passed == 0 {
			break
		}
		pos += passed
	}
	return errors.Join(err, h.Release())
}

// count counts the batches whose headers are in the window. It returns the position of
// the next one, or 0 at the end.
func (m *Measured) count(window []byte) (passed int64, err error) {
	for passed+batch.HeaderSize <= int64(len(window)) {
		size, err := batch.Frame(window[passed:])
		if err != nil {
			return 0, err
		}
		b := batch.Batch(window[passed:])
		if b.LastOffset() >= m.Bound {
			return 0, nil
		}
		if b.LastOffset() >= m.Next {
			m.Bytes, m.Next = m.Bytes+size, b.NextOffset()
		}
		passed += size
	}
	return passed, nil
}
