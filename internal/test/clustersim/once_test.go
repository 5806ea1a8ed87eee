package clustersim

import (
	"errors"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// writingOnce is running3 for nodes that write every portion once. They make no checkpoint during a short story, so
// after a crash they need all entries again.
func writingOnce(w *world) (*model, *producer) {
	w.portionBytes = 1
	w.configure = func(o *node.Options) { o.Store.CheckpointInterval = time.Hour }
	return running3(w)
}

// writeSlowly writes records, each of which the followers apply before the next one. A follower writes ahead only in
// a partition to which it has applied an entry.
func (p *producer) writeSlowly(n int, tp oncelog.TopicPartition, key string, size int) {
	for range n {
		p.write(tp, key, size)
		p.w.sleep(tick + 10*time.Millisecond)
	}
}

// pair is a cluster in which only two of three nodes have the newest records. The victim must not lose them, because
// the story takes its partner away.
type pair struct {
	*producer
	victim, partner, away *machine
}

func newPair(w *world, victimLeads bool) *pair {
	_, p := writingOnce(w)
	w.awaitSync()
	c := &pair{p, w.followers()[0].machine, w.leader().machine, w.followers()[1].machine}
	if victimLeads {
		c.victim, c.partner = c.partner, c.victim
	}
	c.away.process.stop()
	c.writeSome(2)
	return c
}

// restartWithoutPartner takes the power from all nodes, and starts the victim and the node that was away.
func (c *pair) restartWithoutPartner() {
	w := c.w
	for _, p := range w.processes() {
		p.cutPower()
	}
	w.drops = nil
	w.boot(c.victim)
	w.boot(c.away)
	w.awaitLeader(time.Minute)
}

// checkAll starts all nodes, which must have all records without damage in their Raft logs.
func (c *pair) checkAll() {
	c.w.startAll()
	c.check()
	c.w.checkVotesKept()
}

// checkDetach checks a detach or a backup of what the victim has now.
func (c *pair) checkDetach() {
	s := c.w.survive(c.victim)
	c.w.rescue(s)
	c.w.checkNoSecret(s.files, dir)
}

// secret is in the record of strandSecret.
const secret = "secret/1"

func (w *world) checkNoSecret(files vfs.FS, dir string) {
	for name, content := range contents(w, files, dir) {
		if strings.Contains(content, secret) {
			w.fail("%s has a record that was never committed", name)
		}
	}
}

// strand has a follower log an append that no other node stores, and the others elect a leader without it. The
// follower gets no messages until w.drops is reset.
func (w *world) strand(r request, follower *process) {
	leader := w.leader()
	w.drops = func(from *process, to string, _ []byte) bool { return from == leader && to != follower.address }
	leader.failIn(outlining, faultfs.Write, func(faultfs.Op) error {
		w.wait(func() bool { return leader.dead }, time.Time{})
		return syscall.EIO
	})
	role := leader.node.Role()
	_ = leader.use(role, 80*time.Millisecond, func(s *oncelog.Store) error { // It gets no answer.
		_, err := r.send(s)
		return err
	})
	leader.cutPower()
	w.drops = func(from *process, to string, _ []byte) bool { return from == follower || to == follower.address }
	if leader.machine.process == nil && slices.Contains(w.machines, leader.machine) {
		w.boot(leader.machine)
	}
	w.within(5*time.Second, func() bool { return w.leader() != nil })
}

// strandSecret strands a record at the victim, in a partition that stays idle.
func (c *pair) strandSecret() {
	c.w.strand(c.newProducer("secret").next(events[1], "", 5000), c.victim.process)
}

// replaceEntry is the fault of a history.
func (h *history) replaceEntry(*process) {
	if h.model == nil {
		return
	}
	p := h.model.newProducer("stranded")
	if followers := h.followers(); h.leader() != nil && len(followers) > 0 {
		r := p.next(events[1], "", h.rng.IntN(5000))
		h.strand(r, pick(h.world, followers))
		h.drops = nil
		h.downtime()
		p.deliver(r)
	}
}

// failIn calls a function before the operations of one kind in some steps, until the process gets another hook.
func (p *process) failIn(in steps, kind faultfs.Kind, fail func(faultfs.Op) error) {
	p.disk.Before = func(op faultfs.Op) error {
		if err := p.beforeOperation(op); err != nil || op.Kind != kind || stepsAt(op)&in == 0 {
			return err
		}
		return fail(op)
	}
}

// failSyncIn loses the write-back of the next file that some steps sync.
func (p *process) failSyncIn(in steps) {
	p.failIn(in, faultfs.Sync, func(op faultfs.Op) error {
		p.disk.Before, p.syncFailed = p.beforeOperation, true
		f, err := p.disk.Mem.OpenFile(op.Name, os.O_RDWR, 0)
		p.w.must(err)
		f.(vfs.Loser).LoseWriteBack(vfs.CrashOptions{}, syscall.EIO)
		return f.Close()
	})
}

func failWith(err error) func(faultfs.Op) error { return func(faultfs.Op) error { return err } }

func (w *world) segmentsWith(text string) []string {
	return slices.DeleteFunc(w.filesWith(text), func(name string) bool { return path.Ext(name) != ".log" })
}

func TestOnce_AllLosePower(t *testing.T) {
	play(t, func(w *world) {
		m, p := writingOnce(w)
		for range 3 {
			p.writeSome(4)
			for _, p := range w.processes() {
				p.cutPower()
			}
			w.startAll()
		}
		m.check()
		w.checkVotesKept()
	})
}

func TestOnce_RaftLogHasNoCopy(t *testing.T) {
	for level, copies := range map[int]int{3: 3, 4: 0} {
		play(t, func(w *world) {
			w.portionBytes = 1
			w.configure = func(o *node.Options) { o.LevelMax = level }
			m, _ := running3(w)
			m.newProducer("secret").write(events[0], "", 5000)
			m.check()
			for _, p := range w.processes() {
				if counted := p.node.Role().Store.Metrics().WrittenOnceBytes; (counted >= 5000) != (copies == 0) {
					w.fail("at level %d, node %d counts %d bytes as written once", level, p.machine.number, counted)
				}
			}
			if got := len(w.filesWith(secret)) - len(w.segmentsWith(secret)); got != copies || (w.counts.Outlines > 0) != (copies == 0) {
				w.fail("at level %d, %d Raft logs have the record, and %d writes had outlines", level, got, w.counts.Outlines)
			}
		})
	}
}

// The names of a new partition and of its new segments must be durable before an outline refers to them.
func TestOnce_NewFilesSurviveAPowerLoss(t *testing.T) {
	sample.Slow(t)
	play(t, func(w *world) {
		m, p := writingOnce(w)
		m.create("new", oncelog.TopicConfig{Partitions: 1, SegmentBytes: 2 << 10})
		before := w.counts.PortionsAhead
		for range 4 {
			p.writeSlowly(1, oncelog.TopicPartition{Topic: "new"}, "", 700)
			for _, machine := range w.machines {
				s := w.survive(machine)
				s.files = machine.files.CrashClone(vfs.CrashOptions{})
				w.rescue(s)
			}
		}
		if got := w.counts.PortionsAhead - before; got < 4 {
			w.fail("the followers have written %d portions ahead", got)
		}
	})
}

// As at level 3, the Raft log keeps a replaced entry until the next removal of any record.
func TestOnce_ReplacedEntryIsErased(t *testing.T) {
	sample.Slow(t)
	for name, isLate := range map[string]bool{"written ahead": false, "written after the new term has begun": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				c := newPair(w, false)
				w.startAll()
				w.awaitSync()
				w.sleep(11 * time.Second) // The erasure that follows each start has ended.
				isHeld := isLate
				w.beforePortion = func(p *process) { w.wait(func() bool { return !isHeld || p.machine != c.victim }, time.Time{}) }
				c.strandSecret()
				if !isLate && len(w.segmentsWith(secret)) == 0 {
					w.fail("no segment has the record")
				}
				w.drops = nil
				w.awaitSync()
				w.sleep(time.Second)
				isHeld = false
				w.sleep(time.Second)
				if files := w.segmentsWith(secret); len(files) > 0 {
					w.fail("the replaced record is still in %v", files)
				}
				removals["DeleteRecords"](c.producer)()
				w.sleep(15 * time.Second)
				if files := w.filesWith(secret); len(files) > 0 {
					w.fail("the replaced record is still in %v", files)
				}
				c.checkAll()
			})
		})
	}
}

func TestOnce_EntryIsWholeIfTheSegmentDeclines(t *testing.T) {
	sample.Slow(t)
	for name, s := range map[string]struct {
		ofLeader bool
		fault    func(*process)
	}{
		"full disk":                 {false, func(p *process) { p.failIn(writingAhead, faultfs.Write, failWith(syscall.ENOSPC)) }},
		"full disk of the leader":   {true, func(p *process) { p.failIn(syncingOwn, faultfs.Write, failWith(syscall.ENOSPC)) }},
		"failed write":              {false, func(p *process) { p.failIn(writingAhead, faultfs.Write, failWith(syscall.EIO)) }},
		"failed sync":               {false, func(p *process) { p.failSyncIn(writingAhead) }},
		"failed sync of the leader": {true, func(p *process) { p.failSyncIn(syncingOwn) }},
		"hanging store":             {false, func(p *process) { p.hangs = hangsStore }},
		"no descriptor": {false, func(p *process) {
			p.disk.Before = func(op faultfs.Op) error {
				if op.Kind == faultfs.SyncDir && !isOfNode(op.Name) {
					return syscall.EMFILE
				}
				return p.beforeOperation(op)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				c := newPair(w, s.ofLeader)
				c.write(short, "", 1500)
				w.sleep(10 * time.Millisecond)
				s.fault(c.victim.process)
				before := w.counts.CompletedOutlines
				for _, size := range []int{100, 1500, 100} { // The second one begins a segment.
					c.write(short, "", size)
					w.sleep(10 * time.Millisecond)
				}
				if w.counts.CompletedOutlines == before {
					w.fail("no entry was written whole")
				}
				c.restartWithoutPartner()
				c.checkAll()
			})
		})
	}
}

// Until the term ends, a transaction would wait for its marker in the failed partition.
func TestOnce_FailedSyncEndsTheTermAtOnce(t *testing.T) {
	play(t, func(w *world) {
		m, p := writingOnce(w)
		leader := w.leader()
		leader.failSyncIn(syncingOwn)
		first, second := p.next(events[0], "", 100), p.next(events[1], "", 100)
		_, err := once(leader, func(s *oncelog.Store) (oncelog.Appended, error) {
			_, _ = first.send(s) // deliver checks the outcome
			return second.send(s)
		})
		if !errors.Is(err, oncelog.ErrNotLeader) {
			w.fail("an append to another partition returns %v, want ErrNotLeader", err)
		}
		p.deliver(first)
		p.deliver(second)
		m.check()
	})
}

// The node stops, because no later sync of that file counts. The segment is unchanged, so the next start fills again.
func TestOnce_SyncOfAFillingFails(t *testing.T) {
	sample.Slow(t)
	for _, name := range []string{"filling at recovery", "filling at retention", "filling at a deleted topic"} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				c := newPair(w, false)
				c.victim.mayStop = true
				interruptions[name].prepare(c)(func(p *process) { p.failSyncIn(filling) })
				victim := c.victim.process
				w.await(5*time.Second, "the node stops", func() bool { return isClosed(victim.node.Done()) })
				if err := victim.node.Err(); err == nil || !strings.Contains(err.Error(), "the Raft log has failed") {
					w.fail("the node stops with %v", err)
				}
				victim.kill()
				w.boot(c.victim)
				w.sleep(time.Second)
				c.restartWithoutPartner()
				c.checkAll()
				if w.counts.Damage > 0 {
					w.fail("a node has found damage")
				}
			})
		})
	}
}

func TestOnce_FillingWaitsForADescriptor(t *testing.T) {
	sample.Slow(t)
	for name, in := range interruptions {
		if in.steps&(filling|erasingAhead) == 0 {
			continue
		}
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				c := newPair(w, false)
				isMet := false
				in.prepare(c)(func(p *process) {
					p.failIn(filling, faultfs.Open, func(faultfs.Op) error {
						isMet = true
						return syscall.EMFILE
					})
				})
				w.await(5*time.Second, "the node fills", func() bool { return isMet })
				w.sleep(time.Second)
				victim := c.victim.process
				victim.disk.Before = victim.beforeOperation
				c.checkAll()
				c.restartWithoutPartner()
				c.checkAll()
				if w.counts.Damage > 0 {
					w.fail("a node has found damage")
				}
			})
		})
	}
}

// A start writes the last writes of the Raft log again, from memory. If it must postpone that, it may not undo a
// filling that the store has asked for meanwhile.
func TestOnce_StartWithoutRoomKeepsItsFillings(t *testing.T) {
	play(t, func(w *world) {
		c := newPair(w, false)
		c.victim.process.kill()
		isShort, usual := true, w.configure
		w.configure = func(o *node.Options) {
			usual(o)
			p := o.Transport.(*process)
			p.beforeLogFile(func(op faultfs.Op) error {
				if isShort && op.Kind == faultfs.Write && stepsAt(op)&filling == 0 {
					return syscall.ENOSPC
				}
				return nil
			})
		}
		w.boot(c.victim)
		w.sleep(time.Second)
		isShort = false
		c.writeSome(1)
		c.restartWithoutPartner()
		c.checkAll()
	})
}

func TestOnce_LaggingFollowerGetsOutlinedEntries(t *testing.T) {
	play(t, func(w *world) {
		c := newPair(w, true)
		c.writeSome(6)
		c.partner.process.stop()
		c.victim.process.stop() // Its memory has no entries then.
		w.boot(c.victim)
		back := w.boot(c.away)
		before := w.counts
		c.writeSome(1)
		if reads := w.counts.OutlineReads - before.OutlineReads; reads < 8 || w.counts.Fillings > before.Fillings || back.node.Status().Copies > 0 {
			w.fail("the node has caught up with %d reads of segments, or with a filling or a copy", reads)
		}
		c.checkAll()
	})
}

// Both followers have a record ahead, whose commit the leader cannot learn for a while. One of them is backed up, and
// repairs that segment from the other one.
func TestOnce_BackupAndHealWithBytesAhead(t *testing.T) {
	sample.Slow(t)
	play(t, func(w *world) {
		m, p := writingOnce(w)
		w.restartAll()
		p.writeSome(4)
		w.sleep(10 * time.Millisecond)
		leader, victim, hidden := w.leader(), w.followers()[0], m.newProducer("secret")
		w.drops = func(_ *process, _ string, message []byte) bool {
			_, decoded, err := protocol.DecodeMessage(message)
			return err == nil && decoded.GetType().String() == "MsgAppResp"
		}
		r := hidden.next(events[0], "", 5000)
		w.start(nil, func() { _, _ = once(leader, r.send) }) // deliver checks the outcome
		w.sleep(50 * time.Millisecond)
		if files := w.segmentsWith(secret); len(files) != 3 {
			w.fail("the record is in %v, want three segments", files)
		}

		w.must(victim.run(time.Minute, func() error { return victim.node.Role().Store.Snapshot(ctx, "backup") }))
		w.checkNoSecret(victim.files, "backup")
		backup, err := oncelog.Open("backup", w.storeOptions(victim.files.KillClone()))
		w.must(err)
		w.must(errors.Join(m.compare(backup), backup.Close(ctx)))

		first := w.storedBatches(victim.machine, events[0])[0]
		w.flipAt(victim.machine, first.file, first.size-1)
		m.readEverywhere()
		w.await(2*time.Second, "the partition is healed", func() bool { return victim.node.Status().Heals > 0 })
		w.must(victim.use(victim.node.Role(), time.Minute, m.compare))

		w.drops = nil
		hidden.deliver(r)
		m.check()
		for _, p := range w.processes() {
			p.cutPower()
		}
		w.startAll()
		m.check()
		if victim.saw(node.EventDamage, "the Raft log is damaged") || w.counts.DroppedReplicas > 0 {
			w.fail("the repair has damaged the Raft log")
		}
	})
}

// A running follower has a replaced record ahead when it copies other records to that place.
func TestOnce_CopyWithBytesAhead(t *testing.T) {
	sample.Slow(t)
	play(t, func(w *world) {
		c := newPair(w, false)
		w.startAll()
		w.awaitSync()
		c.strandSecret()
		victim := c.victim.process
		copies := victim.node.Status().Copies
		w.isolate(c.victim)
		w.drops = nil
		c.writeSome(4)
		removals["DeleteRecords"](c.producer)()
		w.sleep(25 * time.Second) // The others erase the entries that it lacks.
		w.mendLinks()
		c.checkAll()
		w.sleep(15 * time.Second)
		if files := w.filesWith(secret); len(files) > 0 || victim.node.Status().Copies == copies {
			w.fail("the replaced record is in %v, or the node has made no copy", files)
		}
		c.checkDetach()
	})
}

func TestOnce_DetachHasTheRecordsAhead(t *testing.T) {
	play(t, func(w *world) {
		c := newPair(w, false)
		c.victim.process.cutPower() // It does not know yet that the last record is committed.
		found, err := node.Detach(ctx, dir, w.storeOptions(c.victim.files))
		w.must(errors.Join(err, found.Lost))
		s, err := oncelog.Open(dir, w.storeOptions(c.victim.files))
		w.must(err)
		w.must(errors.Join(c.compare(s), s.Close(ctx)))
	})
}
