package clustersim

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

// storedBatch is where a batch is in the files of a machine.
type storedBatch struct {
	file              string
	pos, size, offset int64
}

// storedBatches returns the batches of a partition that are in its files, each up to its first damage.
func (w *world) storedBatches(m *machine, tp oncelog.TopicPartition) (all []storedBatch) {
	for _, name := range w.list(m, tp.String()) {
		content, err := vfs.ReadFile(m.files, name, 1<<30)
		w.must(err)
		for pos := 0; ; {
			b, err := batch.Parse(content[pos:])
			if err != nil || b.Check() != nil {
				break
			}
			all = append(all, storedBatch{name, int64(pos), int64(len(b)), b.BaseOffset()})
			pos += len(b)
		}
	}
	return all
}

func (w *world) flipIn(m *machine, b storedBatch) { w.flipAt(m, b.file, b.pos+w.rng.Int64N(b.size)) }

// cutIn shortens a segment, so that it ends in or before a batch.
func (w *world) cutIn(m *machine, b storedBatch) {
	size := b.pos + pick(w, []int64{0, w.rng.Int64N(b.size)})
	w.note("cut %s of node %d to %d bytes", b.file, m.number, size)
	f, err := m.files.OpenFile(b.file, os.O_RDWR, 0)
	w.must(err)
	w.must(errors.Join(f.Truncate(size), f.Sync(), f.Close()))
	m.rotten = true
}

// restartAll stops and starts all nodes, so that their files have all batches.
func (w *world) restartAll() {
	w.awaitSync()
	w.sleep(time.Second)
	for _, p := range w.processes() {
		p.stop()
	}
	w.startAll()
	w.awaitSync()
}

// readEverywhere reads all records on every node. An error is fine on a damaged node; other records are not.
func (m *model) readEverywhere() {
	for _, p := range m.w.processes() {
		role := p.node.Role()
		if role == nil {
			continue
		}
		_ = p.use(role, time.Minute, func(s *oncelog.Store) error {
			for _, tp := range events {
				got, err := committed(s, tp)
				if want := m.records[tp]; err == nil && (len(got) > len(want) || !slices.Equal(got, want[:len(got)])) {
					m.w.fail("node %d shows other records in %s than were committed", p.number, tp)
				}
			}
			return nil
		})
	}
}

// All nodes get flipped bits and shortened segments in the same partitions while they run. One node
// keeps the early batches of a partition intact, and another one the later ones.
func TestDamage_WhileRunning(t *testing.T) {
	play(t, func(w *world) {
		m, _ := running3(w)
		writer := m.newTransactor("transactor")
		work := func(transactions int) {
			for range transactions {
				writer.write(events[0], "", w.rng.IntN(100<<10))
				writer.transact(w.chance(0.6))
			}
		}
		work(16)
		w.restartAll()
		partitions := slices.Clone(events[:])
		for _, name := range []string{"__consumer_offsets", "__transaction_state"} {
			topic := insist(w, "describe "+name, func(s *oncelog.Store) (oncelog.TopicInfo, error) { return s.Topic(name) })
			for _, i := range topic.Partitions {
				partitions = append(partitions, oncelog.TopicPartition{Topic: name, Index: i})
			}
		}
		const later = 20 // the offset from which the second node keeps its batches
		order := w.rng.Perm(3)
		for range 4 {
			for _, tp := range partitions {
				for role, i := range order {
					victim := w.machines[i]
					free := slices.DeleteFunc(w.storedBatches(victim, tp), func(b storedBatch) bool {
						return role == 0 && b.offset < later || role == 1 && b.offset >= later
					})
					if len(free) > 0 && role != 1 && w.chance(0.3) {
						w.cutIn(victim, pick(w, free))
					} else if len(free) > 0 {
						w.flipIn(victim, pick(w, free))
					}
				}
			}
			m.readEverywhere()
			work(2)
			m.readEverywhere()
			m.check()
			m.check() // the first one has read everything, and may have found damage
		}
		for _, p := range w.processes() {
			if p.node.Status().Heals == 0 {
				w.fail("node %d has repaired nothing", p.number)
			}
		}
	})
}

// Nothing identifies the batch that the followers have lost in a compacted segment, so they need a copy
// of the whole partition. The leader can give that only after it has taken one batch from them.
func TestDamage_OnlyTheLeaderCanBeRepaired(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		for _, key := range []string{"a", "b", "a", "c", "d", "e", "f", "g"} {
			p.write(latest, key, 100)
		}
		w.restartAll()
		for _, victim := range w.processes() {
			w.must(victim.use(victim.node.Role(), time.Minute, func(s *oncelog.Store) error {
				_, err := s.Compact(ctx, latest, oncelog.CompactOptions{Active: true})
				return err
			}))
		}
		for _, victim := range w.processes() {
			stored := w.storedBatches(victim.machine, latest)
			if b := stored[2]; victim.leads() {
				w.flipAt(victim.machine, stored[0].file, stored[0].size-1)
			} else {
				w.flipAt(victim.machine, b.file, b.pos+17) // the checksum, and bytes that it covers
				w.flipAt(victim.machine, b.file, b.pos+b.size-1)
			}
		}
		for _, victim := range w.processes() {
			_ = victim.use(victim.node.Role(), time.Minute, m.compare) // it finds the damage
		}
		w.sleep(time.Second)
		m.check()
	})
}

// After a power loss no node can open a partition, and its newest records are only in the Raft log.
func TestDamage_AllNodesAfterAPowerLoss(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		w.restartAll()
		p.writeSome(4)
		for i, victim := range w.processes() {
			victim.cutPower()
			b := w.storedBatches(victim.machine, events[0])[i]
			w.flipAt(victim.machine, b.file, b.pos+b.size-1)
		}
		w.startAll()
		m.check()
	})
}

// Damage that no node can repair stays reported, and neither moves the lead for ever nor stops other
// partitions.
func TestDamage_LostOnAllNodes(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		w.restartAll()
		for _, victim := range w.machines {
			first := w.storedBatches(victim, events[0])[0]
			w.flipAt(victim, first.file, first.size-1)
		}
		m.readEverywhere()
		w.sleep(time.Minute)
		before := w.awaitLeader(time.Second).node.Status()
		p.write(events[1], "", 100)
		w.sleep(time.Minute)
		after := w.awaitLeader(time.Second).node.Status()
		if after.Term != before.Term {
			w.fail("the lead has moved from term %d to %d", before.Term, after.Term)
		}
		for _, member := range after.Members {
			if member.Damaged != 1 || member.InSync {
				w.fail("node %d has %d damaged partitions; in sync: %v", member.Node, member.Damaged, member.InSync)
			}
		}
	})
}
