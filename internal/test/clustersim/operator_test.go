package clustersim

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/vfs"
)

// call calls a method of a node, and fails unless it returns an error.
func (p *process) call(want error, f func(*node.Node) error) {
	if err := p.run(time.Minute, func() error { return f(p.node) }); !errors.Is(err, want) {
		p.w.fail("node %d returns %v, want %v", p.number, err, want)
	}
}

// stopsWith waits until the node stops by itself, with some words.
func (p *process) stopsWith(want error, words string) {
	p.mayStop = true
	p.w.await(5*time.Second, "the node stops", func() bool { return isClosed(p.node.Done()) })
	if err := p.node.Err(); !errors.Is(err, want) || !strings.Contains(err.Error(), words) {
		p.w.fail("node %d stops with %v, want %v and %q", p.number, err, want, words)
	}
	p.kill()
}

func (p *process) waitsFor(words string) {
	p.w.await(5*time.Second, fmt.Sprintf("node %d says %q", p.number, words), func() bool {
		return strings.Contains(p.node.Status().Waiting, words) && p.saw(node.EventWaiting, words)
	})
}

// contents returns all files below a directory, but for the lock.
func contents(w *world, fsys vfs.FS, dir string) map[string]string {
	files := map[string]string{}
	entries, err := fsys.ReadDir(dir)
	w.must(err)
	for _, e := range entries {
		if name := path.Join(dir, e.Name()); e.IsDir() {
			maps.Copy(files, contents(w, fsys, name))
		} else if e.Name() != ".lock" {
			b, err := vfs.ReadFile(fsys, name, 1<<30)
			w.must(err)
			files[name] = string(b)
		}
	}
	return files
}

// fill gives a machine a plain store with the topics of a model, and a record.
func fill(w *world, on *machine) *model {
	m := &model{w: w, records: map[oncelog.TopicPartition][]entry{events[0]: {{0, "", "plain"}}}, ends: map[oncelog.TopicPartition]int64{},
		offset: -1, topics: map[string]int{"events": 2, "latest": 1, "short": 1}}
	s, err := oncelog.Open(dir, w.storeOptions(on.files))
	w.must(err)
	for _, name := range slices.Sorted(maps.Keys(m.topics)) {
		w.must(s.CreateTopic(ctx, name, oncelog.TopicConfig{Partitions: m.topics[name]}))
	}
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
	w.must(err)
	_, err = p.SendTo(ctx, events[0], oncelog.Message{Key: []byte{}, Value: []byte("plain")})
	w.must(errors.Join(err, p.Close(ctx), s.Close(ctx)))
	return m
}

func TestFounding_WaitsForAllAndSaysForWhom(t *testing.T) {
	play(t, func(w *world) {
		w.build(3)
		first := w.boot(w.machines[0])
		w.boot(w.machines[1])
		first.waitsFor("node 3 at host3:9191: connection refused")
		if files := contents(w, first.files, dir); len(files) > 0 {
			w.fail("a waiting node has written %v", slices.Collect(maps.Keys(files)))
		}
		w.startAll()
		w.awaitLeader(3 * time.Second)
		if s := w.leader().node.Status(); slices.ContainsFunc(s.Members, func(m node.MemberStatus) bool { return !m.Voter }) {
			w.fail("an empty founder serves before all vote: %+v", s.Members)
		}
		if w.awaitSync(); first.node.Status().Tolerates != 1 {
			w.fail("three nodes tolerate %d failures", first.node.Status().Tolerates)
		}
		w.machines[2].process.kill()
		w.await(time.Second, "two nodes tolerate no failure", func() bool { return w.machines[1].process.node.Status().Tolerates == 0 })
	})
}

func TestFounding_OneNode(t *testing.T) {
	play(t, func(w *world) {
		w.found(1)
		m := newModel(w)
		m.newProducer("writer").writeSome(3)
		w.leader().call(node.ErrRefused, func(n *node.Node) error { return n.Remove(ctx, 1) })
		w.leader().cutPower()
		w.startAll()
		m.check()
	})
}

// The leader is lost for good at the first instant at which it says that one node may fail.
func TestStatus_ToleratesOnlyWhatAllKnow(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		leader, wiped := w.leader(), w.followers()[0]
		wiped.kill()
		wiped.files = vfs.NewMem()
		w.sleep(time.Second)
		w.startAll()
		w.await(time.Minute, "one node may fail", func() bool { return leader.node.Status().Tolerates == 1 })
		leader.kill()
		leader.files = vfs.NewMem()
		w.startAll()
		p.writeSome(2)
		m.check()
	})
}

// The first node keeps its command line, which lists no other.
func TestFounding_NotAgainByWipedNodeOfGrownCluster(t *testing.T) {
	play(t, func(w *world) {
		w.found(1)
		m, first := newModel(w), w.machines[0]
		for number := int32(2); number <= 3; number++ {
			first.process.call(nil, func(n *node.Node) error { return n.Add(ctx, number, addressOf(number)) })
			w.boot(w.newMachine(number, addressOf(number)))
		}
		m.check()
		first.process.kill()
		first.files = vfs.NewMem()
		w.startAll()
		m.check()
	})
}

// The founder loses power at one operation after the other.
func TestFounding_FromPlainStore(t *testing.T) {
	play(t, func(w *world) {
		w.build(3)
		m := fill(w, w.machines[1])
		w.startAll()
		for n := 0; w.leader() == nil; n += 3 {
			p := w.machines[1].process
			p.losesPower = true
			p.disk.CrashIn(n, true)
			w.within(5*time.Second, func() bool { return p.dead || p.leads() })
			if p.dead || !p.leads() {
				p.kill()
				w.startAll()
			}
		}
		w.machines[1].process.kill()
		w.startAll()
		m.newProducer("writer").writeSome(3)
		m.check()
	})
}

func TestFailover_Time(t *testing.T) {
	for name, limit := range map[string]time.Duration{"kill": 100 * time.Millisecond, "stop": 20 * time.Millisecond,
		"transfer": 20 * time.Millisecond, "power": 2500 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, _ := running3(w)
				old := w.leader()
				w.start(nil, func() { failovers[name](w, old) })
				w.awaitLeader(limit, old)
				w.sleep(time.Second)
				w.startAll()
				m.check()
			})
		})
	}
}

// The others notice a killed leader at once, as they would one whose connections were reset and that still has its lease.
func TestFailover_WaitsForLease(t *testing.T) {
	play(t, func(w *world) {
		running3(w)
		old, began := w.leader(), w.now
		w.start(nil, func() { failovers["kill"](w, old) })
		w.awaitLeader(time.Second, old)
		if took := w.now.Sub(began); took < quorum.LeaseTime {
			t.Errorf("the next leader serves after %v", took)
		}
	})
}

// In about every tenth history both followers campaign at the same tick, and split the votes.
func TestFailover_SplitVote(t *testing.T) {
	splits := 0
	for seed := range uint64(40) {
		_, v := simulate(t, seed, func(w *world) {
			w.found(3)
			old := w.leader()
			term := old.node.Role().Term
			old.cutPower()
			if w.awaitLeader(2500*time.Millisecond, old).node.Role().Term > term+1 {
				splits++
			}
		})
		if v != nil {
			t.Fatal(v)
		}
	}
	if splits == 0 {
		t.Error("no history has split the votes")
	}
}

func TestMembers_AddMoveRemove(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		fourth := w.newMachine(4, addressOf(4))
		w.boot(fourth).waitsFor("oncelog cluster add 4=host4:9191")
		asked := w.machines[1].process
		asked.call(node.ErrDuplicateNode, func(n *node.Node) error { return n.Add(ctx, 3, "other:1") })
		asked.call(node.ErrDuplicateNode, func(n *node.Node) error { return n.Add(ctx, 4, addressOf(3)) })
		asked.call(node.ErrRefused, func(n *node.Node) error { return n.Add(ctx, -4, addressOf(4)) })
		asked.call(node.ErrUnknownNode, func(n *node.Node) error { return n.Remove(ctx, 4) })
		asked.call(nil, func(n *node.Node) error { return n.Add(ctx, 4, addressOf(4)) })
		m.check()

		fourth.process.stop()
		fourth.address, fourth.peers[4] = "moved:9191", "moved:9191"
		w.sleep(time.Second)
		asked.call(node.ErrRefused, func(n *node.Node) error { return n.Transfer(ctx, 4) })
		asked.call(nil, func(n *node.Node) error { return n.Add(ctx, 4, fourth.address) })
		w.startAll()
		m.check()

		leader := w.leader()
		leader.mayStop = true
		leader.call(nil, func(n *node.Node) error { return n.Remove(ctx, leader.number) })
		leader.stopsWith(node.ErrRemoved, "no member any more")
		w.boot(leader.machine).stopsWith(node.ErrRemoved, "no member any more")
		w.machines = slices.DeleteFunc(w.machines, func(m *machine) bool { return m == leader.machine })
		p.writeSome(2)
		m.check()

		w.leader().call(nil, func(n *node.Node) error { return n.Add(ctx, leader.number, leader.address) })
		w.machines = append(w.machines, leader.machine)
		w.startAll()
		m.check()
	})
}

func TestMembers_RemoveNeedsMajorityInSync(t *testing.T) {
	play(t, func(w *world) {
		running3(w)
		down, up := w.followers()[0], w.followers()[1]
		down.kill()
		w.sleep(tick)
		up.call(node.ErrRefused, func(n *node.Node) error { return n.Remove(ctx, up.number) })
		up.call(nil, func(n *node.Node) error { return n.Remove(ctx, down.number) })
	})
}

// The majority is lost before a new node votes. That node never campaigns, and must still notice it.
func TestMembers_LearnerNoticesLostLeader(t *testing.T) {
	play(t, func(w *world) {
		m, _ := running3(w)
		old, leader := w.processes(), w.leader()
		leader.call(nil, func(n *node.Node) error { return n.Add(ctx, 4, addressOf(4)) })
		learner := w.boot(w.newMachine(4, addressOf(4)))
		w.await(time.Minute, "node 4 knows the leader", func() bool { return learner.node.Status().Leader == leader.number })
		for _, p := range old {
			w.isolate(p.machine)
		}
		w.sleep(10 * time.Second)
		if s := learner.node.Status(); s.Leader >= 0 {
			w.fail("node 4 still names node %d as the leader", s.Leader)
		}
		w.mendLinks()
		m.check()
	})
}

const tick = 100 * time.Millisecond

func TestMembers_WholeClusterMoves(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		for _, m := range w.machines {
			m.process.stop()
			m.address = "new-" + m.address
			w.peers[m.number], m.peers = m.address, w.peers
		}
		w.startAll()
		p.writeSome(2)
		m.check()
	})
}

func TestUpgrade_NeedsAllMembers(t *testing.T) {
	play(t, func(w *world) {
		earlier := func(o *node.Options) { o.LevelMax = 1 }
		w.configure = func(o *node.Options) { // the founder is newer than one of the others
			if o.Node == 3 {
				earlier(o)
			}
		}
		m, _ := running3(w)
		upgrade := func(want error, level int) {
			w.machines[0].process.call(want, func(n *node.Node) error {
				got, err := n.Upgrade(ctx)
				if got != level {
					w.fail("the level is %d, want %d: %v", got, level, err)
				}
				return err
			})
		}
		twoPhase := func(want error) {
			_, err := once(w.awaitLeader(time.Minute), func(s *oncelog.Store) (*oncelog.Producer, error) {
				return s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "two-phase", TwoPhase: true})
			})
			if !errors.Is(err, want) {
				w.fail("a two-phase producer gets %v, want %v", err, want)
			}
		}
		w.configure = nil
		for i, m := range w.machines {
			upgrade(nil, 1)
			twoPhase(oncelog.ErrFeatureLevel)
			if m.process.stop(); i == 2 {
				w.sleep(3 * tick) // a greeting has failed then
				upgrade(node.ErrRefused, 0)
			}
			w.startAll()
			w.awaitSync()
		}
		twoPhase(oncelog.ErrFeatureLevel)
		upgrade(nil, node.LevelMax)
		twoPhase(nil)
		m.check()
		old := w.followers()[0]
		old.stop()
		w.configure = earlier
		old.mayStop = true
		if _, err := w.tryBoot(old.machine); !errors.Is(err, oncelog.ErrNewerFormat) {
			w.fail("an old program opens the node with %v, want ErrNewerFormat", err)
		}
		old.files = vfs.NewMem()
		w.boot(old.machine).stopsWith(oncelog.ErrNewerFormat, fmt.Sprint("feature level ", node.LevelMax))
	})
}

func TestFullDisks_RefuseDataButNotDeletion(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		transactor := m.newTransactor("transactor")
		transactor.write(events[0], "", 10)
		m.create("large", oncelog.TopicConfig{Partitions: 1})
		for range 8 {
			p.write(oncelog.TopicPartition{Topic: "large"}, "", 300<<10)
		}
		squeeze := func(p *process) {
			p.files.SetCapacity(p.files.Used() + freeBytesMin/2) // The space that is given back is not enough.
			w.sleep(time.Second)
		}
		w.sleep(5 * time.Second)
		squeeze(w.followers()[0])
		p.writeSome(1) // a majority has space
		squeeze(w.followers()[1])
		r := p.next(events[0], "", 10)
		if _, err := once(w.leader(), r.send); !errors.Is(err, oncelog.ErrNoSpace) || !w.leader().node.Status().Full {
			w.fail("an append returns %v, want ErrNoSpace", err)
		}
		transactor.end(true)
		w.do("delete", func(s *oncelog.Store) error { return s.DeleteTopic(ctx, "large") })
		delete(m.topics, "large")
		p.deliver(r)
		m.check()
	})
}

func logBytes(w *world, m *machine) (sum int) {
	for _, content := range contents(w, m.files, path.Join(dir, replica.LogDir)) {
		sum += len(content)
	}
	return sum
}

func TestLog_IsTrimmedAndCopyKeepsItsRate(t *testing.T) {
	const rate, records, size = 1 << 20, 80, 50 << 10
	play(t, func(w *world) {
		w.configure = func(o *node.Options) { o.CopyBytesPerSecond = rate }
		m, p := running3(w)
		near, far := w.followers()[0], w.followers()[1]
		far.stop()
		for range records {
			p.write(events[0], "", size)
			w.sleep(tick)
		}
		if got := logBytes(w, near.machine); got > 1500<<10 {
			w.fail("the Raft log has %d bytes, although 512 KiB are kept", got)
		}
		began, back := w.now, w.boot(far.machine)
		w.awaitSync()
		if s, took := back.node.Status(), w.now.Sub(began); s.Copies != 1 || s.CopiedBytes < records*size || took < 3500*time.Millisecond {
			w.fail("%d copies with %d bytes in %v, want one at %d bytes a second", s.Copies, s.CopiedBytes, took, rate)
		}
		back.stop()
		p.writeSome(20)
		w.sleep(5 * time.Second)
		back = w.boot(far.machine)
		if m.check(); back.node.Status().Copies != 0 {
			w.fail("a node that is a little behind needs a copy")
		}
	})
}

// The leader can commit nothing without the node that must copy its store.
func TestCopy_TargetIsNeededForMajority(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		near, far := w.followers()[0], w.followers()[1]
		far.stop()
		for range 30 {
			p.write(events[0], "", 50<<10)
			w.sleep(tick)
		}
		w.boot(far.machine)
		w.sleep(time.Millisecond)
		near.kill()
		began := w.now
		if p.writeSome(2); w.now.Sub(began) > 10*time.Second {
			w.fail("two nodes needed %v to commit", w.now.Sub(began))
		}
		w.startAll()
		m.check()
	})
}

// The directory is set back while its leader remembers what it has acknowledged.
func TestReplica_DroppedWhenHeartbeatIsAhead(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		f := w.followers()[0]
		old := f.files.KillClone()
		p.writeSome(4)
		m.check()
		f.kill()
		f.files = old
		w.startAll()
		w.sleep(time.Second)
		if m.check(); !f.saw(node.EventReplicaDropped, "has acknowledged entry") {
			w.fail("the node has kept its replica")
		}
	})
}

// The leader finds the damage when the lagging node needs the entry, and has no other majority.
func TestLog_OldEntryRotsOnLeader(t *testing.T) {
	play(t, func(w *world) {
		w.configure = putOffErasure
		m, p := running3(w)
		leader, current, lagging := lag(w, p)
		w.sleep(3 * time.Second)
		name, used := newestLogFile(w, leader.machine)
		for pos := (used-1)&^4095 - 4096; pos > used-6*4096; pos -= 4096 {
			w.flipAt(leader.machine, name, pos+60)
		}
		w.mendLinks()
		current.kill()
		p.writeSome(2)
		w.startAll()
		if m.check(); !leader.saw(node.EventDamage, "wrong checksum") || lagging.node.Status().Copies != 2 {
			w.fail("the damage was not found, or not replaced by a copy")
		}
	})
}

func TestDetach_AppliesUnconfirmedEntries(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		last := w.followers()[0]
		w.followers()[1].cutPower()
		p.writeSome(1) // a follower learns only later that it is committed
		last.cutPower()
		found, err := node.Detach(ctx, dir, w.storeOptions(last.files))
		if w.must(err); found.Last != found.Commit+1 || found.Lost != nil {
			w.fail("Detach has found %+v, want one unconfirmed entry", found)
		}
		s, err := oncelog.Open(dir, w.storeOptions(last.files))
		w.must(err)
		w.must(errors.Join(m.compare(s), s.Close(ctx)))
		if _, err := node.Detach(ctx, dir, w.storeOptions(last.files)); !errors.Is(err, node.ErrRefused) {
			w.fail("a second Detach returns %v, want ErrRefused", err)
		}
	})
}
