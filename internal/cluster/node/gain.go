package node

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// gainWindow is the time over which a node judges whether its copy gains on the writes of the cluster.
const gainWindow = 15 * time.Second

// gain is what the loop knows of the progress of a copy, over all its rounds; see pacer.
//
// The backlog rises with what the leader commits, and falls with what the node receives. It rises between two
// rounds even if the copy is fast enough, so the node compares the lowest backlog of consecutive windows.
// A window in which nothing was written or nothing arrived shows no race between the two. The node may be creating
// the topics of its copy, and slower producers would not help.
type gain struct {
	written int64 // bytes that the leaders have reported as committed

	copiedAt       time.Time // when the node was last seen to copy
	windowAt       time.Time
	lowest, before int64 // backlog in this window and in the one before, apart from a constant
	losing         bool

	writtenBefore, receivedBefore int64 // at windowAt
}

// countedStream counts the bytes of a copy as they arrive, because one answer can take longer than a window.
type countedStream struct {
	protocol.Stream
	received *atomic.Int64
}

func (s countedStream) Read(b []byte) (int, error) {
	n, err := s.Stream.Read(b)
	s.received.Add(int64(n))
	return n, err
}

// hear counts what a leader has committed between two of its greetings.
func (g *gain) hear(old, now *protocol.Greeting) {
	if old != nil && now.Leads && old.Started == now.Started {
		g.written += now.Written - old.Written
	}
}

// update runs at each tick, with the bytes that the node has received in all copies.
func (g *gain) update(now time.Time, copies, inSync bool, received int64) {
	if now.Sub(g.copiedAt) > roundGap || (inSync && !copies) {
		*g = gain{windowAt: now, lowest: math.MaxInt64, before: math.MaxInt64, receivedBefore: received}
	}
	if !copies {
		return
	}
	g.copiedAt = now
	g.lowest = min(g.lowest, g.written-received)
	if now.Sub(g.windowAt) >= gainWindow {
		isRace := g.written > g.writtenBefore && received > g.receivedBefore
		g.losing = isRace && g.lowest >= g.before
		g.writtenBefore = g.written
		g.receivedBefore = received
		g.windowAt = now
		g.before, g.lowest = g.lowest, math.MaxInt64
	}
}

// watchCopy warns while the copy of the store does not gain.
func (l *loop) watchCopy() {
	_, h := l.shared()
	status := l.Status()
	// Without a leader there are no writes to gain on, and a standby takes them beside its copy.
	copies := h.overtakes && status.Leader >= 0 && !status.IsStandby()
	l.gain.update(l.now, copies, status.InSync(), l.received.Load())
	if l.gain.losing {
		l.warn(EventCopySlow, DescribeSlowCopy(l.o.Node))
	}
}

// DescribeSlowCopy returns the warning for a node whose copy does not gain.
func DescribeSlowCopy(node int32) string {
	return fmt.Sprintf("node %d does not catch up, because its copy is no faster than the writes of the clients; "+
		"check its disk, its link and the node that it copies from, or slow the producers down", node)
}
