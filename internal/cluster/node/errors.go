package node

import "errors"

// Errors of a node. The texts that wrap them say what to do.
var (
	// ErrNoLeader: no leader answered in time. Try again.
	ErrNoLeader = errors.New("cluster: no leader")
	// ErrClosed: the node was closed, or has stopped by itself.
	ErrClosed = errors.New("cluster: the node is closed")
	// ErrRefused: a change of the members, the lead or the level was not made.
	ErrRefused = errors.New("cluster: refused")
	// ErrUnknownNode: the cluster has no node with that number.
	ErrUnknownNode = errors.New("cluster: unknown node")
	// ErrDuplicateNode: the cluster has a node with that number or address.
	ErrDuplicateNode = errors.New("cluster: duplicate node")
	// ErrMisconfigured: the number, list or directory of the node does not fit the other nodes.
	ErrMisconfigured = errors.New("cluster: wrong setup")
	// ErrRemoved: the node was removed from its cluster.
	ErrRemoved = errors.New("cluster: this node was removed")
	// ErrUnreachable: another node did not answer a call. The call may have had its effect.
	ErrUnreachable = errors.New("cluster: node unreachable")
)

// errDeposed is the cause with which a store stops leading.
var errDeposed = errors.New("cluster: this node has lost the lead")
