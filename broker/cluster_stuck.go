package broker

import (
	"errors"
	"sync"
	"time"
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
// so only the first AddOffsetsToTxn of each is watched.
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
			c.abort()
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
