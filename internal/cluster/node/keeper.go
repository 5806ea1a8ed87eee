package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
)

const (
	applyBytes = 4 << 20 // of entries that the keeper takes from the log at once

	// Pauses after failures, which double.
	pauseMin     = 100 * time.Millisecond
	pauseMax     = 5 * time.Second
	healPauseMax = 30 * time.Second
)

// keeper is the task that owns the store.
type keeper struct {
	*Node
	store    *opening
	stopRole context.CancelFunc // nil: the store has no role

	damaged  []oncelog.TopicPartition
	notified atomic.Bool // damaged may be out of date
	// crowded is set if an entry found no space. A later one may delete what it adds, and what is there:
	// so a copy is tried, which deletes first.
	crowded   bool
	sheds     bool      // see setShedding
	logFullAt time.Time // is the last progress.logFullAt for which the keeper has tried a copy

	awaitsEntry bool // see repair_entry.go

	failedAt     time.Time
	failPause    time.Duration
	untriedSince time.Time // when damage was found that no repair was tried for; zero: there is none
	healAt       time.Time
	healPause    time.Duration
}

// opening is the open store. The keeper closes it when the tasks that borrow it have given it back.
type opening struct {
	*replica.Replica
	ctx context.Context // ends before that
	end context.CancelFunc

	logged uint64 // the last index of the Raft log when the store was opened
	term   uint64 // the store has no portion of a replaced entry from an earlier term; only the keeper uses it

	// Guarded by Node.mu.
	users        int
	repairs      int       // above 0: the store is being repaired, and is a source for other nodes meanwhile
	untriedSince time.Time // that of the keeper
}

// borrowAt returns the store once it has a role and has applied an index, or nil.
func (n *Node) borrowAt(ctx context.Context, index uint64, deadline time.Time) (o *opening) {
	n.until(ctx, deadline, func() bool {
		if n.opening != nil && (n.holding.serves() || n.opening.repairs > 0) && n.holding.applied >= index {
			o = n.opening
			o.users++
		}
		return o != nil
	})
	return o
}

func (n *Node) giveBack(o *opening) {
	n.mu.Lock()
	defer n.mu.Unlock()
	o.users--
	n.moved.Notify()
}

// run opens the store again after each term and each failure. It returns the error of the last Close.
func (k *keeper) run() (closeErr error) {
	if !k.until(k.keeping, never, func() bool { return k.progress.member }) {
		return nil
	}
	for k.keeping.Err() == nil {
		err := k.open()
		if lacksSpace(err) {
			k.setShedding(true)
		}
		if closeErr = nil; err == nil {
			err = k.serve()
			closeErr = k.close()
		}
		switch err = errors.Join(err, closeErr); {
		case err == nil || k.keeping.Err() != nil:
		case errors.Is(err, replica.ErrUnknownEntry), errors.Is(err, oncelog.ErrNewerFormat), errors.Is(err, oncelog.ErrInvalidOptions):
			k.stop(err)
		default:
			if taken := k.awaitPath(); taken != nil {
				k.stop(fmt.Errorf("%w; put the node's directory at that path, and start it again", taken))
				return closeErr
			}
			k.event(EventStoreFailed, "node %d opens its store again after an error: %v", k.o.Node, err)
			k.crowded = errors.Is(err, oncelog.ErrNoSpace)
			k.pause(fmt.Sprintf("its store: %v", err))
		}
	}
	return closeErr
}

// pathWait is how long a node waits for its directory to come back, as it does when a deployment moves it.
const pathWait = time.Second

// awaitPath returns an error if another directory has taken the node's path, and still has it after pathWait. The Raft
// log is hidden too and must acknowledge nothing more, so Raft rests meanwhile.
func (k *keeper) awaitPath() error {
	if k.dir.CheckPath() == nil {
		return nil
	}
	k.inbox.post(func(l *loop) {
		l.rest()
		l.resumeAt = l.now.Add(2 * pathWait)
		l.lacks = "its directory, whose path leads elsewhere"
	})
	k.tasks.sleep(k.keeping, pathWait)
	if err := k.dir.CheckPath(); err != nil {
		return err
	}
	k.inbox.post(func(l *loop) { l.resumeAt = l.now })
	return nil
}

// pause waits after a failure, the longer the more follow each other.
func (k *keeper) pause(trouble string) {
	k.hold(func(h *holding) { h.trouble = trouble })
	if k.failPause = min(2*k.failPause, pauseMax); k.tasks.now().Sub(k.failedAt) > 2*pauseMax {
		k.failPause = pauseMin
	}
	k.tasks.sleep(k.keeping, k.failPause)
	k.failedAt = k.tasks.now()
}

func (k *keeper) setState(s State) { k.hold(func(h *holding) { h.state = s }) }

func (k *keeper) open() error {
	k.setState(StateOpening)
	k.notified.Store(true)
	r, err := k.dir.Open(func() {
		k.notified.Store(true)
		k.keeper.ring()
	})
	if err != nil {
		return err
	}
	_, last := k.log.Bounds()
	k.store = &opening{Replica: r, logged: last.Index}
	k.store.ctx, k.store.end = context.WithCancel(k.keeping)
	applied := r.Applied()
	k.hold(func(h *holding) { k.opening, h.applied, h.checkpoint = k.store, applied, applied })
	return nil
}

func (k *keeper) close() error {
	k.endRole()
	k.hold(func(h *holding) { k.opening, h.state = nil, StateOpening })
	k.store.end()
	k.until(k.closing, never, func() bool { return k.store.users == 0 })
	p, _ := k.shared()
	k.store.SetReplayEnd(min(k.store.logged, p.commit))
	defer k.tasks.alone()()
	return k.store.Close(k.closing)
}

func (k *keeper) beginRole(ctx context.Context, r Role, s State) {
	r.Context, k.stopRole = context.WithCancel(ctx)
	k.role.Store(&r)
	k.hold(func(h *holding) { h.state, h.trouble = s, "" })
	k.announce()
}

func (k *keeper) endRole() {
	if k.stopRole != nil {
		k.stopRole()
		k.stopRole = nil
		k.role.Store(nil)
		k.announce()
	}
}

// show updates holding, and returns what it has found.
func (k *keeper) show() (applied uint64, damaged []oncelog.TopicPartition) {
	if k.notified.Swap(false) {
		k.damaged = k.store.Damaged()
	}
	applied, damaged = k.store.Applied(), k.damaged
	more, lacks := false, uint64(0)
	base, _ := k.log.Bounds()
	if goal := k.store.Goal(); goal > 0 || k.store.NeedsCopy() || applied < base.Index {
		lacks = max(goal, base.Index, applied+1) - applied
	}
	k.hold(func(h *holding) {
		h.lacks = lacks
		if more = len(damaged) > h.damaged; more {
			k.untriedSince = k.tasks.now()
		} else if len(damaged) == 0 {
			k.untriedSince = time.Time{}
		}
		h.applied, h.damaged, k.store.untriedSince = applied, len(damaged), k.untriedSince
	})
	if more {
		k.event(EventDamage, "node %d has %d damaged partitions, such as %s, and will repair them from another node", k.o.Node, len(damaged), damaged[0])
		k.healAt, k.healPause = time.Time{}, 0
		leave := k.tasks.alone()
		if err := k.store.RecordDamage(k.keeping); err != nil && k.keeping.Err() == nil {
			k.event(EventDamage, "node %d could not record its damage, and tries again with the next checkpoint: %v", k.o.Node, err)
		}
		leave()
	}
	return applied, damaged
}

// serve follows, and leads if the node is elected. It returns when the store must be closed.
func (k *keeper) serve() error {
	var goal uint64 // up to which the store catches up before it gets a role
	k.healFirst()
	for k.keeping.Err() == nil {
		if err := k.store.Err(); err != nil {
			return err
		}
		applied, damaged := k.show()
		if err := k.eraseReplaced(applied); err != nil {
			return err
		}
		p, h := k.shared()
		base, last := k.log.Bounds()
		if goal == 0 || p.commit == 0 {
			goal = p.commit
		}
		rollbackUntil, mayRollBack := k.store.RollbackUntil()
		// A new leader may have to send a copy before it learns which of its entries are committed.
		hasEntries := p.commit >= rollbackUntil || (p.elected && last.Index >= rollbackUntil)
		hasBacklog := base.Index <= applied && applied < p.commit && !mayRollBack && !k.store.NeedsCopy()
		var err error
		switch {
		case p.standby && hasBacklog && p.offer > h.checkpoint: // Its rollback point must not need the log.
			err = k.apply(applied+1, p.commit)
		case p.offer > h.checkpoint || p.commit > 0 && (applied < base.Index || k.store.NeedsCopy()):
			k.copyStore(max(p.offer, applied, base.Index, k.store.Goal()))
			goal = 0
		case k.crowded && !p.standby && applied < p.commit && len(k.sources()) > 0:
			k.copyStore(p.commit)
			k.crowded, goal = false, 0
		case k.sheds: // The loop may have given up entries meanwhile, so the cases above are tested again.
			k.setShedding(false)
		case p.commit == 0: // the node is no member of Raft yet
			k.endRole()
			k.setState(StateWaiting)
			k.tasks.wait(k.keeping, k.keeper, never)
		case mayRollBack && !hasEntries:
			k.awaitEntries(p, applied, rollbackUntil)
		case mayRollBack:
			err = k.dropRollbackPoint()
		case k.stopRole == nil && applied >= goal:
			err = k.beginFollowing()
		case len(damaged) > 0 && !k.tasks.now().Before(k.healAt) && !p.mayLead:
			k.heal(damaged)
		case applied < p.commit:
			err = k.apply(max(applied, base.Index)+1, p.commit)
		case p.logFullAt != k.logFullAt:
			if k.logFullAt = p.logFullAt; !p.mayLead && !p.standby && len(k.sources()) > 0 {
				k.copyStore(applied)
			}
		default:
			if t := k.askToLead(p, applied); t != nil {
				return k.lead(t)
			}
			k.tasks.wait(k.keeping, k.keeper, k.wakeAt(len(damaged) > 0 && !p.mayLead))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitEntries waits for entries without applying them. Some partitions are ahead of the others, and until the log
// has the entry with an index, only the store's rollback point leads to whole transactions. If the log cannot take
// that many entries, a copy reaches that index instead.
func (k *keeper) awaitEntries(p progress, applied, index uint64) {
	if p.logFullAt != k.logFullAt || k.log.Volume(applied, p.commit) >= backlogBytesMax {
		k.logFullAt = p.logFullAt
		k.copyStore(index)
		return
	}
	k.tasks.wait(k.keeping, k.keeper, never)
}

func (k *keeper) dropRollbackPoint() error {
	defer k.tasks.alone()()
	return k.store.DropRollbackPoint()
}

func (k *keeper) wakeAt(heals bool) time.Time {
	if heals {
		return k.healAt
	}
	return never
}

func (k *keeper) beginFollowing() error {
	store, err := k.store.Follower()
	if err == nil {
		k.beginRole(k.store.ctx, Role{Store: store}, StateFollower)
		k.event(EventRole, "node %d follows", k.o.Node)
	}
	return err
}

// apply applies some of the entries from one index up to another.
func (k *keeper) apply(from, to uint64) error {
	entries, shares, err := k.log.Read(from, to+1, applyBytes)
	defer shares.Release()
	damage, isDamaged := errors.AsType[*raftlog.EntryError](err)
	k.showRepair(isDamaged && k.awaitsRepair(damage))
	if k.awaitsEntry {
		k.tasks.wait(k.keeping, k.keeper, k.tasks.now().Add(repairPause/3))
		return nil
	}
	if err != nil { // the store will be copied, or the log is begun again
		if isDamaged {
			k.inLoop(k.keeping, func(l *loop) { l.discard(damage) })
		}
		k.tasks.sleep(k.keeping, tickInterval/10)
		return nil
	}
	defer k.tasks.alone()()
	for _, e := range entries {
		if err := k.store.Apply(k.keeping, e.GetIndex(), raftlog.Content(e)); errors.Is(err, replica.ErrDamaged) && k.store.NeedsCopy() {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// askToLead returns the term in which the store may lead, or nil.
func (k *keeper) askToLead(p progress, applied uint64) *term {
	var t *term
	if !p.mayLead || !k.inLoop(k.running, func(l *loop) { t = l.bind(applied) }) {
		return nil
	}
	return t
}

// lead promotes the store, and returns when its term has ended.
func (k *keeper) lead(t *term) error {
	k.endRole()
	k.setState(StateOpening)
	began := k.tasks.now()
	leave := k.tasks.alone()
	store, err := k.store.Promote(t.ctx, int32(t.number), t)
	leave()
	if err == nil {
		k.tasks.wait(t.ctx, nil, t.servesFrom)
		k.beginRole(t.ctx, Role{Store: store, Leads: true, Term: int32(t.number)}, StateLeader)
		k.event(EventRole, "node %d leads in term %d, after a promotion of %v", k.o.Node, t.number, k.tasks.now().Sub(began).Round(time.Millisecond))
		err = k.keepLeading(t)
	}
	t.resigned.Store(true)
	k.endRole()
	k.setState(StateOpening)
	if err == nil && t.ctx.Err() == nil {
		leave := k.tasks.alone()
		if err = k.store.Resign(t.ctx); err == nil {
			err = k.takeCommit(t)
		}
		leave()
	}
	deposed := t.ctx.Err() != nil
	if t.end(); deposed || err != nil {
		k.store.Depose(errDeposed)
	}
	k.inLoop(k.running, func(l *loop) {
		if l.term == t {
			l.endTerm()
		}
	})
	// Closing the store would slow the election down.
	k.until(k.running, never, func() bool { return !k.progress.yield })
	if deposed || err == nil {
		k.writeLastPoint()
		return nil
	}
	return err
}

// keepLeading returns when the term has ended, the store has failed, or it should resign.
func (k *keeper) keepLeading(t *term) error {
	for {
		p, _ := k.shared()
		if t.ctx.Err() != nil || p.yield || k.keeping.Err() != nil {
			return nil
		}
		if err := errors.Join(k.store.Err(), k.takeCommit(t)); err != nil {
			return err
		}
		k.store.RefuseData(p.full)
		k.show()
		k.tasks.wait(k.keeping, k.keeper, k.tasks.now().Add(tickInterval/2))
	}
}

// takeCommit passes the commit index to the leading store. If the term has not ended after it was
// read, the store has got, or will get, success for all its entries up to it.
func (k *keeper) takeCommit(t *term) error {
	if commit := t.commit.Load(); t.ctx.Err() == nil {
		return k.store.Apply(k.closing, commit, nil)
	}
	return nil
}
