package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
)

// inboxItemsMax limits what other nodes can put into the inbox. The rest is dropped.
const inboxItemsMax = 4096

// inbox is the queue of the loop.
type inbox struct {
	bell     bell
	bytesMax int // of appends; further ones wait for room

	mu sync.Mutex // leaf
	// Guarded by mu.
	items   []item
	bytes   int // of the data of appends
	closed  bool
	emptied wait.Signal
}

// item is a message of Raft, or a function.
type item struct {
	message *pb.Message
	share   *raftlog.Share // of the data of its entries
	do      func(*loop)
}

func newInbox(bytesMax int) *inbox { return &inbox{bell: newBell(), bytesMax: bytesMax} }

// post queues a function of this node's own tasks, of which there is a bounded number.
func (b *inbox) post(do func(*loop)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.closed {
		b.items = append(b.items, item{do: do})
		b.bell.ring()
	}
}

// offer queues an item of another node, or drops it. If it returns a channel, it has done neither:
// try again when that is closed.
func (b *inbox) offer(it item, bytes int) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed || len(b.items) >= inboxItemsMax:
		it.share.Release()
	case bytes > 0 && b.bytes >= b.bytesMax:
		return b.emptied.Next()
	default:
		b.items, b.bytes = append(b.items, it), b.bytes+bytes
		b.bell.ring()
	}
	return nil
}

// take returns all items, and keeps spare for the next ones.
func (b *inbox) take(spare []item) []item {
	clear(spare)
	b.mu.Lock()
	defer b.mu.Unlock()
	items := b.items
	b.items, b.bytes = spare[:0], 0
	b.emptied.Notify()
	return items
}

func (b *inbox) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	for _, it := range b.take(nil) {
		it.share.Release()
	}
}

// receiver is the node as its transport sees it.
type receiver struct{ n *Node }

var errOtherCluster = errors.New("it is from a node of another cluster")

// Receive checks a message on the goroutine of its connection, so that the loop need not.
func (r receiver) Receive(buffer *bufpool.Buffer) error {
	it, size := item{share: raftlog.NewShare(buffer)}, len(buffer.B)
	founding, m, err := protocol.DecodeMessage(buffer.B)
	if err == nil {
		err = checkMessage(m)
	}
	own := r.n.Status().Founding
	if err == nil && founding != own && own != (protocol.Founding{}) {
		err = fmt.Errorf("refuse a message: %w", errOtherCluster)
	}
	if err != nil || founding != own {
		it.share.Release()
		return err
	}
	if it.message = m; m.GetType() != pb.MsgApp {
		it.share.Release()
		it.share, size = nil, 0
	}
	for {
		room := r.n.inbox.offer(it, size)
		if room == nil {
			return nil
		}
		r.n.tasks.wait(context.Background(), room, never) // the inbox is emptied when the node stops
	}
}

// checkMessage refuses what no node sends, and completes a snapshot.
func checkMessage(m *pb.Message) (err error) {
	switch kind := m.GetType(); kind {
	case pb.MsgApp:
		for _, e := range m.Entries {
			if err == nil {
				err = checkEntry(e)
			}
		}
	case pb.MsgSnap:
		var members protocol.Members
		if members, err = decodeMembers(m.Snapshot.Data); err == nil {
			m.Snapshot.Metadata.ConfState = confState(members)
		}
	case pb.MsgHeartbeat, pb.MsgHeartbeatResp:
		if n := len(m.Context); n != 0 && n != 8 {
			err = fmt.Errorf("a context of %d bytes", n)
		}
	case pb.MsgReadIndex, pb.MsgReadIndexResp:
		if len(m.Entries) != 1 {
			err = fmt.Errorf("%d entries", len(m.Entries))
		}
	case pb.MsgAppResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgTimeoutNow:
	default:
		err = errors.New("nodes do not send that type")
	}
	if err == nil && (m.GetFrom() == 0 || m.GetFrom() == m.GetTo() || m.GetTerm() > termMax) {
		err = errors.New("its sender or term is impossible")
	}
	if err != nil {
		return fmt.Errorf("%w message %v: %w", protocol.ErrMalformed, m.GetType(), err)
	}
	return nil
}

func checkEntry(e *pb.Entry) error {
	switch e.GetType() {
	case pb.EntryNormal:
		if !raftlog.Intact(e) {
			return fmt.Errorf("entry %d has a wrong checksum", e.GetIndex())
		}
		return nil
	case pb.EntryConfChange:
		_, _, err := decodeChange(e)
		return err
	}
	return fmt.Errorf("entry %d has the type %v", e.GetIndex(), e.GetType())
}

// decodeChange returns the change for Raft in an entry, and the members after it.
func decodeChange(e *pb.Entry) (*pb.ConfChange, protocol.Members, error) {
	change := new(pb.ConfChange)
	if err := proto.Unmarshal(e.Data, change); err != nil {
		return nil, protocol.Members{}, err
	}
	members, err := decodeMembers(change.Context)
	members.Index = e.GetIndex()
	return change, members, err
}

func encodeMembers(m protocol.Members) []byte {
	b, _ := json.Marshal(m) // no field can fail
	return b
}

func decodeMembers(b []byte) (m protocol.Members, err error) {
	if err := json.Unmarshal(b, &m); err != nil {
		return m, err
	}
	return m, m.Check()
}

func confState(m protocol.Members) *pb.ConfState {
	voters, learners := m.Replicas()
	return &pb.ConfState{Voters: voters, Learners: learners}
}

func (r receiver) Greeted(b []byte) ([]byte, error) {
	g, err := protocol.DecodeGreeting(b)
	if err != nil {
		return nil, err
	}
	r.n.inbox.offer(item{do: func(l *loop) { l.greeted(g) }}, 0)
	return *r.n.greeting.Load(), nil
}

func (r receiver) Answered(address string, b []byte, err error) {
	var g *protocol.Greeting
	if err == nil {
		g, err = protocol.DecodeGreeting(b)
	}
	r.n.inbox.offer(item{do: func(l *loop) { l.answered(address, g, err) }}, 0)
}

func (r receiver) Lost(address string) {
	r.n.inbox.offer(item{do: func(l *loop) { l.lost(address) }}, 0)
}

func (r receiver) Predecessors() []protocol.Founding { return r.n.Status().predecessors }

func (r receiver) Serve(s protocol.Stream) error { return r.n.serve(s) }
