package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/nodefile"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// FailoverOptions configures Failover.
type FailoverOptions struct {
	Store     oncelog.Options
	Dialer    protocol.Dialer // reaches the other members
	OnlyCheck bool            // change nothing
	Scheduler Scheduler       // see Options
}

// FailedOver describes a failover.
type FailedOver struct {
	Detached
	Node     int32
	WasVoter bool
	// Until is the time before which the store has all that was acknowledged. It is zero if that is unknown.
	Until time.Time
}

// ErrDamaged is returned by a failover whose store must be repaired first.
var ErrDamaged = errors.New("cluster: the store has damage")

// Failover makes the directory of a stopped member the only voter of a new cluster, which succeeds its old one. It first
// copies the node file to datadir.FailoverFile, and removes that last. If it is interrupted, call it again.
//
// Errors: ErrRefused, ErrDamaged, those of Detach.
func Failover(ctx context.Context, dir string, o FailoverOptions) (result FailedOver, err error) {
	if err := checkExists(dir, o.Store); err != nil {
		return result, err
	}
	d, err := replica.OpenDir(dir, o.Store)
	if err != nil {
		return result, err
	}
	f := &failover{o: o, dir: d, intent: filepath.Join(d.Path(), datadir.FailoverFile)}
	if err = f.run(ctx); vfs.IsFull(err) {
		err = fmt.Errorf("%w; free space, and fail over again", err)
	}
	if err != nil {
		err = fmt.Errorf("fail over %s: %w", dir, err)
	}
	return f.FailedOver, errors.Join(err, d.Close())
}

// failover is one call of Failover.
type failover struct {
	FailedOver
	o      FailoverOptions
	dir    *replica.Dir
	intent string         // the name of that file
	old    nodefile.State // as a member of the old cluster
	has    uint64         // the last entry that the successor will have
}

func (f *failover) run(ctx context.Context) error {
	if err := f.readOld(); err != nil {
		return err
	}
	me, _ := f.old.Members.ByNode(f.old.Node)
	f.Node, f.WasVoter, f.Until = f.old.Node, me.Voter, f.old.CurrentAt
	if err := f.askMembers(ctx); err != nil || f.o.OnlyCheck {
		return err
	}
	if err := nodefile.Save(f.dir.FS(), f.intent, f.old); err != nil {
		return err
	}
	next, _, err := readState(f.dir)
	if err != nil {
		return err
	}
	if !slices.Contains(next.Members.Predecessors, f.old.Founding) {
		if next, err = f.detach(ctx); err != nil {
			return err
		}
	}
	if err := nodefile.Save(f.dir.FS(), nodeFile(f.dir), next); err != nil {
		return err
	}
	return datadir.RemoveFile(f.dir.FS(), f.intent)
}

// readOld reads what the node was, and checks that it can take over unless an earlier call has begun that.
func (f *failover) readOld() (err error) {
	f.has = math.MaxUint64
	if f.old, err = nodefile.Read(f.dir.FS(), f.intent); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if f.old, _, err = readState(f.dir); err != nil {
		return err
	}
	root := datadir.Read(f.dir.FS(), f.dir.Path(), "")
	if _, err := root.AsMember(); err != nil || root.Flaws.Unreadable() != nil {
		return cmp.Or(err, root.Flaws.Unreadable())
	}
	me, _ := f.old.Members.ByNode(f.old.Node)
	switch {
	case len(f.old.Members.List) == 1 && me.Voter:
		return fmt.Errorf("%w: the node is the only member of its cluster, as it is after a failover; start it", ErrRefused)
	case !root.Manifest.IsMember():
		return fmt.Errorf("%w: the directory is not that of a node which has joined a cluster; check the path, use another standby, or restore the bucket or a backup", ErrRefused)
	case f.old.Retired:
		return fmt.Errorf("%w: another node has taken over already; keep this directory, which 'oncelog cluster detach' makes a plain store", ErrRefused)
	case root.Checkpoints.Applied() == 0 && root.Flaws.Of(datadir.AppliedFile) == nil:
		return fmt.Errorf("%w: the first copy of the node is not complete; use another standby, or restore the bucket or a backup", ErrRefused)
	case f.old.Members.Index == 0:
		return fmt.Errorf("%w: the node has lost its Raft state, and does not know the other members; 'oncelog cluster detach' saves what it has", ErrRefused)
	case f.old.Removed || me.Replica != f.old.Replica:
		return fmt.Errorf("%w: the node was removed from its cluster; 'oncelog cluster detach' opens what it had then", ErrRefused)
	}
	if f.has = root.Checkpoints.Applied(); f.old.OriginIndex <= f.has {
		last, _ := raftlog.LastData(f.dir.FS(), filepath.Join(f.dir.Path(), replica.LogDir), originOf(f.old)) // The detach reports damage.
		f.has = max(f.has, last)
	}
	return CheckStandbyLevel(f.old.Members.Level)
}

// detach makes the directory a plain store, and returns the state with which that founds the successor at its next start.
func (f *failover) detach(ctx context.Context) (next nodefile.State, err error) {
	if f.Detached, err = detach(ctx, f.dir); errors.Is(err, errPlain) {
		f.Lost = nil // An earlier call has removed the node file.
		f.Torn, err = f.dir.Torn()
	}
	if err != nil {
		return next, err
	}
	damage := f.Loss(f.dir.Path())
	if damage == nil {
		damage = f.dir.CheckEnds()
	}
	if damage != nil {
		return next, fmt.Errorf("%w: %w\nRun 'oncelog verify' and 'oncelog repair', and then fail over again", ErrDamaged, damage)
	}
	survey, err := f.dir.Survey()
	if err != nil {
		return next, err
	}
	// The old site may have had terms of which this node has not heard. Terms rise more slowly than epochs by the clock.
	now := time.UnixMilli(f.dir.Clock().Reading().Now)
	byClock := max(leaderepoch.ByClock(now), leaderepoch.ByClock(f.old.CurrentAt))
	term := max(f.old.Term, uint64(max(survey.EpochMax, byClock)))
	was, _ := f.old.Members.ByNode(f.old.Node)
	me := protocol.Member{Node: was.Node, Address: was.Address, Replica: randomID(), Voter: true}
	predecessors := slices.Concat([]protocol.Founding{f.old.Founding}, f.old.Members.Predecessors)
	predecessors = predecessors[:min(len(predecessors), protocol.PredecessorsMax)]
	members := protocol.Members{Index: 1, List: []protocol.Member{me}, Level: f.old.Members.Level, Predecessors: predecessors}
	next = nodefile.State{Node: me.Node, Replica: me.Replica, Term: term, Members: members, OriginIndex: 1, OriginTerm: term, Founds: true}
	_, _ = rand.Read(next.Founding[:]) // it never fails
	return next, nil
}

// askMembers asks the other members for protocol.GreetTimeout, and returns the first reason against a failover.
func (f *failover) askMembers(ctx context.Context) error {
	t := tasks{f.o.Scheduler}
	asking, object := context.WithCancelCause(ctx)
	defer object(nil)
	for _, m := range f.old.Members.Without(f.old.Node).List {
		t.start(func() { // ends with asking
			for ok := true; ok; ok = t.sleep(asking, greetTicks*tickInterval) {
				g, err := askGreeting(asking, t, f.o.Dialer, m.Address)
				if objection := f.objection(m, g, err); objection != nil {
					object(objection)
				}
			}
		})
	}
	t.sleep(asking, protocol.GreetTimeout)
	return context.Cause(asking)
}

// objection returns why the answer from the address of a member, or the error in its place, forbids the failover.
func (f *failover) objection(m protocol.Member, g *protocol.Greeting, err error) error {
	switch {
	case isSuccessor(g, err, f.old.Founding):
		return fmt.Errorf("%w: node %d at %s has taken over already; move this directory aside, and add this node to that cluster", ErrRefused, m.Node, m.Address)
	case errors.Is(err, protocol.ErrHandshake) || errors.Is(err, protocol.ErrUnprotected):
		return fmt.Errorf("%w: it is unknown whether node %d runs; give the key of the nodes, or stop what listens at %s: %w", ErrRefused, m.Node, m.Address, err)
	case err != nil || g.Founding != f.old.Founding:
		return nil
	}
	itself, _ := g.Members.ByReplica(g.Replica) // Its role may have changed since this node heard of it.
	switch {
	case itself.Voter || m.Voter && m.Replica == g.Replica:
		return fmt.Errorf("%w: the voter %d runs at %s, so the main site is not lost; stop that node, or fail over there, or move with `oncelog cluster role`",
			ErrRefused, g.Node, m.Address)
	case g.Applied > f.has && g.Damaged == 0:
		return fmt.Errorf("%w: node %d at %s has later records; fail over there, or stop that node", ErrRefused, g.Node, m.Address)
	}
	return nil
}

// kindGreeting is the request of a program that is no node for the greeting of a node. A frame with it follows the reply.
const kindGreeting = "greeting"

func askGreeting(ctx context.Context, t tasks, d protocol.Dialer, address string) (*protocol.Greeting, error) {
	raw, err := d.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	s := watch(ctx, t, raw)
	defer s.close()
	if _, err := s.begin(request{Kind: kindGreeting, From: -1}); err != nil {
		return nil, err
	}
	b, err := s.read(nil, protocol.ControlBytesMax)
	if err != nil {
		return nil, err
	}
	return protocol.DecodeGreeting(b)
}

func (s *stream) serveGreeting(greeting []byte) error {
	return cmp.Or(s.writeJSON(reply{}), s.write(greeting))
}
