package node

import (
	"errors"
	"slices"
	"sort"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// Raft decides which entries a standby gets, but the loop never reads them, because a backlog would delay every commit.
// Raft gets placeholders instead. The loop joins the appends for a standby into one range of indexes, and a task reads
// a piece of that range once it is committed. The next piece follows when the transport has written the last one, so a
// slow link costs neither memory nor time.

const (
	// feedBytes is about the size of one append for a standby.
	feedBytes = 1 << 20
	// feedPause is the time in which entries are collected for a standby that has all earlier ones.
	feedPause = 10 * time.Millisecond
)

// placeholders stand for the entries that only a feed may send. Raft only counts them. Every node refuses their type.
var placeholders = slices.Repeat([]*pb.Entry{{Type: pb.EntryType(127).Enum()}}, 1024)

func hasPlaceholders(m *pb.Message) bool {
	return len(m.Entries) > 0 && m.Entries[0] == placeholders[0]
}

// feed is what a leader still has to send to one replica.
type feed struct {
	to          uint64
	after, last uint64 // the entries after the first index, up to the second
	isDue       bool   // an append must be sent, even if it has no entries
	isSending   bool   // a task has a piece
}

// isForStandbysOnly reports whether Raft can want the entries from an index on only for an append to a standby.
func (l *loop) isForStandbysOnly(index uint64) bool {
	if !l.isLeader() || index > l.commit || !l.state.Members.HasStandby() {
		return false
	}
	isWanted := false
	l.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		m, _ := l.state.Members.ByReplica(id)
		isWanted = isWanted || !m.Standby && id != l.state.Replica && p.Next == index
	})
	return !isWanted
}

// divert reports whether a message must not be sent as it is, and passes an append to its feed. Placeholders count
// whatever role their target has by now, because Raft also sends while it applies a change of the members.
func (l *loop) divert(m *pb.Message) bool {
	to, _ := l.state.Members.ByReplica(m.GetTo())
	if !to.Standby && !hasPlaceholders(m) {
		return false
	}
	isAppend := m.GetType() == pb.MsgApp
	if !l.isLeader() || isAppend && m.GetTerm() != l.raft.BasicStatus().GetTerm() { // It may be from an earlier term.
		return isAppend
	}
	if to.Standby && !l.isFollowedBy(to) {
		return true
	}
	if isAppend {
		l.orderFeed(m)
	}
	return isAppend
}

// orderFeed adds the entries of an append to its feed. If Raft has gone back, they replace the earlier ones.
func (l *loop) orderFeed(m *pb.Message) {
	i := slices.IndexFunc(l.feeds, func(f *feed) bool { return f.to == m.GetTo() })
	if i < 0 {
		i = len(l.feeds)
		l.feeds = append(l.feeds, &feed{to: m.GetTo()})
	}
	f, count := l.feeds[i], len(m.Entries)
	if m.GetIndex() != f.last {
		f.after = m.GetIndex()
	}
	if count > 1 && l.progressOf(f.to).State == tracker.StateProbe { // Raft repeats a probe after each heartbeat.
		count = 1
	}
	f.last = m.GetIndex() + uint64(count)
	f.isDue = true
}

// feedStandbys starts a task for each feed that has a committed piece.
func (l *loop) feedStandbys() {
	for _, f := range l.feeds {
		isCommitted := min(f.after+1, f.last) <= l.commit
		if f.isDue && !f.isSending && isCommitted {
			l.startPiece(f)
		}
	}
}

func (l *loop) startPiece(f *feed) {
	end := min(f.last, l.commit)
	fitting := sort.Search(int(end-f.after), func(i int) bool { return l.log.Volume(f.after, f.after+uint64(i)) >= feedBytes })
	p := piece{founding: l.state.Founding, address: l.route(f.to), from: l.state.Replica, to: f.to, term: l.state.Term,
		commit: l.commit, after: f.after, last: f.after + uint64(fitting)}
	f.after = p.last
	f.isDue = f.after < f.last
	f.isSending = true
	n := l.Node
	l.tasks.start(func() { // ends with running
		isSent := n.sendPiece(p)
		if p.last == end || !isSent {
			n.tasks.sleep(n.running, feedPause)
		}
		n.inbox.post(func(*loop) {
			f.isSending = false
			if !isSent { // The standby rejects the next append, and Raft goes back.
				f.after = f.last
				f.isDue = false
			}
		})
	})
}

// piece is a range of committed entries on its way to a standby.
type piece struct {
	founding            protocol.Founding
	address             string
	from, to, term      uint64
	commit, after, last uint64
}

// sendPiece reports whether the transport has taken all entries of a piece. It returns once that has written them.
func (n *Node) sendPiece(p piece) bool {
	for after := p.after; p.address != ""; {
		logTerm, known := n.log.Term(after)
		entries, shares, err := n.readForFeed(after, p.last)
		if !known || err != nil {
			shares.Release()
			return false
		}
		m := &pb.Message{Type: pb.MsgApp.Enum(), From: &p.from, To: &p.to, Term: &p.term, Commit: &p.commit,
			Index: new(after), LogTerm: &logTerm, Entries: entries}
		written := make(chan struct{})
		isQueued := n.o.Transport.Send(p.address, protocol.ChannelData, protocol.Outgoing{
			Parts: protocol.EncodeMessage(p.founding, m),
			Done: func() {
				shares.Release()
				close(written)
			},
		})
		if !isQueued || !n.tasks.wait(n.running, written, never) {
			return false
		}
		if after += uint64(len(entries)); after == p.last {
			return true
		}
	}
	return false
}

// readForFeed reads some of the entries after one index up to another. It gives up a damaged one, as storage.Entries
// does, so that the standby gets a copy.
func (n *Node) readForFeed(after, last uint64) ([]*pb.Entry, raftlog.Shares, error) {
	if after == last {
		return nil, nil, nil
	}
	entries, shares, err := n.log.Read(after+1, last+1, feedBytes)
	if damage, isDamaged := errors.AsType[*raftlog.EntryError](err); isDamaged && !n.awaitsRepair(damage) {
		n.inbox.post(func(l *loop) { l.discard(damage) })
	}
	return entries, shares, err
}
