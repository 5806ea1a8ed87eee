package node

import (
	"cmp"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	checkInterval      = 2 * tickInterval
	checkpointInterval = 30 * time.Second // unless the options of the store have one
	// lowInterval is the time between checkpoints on a nearly full disk, where the log must be short,
	// and while an erasure waits for one.
	lowInterval = time.Second
)

// keepCheckpoints measures the free space, and has the store record its index when that is due.
func (n *Node) keepCheckpoints() {
	last := n.tasks.now()
	removals := removalWatch{at: last}
	var rolls rollWatch
	var bucket bucketWatch
	for ok := true; ok; ok = n.tasks.sleep(n.keeping, checkInterval) {
		free := n.measureSpace()
		n.hold(func(h *holding) { h.free = free })
		o := n.borrowAt(n.keeping, 0, n.tasks.now())
		if o == nil {
			continue
		}
		if o.LacksSpace() {
			n.ranFull.Store(true)
		}
		removals.look(n, o)
		rolls.look(n, o)
		bucket.look(n, o)
		interval := cmp.Or(n.o.Store.CheckpointInterval, checkpointInterval)
		p, h := n.shared()
		if refuses := o.IsFull(); refuses != h.refuses {
			n.hold(func(h *holding) { h.refuses = refuses })
		}
		if n.isLow(free) || h.checkpoint < p.erases {
			interval = min(interval, lowInterval)
		}
		if h.applied > h.checkpoint && (n.tasks.now().Sub(last) >= interval || n.log.Volume(h.checkpoint, h.applied) >= n.o.CheckpointBytes) {
			last = n.tasks.now()
			n.checkpoint(o)
		}
		if n.o.Store.Manual {
			leave := n.tasks.alone()
			o.Work(o.ctx)
			leave()
		}
		n.giveBack(o)
	}
}

// measureSpace returns the free space, or -1 if that is unknown. Before the disk counts as full, the store and the
// Raft log give back what they have allocated in advance, and the log gives up the segments that were removed.
func (n *Node) measureSpace() int64 {
	free, _ := vfs.Space(n.dir.FS(), n.dir.Path())
	if ranFull := n.ranFull.Swap(false); !ranFull && !n.isLow(free) {
		return free
	}
	if o := n.borrowAt(n.keeping, 0, n.tasks.now()); o != nil {
		leave := n.tasks.alone()
		o.GiveBackSpace()
		leave()
		n.giveBack(o)
	}
	free, _ = vfs.Space(n.dir.FS(), n.dir.Path())
	leave := n.tasks.alone()
	soonFree, _ := n.log.FillLinked() // The next call tries again after a shortage, and the log reports any other error.
	leave()
	soonFree += n.log.GiveBack()
	if free < 0 {
		return free
	}
	return free + soonFree
}

func (n *Node) checkpoint(o *opening) {
	leave := n.tasks.alone()
	index, err := o.Checkpoint(o.ctx)
	leave()
	if err == nil {
		n.hold(func(h *holding) { h.checkpoint = max(h.checkpoint, index) })
	} else if o.ctx.Err() == nil && o.Err() == nil { // otherwise the keeper handles it
		n.event(EventStoreFailed, "node %d cannot trim its Raft log, because a checkpoint has failed: %v", n.o.Node, err)
		n.tasks.sleep(o.ctx, lowInterval)
	}
}

// isLow reports whether a disk with so many free bytes counts as full.
func (n *Node) isLow(free int64) bool { return free >= 0 && free < n.o.FreeBytesMin }
