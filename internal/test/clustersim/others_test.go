package clustersim

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// The tests in this file are situations in which other systems have lost data.

// running3 founds three nodes with topics and a few records.
func running3(w *world) (*model, *producer) {
	w.found(3)
	m := newModel(w)
	p := m.newProducer("writer")
	p.writeSome(5)
	return m, p
}

func (p *producer) writeSome(n int) {
	for i := range n {
		p.write(events[i%2], "", 100)
	}
}

// once sends a request to a leader, and waits until that answers.
func once[T any](leader *process, f func(*oncelog.Store) (T, error)) (result T, err error) {
	err = leader.use(leader.node.Role(), time.Minute, func(s *oncelog.Store) (err error) {
		result, err = f(s)
		return err
	})
	return result, err
}

// loseAnswer has the followers store what a request commits, and kills the leader before it hears of
// that. The next leader commits it.
func loseAnswer[T any](w *world, f func(*oncelog.Store) (T, error)) {
	leader := w.leader()
	w.drops = func(_ *process, to string, _ []byte) bool { return to == leader.address }
	w.after(50*time.Millisecond, leader.kill)
	if _, err := once(leader, f); err == nil {
		w.fail("the request was answered without a majority")
	}
	w.drops = nil
	w.awaitLeader(3*time.Second, leader)
	w.boot(leader.machine)
}

// Redpanda 3003.
func TestOthers_TermChangesWhileWriteWaits(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		other, old := m.newProducer("other"), w.leader()
		w.isolate(old.machine)
		var err error
		answered, r := false, p.next(events[0], "", 10)
		w.start(nil, func() { _, err = once(old, r.send); answered = true })
		w.sleep(10 * time.Millisecond)
		old.paused = true
		w.awaitLeader(5*time.Second, old)
		other.write(events[0], "", 10) // takes the index and the offset
		w.mendLinks()
		old.resume()
		w.await(5*time.Second, "the write is answered", func() bool { return answered })
		if !errors.Is(err, oncelog.ErrOutcomeUnknown) {
			w.fail("the write returns %v, want ErrOutcomeUnknown", err)
		}
		if p.deliver(r).Duplicate {
			w.fail("the retry is a duplicate of a write that no follower had")
		}
		m.check()
	})
}

// Redpanda 3039.
func TestOthers_RetryAtNewLeaderIsDuplicate(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		r, want := p.next(events[0], "", 10), m.ends[events[0]]
		loseAnswer(w, r.send)
		m.newProducer("other").write(events[0], "", 10)
		if a := p.deliver(r); !a.Duplicate || a.BaseOffset != want {
			w.fail("the retry returns %+v, want a duplicate at offset %d", a, want)
		}
		m.check()
	})
}

func TestOthers_RetryOfUncommittedOriginalWaits(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		leader, r := w.leader(), p.next(events[0], "", 10)
		w.isolate(leader.machine)
		_, err := once(leader, func(s *oncelog.Store) (oncelog.Appended, error) {
			_, err := s.Append(ctx, r.tp, r.batch, oncelog.AppendOptions{NoWait: true})
			w.must(err)
			return r.send(s)
		})
		if !errors.Is(err, oncelog.ErrOutcomeUnknown) {
			w.fail("the retry returns %v, want ErrOutcomeUnknown", err)
		}
		w.mendLinks()
		p.deliver(r)
		m.check()
	})
}

// failovers are the ways in which a leader ends.
var failovers = map[string]func(*world, *process){
	"kill":  func(_ *world, p *process) { p.kill() },
	"power": func(_ *world, p *process) { p.cutPower() },
	"stop":  func(_ *world, p *process) { p.stop() },
	"cut":   func(w *world, p *process) { w.isolate(p.machine) },
	"transfer": func(w *world, p *process) {
		w.must(p.run(time.Minute, func() error { return p.node.Transfer(ctx, w.followers()[0].number) }))
	},
}

// eachFailover plays a story with each of them. failOver returns when the old leader is back in sync.
func eachFailover(t *testing.T, story func(w *world, failOver func())) {
	for name, end := range failovers {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				story(w, func() {
					old := w.leader()
					end(w, old)
					w.awaitLeader(5*time.Second, old)
					w.mendLinks()
					w.startAll()
					w.awaitSync()
				})
			})
		})
	}
}

// Redpanda 5355. insist fails at an error after which a client would reset its sequences.
func TestOthers_FailoverGivesRetriableErrors(t *testing.T) {
	eachFailover(t, func(w *world, failOver func()) {
		m, p := running3(w)
		stop, stopped := false, false
		w.start(nil, func() {
			for ; !stop; w.sleep(w.duration(5 * time.Millisecond)) {
				p.writeSome(2)
			}
			stopped = true
		})
		w.sleep(20 * time.Millisecond)
		failOver()
		stop = true
		w.await(time.Minute, "the writer ends", func() bool { return stopped })
		m.check()
	})
}

// Redpanda 6018.
func TestOthers_TransactionSpansFailover(t *testing.T) {
	eachFailover(t, func(w *world, failOver func()) {
		m, _ := running3(w)
		p := m.newTransactor("transactor")
		for _, commit := range []bool{true, false} {
			p.write(events[0], "", 10)
			failOver()
			p.write(events[1], "", 10)
			p.end(commit)
		}
		m.check()
	})
}

// Redpanda 3501 and 9571.
func TestOthers_UnansweredCommit(t *testing.T) {
	play(t, func(w *world) {
		m, _ := running3(w)
		p := m.newTransactor("transactor")
		p.transact(true)
		p.write(events[0], "", 10)
		p.sendOffset(7)
		loseAnswer(w, p.ending(true))
		if m.offset = 7; !m.readAt(w.leader()) { // never the old offset
			w.fail("the new leader answers no read")
		}
		p.end(true)
		m.check()
	})
}

// Jepsen: Bufstream, Kafka.
func TestOthers_LateEndMeetsNextTransaction(t *testing.T) {
	eachFailover(t, func(w *world, failOver func()) {
		m, _ := running3(w)
		p := m.newTransactor("transactor")
		p.write(events[0], "", 10)
		late := p.ending(true)
		p.end(true)
		p.write(events[0], "", 10)
		failOver()
		if _, err := once(w.leader(), late); !errors.Is(err, txn.ErrProducerFenced) {
			w.fail("the late request returns %v, want ErrFenced", err)
		}
		p.end(false)
		m.check()
	})
}

// Redpanda 31483: a plain commit between the offset of a transaction and its marker.
func TestOthers_LiveStateAndReplayAgree(t *testing.T) {
	eachFailover(t, func(w *world, failOver func()) {
		m, _ := running3(w)
		p := m.newTransactor("transactor")
		p.sendOffset(10)
		w.do("commit", func(s *oncelog.Store) error {
			return s.Groups().Commit(ctx, group, []oncelog.OffsetCommit{oncelog.OffsetOf(events[0], 20)}, oncelog.CommitOptions{})
		})
		p.end(true)
		m.offset = 20 // the later record wins, as in Kafka
		m.check()
		failOver()
		m.check()
	})
}

// etcd 20418.
func TestOthers_PausedLeaderAnswersNoRead(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		old := w.leader()
		w.isolate(old.machine)
		old.paused = true
		w.awaitLeader(5*time.Second, old)
		p.writeSome(2)
		old.resume()
		if !old.leads() {
			w.fail("the old leader knows already")
		}
		if err := old.run(time.Minute, func() error { return old.node.Confirm(ctx) }); !errors.Is(err, node.ErrNoLeader) {
			w.fail("Confirm returns %v, want ErrNoLeader", err)
		}
		w.mendLinks()
		m.check()
	})
}

// etcd 13766: a follower loses power at one sync after the other, while it applies and checkpoints.
func TestOthers_CrashBetweenIndexAndData(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		for n := 1; n <= 14; n++ {
			f := w.followers()[0]
			p.writeSome(2)
			w.sleep(time.Second) // the next syncs are those of a checkpoint
			f.losesPower = true
			f.disk.CrashAtSync(n)
			w.within(4*time.Second, func() bool { return f.dead })
			f.kill()
			w.startAll()
			m.check()
		}
	})
}

// etcd 7625: the nodes of the old cluster must not elect a leader among themselves.
func TestOthers_CrashAfterChangeOfMembers(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		for number := int32(4); number <= 5; number++ {
			leader := w.leader()
			w.must(leader.run(time.Minute, func() error { return leader.node.Add(ctx, number, addressOf(number)) }))
			w.boot(w.newMachine(number, addressOf(number)))
		}
		w.await(time.Minute, "node 1 and 2 know five voters", func() bool {
			return !slices.ContainsFunc(w.machines[:2], func(m *machine) bool {
				members := m.process.node.Status().Members
				return len(members) < 5 || slices.ContainsFunc(members, func(m node.MemberStatus) bool { return !m.Voter })
			})
		})
		for _, p := range w.processes() {
			p.cutPower()
		}
		w.boot(w.machines[0])
		w.boot(w.machines[1])
		if w.within(8*time.Second, func() bool { return w.leader() != nil }) {
			w.fail("two of five nodes have elected a leader")
		}
		w.startAll()
		p.writeSome(2)
		m.check()
	})
}

// Jepsen: NATS.
func TestOthers_AllLosePower(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		for range 3 {
			p.writeSome(3)
			for _, p := range w.processes() {
				p.cutPower()
			}
			w.startAll()
		}
		m.check()
	})
}

// lag isolates a follower while records are written, and returns all three nodes.
func lag(w *world, p *producer) (leader, current, lagging *process) {
	leader, current, lagging = w.leader(), w.followers()[0], w.followers()[1]
	w.isolate(lagging.machine)
	p.writeSome(6)
	return leader, current, lagging
}

// Jepsen: NATS.
func TestOthers_OneLosesPowerWhileAnotherLags(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		leader, current, _ := lag(w, p)
		current.cutPower()
		leader.kill()
		w.mendLinks()
		w.boot(current.machine)
		p.writeSome(2)
		w.startAll()
		m.check()
	})
}

// needsThird checks that a node that has lost its promises and a lagging one elect no leader.
func needsThird(t *testing.T, harm func(*world, *machine)) { needsThirdAfter(t, (*process).stop, harm) }

func needsThirdAfter(t *testing.T, end func(*process), harm func(*world, *machine)) {
	play(t, func(w *world) {
		m, p := running3(w)
		leader, current, lagging := lag(w, p)
		end(current)
		leader.kill()
		harm(w, current.machine)
		w.mendLinks()
		w.boot(current.machine)
		if w.within(8*time.Second, func() bool { return w.leader() != nil }) {
			w.fail("two nodes without the newest records have elected a leader")
		}
		if !lagging.saw(node.EventWaiting, fmt.Sprintf("node %d at %s: connection refused", leader.number, leader.address)) {
			w.fail("the lagging node does not say for whom it waits")
		}
		w.startAll()
		p.writeSome(2)
		m.check()
	})
}

func TestOthers_WipedAndLaggingAreNoMajority(t *testing.T) {
	needsThird(t, func(_ *world, m *machine) { m.files = vfs.NewMem() })
}

// Jepsen: NATS.
func TestOthers_DamagedRaftStateHasNoVote(t *testing.T) {
	for name, harm := range map[string]func(*world, *machine){
		"last entry": func(w *world, m *machine) {
			name, used := newestLogFile(w, m)
			b, _ := vfs.ReadFile(m.files, name, 1<<30)
			pos := (used - 1) &^ 4095
			for b[pos+4]&4 != 0 { // marks
				pos -= 4096
			}
			w.flipAt(m, name, pos+60)
		},
		"cut file": func(w *world, m *machine) {
			name, used := newestLogFile(w, m)
			f, err := m.files.OpenFile(name, os.O_RDWR, 0)
			w.must(err)
			w.must(errors.Join(f.Truncate(used-3*4096), f.Sync(), f.Close()))
		},
		"missing file": func(w *world, m *machine) {
			name, _ := newestLogFile(w, m)
			w.must(m.files.Remove(name))
		},
		"node file": func(w *world, m *machine) {
			w.flipAt(m, path.Join(dir, replica.NodeFile), 30)
			w.flipAt(m, path.Join(dir, replica.NodeFile), 16<<10+30)
		},
	} {
		t.Run(name, func(t *testing.T) { needsThird(t, harm) })
	}
}

// Jepsen: NATS. Only the damaged node has the newest entries, so it must be elected.
func TestOthers_NodeWithFlippedBitIsElected(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		leader, current, _ := lag(w, p)
		current.stop()
		leader.kill()
		w.flipAt(current.machine, w.list(current.machine, "events-0")[0], 100)
		w.mendLinks()
		w.boot(current.machine)
		p.writeSome(2)
		w.startAll()
		m.check()
		if current.machine.process.node.Status().Heals != 1 {
			w.fail("the partition was not healed")
		}
	})
}

// Jepsen: NATS.
func TestOthers_DamagedManifestDeletesNothing(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		leader, current, _ := lag(w, p)
		current.stop()
		leader.kill()
		w.flipAt(current.machine, path.Join(dir, datadir.ManifestFile), 60)
		w.mendLinks()
		w.boot(current.machine)
		w.sleep(5 * time.Second)
		w.startAll()
		p.writeSome(2)
		m.check()
	})
}

// Kafka 3.9 to 4.2: the old value must not come back, nor the aborted record.
func TestOthers_CompactionWhileNodeIsAway(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		w.do("shorten the life of tombstones", func(s *oncelog.Store) error {
			return s.ChangeTopic(ctx, latest.Topic, func(c *oncelog.TopicConfig) error { c.TombstoneAge = time.Second; return nil })
		})
		transactor := m.newTransactor("transactor")
		p.write(latest, "deleted", 10)
		transactor.write(latest, "aborted", 10)
		m.check()
		away := w.followers()[0]
		away.stop()
		transactor.end(false)
		p.write(latest, "deleted", -1)
		for range 4 {
			for i := range 60 { // more than the Raft log keeps
				p.write(latest, fmt.Sprint("key", i%3), 200)
			}
			w.sleep(4 * time.Second)
			for _, p := range w.processes() {
				w.must(p.use(p.node.Role(), time.Minute, func(s *oncelog.Store) error {
					_, err := s.Compact(ctx, latest, oncelog.CompactOptions{})
					return err
				}))
			}
		}
		if !w.leader().hasKey("deleted") {
			w.fail("the tombstone is gone while a node has the old value")
		}
		back := w.boot(away.machine)
		if m.check(); back.node.Status().Copies == 0 {
			w.fail("the node has caught up without a copy")
		}
		for range 2 {
			for _, p := range w.processes() {
				p.compact()
			}
			w.sleep(2 * time.Second)
		}
		if m.check(); w.leader().hasKey("deleted") {
			w.fail("the tombstone was not compacted")
		}
	})
}
