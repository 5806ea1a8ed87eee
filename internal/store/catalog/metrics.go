package catalog

import (
	"errors"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/log"
)

// Count calls do as Each does, and returns the counters (nothing else) of the logs that were
// closed since Open because they were deleted or reopened. With those of the open logs added,
// a counter never falls.
func (c *Catalog) Count(do func(tp topic.Partition, l *log.Log, err error)) (closed log.Metrics) {
	c.mu.RLock()
	closed, leaving := c.retired, c.leaving
	open := c.inOrderLocked()
	c.mu.RUnlock()
	for _, p := range open {
		do(p.Partition, p.log, p.err)
	}
	for _, p := range leaving {
		addCounters(&closed, p.log.Metrics())
	}
	return closed
}

// CheckpointWrites returns how often the checkpoint files were written.
func (c *Catalog) CheckpointWrites() int64 {
	if c.checkpoints == nil {
		return 0
	}
	c.checkpoints.Mu.Lock()
	defer c.checkpoints.Mu.Unlock()
	return c.checkpoints.Writes
}

// FreeRemoved frees the blocks of removed segments now, so that it does not happen during a measurement.
func (c *Catalog) FreeRemoved() { owner.Inside(c.workers).FreeRemoved() }

// JournalStats returns the counts of the commit journal, which are zero if it is not running. On a node of a cluster,
// the portions that bypass the Raft log count as referred.
func (c *Catalog) JournalStats() (stats wal.Stats) {
	if j := c.journal(); j != nil {
		stats = j.Stats()
	}
	if c.member != nil {
		stats.Referred += c.member.placed.Load()
	}
	return stats
}

// JournalErr returns the error with which the journal or the whole store has failed, or nil.
func (c *Catalog) JournalErr() error {
	if err := c.path.err(); err != nil {
		return err
	}
	if j := c.journal(); j != nil && errors.Is(j.Err(), wal.ErrFailed) {
		return j.Err()
	}
	return nil
}

// retireLocked adds the final counters of a closed log. The caller must remove the log during
// the same hold of mu.
func (c *Catalog) retireLocked(final log.Metrics) { addCounters(&c.retired, final) }

func addCounters(to *log.Metrics, m log.Metrics) {
	to.Appends += m.Appends
	to.AppendedBytes += m.AppendedBytes
	to.Duplicates += m.Duplicates
	to.Reads += m.Reads
	to.ReadBytes += m.ReadBytes
	to.Flushes += m.Flushes
	to.Rolls += m.Rolls
	to.Checkpoints += m.Checkpoints
	to.NoSpace += m.NoSpace
	to.IndexFallbacks += m.IndexFallbacks
	to.MemoryWaits += m.MemoryWaits
	to.ProducersEvicted += m.ProducersEvicted
}
