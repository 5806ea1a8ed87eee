package broker

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/txn"
)

// offsetsLateMax is how long a producer may take from AddOffsetsToTxn to TxnOffsetCommit.
const offsetsLateMax = time.Second

var errOffsetsLate = errors.New("broker: a producer has announced offsets and not sent them; it may wait for a former leader, and looks for the present one when it connects again")

// lateOffsets frees producers that wait for a former leader.
//
// librdkafka since 2.10 remembers the coordinator of a group, also after that has left the metadata.
// It then waits for it without a timeout, between AddOffsetsToTxn and TxnOffsetCommit, until any of
// its connections begins or ends (its issue 5511). Here a fail-over moves all coordinators at once, so
// that would stop nearly every such pipeline. A producer that meets a new leader has a new connection,
// so only the first AddOffsetsToTxn of each is watched. If a former leader has answered that request, see
// freeInherited.
type lateOffsets struct {
	mu     sync.Mutex
	timers map[string]*time.Timer // by transactional id
}

// expect closes the connection, unless offsets of the transactional id arrive in time on any.
func (l *lateOffsets) expect(c *conn, id string) {
	if c.addedOffsets {
		return
	}
	c.addedOffsets = true
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timers == nil {
		l.timers = map[string]*time.Timer{}
	}
	var timer *time.Timer
	timer = time.AfterFunc(offsetsLateMax, func() {
		l.mu.Lock()
		late := l.timers[id] == timer
		if unmuted := c.muting.until.age(); late && unmuted < offsetsLateMax { // a throttled client has to wait
			late = false
			timer.Reset(offsetsLateMax - unmuted)
		}
		if late {
			delete(l.timers, id)
		}
		l.mu.Unlock()
		if late && c.ctx.Err() == nil {
			c.logClosed(errOffsetsLate)
			c.hangUp()
		}
	})
	l.timers[id] = timer
}

// arrive takes a TxnOffsetCommit.
func (l *lateOffsets) arrive(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.timers, id)
}

func (c *conn) expectOffsets(transactionalID string) {
	if k := c.broker.cluster; k != nil {
		k.late.expect(c, transactionalID)
	}
}

func (c *conn) offsetsArrived(transactionalID string) {
	if k := c.broker.cluster; k != nil {
		k.late.arrive(transactionalID)
	}
}

// inheritedRounds is how often freeInherited closes connections. A transaction may also stay open for other reasons.
const inheritedRounds = 3

// freeInherited frees the producers whose AddOffsetsToTxn a former leader has answered; see lateOffsets. Such a
// producer connects to its new coordinator, and then sends nothing that identifies it. So while a transaction with
// offsets is left from before, the leader closes all connections that stand by in that way.
func (k *clustered) freeInherited(r *role) {
	coordinator := r.store.Transactions()
	open := slices.DeleteFunc(coordinator.List(txn.Filter{States: []txn.State{txn.Ongoing}}), func(d txn.Description) bool {
		return !slices.ContainsFunc(d.Partitions, func(tp storage.TopicPartition) bool { return tp.Topic == storage.ConsumerOffsets })
	})
	hasEnded := func(before txn.Description) bool {
		d, err := coordinator.Describe(r.ending, before.TransactionalID)
		if err != nil {
			return errors.Is(err, txn.ErrUnknownID)
		}
		return d.State != txn.Ongoing || !d.Start.Equal(before.Start) || !d.PreparedAt.IsZero()
	}
	for round := range inheritedRounds {
		if len(open) == 0 || wait.Sleep(r.ending, offsetsLateMax<<round) != nil {
			return
		}
		var idle []*conn
		k.broker.eachConn(func(c *conn) {
			if !c.isHeldUp() && c.standby.CompareAndSwap(standbyBegun, standbyWatched) {
				idle = append(idle, c)
			}
		})
		_ = wait.Sleep(r.ending, offsetsLateMax) // The end of the role is checked below.
		open = slices.DeleteFunc(open, hasEnded)
		for _, c := range idle {
			if c.standby.CompareAndSwap(standbyWatched, standbyBegun) && r.ending.Err() == nil && len(open) > 0 && c.ctx.Err() == nil {
				c.logClosed(errOffsetsLate)
				c.hangUp()
			}
		}
	}
}

// isHeldUp reports whether the client's silence is due to the broker, which owes it a response or throttles it.
func (c *conn) isHeldUp() bool { return c.admitted.Load() > 0 || c.muting.until.age() < 0 }

// standby records whether a connection may be that of a stuck producer to its coordinator.
type standby struct{ atomic.Int32 }

const (
	standbyNone    = iota
	standbyBegun   // Its latest request is one that a stuck producer still sends.
	standbyWatched // It has also sent nothing since freeInherited looked.
)

// note records a request.
func (s *standby) note(key int16) {
	switch kmsg.Key(key) {
	case kmsg.ApiVersions, kmsg.SASLAuthenticate, kmsg.AddPartitionsToTxn:
		s.Store(standbyBegun)
	default:
		s.Store(standbyNone)
	}
}
