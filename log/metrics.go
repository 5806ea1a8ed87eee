package log

import (
	"errors"
	"sync/atomic"
)

// counters has the counts since the log was opened.
type counters struct {
	checkpointedBytes atomic.Int64 // appendedBytes when the last checkpoint began

	appendedBytes, duplicates            atomic.Int64
	reads, readBytes                     atomic.Int64
	flushes, rolls, checkpoints, noSpace atomic.Int64
	indexFallbacks, memoryWaits          atomic.Int64
	latched                              atomic.Int32

	damage foundDamage
}

// Metrics has the counts and sizes of a log at one time.
type Metrics struct {
	Frontiers
	Appends, AppendedBytes int64 // batches (replica appends count once) and bytes
	Duplicates             int64 // appends of batches that were already stored
	Reads, ReadBytes       int64
	Flushes, Rolls         int64
	Checkpoints            int64
	NoSpace                int64 // appends refused because the disk was full
	IndexFallbacks         int64 // number of wrong index entries, which required a scan of the log
	MemoryWaits            int64 // number of times that an append waited for memory
	MemoryBytes            int64 // memory of the write buffer in use
	Segments               int
	Bytes                  int64 // of all segments
	Producers              int
	ProducerBytes          int   // memory of the producer state
	ProducersEvicted       int64 // producers removed because of Config.ProducersMax, or of the limit of a broker
	Full                   bool  // the last append that needed space was refused
	OpenTransactions       bool
	Failed                 error // the error that disabled appends; nil: none
	// Damage is the error of a read that found damage since the log was opened, until the log start
	// passes it. It is nil in a read-only log, and in a cluster, whose status reports damage.
	Damage error
}

// AppendedBytes returns the number of bytes appended since the log was opened. It takes
// no lock.
func (l *Log) AppendedBytes() int64 { return l.metrics.appendedBytes.Load() }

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

// joinClose retires the segments of v and joins their errors to err.
func joinClose(err error, v *view) error {
	if v == nil {
		return err
	}
	for _, s := range v.segments {
		err = errors.Join(err, s.Retire())
	}
	return err
}
