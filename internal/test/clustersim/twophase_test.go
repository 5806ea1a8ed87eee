package clustersim

import (
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/txn"
)

// prepared3 founds three nodes. The service has committed one order, and has prepared the next.
func prepared3(w *world, c oncelog.TopicConfig) (*model, *instance) {
	w.found(3)
	m := newModel(w)
	i := m.newService(c).resolveLast()
	w.must(i.prepare())
	i.db.Commit(i.owner, i.id)
	w.must(i.end())
	w.must(i.prepare())
	return m, i
}

func (w *world) wantError(what string, err, want error) {
	if !errors.Is(err, want) {
		w.fail("%s returns %v, want %v", what, err, want)
	}
}

// newPlainProducer uses the id of the service without two-phase commit.
func newPlainProducer(s *oncelog.Store) (any, error) {
	return s.Transactions().InitProducerID(ctx, serviceID, txn.InitOptions{})
}

func TestTwoPhase_DatabaseDecidesAfterFailover(t *testing.T) {
	eachFailover(t, func(w *world, failOver func()) {
		m, i := prepared3(w, oncelog.TopicConfig{})
		for _, commit := range []bool{true, false} {
			if failOver(); commit {
				i.db.Commit(i.owner, i.id)
			}
			_, err := once(w.leader(), newPlainProducer)
			w.wantError("a producer without TwoPhase", err, oncelog.ErrPrepared)
			i = i.resolveLast()
			w.must(i.prepare())
		}
		w.must(i.end())
		m.check()
	})
}

// The leader dies before it learns that the followers have the result of a call.
func TestTwoPhase_AnswerIsLost(t *testing.T) {
	play(t, func(w *world) {
		m, i := prepared3(w, oncelog.TopicConfig{})
		lose := func(f func(*oncelog.Store) error) {
			loseAnswer(w, func(s *oncelog.Store) (any, error) { return nil, f(s) })
			w.awaitSync()
		}
		i.db.Commit(i.owner, i.id)
		lose(func(*oncelog.Store) error { return i.tx.Commit(ctx) })

		i = i.resolveLast()
		_, err := i.send()
		w.must(err)
		lose(func(*oncelog.Store) error { _, err := i.tx.Prepare(ctx); return err })

		i = i.resolveLast()
		w.must(i.prepare())
		i.db.Commit(i.owner, i.id)
		i, err = i.start(w.leader())
		w.must(err)
		lose(func(*oncelog.Store) error { return i.producer.Resolve(ctx, i.fence()) })
		i.resolveLast()
		m.check()
	})
}

// A leader that is cut off keeps its instance, which does not know that another one has started.
func TestTwoPhase_ZombieAtDeposedLeader(t *testing.T) {
	play(t, func(w *world) {
		m, zombie := prepared3(w, oncelog.TopicConfig{})
		w.isolate(zombie.process.machine)
		zombie.process.paused = true
		i, err := zombie.start(w.awaitLeader(5*time.Second, zombie.process))
		w.must(err)
		zombie.db.Commit(zombie.owner, zombie.id) // the database is not fenced yet
		zombie.process.resume()
		if zombie.call("abort", func(*oncelog.Store) error { return zombie.tx.Abort(ctx) }) == nil {
			w.fail("a leader without a majority aborts a prepared transaction")
		}
		w.must(i.resolve(i.fence()))
		w.mendLinks()
		m.check()
	})
}

// The database has an id that the deposed leader has never seen. That is no reason to repair anything.
func TestTwoPhase_DeposedLeaderReportsNoDivergence(t *testing.T) {
	play(t, func(w *world) {
		m, i := prepared3(w, oncelog.TopicConfig{})
		zombie, err := i.start(w.leader())
		w.must(err)
		w.isolate(zombie.process.machine)
		zombie.process.paused = true
		w.awaitLeader(5*time.Second, zombie.process)
		i = i.resolveLast()
		w.must(i.prepare())
		i.db.Commit(i.owner, i.id)
		zombie.process.resume()
		if err := zombie.resolve(zombie.fence()); err == nil || errors.Is(err, oncelog.ErrDiverged) {
			w.fail("Resolve at the deposed leader returns %v", err)
		}
		w.mendLinks()
		i.resolveLast()
		m.check()
	})
}

func TestTwoPhase_ZombieAtSameLeader(t *testing.T) {
	play(t, func(w *world) {
		m, zombie := prepared3(w, oncelog.TopicConfig{})
		i, err := zombie.start(w.leader())
		w.must(err)
		w.wantError("the abort of a zombie", zombie.end(), txn.ErrProducerFenced)
		zombie.db.Commit(zombie.owner, zombie.id)
		w.must(i.resolve(i.fence()))
		m.check()
	})
}

// The transaction waits for longer than its timeout, the expiration of ids and producers, and the retention.
// The state topics are trimmed meanwhile. Then every disk is replaced, so that only copies are left.
func TestTwoPhase_PreparedOutlastsMaintenanceAndCopies(t *testing.T) {
	play(t, func(w *world) {
		w.configure = func(o *node.Options) {
			o.Store.Transactions.Expiration, o.Store.ProducerExpiration = 10*time.Second, 10*time.Second
		}
		m, i := prepared3(w, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 1 << 10})
		other := m.newTransactor("transactor")
		for range 40 {
			other.transact(true)
		}
		w.sleep(30 * time.Second)
		w.do("expire", func(s *oncelog.Store) error {
			state, err := s.Find(oncelog.TopicPartition{Topic: "__transaction_state"})
			w.must(err)
			if ends, err := state.Offsets(); err != nil || ends.LogStart == 0 {
				w.fail("the transaction log is not trimmed: %+v, %v", ends, err)
			}
			return expireAll(s, orders[:]...)
		})
		w.replaceDisks()
		i.db.Commit(i.owner, i.id)
		last := i.resolveLast()
		w.must(last.call("close", func(*oncelog.Store) error { return last.producer.Close(ctx) })) // An open producer would keep its id.
		w.sleep(30 * time.Second)                                                                  // the database names the last committed transaction for ever
		i.resolveLast()
		m.check()
	})
}

func TestTwoPhase_FullDisksCommit(t *testing.T) {
	for name, restart := range map[string]bool{"Commit": false, "Resolve": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, i := prepared3(w, oncelog.TopicConfig{})
				i.db.Commit(i.owner, i.id)
				for _, p := range append(w.followers(), w.leader()) { // in this order the lead stays
					p.files.SetCapacity(p.files.Used() + freeBytesMin/2)
					w.sleep(2 * time.Second)
				}
				if !w.leader().node.Status().Full {
					w.fail("the cluster is not full")
				}
				if restart {
					w.leader().kill()
					w.startAll()
					i.resolveLast()
				} else {
					w.must(i.end())
				}
				m.check()
			})
		})
	}
}

// A node of an earlier release would abort a prepared transaction when it leads.
func TestTwoPhase_RefusedUntilClusterIsUpgraded(t *testing.T) {
	play(t, func(w *world) {
		w.configure = func(o *node.Options) { o.LevelMax = 1 }
		m, _ := running3(w)
		s := m.newService(oncelog.TopicConfig{})
		w.configure = nil
		for _, upgraded := range w.machines {
			upgraded.process.stop()
			w.startAll()
			w.lead(upgraded)
			_, err := s.start(w.leader())
			w.wantError("a producer with TwoPhase", err, oncelog.ErrFeatureLevel)
		}
		w.followers()[0].call(nil, func(n *node.Node) error { _, err := n.Upgrade(ctx); return err })
		i, err := s.start(w.leader())
		w.must(err)
		w.must(i.resolve(i.fence()))
		w.must(i.prepare())
		s.db.Commit(i.owner, i.id)
		w.lead(w.machines[0])
		s.resolveLast()
		m.check()
	})
}
