package node

import (
	"context"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/vfs"
)

// This file decides which writes of the Raft log leave their bulk to the segments; see "Bulk data is written once" in
// the package comment.

const (
	// portionBytesMin is the size from which a sync of a segment costs less than a second copy, on a disk with fast syncs.
	portionBytesMin = 256 << 10
	// portionTime is the time in which a modest disk writes that much. The syncs of one segment do not overlap, so on a
	// disk whose syncs take longer, a portion must be larger by that factor.
	portionTime = time.Millisecond
	// On a disk with a high rate, the second copy is cheap, and the syncs cost more processor time than they save. A
	// portion must therefore also have what the disk writes in copyTime. From portionBytesEnough on, it pays at any rate.
	copyTime           = 2 * time.Millisecond
	portionBytesEnough = 768 << 10
	// rateBytes is about how many of the newest bytes count for the rate of the disk.
	rateBytes = 64 << 20
	// portionsMax is the number of segments that one write syncs at most.
	portionsMax = 32
	// portionWaitMax is how long a write waits for its segments after its own sync. A partition that hangs therefore
	// delays one write, and does not block the loop.
	portionWaitMax = 500 * time.Millisecond
	// bulkDepth is the number of bulk writes that may be in flight even on a fast disk.
	bulkDepth = 2
	// latencySyncs is the number of small syncs of which the shortest one counts as the latency of the disk.
	latencySyncs = 128
)

// bulk is what the loop knows for that.
type bulk struct {
	isPossible bool  // filling needs no new space
	tuned      int64 // the least portion of a test; 0: it depends on the disk

	// The shortest of the small syncs in the current window and in the one before it. Longer ones have waited for others.
	shortest, earlier time.Duration
	syncs             int

	// The sums of the large writes, in which older ones count less.
	largeBytes int64
	largeTime  time.Duration

	overdue atomic.Int32 // writes whose portions are still being stored after their end
}

func (b *bulk) init(d *replica.Dir) {
	b.isPossible = vfs.OverwritesInPlace(d.FS(), d.Path())
	b.tuned = vfs.TuningOf(d.FS()).PortionBytes
}

// noteSync records the time of a write and its sync. A large write shows the rate, and at most that the latency is lower.
func (b *bulk) noteSync(took time.Duration, bytes int64) {
	if b.syncs == 0 {
		b.earlier, b.shortest = took, took
	}
	b.shortest = min(b.shortest, took)
	if bytes >= portionBytesMin {
		b.noteLarge(took, bytes)
		return
	}
	if b.syncs++; b.syncs%latencySyncs == 0 {
		b.earlier, b.shortest = b.shortest, took
	}
}

func (b *bulk) noteLarge(took time.Duration, bytes int64) {
	if b.largeBytes >= rateBytes {
		b.largeBytes /= 2
		b.largeTime /= 2
	}
	b.largeBytes += bytes
	b.largeTime += took
}

// least returns the size from which a portion is written once.
func (b *bulk) least() int64 {
	if b.tuned > 0 {
		return b.tuned
	}
	latency := max(min(b.shortest, b.earlier), portionTime)
	forLatency := portionBytesMin * latency.Seconds() / portionTime.Seconds()
	rate := float64(b.largeBytes) / max(b.largeTime, time.Microsecond).Seconds()
	forRate := min(rate*copyTime.Seconds(), portionBytesEnough)
	return int64(max(forLatency, forRate))
}

// portionsOf returns the portions of a write of so many bytes that should go to the segments instead.
func (l *loop) portionsOf(entries []*pb.Entry, bytes int64) []quorum.Portion {
	b := &l.bulk
	if bytes < b.least() || !b.isPossible || l.state.Members.Level < quorum.LevelWriteOnce || b.overdue.Load() > 0 {
		return nil
	}
	l.mu.Lock()
	h, store := l.holding, l.opening
	l.mu.Unlock()
	if store == nil || !h.serves() || l.isLow(h.free) {
		return nil
	}
	contents := make([][]byte, len(entries))
	for i, e := range entries {
		contents[i] = raftlog.Content(e)
	}
	portions := store.Portions(contents, b.least())
	portions = portions[:min(len(portions), portionsMax)]
	var referred int64
	for _, p := range portions {
		referred += p.Size
	}
	if referred < bytes/2 || entries[0].GetIndex() != l.log.Tail()+1 { // The other bytes are copied, and take their space twice.
		return nil
	}
	return portions
}

// startBulk starts a write of entries that refers to the segments, if that pays.
func (l *loop) startBulk(entries []*pb.Entry, bytes int64, p raftlog.Progress) (started bool, err error) {
	portions := l.portionsOf(entries, bytes)
	if len(portions) == 0 {
		return false, nil
	}
	plan := l.log.PlanBulk(entries, portions)
	if plan == nil {
		return false, nil
	}
	w := l.log.StartBulk(plan, l.shares, p)
	if w == nil {
		if err := l.makeRoom(plan); err != nil {
			return false, err
		}
		if w = l.log.StartBulk(plan, l.shares, p); w == nil {
			return false, nil
		}
	}
	await := l.storePortions(entries, portions, plan)
	f := l.startFlush(bytes, func() {
		w.Flush()
		await()
		w.Complete()
	})
	f.isBulk = true
	return true, nil
}

// makeRoom prepares the Raft log for a bulk write, as with a new file.
func (l *loop) makeRoom(plan *raftlog.Bulk) error {
	if err := l.awaitFlushes(0); err != nil {
		return err
	}
	return l.log.MakeRoom(plan)
}

// storePortions starts a task for each portion. It returns the function that waits for them, up to portionWaitMax.
func (l *loop) storePortions(entries []*pb.Entry, portions []quorum.Portion, plan *raftlog.Bulk) (await func()) {
	var shares raftlog.Shares // The tasks may outlive the write.
	for _, e := range entries {
		shares = append(shares, l.shares[e].Hold())
	}
	done := make(chan struct{})
	var left atomic.Int64
	left.Store(int64(len(portions)))
	for i, p := range portions {
		l.tasks.start(func() { // Closing the store waits for its I/O.
			p.Store(func() { plan.Stored(i) })
			if left.Add(-1) == 0 {
				shares.Release()
				close(done)
			}
		})
	}
	return func() {
		if l.tasks.wait(context.Background(), done, l.tasks.now().Add(portionWaitMax)) {
			return
		}
		l.bulk.overdue.Add(1)
		l.tasks.start(func() { // ends with the last portion
			l.tasks.wait(context.Background(), done, never)
			l.bulk.overdue.Add(-1)
		})
	}
}

// eraseReplaced erases what the segments have of replaced entries, once the store has applied an entry of a new term.
func (k *keeper) eraseReplaced(applied uint64) error {
	term, _ := k.log.Term(applied)
	if term <= k.store.term {
		return nil
	}
	k.store.term = term
	defer k.tasks.alone()()
	return k.store.EraseReplaced(int32(term))
}
