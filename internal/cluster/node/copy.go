package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/replica"
)

// serveCopy is the source of a copy, until the target hangs up or the store is closed.
func (n *Node) serveCopy(raw *stream, r request) error {
	if r.Kind == kindBackup {
		if err := n.Confirm(n.running); err != nil {
			return raw.writeJSON(replyOf(fmt.Errorf("node %d may lack acknowledged records: %w; if the cluster is lost, stop this node and back up its directory", n.o.Node, err)))
		}
	}
	if err := n.checkStandbyCopy(r); err != nil {
		return raw.writeJSON(replyOf(err))
	}
	o := n.borrowAt(n.running, r.Index, n.tasks.now().Add(catchUpTimeout))
	if o == nil {
		return raw.writeJSON(replyOf(fmt.Errorf("node %d has no open store with entry %d", n.o.Node, r.Index)))
	}
	defer n.giveBack(o)
	s := watch(o.ctx, n.tasks, raw.Stream)
	defer s.close()
	source := o.Source()
	defer source.Close()
	var extra *allowance // a backup need not keep up with the writes
	if r.Kind == kindCopy {
		extra = n.pace.begin(r.From)
		defer n.pace.end(r.From, extra)
	}
	isAwaited := r.Kind == kindCopy && r.Standby == nil
	endsAt := n.tasks.now().Add(standbyCopyMax)
	err := s.writeJSON(reply{Beats: true})
	for question := []byte(nil); err == nil; {
		question, err = s.read(question, replica.RequestBytesMax)
		if err != nil || len(question) == 0 {
			continue
		}
		if r.Standby != nil && !replica.AsksForMore(question) && n.tasks.now().After(endsAt) {
			n.pauseStandbyCopy(r.From, o, s, source)
			return nil
		}
		leave := n.tasks.alone()
		answer := source.Answer(o.ctx, question)
		leave()
		err = n.writePaced(o.ctx, s, extra, isAwaited, answer)
	}
	if err == io.EOF || o.ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("send a copy: %w", err)
}

// writePaced writes an answer within the limit of copies. isAwaited is set if the target may be needed for a majority.
func (n *Node) writePaced(ctx context.Context, s *stream, extra *allowance, isAwaited bool, b []byte) error {
	if _, err := s.Write(binary.BigEndian.AppendUint32(nil, uint32(len(b)))); err != nil {
		return err
	}
	for len(b) > 0 {
		size, pause := len(b), time.Duration(0)
		if !isAwaited || n.Status().Tolerates >= 0 { // Without a majority in sync, the clients may be waiting for this copy.
			size, pause = n.pace.next(extra, len(b))
		}
		if pause > 0 && !n.tasks.sleep(ctx, pause) {
			return ctx.Err()
		}
		if _, err := s.Write(b[:size]); err != nil {
			return err
		}
		b = b[size:]
	}
	return nil
}

// asPeer asks for a copy, and returns its calls on a stream.
//
// The source drops a target from which it hears nothing for protocol.StreamTimeout, because the copy keeps its files.
// The target may work for any time between two requests, so it sends empty frames until the stream is closed.
func (s *stream) asPeer(t tasks, r request) (replica.Peer, error) {
	head, err := s.begin(r)
	if err != nil {
		return nil, err
	}
	var writing sync.Mutex
	write := func(frame []byte) error {
		writing.Lock()
		defer writing.Unlock()
		return s.write(frame)
	}
	t.start(func() { // ends with the stream
		for head.Beats && t.sleep(s.life, idleTime) {
			if write(nil) != nil { // the next request gets an error too
				return
			}
		}
	})
	read := func() ([]byte, error) { return s.read(nil, replica.AnswerBytesMax) }
	if r.Standby != nil {
		return (&readAhead{write: write, read: read}).ask, nil
	}
	return func(_ context.Context, question []byte) ([]byte, error) {
		if err := write(question); err != nil {
			return nil, err
		}
		return read()
	}, nil
}

// Backup copies the store of the node at an address into a new directory, as a plain store. It has all
// that was acknowledged before the call.
func Backup(ctx context.Context, d protocol.Dialer, address, dir string, o oncelog.Options) error {
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	var s *stream
	var peer replica.Peer // nil: the next request needs a new stream
	ask := func(_ context.Context, question []byte) ([]byte, error) {
		if peer == nil {
			raw, err := d.Dial(ctx, address)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
			}
			s = watch(ctx, tasks{}, raw)
			if peer, err = s.asPeer(tasks{}, request{Kind: kindBackup, From: -1}); err != nil {
				s.close()
				return nil, err
			}
		}
		answer, err := peer(ctx, question)
		if err != nil {
			s.close()
			peer = nil
		}
		return answer, err
	}
	if err := replica.Backup(ctx, ask, dir, o); err != nil {
		return fmt.Errorf("back up the node at %s: %w", address, cmp.Or(ctx.Err(), err))
	}
	return nil
}

// sources returns the nodes that can send a copy, the best one first: a follower spares the leader.
func (n *Node) sources() []int32 {
	list := slices.DeleteFunc(slices.Clone(n.Status().Members), func(m MemberStatus) bool {
		repairs := m.State == StateCopying && m.Damaged > 0 // two nodes may need each other's batches
		return m.Node == n.o.Node || !m.Alive || m.State != StateFollower && m.State != StateLeader && !repairs
	})
	rank := func(m MemberStatus) int {
		switch {
		case m.State == StateCopying:
			return 4
		case m.Damaged > 0:
			return 3
		case m.State == StateLeader:
			return 1
		case m.InSync:
			return 0
		}
		return 2
	}
	slices.SortStableFunc(list, func(a, b MemberStatus) int { return rank(a) - rank(b) })
	nodes := make([]int32, len(list))
	for i, m := range list {
		nodes[i] = m.Node
	}
	return nodes
}

var errNoSource = errors.New("no other node has an open store")

// pull calls do with one source after the other, until it succeeds. They have applied an index.
func (k *keeper) pull(what string, index uint64, do func(context.Context, replica.Peer) error) error {
	defer k.notified.Store(true)
	err := errNoSource
	for _, node := range k.sources() {
		k.setState(StateCopying)
		k.event(EventCopy, "node %d copies %s from node %d", k.o.Node, what, node)
		began, bytes := k.tasks.now(), int64(0)
		err = k.pullFrom(node, index, func(n int) {
			bytes += int64(n)
			k.hold(func(h *holding) { h.copiedBytes += int64(n) })
		}, do)
		if err == nil {
			k.event(EventCopy, "node %d has copied %d bytes from node %d in %v", k.o.Node, bytes, node, k.tasks.now().Sub(began).Round(time.Millisecond))
			return nil
		}
		if k.keeping.Err() != nil {
			break
		}
		err = fmt.Errorf("node %d: %w", node, err)
		if k.event(EventCopyFailed, "node %d could not copy %s from %v", k.o.Node, what, err); k.store.Err() != nil {
			break
		}
	}
	return err
}

func (k *keeper) pullFrom(node int32, index uint64, got func(int), do func(context.Context, replica.Peer) error) error {
	s, err := k.dial(k.keeping, node)
	if err != nil {
		return err
	}
	defer s.close()
	s.Stream = countedStream{s.Stream, &k.received}
	peer, err := s.asPeer(k.tasks, k.signed(request{Kind: kindCopy, Index: index}))
	if err != nil {
		return err
	}
	leave := k.tasks.alone()
	defer func() { leave() }()
	return do(k.keeping, func(ctx context.Context, question []byte) ([]byte, error) {
		leave() // the store holds no lock while it waits, and the source may need an answer of this node first
		defer func() { leave = k.tasks.alone() }()
		k.takeOfferEarly()
		answer, err := peer(ctx, question)
		got(len(answer))
		return answer, err
	})
}

// copyStore makes the store equal to that of another node, which has applied an index.
func (k *keeper) copyStore(index uint64) {
	k.endRole()
	k.setState(StateOpening)
	ranFull := false // with any source
	err := k.overtakeLog(func() error {
		return k.pull("the store", index, func(ctx context.Context, p replica.Peer) error {
			_, err := k.store.Copy(ctx, p)
			ranFull = ranFull || lacksSpace(err)
			return err
		})
	})
	if err != nil {
		k.setState(StateOpening)
		if ranFull || lacksSpace(err) {
			k.setShedding(true)
		}
		k.inLoop(k.keeping, (*loop).unblockLeader)
		k.pause(fmt.Sprintf("a copy of the store: %v", err))
		return
	}
	k.setShedding(false) // If the log has given up later entries, a short copy follows, during which it keeps the new ones.
	k.hold(func(h *holding) { h.copies, h.checkpoint, h.trouble = h.copies+1, k.store.Applied(), "" })
	k.setState(StateOpening)
}

// heal repairs the damaged partitions. The others stay readable.
// Unlike a copy, it does not move the applied index, so two nodes with different damage can heal each other.
func (k *keeper) heal(damaged []oncelog.TopicPartition) {
	what := fmt.Sprintf("the damaged partition %s", damaged[0])
	if len(damaged) > 1 {
		what += fmt.Sprintf(" and %d more", len(damaged)-1)
	}
	_, before := k.shared()
	restored := k.store.Restored()
	defer k.serveWhileRepairing()()
	ctx, cancel := k.untilElected()
	defer cancel()
	err := k.pull(what, k.store.Applied(), func(_ context.Context, p replica.Peer) error { return k.store.Heal(ctx, p) })
	healed := int64(max(len(damaged)-len(k.store.Damaged()), 0))
	k.hold(func(h *holding) { h.state, h.heals = before.state, h.heals+healed })
	if err != errNoSource && ctx.Err() == nil {
		k.untriedSince = time.Time{}
	}
	// After progress, a source that lacked one batch may have the next one that is needed.
	if k.healPause = min(max(2*k.healPause, pauseMin), healPauseMax); err == nil || err == errNoSource || k.store.Restored() > restored {
		k.healPause = pauseMin
	}
	k.healAt = k.tasks.now().Add(k.healPause)
}

// untilElected returns a context that ends when the node is the leader and hands the lead to no other
// node. The cluster must not wait for the end of a repair.
func (k *keeper) untilElected() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(k.keeping)
	k.tasks.start(func() { // ends with ctx
		for k.tasks.sleep(ctx, time.Second) {
			if p, _ := k.shared(); p.mayLead {
				cancel()
			}
		}
	})
	return ctx, cancel
}

// serveWhileRepairing makes the store a source for other nodes, whatever its state is, until end is called.
func (k *keeper) serveWhileRepairing() (end func()) {
	k.hold(func(*holding) { k.store.repairs++ })
	return func() { k.hold(func(*holding) { k.store.repairs-- }) }
}

// healFirstTimeout is how long a node that has just opened its store waits for sources in healFirst.
const healFirstTimeout = 5 * time.Second

// healFirst tries to repair the partitions that could not be opened, before entries are applied. Such a
// partition misses its entries, and can then only be replaced by that of a node which has not missed them.
// After a power loss with damage on all nodes there would be none.
func (k *keeper) healFirst() {
	if s := k.Status(); len(s.Members) < 2 && !s.IsStandby() || !k.store.HasUnopened() {
		return
	}
	defer k.serveWhileRepairing()()
	defer k.setState(StateOpening)
	k.setState(StateCopying)
	for deadline := k.tasks.now().Add(healFirstTimeout); k.store.HasUnopened() && k.store.Err() == nil && k.tasks.now().Before(deadline); {
		if _, damaged := k.show(); !k.tasks.sleep(k.keeping, pauseMin) {
			return
		} else if len(damaged) > 0 {
			k.heal(damaged)
		}
	}
}
