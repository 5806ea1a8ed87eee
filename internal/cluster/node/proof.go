package node

import (
	"fmt"

	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// A node must not vote with a Raft log that has lost entries, because it may have acknowledged them. The
// node file and the store both prove how long the log has been. The store's proof has one exception: a
// copy from another node gives it entries that the log never had. The node file records that exception
// before the copy begins, and keeps it until the log has caught up with the store.

// checkLength returns a raftlog.ErrDamaged if the node file or the store proves a longer log. The store
// has applied the entries up to stored.
func (l *loop) checkLength(stored uint64) error {
	switch _, last := l.log.Bounds(); {
	case last.Index < l.state.Members.Index || last.Term > l.state.Term:
		return fmt.Errorf("%w: it ends at entry %d of term %d, but the node file has entry %d and term %d",
			raftlog.ErrDamaged, last.Index, last.Term, l.state.Members.Index, l.state.Term)
	case last.Index < stored && !l.state.StoreAhead:
		return fmt.Errorf("%w: it ends at entry %d, but the store has applied entry %d", raftlog.ErrDamaged, last.Index, stored)
	}
	return nil
}

// overtakeLog calls a function that may give the store entries that the log does not have. It returns
// an error without calling it if the exception could not be recorded.
func (k *keeper) overtakeLog(do func() error) error {
	k.hold(func(h *holding) { h.overtakes = true })
	defer k.hold(func(h *holding) { h.overtakes = false })
	saveErr := ErrClosed
	ran := k.inLoop(k.keeping, func(l *loop) {
		l.guard(func() error {
			l.state.StoreTracked = !l.state.MayBeTorn()
			l.state.StoreAhead = true
			saveErr = l.save()
			return saveErr
		})
	})
	if !ran {
		return k.keeping.Err()
	}
	if saveErr != nil {
		return saveErr
	}
	if err := do(); err != nil {
		return err
	}
	k.inLoop(k.keeping, func(l *loop) {
		if l.state.MayBeTorn() { // a complete copy is as of one instant
			l.state.StoreTracked = true
			l.guard(l.trySave)
		}
	})
	return nil
}

// endStoreAhead removes the exception once the log has all entries of the store. A copy that has failed may
// have left a newer list of topics than the index that the store has applied.
func (l *loop) endStoreAhead() error {
	if !l.state.StoreAhead {
		return nil
	}
	_, last := l.log.Bounds()
	l.mu.Lock()
	h, store := l.holding, l.opening
	l.mu.Unlock()
	if store == nil || !h.serves() || h.overtakes || last.Index < max(store.Applied(), store.Changes()) {
		return nil
	}
	if l.state.MayBeTorn() && !l.Status().InSync() && l.lag.currentAt.IsZero() { // only a leader knows how far the partitions may reach
		return nil
	}
	l.state.StoreAhead = false
	l.state.StoreTracked = false
	return l.trySave()
}
