package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
)

const (
	confirmTimeout = 2500 * time.Millisecond // for the answer of a leader: longer than an election
	catchUpTimeout = 5 * time.Second         // for the store to reach an index
	readRetry      = 3 * tickInterval
)

// read is one question for the commit index, shared by all callers that came before it was asked.
type read struct {
	*outcome
	id    [16]byte
	term  uint64    // in which it was answered
	again time.Time // when to ask
}

// Confirm returns once the store of this node shows all that any node had acknowledged before the
// call. It trusts no clock. What was read from the store of a Role is confirmed only if the context of
// that role has not ended afterwards.
//
// Errors: ErrNoLeader after a few seconds, ErrClosed, that of ctx.
func (n *Node) Confirm(ctx context.Context) error {
	during, cancel := n.during(ctx)
	defer cancel()
	r := n.joinRead()
	if !n.tasks.wait(during, r.done, n.tasks.now().Add(confirmTimeout)) {
		return n.whyEnded(ctx, fmt.Errorf("%w has confirmed the read within %v", ErrNoLeader, confirmTimeout))
	}
	if role := n.Role(); role != nil && role.Leads && uint64(role.Term) == r.term {
		return nil // it shows what it acknowledges
	}
	for deadline := n.tasks.now().Add(catchUpTimeout); ; {
		o := n.borrowAt(during, r.index, deadline)
		if o == nil {
			return n.whyEnded(ctx, fmt.Errorf("%w: node %d has not caught up within %v", ErrNoLeader, n.o.Node, catchUpTimeout))
		}
		err := n.settle(during, o)
		if n.giveBack(o); err == nil {
			return nil
		}
		if !n.tasks.sleep(during, tickInterval) || n.tasks.now().After(deadline) { // the store is opened again
			return n.whyEnded(ctx, fmt.Errorf("%w: %w", ErrNoLeader, err))
		}
	}
}

// joinRead returns a question that is asked after the call.
func (n *Node) joinRead() *read {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.nextRead == nil {
		n.nextRead = &read{outcome: newOutcome()}
		n.inbox.bell.ring()
	}
	return n.nextRead
}

func (n *Node) settle(ctx context.Context, o *opening) error {
	ctx, cancel := both(ctx, o.ctx)
	defer cancel()
	defer n.tasks.alone()()
	return o.Settle(ctx)
}

// askToRead asks the leader for its commit index, if a caller of Confirm waits.
func (l *loop) askToRead() {
	if l.reading == nil {
		l.mu.Lock()
		l.reading, l.nextRead = l.nextRead, nil
		l.mu.Unlock()
		if l.reading == nil {
			return
		}
		_, _ = rand.Read(l.reading.id[:]) // it never fails. A late answer to an earlier process must not match
	}
	r := l.reading
	if !l.now.Before(r.again) && (l.leads() || !l.isLeader() && l.soft.Lead != 0) {
		r.again = l.now.Add(readRetry)
		l.raft.ReadIndex(r.id[:])
	}
}

func (l *loop) answerRead(states []raft.ReadState) {
	for _, s := range states {
		if r := l.reading; r != nil && bytes.Equal(s.RequestCtx, r.id[:]) {
			r.index, r.term, l.reading = s.Index, l.state.Term, nil
			r.finish(nil)
			l.inbox.bell.ring() // more callers may wait
		}
	}
}
