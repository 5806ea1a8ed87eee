package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// flushes is the state of the writes of the Raft log. A write of entries has a task of its own, and the loop goes on. A
// fast disk has one write in flight, and a slow one several.
//
// Raft hands out only entries that are durable on this node, even if the others have committed more. So the
// commit index of the loop, and all that follows from it, never exceeds the durable log.
type flushes struct {
	gate     overlap.Gate
	inFlight []*flush // oldest first
}

// flush is one write in flight.
type flush struct {
	began     time.Time
	bytes     int64
	behind    int           // the number of writes in flight at its start
	responses []*pb.Message // are delivered when this write and all earlier ones are durable
	isBulk    bool          // the segments take most of it
	done      chan struct{}
	took      time.Duration // set before done is closed
}

// depth returns the number of writes that may be in flight.
func (f *flushes) depth() int {
	if !vfs.SyncErrorsReachAll {
		return 1
	}
	if n := len(f.inFlight); n > 0 && f.inFlight[n-1].isBulk { // The next portions are copied while these are synced.
		return max(f.gate.Depth(), bulkDepth)
	}
	return f.gate.Depth()
}

// isFull reports whether another write would have to wait.
func (f *flushes) isFull() bool { return len(f.inFlight) >= f.depth() }

// appendEntries starts to write entries to the log. It completes a write that the log cannot start, such as the first
// one of a new file.
func (l *loop) appendEntries(entries []*pb.Entry, p raftlog.Progress) error {
	l.written = true
	var bytes int64
	for _, e := range entries {
		bytes += int64(len(e.Data))
	}
	if err := l.awaitFlushes(l.flushes.depth() - 1); err != nil {
		return err
	}
	if started, err := l.startBulk(entries, bytes, p); started || err != nil {
		return err
	}
	if w := l.log.Start(entries, l.shares, p); w != nil {
		l.startFlush(bytes, w.Flush)
		return nil
	}
	if err := l.awaitFlushes(0); err != nil {
		return err
	}
	began := l.tasks.now()
	err := l.log.Append(entries, l.shares, p)
	l.flushes.gate.Took(l.tasks.now().Sub(began), bytes, 0)
	return err
}

// startFlush starts the task that makes the newest write in flight durable.
func (l *loop) startFlush(bytes int64, makeDurable func()) *flush {
	f := &flush{began: l.now, bytes: bytes, behind: len(l.flushes.inFlight), done: make(chan struct{})}
	l.flushes.inFlight = append(l.flushes.inFlight, f)
	l.tasks.start(func() { // rest waits for it
		began := l.tasks.now()
		makeDurable()
		f.took = l.tasks.now().Sub(began)
		close(f.done)
		l.inbox.bell.ring()
	})
	return f
}

// respond delivers the responses to a write once all that was written so far is durable.
func (l *loop) respond(responses []*pb.Message) {
	if n := len(l.flushes.inFlight); n > 0 {
		last := l.flushes.inFlight[n-1]
		last.responses = append(last.responses, responses...)
	} else {
		l.deliver(responses)
	}
}

// deliver passes responses to the Raft of this node or to other nodes.
func (l *loop) deliver(responses []*pb.Message) {
	for _, m := range responses {
		if m.GetTo() == l.state.Replica {
			_ = l.raft.Step(m) // it refuses the answers of a replica that was removed
		} else {
			l.transmit(l.encodeOne(m))
		}
	}
}

// finishFlushes finishes the oldest writes, as far as they have ended. It waits for a write that is older than
// a tick. A disk that hangs therefore blocks the loop, so that the node loses its role; see stall.go. It waits only
// once, so that heartbeats go out between the writes of a slow disk.
func (l *loop) finishFlushes() error {
	for waited := false; len(l.flushes.inFlight) > 0; {
		if f := l.flushes.inFlight[0]; !received(f.done) {
			if waited || l.now.Sub(f.began) < tickInterval {
				break
			}
			waited = true
		}
		if err := l.awaitFlushes(len(l.flushes.inFlight) - 1); err != nil {
			return err
		}
	}
	return nil
}

// awaitFlushes finishes the oldest writes and delivers their responses, until at most left are in flight. After
// an error Raft must not be used any more.
func (l *loop) awaitFlushes(left int) error {
	for len(l.flushes.inFlight) > left {
		responses, err := l.finishOldest()
		if err != nil {
			return cmp.Or(l.dropResponses(), err)
		}
		l.deliver(responses)
	}
	return nil
}

// dropResponses finishes all writes in flight without delivering their responses. It returns the first error
// after which the log is not usable.
func (l *loop) dropResponses() (failure error) {
	for len(l.flushes.inFlight) > 0 {
		if _, err := l.finishOldest(); failure == nil && !errors.Is(err, raftlog.ErrNoRoom) {
			failure = err
		}
	}
	return failure
}

// finishOldest waits for the oldest write in flight, and adds its entries to the log.
func (l *loop) finishOldest() (responses []*pb.Message, err error) {
	f := l.flushes.inFlight[0]
	l.tasks.wait(context.Background(), f.done, never)
	l.flushes.inFlight = slices.Delete(l.flushes.inFlight, 0, 1)
	l.flushes.gate.Took(f.took, f.bytes, f.behind)
	l.noteSync(f.took)
	l.bulk.noteSync(f.took, f.bytes)
	l.written = true
	return f.responses, l.log.Finish()
}
