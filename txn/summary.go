package txn

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
)

// summary is what a read-only coordinator keeps of an id whose last transaction has ended. It
// has the fields of a Description in a seventh of the memory of an entry.
type summary struct {
	producerID, startMs, updatedMs int64
	timeoutMs                      int32
	epoch                          int16
	state                          State
}

// summarizes reports whether the coordinator keeps only a summary of a record.
func (c *Coordinator) summarizes(t *Transaction) bool {
	return c.o.ReadOnly && !c.o.host.CompleteDecided && t.State != Ongoing && !t.State.decided() && len(t.Partitions) == 0 && t.twoPhase == nil
}

func summaryOf(t *Transaction) *summary {
	return &summary{producerID: t.Producer.ID, epoch: t.Producer.Epoch, state: t.State, timeoutMs: t.TimeoutMs, startMs: t.StartMs, updatedMs: t.UpdatedMs}
}

// entry returns an entry with the fields of the summary.
func (s *summary) entry(id string) entry {
	return entry{id: id, pending: pendingNone, t: Transaction{
		Producer: batch.Producer{ID: s.producerID, Epoch: s.epoch}, State: s.state, TimeoutMs: s.timeoutMs, StartMs: s.startMs, UpdatedMs: s.updatedMs,
		PrevID: batch.None, NextID: batch.None, LastEpoch: batch.None, NextEpoch: batch.None,
	}}
}

// installSummaries replaces the state of ids by their summaries. It takes over the map.
func (s *shard) installSummaries(found map[string]*summary) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range found {
		if s.summaries[id] == nil {
			s.count(id, 1)
		}
	}
	if len(s.summaries) == 0 {
		s.summaries = found
	}
	for id, one := range found {
		s.summaries[id] = one
		if e := s.entries[id]; e != nil {
			s.forget(e)
		}
	}
}

// dropSummary removes the summary of an id, if there is one. The caller must hold the lock.
func (s *shard) dropSummary(id string) {
	invariant.Held(&s.mu)
	if s.summaries[id] != nil {
		delete(s.summaries, id)
		s.count(id, -1)
	}
}
