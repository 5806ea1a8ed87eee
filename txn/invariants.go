package txn

import (
	"slices"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// This file checks the order of a commit's stages, and its shortcuts. A release build calls none of it.

// assertLocked checks that the shard of an id is locked.
func (c *Coordinator) assertLocked(id string) {
	if invariant.Enabled {
		invariant.Held(&c.shard(id).mu)
	}
}

// logEnd is a log as it was before a barrier.
type logEnd struct {
	position
	generation  loghost.Generation
	config      *log.Config
	isJournaled bool
}

func endOf(l *log.Log) logEnd {
	e := logEnd{log: l, generation: owner.Inside(l).Generation(), config: owner.Inside(l).LiveConfig()}
	e.isJournaled = e.config.Durability == log.DurabilityFsync && owner.Inside(l).Ordered()
	e.end = l.Frontiers().LogEnd
	return e
}

// isExposed reports whether a power loss can take the records. It returns false if another goroutine has changed the log,
// because the barrier may have seen either state.
func (e *logEnd) isExposed() bool {
	isDurable := e.log.Frontiers().Durable >= e.end
	return !isDurable && e.isUnchanged()
}

func (e *logEnd) isUnchanged() bool {
	now := endOf(e.log)
	isGone := owner.Inside(e.log).Ended() || e.log.Failed() != nil || e.generation.Truncated(e.end)
	return !isGone && !owner.Inside(e.log).Frozen() && now.config == e.config && now.isJournaled == e.isJournaled
}

// stage has the logs of a transaction before a barrier. It is nil in a release build, and without a store.
type stage struct {
	state      logEnd
	partitions []logEnd
}

// stageOf returns partition n of the transaction log, and the logs that were found for some partitions.
func (c *Coordinator) stageOf(n int, partitions *partitionList) *stage {
	if !invariant.Enabled {
		return nil
	}
	return c.observe(n, partitions)
}

func (c *Coordinator) observe(n int, partitions *partitionList) *stage {
	state := c.states[n].log.Load()
	if !c.serves(state) {
		return nil
	}
	s := stages.Get().(*stage)
	s.state = endOf(state)
	for _, l := range partitions.logs {
		if c.serves(l) {
			s.partitions = append(s.partitions, endOf(l))
		}
	}
	return s
}

// stages is a pool, because the tests that count allocations run with assertions.
var stages = sync.Pool{New: func() any { return new(stage) }}

func (s *stage) release() {
	clear(s.partitions)
	*s = stage{partitions: s.partitions[:0]}
	stages.Put(s)
}

// assertBeforeDecision checks that a commit cannot survive a power loss without its data. It ends the use of s.
func (s *stage) assertBeforeDecision(d *decision) {
	if invariant.Enabled && s != nil {
		s.checkData(d)
	}
}

func (s *stage) checkData(d *decision) {
	defer s.release()
	isFlushed := s.state.config.Durability == log.DurabilityFsync
	if d.target.State != PrepareCommit || (!isFlushed && !d.durable) {
		return
	}
	for i := range s.partitions {
		p := &s.partitions[i]
		isOrdered := isFlushed && p.isJournaled
		if !isOrdered && p.isExposed() && s.state.isUnchanged() {
			invariant.Check(false, "a commit is decided before its data in %s is ordered", p.log.Partition())
		}
	}
}

// assertBeforeMarkers checks that no marker can survive a power loss without its decision. It ends the use of s.
func (s *stage) assertBeforeMarkers(k *completion) {
	if invariant.Enabled && s != nil {
		s.checkDecision(k)
	}
}

func (s *stage) checkDecision(k *completion) {
	defer s.release()
	isFlushed := s.state.config.Durability == log.DurabilityFsync
	if s.state.log != k.log || (!isFlushed && !k.durable) {
		return
	}
	for i := range s.partitions {
		p := &s.partitions[i]
		isOrdered := s.state.isJournaled && p.isJournaled
		if !isOrdered && s.state.isExposed() && p.isUnchanged() {
			invariant.Check(false, "%s gets a marker of %q before its decision is ordered", p.log.Partition(), k.id)
		}
	}
}

// needsPlainMarker reports whether markAsFound would append m to partition i of k.left as it is. It returns true if the
// producer has no ongoing transaction there, because a batch may still begin one.
func (k *completion) needsPlainMarker(i int, l *log.Log, m *batch.Marker) bool {
	info, known := l.Producer(m.Producer.ID)
	if !known || info.TxnFirst < 0 {
		return true
	}
	isCurrent := info.Producer.Epoch <= m.Producer.Epoch && info.CoordinatorEpoch <= m.CoordinatorEpoch
	return isCurrent && k.t.commits(k.left.names[i], info) == m.Commit
}

// Lacks reports whether a producer is the current one, and has certainly not added a partition to its transaction. It is for
// assertions, and changes nothing. It returns false if an operator or a loss of records may have removed the partition.
func (h *handle) Lacks(p batch.Producer, tp topic.Partition) bool {
	h.shard.mu.Lock()
	defer h.shard.mu.Unlock()
	s := h.entryLocked().subject()
	if s.Transaction == nil || s.client() != p || s.isCut || h.c.states[h.n].isReread.Load() {
		return false
	}
	_, has := slices.BinarySearchFunc(s.Partitions, tp, topic.Partition.Compare)
	return !has
}
