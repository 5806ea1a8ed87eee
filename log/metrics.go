package log

import "sync/atomic"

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
	// Damage is the error of a read that found damage since the log was opened, until the log start
	// passes it or its records are cut off. It is nil in a read-only log, and in a cluster, whose status
	// reports damage.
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
