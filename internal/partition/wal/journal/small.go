package journal

import (
	"sync/atomic"
	"time"
)

// Small appends are frequent while frequentRuns of the runs in the last frequentPeriod had one. Runs count instead of
// appends, so that a single transaction over many partitions counts once.
const (
	frequentRuns   = 5
	frequentPeriod = 2 * time.Second
)

// smallAppends finds out whether small appends are so frequent that bulk load should give way to them.
type smallAppends struct {
	origin time.Time // of the times below; set by Start

	isNew         atomic.Bool  // One has come since the last run.
	frequentUntil atomic.Int64 // in ns

	// countsUntil has the time until which each of the last runs with one counts. oldest is an index of it. flushMu guards both.
	countsUntil [frequentRuns]time.Duration
	oldest      int
}

// NoteSmall reports a small append of a client. It takes no lock.
func (j *Journal) NoteSmall() {
	if !j.smalls.isNew.Load() {
		j.smalls.isNew.Store(true)
	}
}

// HasFrequentSmall reports whether small appends are frequent. It takes no lock, and is false for a nil Journal.
func (j *Journal) HasFrequentSmall() bool {
	return j != nil && time.Since(j.smalls.origin) < time.Duration(j.smalls.frequentUntil.Load())
}

// noteRun is called after each run. The caller holds flushMu.
func (s *smallAppends) noteRun() {
	if !s.isNew.Swap(false) {
		return
	}
	s.countsUntil[s.oldest] = time.Since(s.origin) + frequentPeriod
	s.oldest = (s.oldest + 1) % frequentRuns
	s.frequentUntil.Store(int64(s.countsUntil[s.oldest]))
}
