package consume

import (
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// isUnreached reports whether a connection was refused, or closed before its first response. The client
// can give up at once then, although a node that stops does both, and another node soon takes over.
func isUnreached(err error) bool {
	failed, isNetwork := errors.AsType[*net.OpError](err)
	_, closed := errors.AsType[*kgo.ErrFirstReadEOF](err)
	return closed || isNetwork && failed.Op == "dial"
}

// coordinatorWatch reports failed connections to the coordinator of a group, which the client library repeats without
// returning an error. Connections to other nodes do not hold up the group, so it ignores them.
type coordinatorWatch struct {
	node   atomic.Pointer[int32] // nil: no broker has named the coordinator yet
	failed chan error            // holds a failure of the current outage until it is received
}

func newCoordinatorWatch() *coordinatorWatch {
	return &coordinatorWatch{failed: make(chan error, 1)}
}

// observe is a client.Observer.
func (w *coordinatorWatch) observe(_ string, response kmsg.Response) {
	found, isFound := response.(*kmsg.FindCoordinatorResponse)
	if !isFound {
		return
	}
	node, code := found.NodeID, found.ErrorCode
	if len(found.Coordinators) > 0 { // from version 4 on
		node, code = found.Coordinators[0].NodeID, found.Coordinators[0].ErrorCode
	}
	if code != 0 {
		return
	}
	if former := w.node.Swap(&node); former != nil && *former != node {
		_ = w.take() // The outage is over.
	}
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (w *coordinatorWatch) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	node := w.node.Load()
	switch {
	case node == nil || *node != broker.NodeID:
	case err == nil:
		_ = w.take() // The outage is over.
	case isUnreached(err):
		wait.Offer(w.failed, err)
	}
}

// take returns the failure that has not been received, or nil.
func (w *coordinatorWatch) take() error {
	select {
	case err := <-w.failed:
		return err
	default:
		return nil
	}
}
