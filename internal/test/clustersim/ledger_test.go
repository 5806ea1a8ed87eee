package clustersim

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/log"
)

// ledger is all that any node has shown. What was shown is committed, so it never changes.
type ledger struct {
	records map[place]fact
	leaders map[int32]int32          // of each term
	terms   map[*oncelog.Store]int32 // of each leading store
}

type partition struct {
	oncelog.TopicPartition
	id oncelog.TopicID
}

type place struct {
	partition
	offset int64
}

// fact is a record, as far as compaction leaves it.
type fact struct {
	key      string
	value    uint32 // checksum
	producer int64
	epoch    int32
}

func newLedger() ledger {
	return ledger{records: map[place]fact{}, leaders: map[int32]int32{}, terms: map[*oncelog.Store]int32{}}
}

// view is how far the store of a role was compared with the ledger.
type view struct {
	role    *node.Role
	applied uint64
	topics  []oncelog.TopicInfo
	next    map[partition]int64
}

// observe checks a process after one of its steps.
func (w *world) observe(p *process) {
	if p.dead {
		return
	}
	if err := p.node.Err(); err != nil && !p.mayStop {
		w.fail("node %d has stopped: %v", p.number, err)
	}
	r, v := p.node.Role(), &p.view
	if r == nil {
		return
	}
	if p.isLost {
		p.hasLed = p.hasLed || r.Leads
		return
	}
	if v.role != r {
		w.checkRole(p, r)
		*v = view{role: r, next: map[partition]int64{}}
	}
	if applied := p.node.Status().Applied; v.topics == nil || v.applied != applied {
		v.topics, v.applied = r.Store.Topics(), applied
	}
	for _, t := range v.topics {
		for _, i := range t.Partitions {
			w.observePartition(p, partition{oncelog.TopicPartition{Topic: t.Name, Index: i}, t.ID}, t.Config.Cleanup&oncelog.CleanupCompact != 0)
		}
	}
}

func (w *world) checkRole(p *process, r *node.Role) {
	if !r.Leads {
		return
	}
	l := &w.ledger
	if other, known := l.leaders[r.Term]; known && other != p.number {
		w.fail("nodes %d and %d lead in term %d", other, p.number, r.Term)
	}
	if term, known := l.terms[r.Store]; known {
		w.fail("a store of node %d leads in term %d, and again in term %d", p.number, term, r.Term)
	}
	l.leaders[r.Term], l.terms[r.Store] = p.number, r.Term
}

// observePartition compares the new records of a partition with the ledger. All that a follower has
// is committed, and of a leader what is below the high watermark.
func (w *world) observePartition(p *process, in partition, compacted bool) {
	v := &p.view
	part, err := v.role.Store.Find(in.TopicPartition)
	if err != nil {
		return // it was deleted, or is damaged
	}
	ends, err := part.Offsets()
	end := ends.LogEnd
	if v.role.Leads {
		end = ends.HighWatermark
	}
	next := max(v.next[in], ends.LogStart)
	if err != nil || next >= end {
		return
	}
	if t, err := v.role.Store.Topic(in.Topic); err != nil || t.ID != in.id {
		return
	}
	v.next[in] = end
	if p.shown == nil {
		p.shown = map[partition]int64{}
	}
	p.shown[in] = max(p.shown[in], end)
	err = scan(part, next, end, log.ReadOptions{Replica: !v.role.Leads}, func(b batch.Batch, r *batch.Record, _ []index.AbortedTxn) {
		if r.Offset != next && !compacted && in.TopicPartition != archive {
			w.fail("node %d has offset %d of %s after offset %d", p.number, r.Offset, in.TopicPartition, next-1)
		}
		next = r.Offset + 1
		w.enter(fmt.Sprintf("node %d shows", p.number), place{in, r.Offset}, factOf(b, r))
	})
	if _, corrupt := errors.AsType[*oncelog.CorruptionError](err); err != nil && !(corrupt && p.rotten) && !errors.Is(err, oncelog.ErrNotLeader) && !p.dead {
		w.fail("node %d cannot read %s: %v", p.number, in.TopicPartition, err)
	}
}

func factOf(b batch.Batch, r *batch.Record) fact {
	return fact{string(r.Key), crc32.ChecksumIEEE(r.Value), b.ProducerID(), b.LeaderEpoch()}
}

func (w *world) enter(who string, at place, f fact) {
	if old, known := w.ledger.records[at]; known && old != f {
		w.fail("%s %+v at offset %d of %s, where %+v was shown before", who, f, at.offset, at.TopicPartition, old)
	}
	w.ledger.records[at] = f
	if before, known := w.ledger.records[place{at.partition, at.offset - 1}]; known && before.epoch > f.epoch {
		w.fail("%s the leader epoch %d after %d, at offset %d of %s", who, f.epoch, before.epoch, at.offset, at.TopicPartition)
	}
}

// scan visits the records from one offset up to another.
func scan(p *oncelog.Partition, from, to int64, o log.ReadOptions, visit func(batch.Batch, *batch.Record, []index.AbortedTxn)) error {
	var records batch.Records
	defer records.Close()
	for from < to {
		f, err := p.Read(from, o)
		if err != nil {
			return err
		}
		for b := range f.Batches() {
			for records.Reset(b); records.Next(); {
				if r := records.Record(); r.Offset >= from && r.Offset < to {
					visit(b, r, f.Aborted)
				}
			}
		}
		next := f.NextOffset()
		if f.Close(); next <= from {
			return fmt.Errorf("a read at offset %d returns nothing, below %d", from, to)
		}
		from = next
	}
	return records.Err()
}

// entry is a committed record. Its value is cut to the part that identifies it.
type entry struct {
	offset     int64
	key, value string
}

const valueBytes = 24

// committed returns what a consumer of committed records gets.
func committed(s *oncelog.Store, tp oncelog.TopicPartition) (list []entry, err error) {
	p, err := s.Find(tp)
	if err != nil {
		return nil, err
	}
	ends, err := p.Offsets()
	if err != nil {
		return nil, err
	}
	err = scan(p, ends.LogStart, ends.LastStable, log.ReadOptions{Isolation: oncelog.ReadCommitted}, func(b batch.Batch, r *batch.Record, aborted []index.AbortedTxn) {
		if !b.IsControl() && !slices.ContainsFunc(aborted, func(a index.AbortedTxn) bool {
			return a.ProducerID == b.ProducerID() && a.First <= r.Offset && r.Offset <= a.Last
		}) {
			list = append(list, entry{r.Offset, string(r.Key), string(r.Value[:min(len(r.Value), valueBytes)])})
		}
	})
	return list, err
}
