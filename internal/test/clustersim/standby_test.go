package clustersim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// eachSize plays a story with a sole voter, and with three.
func eachSize(t *testing.T, story func(w *world, voters int32)) {
	for _, voters := range []int32{1, 3} {
		play(t, func(w *world) { story(w, voters) })
	}
}

// refuses fails unless the leader refuses an order with some words.
func (w *world) refuses(words string, f func(*node.Node) error) {
	p := w.leader()
	if err := p.run(time.Minute, func() error { return f(p.node) }); err == nil || !strings.Contains(err.Error(), words) {
		w.fail("an order returns %v, want %q", err, words)
	}
}

func (w *world) setRole(m *machine, standby bool) {
	w.leader().call(nil, func(n *node.Node) error {
		if err := n.SetStandby(ctx, m.number, standby); err != nil || standby {
			return err
		}
		return n.AwaitVote(ctx, m.number)
	})
}

// awayBeyondLog stops the standby until the voters have dropped its next entries, and have written 1.2 MB more.
func (s *sites) awayBeyondLog() {
	s.far.process.stop()
	for i := range 240 {
		s.writer.write(events[i%2], "", 5000)
		if i%10 == 0 {
			s.transactor.transact(true)
		}
	}
	keyed := s.newProducer("keyed")
	keyed.write(short, "", 10)
	s.deleteRecords(s.ends[short])
	s.sleep(20 * time.Second)
}

func (s *sites) awaitCopy() {
	s.await(10*time.Second, "the standby copies", func() bool {
		m, _ := s.far.process.node.Status().Standby(s.far.number)
		return m.State == node.StateCopying
	})
}

func TestStandby_NeverVotesOrLeads(t *testing.T) {
	eachSize(t, func(w *world, voters int32) {
		s := runningSites(w, voters)
		w.sleep(5 * time.Second)
		status := w.leader().node.Status()
		if len(status.Members) != int(voters) || len(status.Standbys) != 1 || status.Standbys[0].Problem != "" || status.Tolerates != int(voters/2) {
			w.fail("the status is %+v", status)
		}
		w.refuses("never leads", func(n *node.Node) error { return n.Transfer(ctx, s.far.number) })
		w.refuses("is a member already", func(n *node.Node) error { return n.AddStandby(ctx, 1, "elsewhere:1") })
		w.refuses("is the leader", func(n *node.Node) error { return n.SetStandby(ctx, n.Status().Node, true) })
		s.far.process.stop()
		w.sleep(100 * time.Millisecond)
		w.refuses("is not current", func(n *node.Node) error { return n.SetStandby(ctx, s.far.number, false) })
		w.refuses("does not answer", func(n *node.Node) error { _, err := n.Upgrade(ctx); return err })
		s.awaitProblem(time.Second, w.leader().machine, "does not answer")

		s.far.address = "moved:9191"
		s.far.peers[s.far.number] = s.far.address
		w.leader().call(nil, func(n *node.Node) error { return n.Add(ctx, s.far.number, s.far.address) })
		s.wipeFar()
		w.boot(s.far)
		s.check()
		for _, m := range w.machines[:voters] {
			m.process.cutPower()
		}
		if w.sleep(time.Minute); s.far.process.leads() || !s.far.process.node.Status().IsStandby() {
			w.fail("the standby has changed its role")
		}
		s.awaitProblem(5*time.Second, s.far, "hears from no leader")
	})
}

func TestStandby_NeedsItsLevel(t *testing.T) {
	play(t, func(w *world) {
		w.configure = func(o *node.Options) { o.LevelMax = quorum.LevelStandby - 1 }
		m, _ := running3(w)
		w.configure = nil
		w.restartAll()
		w.refuses("cluster upgrade", func(n *node.Node) error { return n.AddStandby(ctx, 4, addressOf(4)) })
		w.refuses("cluster upgrade", func(n *node.Node) error { return n.SetStandby(ctx, w.followers()[0].number, true) })
		w.leader().call(nil, func(n *node.Node) error { _, err := n.Upgrade(ctx); return err })
		standby := w.addStandby(4)
		w.boot(standby)
		m.check()
		standby.process.stop()
		w.configure = func(o *node.Options) { o.LevelMax = quorum.LevelStandby - 1 }
		if _, err := w.tryBoot(standby); !errors.Is(err, oncelog.ErrNewerFormat) {
			w.fail("an older program starts a standby: %v", err)
		}
	})
}

// A voter that lacks the same entries as the standby gets them with their data.
func TestStandby_BesideLaggingVoter(t *testing.T) {
	play(t, func(w *world) {
		w.configure = putOffErasure
		s := runningSites(w, 3)
		w.followers()[0].stop()
		s.far.process.stop()
		s.writer.writeSome(20)
		w.startAll()
		s.check()
	})
}

// The voters commit, erase and trim their logs as if a standby whose line stays too slow were not there.
func TestStandby_SlowLineDelaysNothing(t *testing.T) {
	play(t, func(w *world) {
		s := runningSites(w, 3)
		w.line.rate = 8000
		stop := s.writer.load(30_000)
		w.sleep(20 * time.Second)
		secret := s.newProducer("secret")
		began := w.now
		if secret.write(short, "", 10); w.now.Sub(began) > 20*time.Millisecond {
			w.fail("a commit has taken %v", w.now.Sub(began))
		}
		s.deleteRecords(s.ends[short])
		w.sleep(15 * time.Second)
		isOfVoter := func(name string) bool { return !strings.HasPrefix(name, s.far.address) }
		if files := w.filesWith("secret/1"); slices.ContainsFunc(files, isOfVoter) {
			w.fail("the removed record is still in %v", files)
		}
		s.awaitProblem(2*time.Minute, w.leader().machine, "tcp_wmem")
		w.line.rate = 0
		w.sleep(40 * time.Second)
		stop()
		s.check()
		if w.sleep(15 * time.Second); w.filesWith("secret/1") != nil {
			w.fail("the removed record is still in %v", w.filesWith("secret/1"))
		}
	})
}

// However long a standby is away, a voter keeps only Options.KeepBytes for it.
func TestStandby_AwayCostsBoundedSpace(t *testing.T) {
	play(t, func(w *world) {
		w.configure = putOffErasure
		s := runningSites(w, 1)
		s.far.process.paused = true
		stop := s.writer.load(200_000)
		w.sleep(30 * time.Second)
		stop()
		size := 0
		for _, content := range contents(w, w.leader().files, dir+"/oncelog.raft") {
			size += len(content)
		}
		if size > 2<<20 {
			w.fail("the Raft log has %d bytes after 6 MB of records", size)
		}
		s.far.process.resume()
		s.check()
	})
}

// The standby takes new entries beside its copy, so erasures do not make it copy again and again.
func TestStandby_OneCopyBesideErasures(t *testing.T) {
	play(t, func(w *world) {
		s := runningSites(w, 3)
		s.awayBeyondLog()
		for i := range 240 {
			s.writer.write(events[i%2], "", 25_000)
		}
		// The copy takes 48 s. The simulated line carries each piece whole, so it must do that in much less time than
		// the voters keep deleted records. Otherwise the entries would wait behind the pieces until they are erased.
		w.line.rate = 150_000
		w.boot(s.far)
		deleter := s.newProducer("deleter")
		for end := w.now.Add(3 * time.Minute); !w.isInSync() && w.now.Before(end); w.sleep(time.Second) {
			deleter.write(short, "", 10)
			s.deleteRecords(s.ends[short])
		}
		if copies := s.far.process.node.Status().Copies; copies != 1 {
			w.fail("the standby has made %d copies", copies)
		}
		s.check()
	})
}

// The source of a copy that takes more than an hour erases in between, and the standby keeps what it has.
func TestStandby_LongCopyLetsSourceErase(t *testing.T) {
	sample.Slow(t)
	play(t, func(w *world) {
		s := newSites(w, 1)
		const partitions = 140
		s.create("bulk", oncelog.TopicConfig{Partitions: partitions})
		filler := s.newProducer("filler")
		for i := range int32(partitions) {
			filler.write(oncelog.TopicPartition{Topic: "bulk", Index: i}, "", 12_000)
		}
		s.newProducer("secret").write(short, "", 10)
		w.line.rate = 450 // The whole copy takes 63 minutes.
		w.boot(s.far)
		s.awaitCopy()
		w.sleep(time.Minute)
		s.deleteRecords(s.ends[short])
		if w.sleep(time.Hour + time.Minute); w.filesWith("secret/1") != nil {
			w.fail("the removed record is still in %v", w.filesWith("secret/1"))
		}
		if !w.machines[0].saw(node.EventCopy, "interrupts the copy") {
			w.fail("the copy was not interrupted")
		}
		w.await(10*time.Minute, "the standby is current", w.isInSync)
	})
}

// The voters remove a tombstone without the standby. That gets its vote only without the older value.
func TestStandby_CompactsBeforeItVotes(t *testing.T) {
	const age = 20 * time.Second
	play(t, func(w *world) {
		s := runningSites(w, 3)
		w.do("clean only on request", func(store *oncelog.Store) error {
			return store.ChangeTopic(ctx, latest.Topic, func(c *oncelog.TopicConfig) error {
				c.TombstoneAge, c.DirtyRatioMin = age, 1
				return nil
			})
		})
		keyed := s.newProducer("keyed")
		keyed.write(latest, "deleted", 10)
		keyed.write(latest, "deleted", -1)
		keyed.write(latest, "other", 10)
		s.check()
		for range 3 {
			for _, m := range w.machines[:3] {
				m.process.compact()
			}
			w.sleep(age + time.Second)
		}
		hasValue := func() bool {
			list, err := committed(s.far.process.node.Role().Store, latest)
			w.must(err)
			return slices.ContainsFunc(list, func(e entry) bool { return e.key == "deleted" && e.value != "" })
		}
		if w.leader().hasKey("deleted") || !hasValue() {
			w.fail("the tombstone has waited for the standby, or that has cleaned by itself")
		}
		if w.setRole(s.far, false); hasValue() {
			w.fail("the former standby votes with a value whose tombstone is gone elsewhere")
		}
	})
}

// A move to the second site and back loses nothing at a round trip of 150 ms, while the clients go on.
func TestStandby_PlannedMove(t *testing.T) {
	eachSize(t, func(w *world, voters int32) {
		s := runningSites(w, voters)
		w.line.latency = 75 * time.Millisecond
		main := w.machines[:voters]
		stop := s.writer.load(20_000)
		w.setRole(s.far, false)
		w.lead(s.far)
		for _, m := range main {
			w.setRole(m, true)
		}
		s.transactor.transact(true)
		w.awaitSync()
		if status := s.far.process.node.Status(); len(status.Members) != 1 || len(status.Standbys) != len(main) {
			w.fail("after the move the status is %+v", status)
		}
		for _, m := range main {
			w.setRole(m, false)
		}
		w.lead(main[0])
		w.setRole(s.far, true)
		stop()
		s.check()
		s.takeOver()
	})
}

// A leader that reaches only the standby neither gives it an entry that is replaced later, nor lowers its lag.
func TestStandby_DeposedLeader(t *testing.T) {
	play(t, func(w *world) {
		s := runningSites(w, 3)
		deposed := w.leader()
		for _, m := range w.machines[:3] {
			if m != deposed.machine {
				w.cut[link{deposed.address, m.address}], w.cut[link{m.address, deposed.address}] = true, true
				w.cut[link{s.far.address, m.address}], w.cut[link{m.address, s.far.address}] = true, true
			}
		}
		cutAt := w.now
		twin := *s.writer
		twin.name, twin.sequences = "lost", maps.Clone(twin.sequences)
		lost := twin.next(events[0], "", 10)
		_ = deposed.use(deposed.node.Role(), 500*time.Millisecond, func(store *oncelog.Store) error { _, err := lost.send(store); return err })
		w.awaitLeader(5*time.Second, deposed)
		s.writer.writeSome(4)
		w.sleep(5 * time.Second)
		own, _ := s.far.process.node.Status().Standby(s.far.number)
		if own.CurrentAt.After(cutAt) || own.Last > own.Applied {
			w.fail("the standby is current as of %v after the cut, and has the entries up to %d, of which it has applied %d", own.CurrentAt.Sub(cutAt), own.Last, own.Applied)
		}
		s.takeOver()
	})
}

func TestStandby_FullDuringCopy(t *testing.T) {
	play(t, func(w *world) {
		s := runningSites(w, 3)
		s.awayBeyondLog()
		w.line.rate = 100_000
		w.boot(s.far)
		s.awaitCopy()
		w.sleep(7 * time.Second) // The first partition is complete.
		s.far.files.SetCapacity(s.far.files.Used() + 1)
		s.awaitProblem(10*time.Second, w.leader().machine, "lacks space")
		w.sleep(10 * time.Second)
		if !s.takeOver().RolledBack {
			w.fail("the failover has not returned to the rollback point")
		}
	})
}

func TestStandby_ContinuesWithSpace(t *testing.T) {
	play(t, func(w *world) {
		s := runningSites(w, 1)
		s.far.files.SetCapacity(s.far.files.Used() + 1)
		stop := s.writer.load(100_000)
		w.sleep(30 * time.Second)
		s.far.files.SetCapacity(0)
		w.sleep(10 * time.Second)
		stop()
		s.check()
	})
}

// A standby follows the restarts of a sole voter, but not a disk that lacks some of its entries.
func TestStandby_SoleVoterSetBack(t *testing.T) {
	for _, restarts := range []int{0, 1} {
		play(t, func(w *world) {
			s := runningSites(w, 1)
			voter := w.machines[0]
			for _, end := range []func(*process){(*process).stop, (*process).cutPower} {
				end(voter.process)
				w.boot(voter)
				s.writer.writeSome(2)
				s.check()
			}
			snapshot := voter.files.KillClone()
			for range restarts {
				voter.process.kill()
				w.boot(voter)
			}
			s.writer.writeSome(6)
			s.check()
			w.sleep(2 * time.Second)
			kept, _ := s.far.process.node.Status().Standby(s.far.number)

			voter.process.cutPower()
			voter.files, voter.isLost, s.isWatching = snapshot, true, false
			w.sleep(time.Second)
			w.boot(voter)
			other := &model{w: w, records: map[oncelog.TopicPartition][]entry{}, ends: map[oncelog.TopicPartition]int64{}}
			other.newProducer("other history").writeSome(40)
			s.awaitProblem(5*time.Second, voter, "was set back")
			s.far.process.stop()
			w.boot(s.far)
			w.sleep(5 * time.Second)
			s.awaitProblem(time.Second, s.far, "was set back")
			w.refuses("is not current", func(n *node.Node) error { return n.SetStandby(ctx, s.far.number, false) })
			if now, _ := s.far.process.node.Status().Standby(s.far.number); now.Last != kept.Last {
				w.fail("the standby had %d entries, and has %d", kept.Last, now.Last)
			}
			s.takeOver()
		})
	}
}

// A standby catches up after 63 starts of a sole voter. After more it cannot know, keeps its data, and says so.
func TestStandby_AwayForManyStarts(t *testing.T) {
	sample.Slow(t)
	play(t, func(w *world) {
		s := runningSites(w, 1)
		voter := w.machines[0]
		away := func(starts int) {
			s.far.process.stop()
			for range starts {
				voter.process.kill()
				w.boot(voter)
				s.writer.writeSome(1)
			}
			w.boot(s.far)
		}
		away(63)
		s.check()
		away(64)
		s.awaitProblem(5*time.Second, voter, "started 64 times")
		s.far.process.stop()
		s.wipeFar()
		w.boot(s.far)
		s.check()
	})
}

func TestStandby_ReportsWhatDiffers(t *testing.T) {
	for words, change := range map[string]func(*machine, *node.Options){
		"oncelog.timers":            func(_ *machine, o *node.Options) { o.Timers = "later:orders" },
		"offsets.retention.minutes": func(_ *machine, o *node.Options) { o.Store.OffsetsRetention = time.Hour },
		"clocks":                    func(m *machine, _ *node.Options) { m.skew = time.Minute },
		"bucket":                    func(_ *machine, o *node.Options) { o.Store.Tier = oncelog.TierOptions{} },
	} {
		play(t, func(w *world) {
			w.addBucket()
			s := newSites(w, 1)
			w.syncTier()
			w.configure = func(o *node.Options) { change(s.far, o) }
			s.far.isLost = true // The ledger cannot read it without a bucket.
			w.boot(s.far)
			s.awaitProblem(30*time.Second, w.machines[0], words)
			if list := w.leader().node.Status().Disagreements; len(list) > 0 {
				w.fail("the standby also counts as a disagreement: %s", fmt.Sprint(list))
			}
		})
	}
}
