package node

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// errReplaced: the cluster has removed the replica, and still has the node.
var errReplaced = errors.New("the cluster has removed its replica")

// newLog returns the Raft log of a directory. From then on, nothing in the directory loses a byte that the log needs.
// failed is called if the log cannot keep that promise in any other way than by refusing changes. It may be nil.
func newLog(d *replica.Dir, fileBytes int64, wait raftlog.Wait, failed func(error)) *raftlog.Log {
	l := raftlog.New(d.FS(), filepath.Join(d.Path(), replica.LogDir), fileBytes, wait)
	d.UseFS(l.StoreFS(failed))
	return l
}

func nodeFile(d *replica.Dir) string { return filepath.Join(d.Path(), replica.NodeFile) }

func originOf(s nodefile.State) raftlog.Origin {
	return raftlog.Origin{Replica: s.Replica, Index: s.OriginIndex, Term: s.OriginTerm}
}

// readState reads the node file. It returns a zero state if that is missing or damaged.
func readState(d *replica.Dir) (s nodefile.State, lost, err error) {
	switch s, err = nodefile.Read(d.FS(), nodeFile(d)); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, nodefile.ErrDamaged):
		return s, err, nil
	case errors.Is(err, nodefile.ErrNewer):
		return s, nil, fmt.Errorf("%w: %w", oncelog.ErrNewerFormat, err)
	}
	return s, nil, err
}

// newLoop finds out who the node is.
func newLoop(n *Node) (*loop, error) {
	now := n.tasks.now()
	l := &loop{Node: n, started: now, now: now, shares: map[*pb.Entry]*raftlog.Share{},
		contacts: contacts{byAddress: map[string]*contact{}}, trust: trust{}, report: newReport(n.o.listed(), n.dir.DeletingSettings(), now)}
	l.flushes.gate.Always = vfs.TuningOf(n.dir.FS()).Overlap
	l.bulk.init(n.dir)
	if err := datadir.RefuseFailover(n.dir.FS(), n.dir.Path()); err != nil {
		return nil, err
	}
	state, lost, err := readState(n.dir)
	if err != nil {
		return nil, err
	}
	survey, err := n.dir.Survey()
	if err != nil {
		return nil, err
	}
	if err := n.log.MakePrivate(); err != nil {
		n.event(EventExposed, "other users can read the Raft log of node %d, which has hashes of passwords: %v; run chmod -R go= on %s",
			n.o.Node, err, text.ShellWord(filepath.Join(n.dir.Path(), replica.LogDir)))
	}
	l.state = state
	switch {
	case lost != nil && !survey.Member:
		l.state = nodefile.State{Node: n.o.Node, Replica: l.newReplica()}
		l.plain = plainStore{topics: survey.Topics, epochMax: survey.EpochMax}
	case lost != nil:
		l.state.Founding = survey.Cluster
		err = l.dropReplica(lost)
	case state.Retired:
		err = errRetired
	case state.Node != n.o.Node:
		err = fmt.Errorf("%w: this is the directory of node %d, not of node %d; start it with its own number, or keep it and give node %[3]d another directory",
			ErrMisconfigured, state.Node, n.o.Node)
	case state.Members.Level > n.o.LevelMax:
		err = l.levelUnknown(state.Members.Level)
	case survey.Member && survey.Cluster != state.Founding:
		err = fmt.Errorf("%w: the store and %s are from different clusters; put the right file back, or move the directory aside and keep it, so that the node copies the store from the others", ErrMisconfigured, replica.NodeFile)
	default:
		if l.contacts.newest = state.Members; state.Founds && !state.Members.Forming {
			l.plain.topics = max(survey.Topics, 1) // the others must go on waiting for this founder
		}
		if err = l.load(survey.Applied); errors.Is(err, raftlog.ErrDamaged) {
			err = l.dropReplica(err)
		}
	}
	if err != nil && !errors.Is(err, raftlog.ErrNoRoom) { // the state is saved again before Raft starts
		return nil, err
	}
	l.publishQuietly()
	return l, nil
}

// load loads the log, and compares it with the node file and with the index that the store has applied.
func (l *loop) load(stored uint64) error {
	if !l.state.Begun {
		return nil
	}
	// Without room, startRaft makes the log durable later.
	if err := l.log.Load(originOf(l.state)); err != nil && !errors.Is(err, raftlog.ErrNoRoom) {
		return err
	}
	return l.checkLength(stored)
}

func (l *loop) save() error {
	began := l.tasks.now()
	err := l.saveState(l.state)
	took := l.tasks.now().Sub(began) / nodefile.SyncsPerSave
	l.noteSync(took)
	if err == nil {
		l.bulk.noteSync(took, 0)
	}
	return err
}

func (n *Node) saveState(s nodefile.State) error {
	if err := nodefile.Save(n.dir.FS(), nodeFile(n.dir), s); err != nil {
		return raftlog.OrNoRoom(fmt.Errorf("save the state of the node: %w", err))
	}
	return nil
}

// trySave saves a state on which no promise depends. Without space or descriptors it leaves that to the
// next save.
func (l *loop) trySave() error {
	if err := l.save(); !errors.Is(err, raftlog.ErrNoRoom) {
		return err
	}
	return nil
}

// newReplica returns a Raft id that was never used.
func (l *loop) newReplica() uint64 {
	return randomID()
}

// randomID returns a number that is neither 0 nor one of the highest, which Raft reserves.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return binary.BigEndian.Uint64(b[:])>>2 | 1
}

// dropReplica gives up the Raft id, because the node may have forgotten what it promised under it.
// The leader replaces it as after a wiped disk. The store stays, and shortens the copy.
func (l *loop) dropReplica(cause error) error {
	l.event(EventReplicaDropped, "node %d joins the cluster again as a new replica, and keeps its partitions: %v", l.o.Node, cause)
	l.rest()
	l.state = nodefile.State{Node: l.o.Node, Founding: l.state.Founding, Replica: l.newReplica(), StoreAhead: true, Dismissed: l.state.Dismissed,
		Follows: l.state.Follows}
	l.commit = 0
	l.lag, l.start = lag{}, protocol.Start{}
	if err := l.log.Forget(); err != nil {
		return err
	}
	return l.save()
}

// beginLog begins the log at the origin that the node file has.
func (l *loop) beginLog() error {
	if err := l.log.Begin(originOf(l.state)); err != nil {
		return err
	}
	l.state.Begun = true
	return l.save()
}

// holdBack reports whether a snapshot must wait until the store has copied what it stands for.
func (l *loop) holdBack(m *pb.Message) bool {
	meta := m.Snapshot.Metadata
	term, known := l.log.Term(meta.GetIndex())
	if m.GetTerm() < l.state.Term || meta.GetIndex() <= l.commit || known && term == meta.GetTerm() {
		return false // Raft keeps its log
	}
	if l.crossesAnswer(m) {
		_ = l.raft.Step(l.taken) // Raft repeats the answer, which may have been lost.
		return true
	}
	// The leader repeats its offer with higher indexes. A copy that followed them would never end.
	if l.offer == nil || l.offer.GetTerm() < m.GetTerm() {
		l.offer = m
		l.touch()
	}
	return true
}

// crossesAnswer reports whether the leader has sent an offer before it learned that the node has taken an earlier one.
// The node would otherwise copy the store again whenever its answer is slow, as on a busy machine.
func (l *loop) crossesAnswer(m *pb.Message) bool {
	return l.taken != nil && l.taken.GetTerm() == m.GetTerm() && l.taken.Snapshot.Metadata.GetIndex() <= l.commit
}

// takeOffer passes the snapshot to Raft once the store has all that it stands for, durably.
func (l *loop) takeOffer() {
	if l.offer == nil {
		return
	}
	index := l.offer.Snapshot.Metadata.GetIndex()
	if _, h := l.shared(); index <= l.commit {
		l.offer = nil
	} else if index <= h.checkpoint {
		l.stepOffer()
	}
}

func (l *loop) stepOffer() {
	_ = l.raft.Step(l.offer) // it refuses only answers
	l.taken = l.offer
	l.offer = nil
}

// unblockLeader runs after a copy has failed, for whatever reason. A new leader has all committed entries, but learns
// that its last ones are committed only by committing one of its own. It may need this node for that, and until then no
// source may be far enough for this node. So the node passes the snapshot to Raft although its store lacks it.
//
// That is safe because a majority without this node has the entries up to the snapshot. As after the loss of old
// entries, the log then takes new ones, and the store applies none before it has been copied.
//
// The rule ignores why the copy has failed, so a new reason cannot become a new hang. The node could instead send the
// goal of its copy to the leader, as a proof that this entry is committed. That would not help a node without space
// for the copy, a node that has lost its goal, or a leader of an earlier release. The cost is that a detach before the
// end of the copy cannot guarantee whole transactions.
func (l *loop) unblockLeader() {
	s := l.Status()
	leader, _ := s.Member(s.Leader)
	hasCommitted := l.offer.GetSnapshot().GetMetadata().GetTerm() == l.offer.GetTerm() // in its term, before the offer
	if l.offer == nil || hasCommitted || leader.State != StateFollower || l.leaving || l.isStandby() {
		return
	}
	l.event(EventCopy, "node %d takes entries before it has copied the store, because the leader cannot commit without it", l.o.Node)
	l.guard(func() error {
		if err := l.awaitFlushes(0); err != nil {
			return err
		}
		_ = l.raft.Step(l.offer) // it refuses only answers
		l.offer = nil
		return nil
	})
}

// install begins the log anew after a snapshot.
func (l *loop) install(s *pb.Snapshot) error {
	members, err := decodeMembers(s.Data)
	if err != nil {
		return err
	}
	l.state.OriginIndex, l.state.OriginTerm, l.state.Begun = s.Metadata.GetIndex(), s.Metadata.GetTerm(), false
	l.state.StoreBehind = l.takesEarly
	if err := l.setMembers(members); err != nil {
		return err
	}
	if err := l.beginLog(); err != nil {
		return err
	}
	l.commit, l.proven = l.state.OriginIndex, l.state.OriginTerm
	return nil
}

// refusalDelay is how long a node listens to the others before it stops because of what one has
// said: that one may be behind.
const refusalDelay = time.Second

// checkPlace compares the node with what the others say. It founds or joins the cluster, and returns
// why the node cannot be a part of it.
func (l *loop) checkPlace() error {
	err := l.checkMember()
	if l.state.Founding == (protocol.Founding{}) {
		err = l.discover()
	}
	if l.now.Sub(l.started) < refusalDelay && (errors.Is(err, ErrMisconfigured) || errors.Is(err, ErrRemoved)) {
		return nil
	}
	if me, _ := l.state.Members.ByNode(l.o.Node); errors.Is(err, ErrRemoved) && me.Standby {
		l.state.Removed = true
		return errors.Join(err, l.trySave())
	}
	return err
}

func (l *loop) checkMember() error {
	newest := l.contacts.newest
	me, listed := newest.ByNode(l.o.Node)
	if other := l.contacts.answer(me.Address, l.now); l.isOurs(other) && other.Node == l.o.Node && other.Started != l.started.UnixNano() {
		return l.numberTaken(me)
	}
	switch {
	case newest.Level > l.o.LevelMax:
		return l.levelUnknown(newest.Level)
	case l.state.Members.Index == 0:
		return nil
	case !listed:
		return fmt.Errorf("%w: node %d is no member any more; keep its directory until the other nodes are in sync, or add it again with `oncelog cluster add`", ErrRemoved, l.o.Node)
	case me.Replica != l.state.Replica:
		return errReplaced
	}
	return nil
}

func (l *loop) numberTaken(by protocol.Member) error {
	return fmt.Errorf("%w: the number %d belongs to the node at %s, and this one listens at %s; give it another number, or if it has moved, stop the old one and run `oncelog cluster add %[2]d=%[4]s`",
		ErrMisconfigured, by.Node, by.Address, l.o.Peers[l.o.Node])
}

func (l *loop) levelUnknown(level int) error {
	return fmt.Errorf("%w: the cluster has the feature level %d, and this program supports %d; run a newer one", oncelog.ErrNewerFormat, level, l.o.LevelMax)
}
