package clustersim

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// burstBatches is the number of batches that a client has in flight for a partition.
const burstBatches = 5

// nextBurst returns as many appends to some partitions as can be in flight.
func (p *producer) nextBurst(partitions []oncelog.TopicPartition, size func() int) (burst []request) {
	for range burstBatches {
		for _, tp := range partitions {
			r := p.next(tp, "", size())
			r.offered = &oncelog.Appended{BaseOffset: -1}
			burst = append(burst, r)
		}
	}
	return burst
}

// offer sends a burst to a leader, which gets all of it before it commits any. deliver finds out what became of it.
func offer(leader *process, burst []request) {
	_ = leader.use(leader.node.Role(), 2*time.Second, func(s *oncelog.Store) error {
		for i, r := range burst {
			r.options.NoWait = i < len(burst)-1
			a, err := r.send(s)
			if err != nil {
				return err
			}
			*r.offered = a
		}
		return nil
	})
}

// writeBurst writes a backlog, which the leader cuts into several entries if it is large enough.
func (p *producer) writeBurst(size func() int) {
	burst := p.nextBurst(events[:], size)
	if leader := p.w.leader(); leader != nil {
		p.w.counts.Bursts++
		offer(leader, burst)
	}
	for _, r := range burst {
		p.deliver(r)
	}
}

// The leader sends several bulk entries before the first one is committed. It then loses its power, while one
// follower has them all and the other has only the first. Each batch must be stored once, and in order.
func TestBulk_LeaderFailsWithEntriesInFlight(t *testing.T) {
	const batchBytes = 400 << 10
	play(t, func(w *world) {
		w.overlaps = false
		w.configure = func(o *node.Options) { o.Store.MemoryBytes = 16 << 20 } // for batches of this size
		m, p := running3(w)
		leader, behind := w.leader(), w.followers()[0]
		entries := map[uint64]bool{}
		w.drops = func(_ *process, to string, message []byte) bool {
			_, decoded, err := protocol.DecodeMessage(message)
			w.must(err)
			for _, e := range decoded.Entries {
				if len(e.Data) > batchBytes {
					entries[e.GetIndex()] = true
				}
			}
			return to == leader.address || (to == behind.address && len(entries) > 1)
		}
		burst := p.nextBurst(events[:], func() int { return batchBytes })
		w.start(nil, func() { offer(leader, burst) })
		w.sleep(200 * time.Millisecond)
		if len(entries) < 2 {
			w.fail("the leader has sent %d bulk entries without a commit", len(entries))
		}
		leader.cutPower()
		w.drops = nil
		w.boot(leader.machine)
		for _, r := range burst {
			p.deliver(r)
		}
		m.check()
	})
}
