package node

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/plant"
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
	case last.Index < stored && !l.state.StoreAhead && !(plant.Enabled && plant.Is(plant.RotTakenForTear)):
		return fmt.Errorf("%w: it ends at entry %d, but the store has applied entry %d", raftlog.ErrDamaged, last.Index, stored)
	}
	return nil
}

// overtakeLog calls a function that may give the store entries that the log does not have. It returns
// an error without calling it if the exception could not be recorded.
func (k *keeper) overtakeLog(do func() error) error {
	k.hold(func(h *holding) { h.overtakes = true })
	defer func() {
		applied := k.store.Applied()
		k.hold(func(h *holding) { h.overtakes, h.applied = false, applied })
	}()
	recorded := false
	ran := k.inLoop(k.keeping, func(l *loop) {
		l.guard(func() error {
			err := l.setStoreAhead(true)
			recorded = err == nil
			return err
		})
	})
	if !ran || !recorded {
		return errors.New("the node file could not be saved")
	}
	return do()
}

// endStoreAhead removes the exception once the log has all entries of the store.
func (l *loop) endStoreAhead() error {
	if !l.state.StoreAhead {
		return nil
	}
	_, last := l.log.Bounds()
	if _, h := l.shared(); !h.serves() || h.overtakes || last.Index < h.applied {
		return nil
	}
	return l.setStoreAhead(false)
}

// setStoreAhead saves the node file even if the value is the same, because an earlier save may have failed.
func (l *loop) setStoreAhead(ahead bool) error {
	l.state.StoreAhead = ahead
	return l.save()
}
