package clustersim

import (
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// In these tests a new leader does not know that its last entry is committed, and can commit only with a node that
// needs a copy.

const takesEntriesFirst = "takes entries before it has copied the store"

// blockWithoutGoal leaves a node with parts of the last entry and no goal, and starts the node that lacks its commit.
func blockWithoutGoal(w *world, changesTopics bool) (m *model, lost, other, away *machine) {
	m, away = absence(w)
	writer := m.newProducer("last writer")
	lost, other = w.leader().machine, w.followers()[0].machine
	writer.writeSome(1)
	if changesTopics {
		m.create("topic1", oncelog.TopicConfig{Partitions: 1})
	}
	other.process.kill()
	w.loseOthersDuringCopy(away)
	away.process.stop()
	w.flipBit(away, path.Join(dir, datadir.ReplacedDir, "oncelog.goal"))
	w.mendLinks()
	w.boot(away)
	w.boot(other)
	w.await(time.Minute, "the node takes entries", func() bool { return away.saw(node.EventCopy, takesEntriesFirst) })
	return m, lost, other, away
}

func TestBlockedLeader_CopyHasNoGoal(t *testing.T) {
	for name, changesTopics := range map[string]bool{"records": false, "topics": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, _, _, away := blockWithoutGoal(w, changesTopics)
				w.awaitLeader(time.Minute)
				m.newProducer("next writer").writeSome(2)
				w.survivors = append(w.survivors, w.survive(away))
				w.startAll()
				m.check()
				w.checkSurvivors()
			})
		})
	}
}

// The new leader loses its disk before the copy. What it has acknowledged is then only in the Raft log of a node
// without a usable store, and the first leader returns.
func TestBlockedLeader_IsLostBeforeCopy(t *testing.T) {
	play(t, func(w *world) {
		m, lost, other, away := blockWithoutGoal(w, false)
		away.process.hangs = hangsStore
		w.awaitLeader(time.Minute)
		m.newProducer("next writer").writeSome(4)
		if away.process.node.Status().Copies > 0 {
			w.fail("the copy has ended too early")
		}
		other.process.kill()
		away.process.cutPower()
		w.boot(away)
		w.boot(lost)
		w.awaitLeader(time.Minute)
		m.newProducer("third writer").writeSome(2)
		other.files = vfs.NewMem()
		w.startAll()
		m.check()
	})
}

// repairFromLostLeader leaves a stopped node that needs a copy, and a running one that has replaced a partition by
// that of the leader, but lacks its last commit.
func repairFromLostLeader(w *world) (m *model, writer *producer, other, away *machine) {
	m, away = absence(w)
	writer = m.newProducer("last writer")
	lost, other := w.leader(), w.followers()[0].machine
	writer.writeSome(1)
	other.process.kill()
	w.drops = func(from *process, _ string, _ []byte) bool { return from == lost }
	p := w.boot(other)
	w.await(time.Minute, "the node follows", func() bool { return p.node.Role() != nil })
	p.failRead(events[1])
	w.await(time.Minute, "the partition is replaced", func() bool { return p.node.Status().Heals > 0 })
	lost.kill()
	w.drops = nil
	return m, writer, other, away
}

// The node has given up its Raft log for the offer, and finds no space for the next one. Then it is the last node.
func TestBlockedLeader_DetachWithoutLog(t *testing.T) {
	play(t, func(w *world) {
		_, _, _, away := repairFromLostLeader(w)
		p := w.boot(away)
		p.refuseWrites(func(name string) bool {
			return strings.Contains(name, replica.LogDir) && away.saw(node.EventCopy, takesEntriesFirst)
		})
		w.await(time.Minute, "the node lacks space", func() bool { return away.saw(node.EventFull, "space") })
		p.kill()
		found, err := node.Detach(ctx, dir, w.storeOptions(away.files))
		if w.must(err); found.Lost == nil || len(found.Torn) == 0 {
			w.fail("the detach has found %+v, want lost entries and a torn store", found)
		}
	})
}

// The new leader has replaced a partition by that of the lost one, so its own store is not as of one instant.
func TestBlockedLeader_HasRepairedPartition(t *testing.T) {
	for name, restarts := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, writer, other, away := repairFromLostLeader(w)
				if restarts {
					other.process.cutPower()
					w.boot(other)
				}
				w.boot(away)
				w.await(time.Minute, "the node takes entries", func() bool { return away.saw(node.EventCopy, takesEntriesFirst) })
				w.survivors = append(w.survivors, w.survive(other))
				w.awaitLeader(time.Minute)
				writer.writeSome(2)
				w.survivors = append(w.survivors, w.survive(away))
				w.startAll()
				m.check()
				w.checkSurvivors()
			})
		})
	}
}

// failRead lets one read of a partition fail. Its batches stay intact, so a repair replaces all its files.
func (p *process) failRead(tp oncelog.TopicPartition) {
	p.disk.Before = func(op faultfs.Op) error {
		if op.Kind == faultfs.Read && strings.Contains(op.Name, tp.String()) && strings.HasSuffix(op.Name, ".log") {
			return syscall.EIO
		}
		return p.beforeOperation(op)
	}
	err := p.use(p.node.Role(), time.Minute, func(s *oncelog.Store) error {
		_, err := committed(s, tp)
		return err
	})
	p.disk.Before = p.beforeOperation
	p.w.wantError("the read", err, syscall.EIO)
}
