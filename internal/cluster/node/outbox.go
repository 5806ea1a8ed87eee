package node

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// commitDelay is how long an append that has only the commit index waits for the next one, which
// then replaces it. That halves the messages of a busy leader.
// The cost is that a follower can show a record that much later.
const commitDelay = 2 * time.Millisecond

// outbox is what the loop remembers of messages between two turns.
type outbox struct {
	delayed     []parcel // at most one for each replica
	sendAt      time.Time
	unreachable []uint64 // replicas whose appends were dropped
	loaded      int      // bytes of entries that Raft has taken from the log since the last drain
}

// parcel is an encoded message.
type parcel struct {
	protocol.Outgoing
	to      uint64
	channel protocol.Channel
	entries int
}

// encode returns the messages that may be sent before the node's own write, and the others. It leaves
// out those for the node itself, and those that a feed sends.
func (l *loop) encode(messages []*pb.Message) (early, late []parcel) {
	for _, m := range messages {
		if raft.IsLocalMsgTarget(m.GetTo()) || l.divert(m) {
			continue
		}
		p := l.encodeOne(m)
		if l.isLeader() && (m.GetType() == pb.MsgApp || m.GetType() == pb.MsgHeartbeat) {
			early = append(early, p)
		} else {
			late = append(late, p)
		}
	}
	return early, late
}

func (l *loop) encodeOne(m *pb.Message) parcel {
	p := parcel{to: m.GetTo(), entries: len(m.Entries)}
	if m.GetType() == pb.MsgApp {
		invariant.Check(!hasPlaceholders(m), "an append with placeholders has bypassed its feed")
		p.channel = protocol.ChannelData
		var shares raftlog.Shares
		for _, e := range m.Entries {
			if share := cmp.Or(l.shares[e], l.log.ShareOf(e)); share != nil {
				shares = append(shares, share.Hold())
			}
		}
		p.Done = shares.Release
	}
	p.Parts = protocol.EncodeMessage(l.state.Founding, m)
	return p
}

func (l *loop) send(parcels []parcel) {
	o := &l.outbox
	for _, p := range parcels {
		if p.channel == protocol.ChannelData {
			o.delayed = slices.DeleteFunc(o.delayed, func(d parcel) bool { return d.to == p.to })
		}
		if p.channel != protocol.ChannelData || p.entries > 0 {
			l.transmit(p)
			continue
		}
		if len(o.delayed) == 0 {
			o.sendAt = l.tasks.now().Add(commitDelay)
		}
		o.delayed = append(o.delayed, p)
	}
}

func (l *loop) sendDelayed() {
	if o := &l.outbox; !l.now.Before(o.sendAt) {
		for _, p := range o.delayed {
			l.transmit(p)
		}
		o.delayed = o.delayed[:0]
	}
}

func (l *loop) transmit(p parcel) {
	address := l.route(p.to)
	if address == "" {
		drop([]parcel{p})
	} else if !l.o.Transport.Send(address, p.channel, p.Outgoing) && p.entries > 0 && p.channel == protocol.ChannelData {
		l.outbox.unreachable = append(l.outbox.unreachable, p.to)
	}
}

func drop(parcels []parcel) {
	for _, p := range parcels {
		if p.Done != nil {
			p.Done()
		}
	}
}
