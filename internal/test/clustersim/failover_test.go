package clustersim

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// refusesFailover fails unless the failover of a stopped machine is refused with some words, and changes nothing.
func (w *world) refusesFailover(m *machine, words string) {
	before := contents(w, m.files, dir)
	if _, _, err := w.tryFailover(m, -1, false); !errors.Is(err, node.ErrRefused) || !strings.Contains(err.Error(), words) {
		w.fail("the failover returns %v, want %q", err, words)
	}
	if !maps.Equal(before, contents(w, m.files, dir)) {
		w.fail("a refused failover has changed files")
	}
}

// The standby has a part of a transaction that the old site goes on with.
func TestFailover_FencesOldClients(t *testing.T) {
	eachSize(t, func(w *world, voters int32) {
		s := runningSites(w, voters)
		s.transactor.write(events[0], "", 10)
		w.sleep(2 * time.Second)
		w.line.isCut = true
		s.transactor.write(events[1], "", 10)
		s.writer.writeSome(3)
		if result := s.takeOver(); result.Until.IsZero() {
			w.fail("the failover does not know until when it is complete")
		}
	})
}

func TestFailover_DuringCopy(t *testing.T) {
	play(t, func(w *world) {
		s := runningSites(w, 3)
		s.awayBeyondLog()
		w.line.rate = 50_000
		w.boot(s.far)
		s.awaitCopy()
		for range 8 {
			s.transactor.transact(true)
			w.sleep(time.Second)
		}
		if own, _ := s.far.process.node.Status().Standby(s.far.number); own.Last <= own.Applied {
			w.fail("the standby takes no entries during its copy")
		}
		if !s.takeOver().RolledBack {
			w.fail("the failover has not returned to the rollback point")
		}
	})
}

func TestFailover_Refusals(t *testing.T) {
	play(t, func(w *world) {
		s := newSites(w, 3)
		voters := slices.Clone(w.machines[:3])
		s.writer.write(events[0], "", 200_000)
		w.line.rate = 20_000
		w.boot(s.far)
		s.awaitCopy()
		w.sleep(2 * time.Second)
		s.awaitProblem(time.Second, voters[0], "first copy")
		s.far.process.stop()
		w.refusesFailover(s.far, "first copy")

		w.line.rate = 0
		w.boot(s.far)
		second, removed := w.addStandby(5), w.addStandby(6)
		w.startAll()
		s.check()
		w.leader().call(nil, func(n *node.Node) error { return n.Remove(ctx, removed.number) })
		removed.process.stopsWith(node.ErrRemoved, "no member")
		w.refusesFailover(removed, "was removed")
		s.far.process.stop()
		s.writer.writeSome(2)
		w.sleep(2 * time.Second)
		voters[0].process.cutPower()
		voters[1].process.cutPower()
		second.process.paused = true
		w.refusesFailover(s.far, "the voter 3 runs")

		second.process.resume()
		voters[2].process.cutPower()
		voters[2].files = vfs.NewMem()
		w.boot(voters[2])
		w.refusesFailover(s.far, "node 5 at host5:9191 has later records")
		second.process.stop()
		before := contents(w, second.files, dir)
		if result, _, err := w.tryFailover(second, -1, true); err != nil || result.Until.IsZero() || !maps.Equal(before, contents(w, second.files, dir)) {
			w.fail("the check returns %+v, %v, or has changed files", result, err)
		}
		_, _, err := w.tryFailover(second, -1, false)
		w.must(err)
		w.refusesFailover(second, "start it")
		second.isLost, voters[2].mayStop = true, true
		w.boot(second)
		w.refusesFailover(s.far, "has taken over already")
	})
}

// The command crashes at each of its operations. Meanwhile the directory cannot be used, and a second call completes it.
func TestFailover_CrashAtEveryStep(t *testing.T) {
	sample.Slow(t)
	play(t, func(w *world) {
		s := runningSites(w, 1)
		s.transactor.transact(true)
		w.sleep(2 * time.Second)
		s.loseSite()
		s.cutPowerOfOld()
		s.far.process.cutPower()
		files, want := s.far.files, s.model
		for crashIn, hasCrashed := 0, true; hasCrashed; crashIn++ {
			s.far.files = files.KillClone()
			_, hasCrashed, _ = w.tryFailover(s.far, crashIn, false)
			if store, err := oncelog.Open(dir, w.storeOptions(s.far.files.KillClone())); !errors.Is(err, oncelog.ErrMember) {
				w.fail("after a crash at operation %d, the directory opens as a plain store (%v): %v", crashIn, store != nil, err)
			}
			_, err := s.failOver(-1)
			w.must(err)
			w.must(s.readSuccessor(want.compare))
		}
		s.startSuccessor(node.FailedOver{})
	})
}

// A failover that finds damage leaves a directory that only a repair and a second call can use.
func TestFailover_RepairInBetween(t *testing.T) {
	play(t, func(w *world) {
		s := runningSites(w, 1)
		s.writer.writeSome(6)
		s.check()
		s.far.process.stop()
		s.loseSite()
		s.cutPowerOfOld()
		stored := w.storedBatches(s.far, events[0])
		w.cutIn(s.far, stored[len(stored)-1])
		for range 2 {
			if _, err := s.failOver(); !errors.Is(err, node.ErrDamaged) {
				w.fail("the failover returns %v", err)
			}
		}
		_, bootErr := w.tryBoot(s.far)
		_, detachErr := node.Detach(ctx, dir, w.storeOptions(s.far.files))
		if !errors.Is(bootErr, oncelog.ErrMember) || !errors.Is(detachErr, oncelog.ErrMember) {
			w.fail("a start returns %v, and a detach %v", bootErr, detachErr)
		}
		_, err := oncelog.Repair(ctx, dir, oncelog.RepairOptions{FS: s.far.files, Apply: true})
		w.must(err)
		_, err = s.failOver()
		w.must(err)
		s.far.isLost = true
		w.machines = []*machine{s.far}
		w.boot(s.far)
		w.awaitLeader(5 * time.Second)
	})
}

func TestFailover_OldSiteReturns(t *testing.T) {
	for _, before := range []func(*sites){
		func(*sites) {},
		func(s *sites) { s.old[0].files = vfs.NewMem() },
		func(s *sites) {
			for _, m := range s.old {
				m.files = vfs.NewMem()
			}
		},
		func(s *sites) { // It runs while the line is cut.
			for _, m := range s.old {
				s.boot(m)
			}
			s.sleep(5 * time.Second)
		},
	} {
		eachSize(t, func(w *world, voters int32) {
			s := runningSites(w, voters)
			w.line.latency = 75 * time.Millisecond
			s.takeOver()
			before(s)
			s.returnOld(s.old)
		})
	}
}

// A retired node keeps the records that the successor lacks, and the way back is a standby and a move.
func TestFailover_WayBack(t *testing.T) {
	play(t, func(w *world) {
		s := runningSites(w, 1)
		w.line.isCut = true
		s.writer.writeSome(3)
		old := s.model
		s.takeOver()
		s.returnOld(s.old)
		retired := s.old[0]
		w.refusesFailover(retired, "taken over already")
		_, err := node.Detach(ctx, dir, w.storeOptions(retired.files))
		w.must(err)
		store, err := oncelog.Open(dir, w.storeOptions(retired.files))
		w.must(err)
		w.must(errors.Join(old.compare(store), store.Close(ctx)))

		back := w.addStandby(1)
		w.boot(back)
		w.awaitSync()
		w.setRole(back, false)
		w.lead(back)
		w.setRole(s.far, true)
		s.writer.writeSome(2)
		s.check()
	})
}

// A clone of the standby's disk fails over in isolation, and then reaches the cluster from another address.
func TestFailover_CloneStopsNoNode(t *testing.T) {
	eachSize(t, func(w *world, voters int32) {
		s := runningSites(w, voters)
		clone := &machine{number: s.far.number, address: "clone:9191", peers: s.far.peers, files: s.far.files.KillClone(), isLost: true}
		w.isolate(clone)
		_, _, err := w.tryFailover(clone, -1, false)
		w.must(err)
		w.mendLinks()
		real := w.listening[s.far.address]
		w.boot(clone)
		if w.sleep(15 * time.Second); !clone.hasLed || w.listening[s.far.address] != real {
			w.fail("the clone does not lead, or has the address of the standby")
		}
		s.writer.writeSome(2)
		s.check()
		clone.process.kill()
	})
}

// A prepared transaction stays prepared, and the database decides it. If that is ahead, the service must not continue.
func TestFailover_PreparedTransactions(t *testing.T) {
	for _, isAhead := range []bool{false, true} {
		play(t, func(w *world) {
			s := runningSites(w, 1)
			shop := s.newService(oncelog.TopicConfig{})
			i := shop.resolveLast()
			w.must(i.prepare())
			shop.db.Commit(i.owner, i.id)
			w.sleep(2 * time.Second)
			if w.line.isCut = true; isAhead {
				w.must(errors.Join(i.end(), i.prepare()))
				shop.db.Commit(i.owner, i.id)
			}
			s.takeOver()
			next, err := shop.start(w.leader())
			w.must(err)
			switch err := next.resolve(next.fence()); {
			case isAhead && !errors.Is(err, oncelog.ErrDiverged):
				w.fail("the service continues behind its database: %v", err)
			case !isAhead:
				w.must(errors.Join(err, w.leader().use(w.leader().node.Role(), time.Minute, shop.compare)))
			}
		})
	}
}

// The successor has its own id in the bucket, and keeps the segments that the old site deletes while the line is cut.
func TestFailover_BothSitesUseTheBucket(t *testing.T) {
	play(t, func(w *world) {
		w.addBucket()
		s := runningSites(w, 1)
		for range 4 {
			s.writer.writeSome(4)
			w.sleep(2 * time.Second)
		}
		oldID := w.syncTier()
		w.sleep(2 * time.Second)
		s.takeOver()
		if !isInBucket(w.leader().node.Role().Store, events[0], 0) || w.syncTier() == oldID {
			w.fail("the successor has the first segment on its disk, or has kept the id of the old site")
		}
		old := w.boot(s.old[0])
		w.await(5*time.Second, "the old site leads", old.leads)
		w.must(old.use(old.node.Role(), time.Minute, func(store *oncelog.Store) error { return store.DeleteTopic(ctx, events[0].Topic) }))
		for range 10 {
			w.sleep(5 * time.Second)
			w.must(old.use(old.node.Role(), time.Minute, func(store *oncelog.Store) error { return store.SyncTier(ctx) }))
			w.syncTier()
		}
		s.far.process.stop() // It forgets what it has cached.
		w.boot(s.far)
		s.check()
		s.returnOld(nil)
	})
}
