package clustersim

import (
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// absence returns a stopped node that needs a copy. It has left during a prepared transaction, and has missed
// transactions, changes of topics, and the removal of all records that it has in some partitions.
func absence(w *world) (*model, *machine) {
	m, i := prepared3(w, oncelog.TopicConfig{})
	writer, transactor := m.newProducer("writer"), m.newTransactor("transactor")
	work := func(transactions int) {
		for range transactions {
			transactor.transact(true)
			writer.write(short, "", 1000)
		}
	}
	work(3)
	m.create("topic0", oncelog.TopicConfig{Partitions: 1})
	w.sleep(time.Second)
	away := w.followers()[0].machine
	away.process.stop()
	i.db.Commit(i.owner, i.id)
	w.must(i.end())
	work(20)
	m.deleteRecords(m.ends[short] - 1)
	w.do("delete topic0", func(s *oncelog.Store) error { return s.DeleteTopic(ctx, "topic0") })
	m.create("topic0", oncelog.TopicConfig{Partitions: 2})
	w.sleep(25 * time.Second)
	return m, away
}

// The other nodes are lost at many steps of one copy.
func TestSurvivor_DuringCopy(t *testing.T) {
	for name, tiered := range map[string]bool{"local": false, "tiered": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				if tiered {
					w.addBucket()
				}
				m, away := absence(w)
				p := w.boot(away)
				operations := 0
				p.disk.Before = func(op faultfs.Op) error {
					if op.Kind == faultfs.SyncDir && away.saw(node.EventCopy, "copies the store") && p.node.Status().Copies < 1 {
						if operations++; operations%4 == int(w.seed%4) && operations < 120 {
							w.survivors = append(w.survivors, w.survive(away))
						}
					}
					return p.beforeOperation(op)
				}
				m.check()
				if w.checkSurvivors(); w.counts.Rollbacks < 3 {
					w.fail("only %d of %d survivors were rolled back", w.counts.Rollbacks, len(w.survivors))
				}
			})
		})
	}
}

// loseOthersDuringCopy starts a node that needs a copy, and ends the others when it has begun to copy records.
func (w *world) loseOthersDuringCopy(away *machine) {
	others := w.processes()
	p := w.boot(away)
	p.disk.Before = func(op faultfs.Op) error {
		if strings.Contains(op.Name, datadir.IncomingDir) && op.Kind == faultfs.Mkdir {
			for _, other := range others {
				w.isolate(other.machine)
			}
		}
		return p.beforeOperation(op)
	}
	w.await(time.Minute, "the copy begins", func() bool { return len(w.cut) > 0 })
	for _, other := range others {
		other.kill()
	}
	w.sleep(5 * time.Second)
}

func (p *process) wantLag() {
	if me, _ := p.node.Status().Member(p.number); me.Lag == 0 {
		p.w.fail("node %d has not finished its copy, and shows a lag of 0", p.number)
	}
}

// A supervisor starts the last node again. It keeps its earlier state, and its status shows that it lags.
func TestSurvivor_RestartedAlone(t *testing.T) {
	play(t, func(w *world) {
		_, away := absence(w)
		w.loseOthersDuringCopy(away)
		away.process.wantLag()
		away.process.cutPower()
		w.boot(away)
		w.sleep(40 * time.Second)
		away.process.wantLag()
		if away.saw(node.EventCopySlow, "does not catch up") {
			w.fail("the last node blames the writes of clients for its unfinished copy")
		}
		away.process.stop()
		w.mendLinks()
		w.survivors = append(w.survivors, w.survive(away))
		if w.checkSurvivors(); w.counts.Rollbacks != 1 {
			w.fail("the survivor was not rolled back")
		}
	})
}

// The disk of the last node has become read-only.
func TestSurvivor_ReadOnlyDisk(t *testing.T) {
	play(t, func(w *world) {
		_, away := absence(w)
		w.loseOthersDuringCopy(away)
		s := w.survive(away)
		s.readOnly = true
		if !w.rescue(s) {
			w.fail("the backup is not whole")
		}
	})
}

// The last node has crashed. It is started alone, and stopped before it has replayed its Raft log. Its partitions
// must not pass for those of a clean node until they have the records again.
func TestSurvivor_StoppedDuringReplay(t *testing.T) {
	play(t, func(w *world) {
		m, writer := running3(w)
		writer.writeSome(30)
		w.sleep(time.Second)
		last := w.followers()[0].machine
		for _, p := range w.processes() {
			p.kill()
		}
		for range 2 {
			p := w.boot(last)
			p.hangs = hangsStore
			w.sleep(time.Second)
			w.after(5*time.Second, func() { p.hangs = hangsNot })
			p.stop()
			w.wantUnapplied(last, true)
			w.wantError("reading the node", datadir.RefuseMember(last.files, dir, nil, false), oncelog.ErrMember)
		}
		w.boot(last)
		w.sleep(5 * time.Second)
		last.process.stop()
		w.must(datadir.RefuseMember(last.files, dir, nil, false))

		w.startAll()
		m.check()
		last.process.stop()
		w.wantUnapplied(last, false)
	})
}

func (w *world) wantUnapplied(m *machine, want bool) {
	has, err := node.HasUnapplied(m.files, dir)
	if w.must(err); has != want {
		w.fail("node %d has entries that its partitions lack: %v, want %v", m.number, has, want)
	}
}

// Release 0.5.0 records nothing of a copy, and removes what a later release has recorded. An upgrade must not hide that.
func TestSurvivor_LeftByEarlierRelease(t *testing.T) {
	play(t, func(w *world) {
		m, away := absence(w)
		w.loseOthersDuringCopy(away)
		away.process.stop()
		name := path.Join(dir, replica.NodeFile)
		state, err := nodefile.Read(away.files, name)
		w.must(err)
		state.StoreTracked = false
		w.must(nodefile.Save(away.files, name, state))
		w.must(away.files.Rename(path.Join(dir, datadir.ReplacedDir), path.Join(dir, "removed"+datadir.KeptSuffix)))
		d := datadir.Read(away.files, dir, "")
		d.Checkpoints.SetApplied(0, true) // as if no topic had changed
		w.must(d.Checkpoints.Write(ctx, false))

		w.boot(away)
		w.sleep(5 * time.Second)
		away.process.wantLag()
		away.process.stop()
		w.wantError("reading the node", node.RefuseUntracked(away.files, dir), oncelog.ErrMember)
		found, err := node.Detach(ctx, dir, w.storeOptions(away.files.KillClone()))
		if w.must(err); len(found.Torn) == 0 {
			w.fail("the detach calls the store whole")
		}
		w.mendLinks()
		w.startAll()
		m.check()
		away.process.stop()
		w.must(node.RefuseUntracked(away.files, dir))
	})
}

// Two nodes have restarted on empty disks, and have recorded the id of the old cluster. The third one is detached.
func TestSurvivor_FoundsAmongBlankNodes(t *testing.T) {
	play(t, func(w *world) {
		m, _ := running3(w)
		last, blank := w.leader().machine, w.followers()
		for _, p := range blank {
			p.machine.wipe()
		}
		w.startAll()
		w.sleep(5 * time.Second)
		for _, p := range w.processes() {
			p.stop()
		}
		_, err := node.Detach(ctx, dir, w.storeOptions(blank[0].files))
		w.wantError("the detach of a node without data", err, node.ErrRefused)
		_, err = node.Detach(ctx, dir, w.storeOptions(last.files))
		w.must(err)
		clear(w.ledger.leaders)
		w.startAll()
		last.process.waitsFor(fmt.Sprintf("no data but belong to an earlier cluster: node %d, node %d.", blank[0].number, blank[1].number))
		for _, p := range blank {
			if !p.saw(node.EventStranger, fmt.Sprintf("stop node %d, move its directory aside", p.number)) {
				w.fail("node %d does not say that its own directory is in the way", p.number)
			}
			p.machine.wipe()
		}
		w.startAll()
		m.check()
	})
}

// A follower crashes before it learns of the last commit, and the leader is lost while it sends a copy. The follower
// returns. It can apply that entry only with the node that copies, which already has parts of it.
func TestCopy_SourceIsLostAndOtherNodeLacksCommit(t *testing.T) {
	for name, changesTopics := range map[string]bool{"records": false, "topics": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, away := absence(w)
				writer, other := m.newProducer("last writer"), w.followers()[0].machine
				writer.writeSome(1)
				if changesTopics {
					m.create("topic1", oncelog.TopicConfig{Partitions: 1})
				}
				other.process.kill()
				w.loseOthersDuringCopy(away)
				away.process.disk.Before = away.process.beforeOperation
				w.mendLinks()
				w.boot(other)
				w.awaitLeader(time.Minute)
				writer.writeSome(2)
				if !away.saw(node.EventCopy, takesEntriesFirst) {
					w.fail("the follower knew of the last commit")
				}
				w.startAll()
				m.check()
			})
		})
	}
}

// The last node has crashed and has lost its Raft log. The first detach has no space to record that.
func TestSurvivor_DetachFailsAndIsRepeated(t *testing.T) {
	play(t, func(w *world) {
		running3(w)
		last := w.followers()[0].machine
		last.process.kill()
		w.must(last.files.Rename(path.Join(dir, replica.LogDir), path.Join(dir, "lost")))
		disk := rig.NewDisk(last.files, rand.New(rand.NewPCG(w.seed, 0)), func() time.Time { return w.now })
		disk.Before = func(op faultfs.Op) error {
			if op.Kind == faultfs.Write && strings.Contains(op.Name, datadir.TornFile) {
				return syscall.ENOSPC
			}
			return nil
		}
		_, err := node.Detach(ctx, dir, w.storeOptions(disk.FS))
		w.wantError("the first detach", err, syscall.ENOSPC)
		found, err := node.Detach(ctx, dir, w.storeOptions(last.files))
		if w.must(err); len(found.Torn) == 0 {
			w.fail("the second detach calls the transactions whole")
		}
	})
}
