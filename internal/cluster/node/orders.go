package node

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// orderTimeout limits the search for a leader that takes an order, and then its outcome.
const orderTimeout = 10 * time.Second

// Add adds a node, or changes the address of one that is not running. The node joins when it is
// started. Add, Remove, Transfer and Upgrade may be called on any node.
//
// Errors: ErrDuplicateNode, ErrRefused; after ErrNoLeader, ErrUnreachable, ErrClosed and that of ctx
// the change may have been made.
func (n *Node) Add(ctx context.Context, node int32, address string) error {
	_, err := n.order(ctx, request{Kind: kindAdd, Node: node, Address: address})
	return err
}

// Remove removes a node, which then stops with ErrRemoved. Errors: ErrUnknownNode, ErrRefused if
// the rest has no majority in sync, and as for Add.
func (n *Node) Remove(ctx context.Context, node int32) error {
	_, err := n.order(ctx, request{Kind: kindRemove, Node: node})
	if node == n.o.Node && errors.Is(n.Err(), ErrRemoved) {
		return nil
	}
	return err
}

// Transfer returns once a node that is in sync was elected. Errors: ErrUnknownNode, ErrRefused, and
// as for Add.
func (n *Node) Transfer(ctx context.Context, node int32) error {
	_, err := n.order(ctx, request{Kind: kindTransfer, Node: node})
	return err
}

// Upgrade raises the feature level to the highest one that all members support, and returns the
// level. Errors: ErrRefused if a member does not answer, and as for Add.
func (n *Node) Upgrade(ctx context.Context) (level int, err error) {
	return n.order(ctx, request{Kind: kindUpgrade})
}

// order has the leader obey a request.
func (n *Node) order(ctx context.Context, r request) (level int, err error) {
	during, cancel := n.during(ctx)
	defer cancel()
	for deadline := n.tasks.now().Add(orderTimeout); ; {
		switch leader := n.Status().Leader; leader {
		case -1:
			err = errNotNow
		case n.o.Node:
			level, err = n.obey(during, r)
		default:
			level, err = n.forward(during, leader, r)
		}
		if err == nil {
			return level, nil
		}
		if !errors.Is(err, errNotNow) || !n.tasks.sleep(during, tickInterval/2) {
			return 0, n.whyEnded(ctx, err)
		}
		if n.tasks.now().After(deadline) {
			return 0, fmt.Errorf("%w has taken the change within %v, and nothing was changed; see `oncelog cluster status`", ErrNoLeader, orderTimeout)
		}
	}
}

// obey makes the change of a request, if this node leads.
func (n *Node) obey(ctx context.Context, r request) (int, error) {
	var o *outcome
	level, err := 0, errNotNow
	ran := n.inLoop(ctx, func(l *loop) {
		if l.guard(l.drainIfRunning); !l.mayChange() {
			return
		}
		switch r.Kind {
		case kindAdd, kindAddStandby:
			o, err = l.add(r.Node, r.Address, r.Kind == kindAddStandby)
		case kindMakeStandby:
			o, err = l.makeStandby(r.Node)
		case kindMakeVoter:
			o, err = l.makeVoter(r.Node)
		case kindRemove:
			o, err = l.remove(r.Node)
		case kindTransfer:
			o, err = l.transfer(r.Node)
		case kindUpgrade:
			o, level, err = l.upgrade()
		}
	})
	switch {
	case !ran:
		return 0, ErrNoLeader
	case o == nil:
		return level, err
	case !n.tasks.wait(ctx, o.done, n.tasks.now().Add(orderTimeout)):
		return 0, fmt.Errorf("%w: the change is not committed yet, but may still be; see `oncelog cluster status`", ErrNoLeader)
	}
	return level, o.err
}

func (l *loop) drainIfRunning() error {
	if l.raft == nil {
		return nil
	}
	return l.drain()
}

func (n *Node) forward(ctx context.Context, leader int32, r request) (int, error) {
	s, err := n.dial(ctx, leader)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errNotNow, err)
	}
	defer s.close()
	answer, err := s.begin(n.signed(r))
	return answer.Level, err
}
