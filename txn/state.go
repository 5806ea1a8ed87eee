package txn

import "fmt"

// State is the state of a transactional id. The numbers are those in the transaction log.
type State int8

// These are the states. A transaction in PrepareCommit or PrepareAbort is decided, and will be
// completed even after a crash. Dead and PrepareEpochFence are never logged.
const (
	Empty             State = 0 // no transaction since the producer was initialized
	Ongoing           State = 1
	PrepareCommit     State = 2 // committed; markers are being written
	PrepareAbort      State = 3 // aborted; markers are being written
	CompleteCommit    State = 4 // committed; all markers are written
	CompleteAbort     State = 5 // aborted; all markers are written
	Dead              State = 6 // expired; a tombstone is being written
	PrepareEpochFence State = 7 // about to be aborted because of a newer producer
)

var stateNames = [...]string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence"}

// String returns Kafka's name of the state.
func (s State) String() string {
	if s < 0 || int(s) >= len(stateNames) {
		return fmt.Sprintf("State(%d)", int8(s))
	}
	return stateNames[s]
}

// ParseState returns the state that has this name in Kafka. It returns false if there is none.
func ParseState(name string) (State, bool) {
	for i, n := range stateNames {
		if n == name {
			return State(i), true
		}
	}
	return 0, false
}

// decided reports whether the transaction is decided but not complete.
func (s State) decided() bool { return s == PrepareCommit || s == PrepareAbort }

// expirable reports whether an id in this state may be removed.
func (s State) expirable() bool { return s == Empty || s == CompleteCommit || s == CompleteAbort }

// logged reports whether the state can be in the transaction log.
func (s State) logged() bool { return s >= Empty && s <= CompleteAbort }

// complete returns the state after the completion of a decided transaction.
func (s State) complete() State {
	if s == PrepareCommit {
		return CompleteCommit
	}
	return CompleteAbort
}

// follows reports whether a transition between two logged states is valid. With tv2, an
// abort is valid even without an ongoing transaction, so that the epoch rises.
func follows(from, to State, tv2 bool) bool {
	switch to {
	case Empty:
		return from.expirable()
	case Ongoing:
		return from == Ongoing || from.expirable()
	case PrepareCommit:
		return from == Ongoing
	case PrepareAbort:
		return from == Ongoing || tv2 && from.expirable()
	case CompleteCommit:
		return from == PrepareCommit
	case CompleteAbort:
		return from == PrepareAbort
	}
	return false
}
