package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/latency"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/cluster/raftlog"
	"github.com/oncelog/oncelog/internal/cluster/replica"
)

// Node is a running node. Open returns it.
type Node struct {
	// Set by Open.
	o        Options
	tasks    tasks
	dir      *replica.Dir
	log      *raftlog.Log
	inbox    *inbox
	keeper   bell
	repairer bell
	pace     *pacer // of the copies that this node sends
	idle     idleStreams
	done     chan struct{} // closed when all files are
	closing  context.Context
	running  context.Context
	keeping  context.Context
	// Each of these contexts ends with the one before it.
	abort       context.CancelFunc      // ends closing: the store is left as after a crash
	stop        context.CancelCauseFunc // ends running: the loop, the term, and all calls
	stopKeeping context.CancelFunc      // ends keeping: the store is closed, while the loop still runs

	role     atomic.Pointer[Role]
	status   atomic.Pointer[Status]
	greeting atomic.Pointer[[]byte]
	pointBy  atomic.Pointer[time.Time] // when a last restore point must leave the rest of its time to Close; nil: never
	ranFull  atomic.Bool               // the store or the Raft log has lacked space since the last measurement
	received atomic.Int64              // bytes that have arrived in copies
	erasing  atomic.Int32              // above 0: the store erases what the copy of a standby has kept
	closeErr error                     // set before done is closed

	info      []byte          // a copy of Options.Info
	syncTimes latency.Average // of the Raft log and the node file

	mu sync.Mutex // leaf
	// Guarded by mu.
	progress    progress
	holding     holding
	entryRepair entryRepair
	opening     *opening    // nil: the store is not open
	nextRead    *read       // for which the loop has not asked yet
	moved       wait.Signal // progress, holding or the users of an opening have changed
	changed     wait.Signal // see Changed
}

// progress is what the loop shows to the keeper.
type progress struct {
	member  bool   // the directory is a member's
	commit  uint64 // the log has the committed entries up to this one; 0: it has not begun
	offer   uint64 // index of the snapshot for which the store must be copied, or 0
	elected bool   // the node is Raft's leader, so its log has all committed entries
	mayLead bool   // the node is Raft's leader, and the store should be promoted
	yield   bool   // the lead is being handed over
	full    bool
	standby bool
	// logFullAt is when the log has last found no space for entries that others have applied. One of these
	// may delete records, so the store tries a copy, which deletes first.
	logFullAt time.Time
	erases    uint64 // the store must record its index soon, up to this entry; see erasure
}

// holding is what the keeper and the checkpointer show of the store.
type holding struct {
	state      State
	applied    uint64
	checkpoint uint64 // the store needs no entry up to this one after a crash
	lacks      uint64 // entries, until the store is as of one instant again
	overtakes  bool   // a copy may be taking the store beyond the end of the log
	damaged    int
	trouble    string // why the store does not work, or ""
	free       int64  // -1: unknown
	refuses    bool   // the disk refuses what the store needs for records
	workers    int    // of those two, that have not ended
	bucket     string // of a standby: why it cannot use the bucket of the store, or ""

	copies, copiedBytes, heals int64
	erasures                   int64 // of the Raft log that were requested; see removalWatch
}

// serves reports whether the store has a role.
func (h holding) serves() bool { return serves(h.state) }

func serves(s State) bool { return s == StateFollower || s == StateLeader }

// Open starts a node on a directory, which is missing, empty, a plain store or a member's. It does
// not wait for other nodes. A directory that is not a member's yet is unchanged until all is known
// to fit.
//
// Errors: oncelog.ErrInvalidOptions, ErrMisconfigured, those of oncelog.Open.
func Open(dir string, o Options) (*Node, error) {
	if err := o.validate(); err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, err)
	}
	o = o.withDefaults()
	box := newInbox(o.queueBytes())
	o.Store.Events = noteRefusals(box, noteStalls(box, o.Store.Events))
	d, err := replica.OpenDir(dir, o.Store)
	if err != nil {
		return nil, err
	}
	n := &Node{o: o, tasks: tasks{o.Scheduler}, dir: d, inbox: box, keeper: newBell(), repairer: newBell(),
		done: make(chan struct{}), info: slices.Clone(o.Info), holding: holding{state: StateWaiting, free: -1, workers: 2}}
	n.pace = newPacer(o.CopyBytesPerSecond, n.tasks.now)
	n.log = newLog(d, o.LogFileBytes, n.awaitFile, func(err error) { n.stop(err) })
	d.Confirm, d.Settled = n.Confirm, n.settledElsewhere
	d.SyncTime = n.syncTimes.Recent
	d.Level = func() int { return n.Status().Level }
	d.IsStandby = func() bool { return n.Status().IsStandby() }
	n.closing, n.abort = context.WithCancel(context.Background())
	n.running, n.stop = context.WithCancelCause(n.closing)
	n.keeping, n.stopKeeping = context.WithCancel(n.running)
	l, err := newLoop(n)
	if err != nil {
		n.abort()
		return nil, errors.Join(fmt.Errorf("open %s: %w", dir, err), n.log.Close(), d.Close())
	}
	d.WarnVolatile()
	o.Transport.Start(receiver{n})
	n.tasks.start(func() { n.run(l) })
	return n, nil
}

// run runs the tasks of the node until it is closed or stops, and then closes its files.
func (n *Node) run(l *loop) {
	var storeErr error
	ended := func() {
		n.hold(func(h *holding) { h.workers-- })
		n.inbox.bell.ring()
	}
	n.tasks.start(func() { storeErr = (&keeper{Node: n}).run(); ended() }) // ends with keeping
	n.tasks.start(func() { n.keepCheckpoints(); ended() })                 // likewise
	awaitChores := n.keepLogFiles()
	logErr := l.run()
	awaitChores()
	n.until(context.Background(), never, func() bool { return n.holding.workers == 0 })
	n.closeErr = errors.Join(storeErr, logErr, n.log.Close(), n.dir.Close())
	n.abort()
	close(n.done)
}

// Close ends the role, commits what a leading store has taken, hands the lead to another node, tries
// a last restore point and closes the store cleanly. If ctx ends first, it returns that error at once, and the files are left
// as after a crash.
func (n *Node) Close(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok {
		n.pointBy.Store(new(time.Now().Add(time.Until(deadline) / 2)))
	}
	n.inbox.post((*loop).leave)
	if !n.tasks.wait(ctx, n.done, never) {
		n.stop(ErrClosed)
		n.abort()
		return ctx.Err()
	}
	return n.closeErr
}

// Done is closed when the node has closed its files: after Close, or after it has stopped by itself.
func (n *Node) Done() <-chan struct{} { return n.done }

// Refuse stops the node because its owner cannot work with the cluster's store. Err then returns the cause.
func (n *Node) Refuse(cause error) { n.stop(cause) }

// Err returns why the node has stopped by itself, or nil.
func (n *Node) Err() error {
	if err := context.Cause(n.running); err != ErrClosed {
		return err
	}
	return nil
}

// Role returns the present role, or nil while the node waits, copies, or opens or promotes its store.
func (n *Node) Role() *Role {
	if r := n.role.Load(); r != nil && r.Context.Err() == nil {
		return r
	}
	return nil
}

// Status returns what the node knows of its cluster. It is at most 100 ms old.
func (n *Node) Status() *Status { return n.status.Load() }

// Changed returns a channel that is closed at the next change of the role, the leader, the members,
// their states, or what the node waits for. Take it before calling Role or Status.
func (n *Node) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed.Next()
}

func (n *Node) announce() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.changed.Notify()
}

func (n *Node) event(kind EventKind, format string, args ...any) {
	if n.o.Events != nil {
		n.o.Events(Event{kind, fmt.Sprintf(format, args...)})
	}
}

// shared returns what the loop and the keeper show to each other.
func (n *Node) shared() (progress, holding) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.progress, n.holding
}

// hold changes holding, and wakes the loop if others should know at once.
func (n *Node) hold(change func(*holding)) {
	n.mu.Lock()
	old := n.holding
	change(&n.holding)
	h := n.holding
	n.moved.Notify()
	n.mu.Unlock()
	if h.state != old.state || h.checkpoint != old.checkpoint || h.damaged != old.damaged || h.trouble != old.trouble {
		n.inbox.post((*loop).touch)
	}
}

// until reports whether a condition, which is checked with mu held, came true in time.
func (n *Node) until(ctx context.Context, deadline time.Time, condition func() bool) bool {
	for {
		n.mu.Lock()
		if condition() {
			n.mu.Unlock()
			return true
		}
		moved := n.moved.Next()
		n.mu.Unlock()
		if !n.tasks.wait(ctx, moved, deadline) || ctx.Err() != nil || deadline != never && n.tasks.now().After(deadline) {
			return false
		}
	}
}

// inLoop has the loop call do, and reports whether it did before ctx ended. If not, it still may.
func (n *Node) inLoop(ctx context.Context, do func(*loop)) bool {
	done := make(chan struct{})
	n.inbox.post(func(l *loop) {
		defer close(done)
		do(l)
	})
	return n.tasks.wait(ctx, done, never)
}

// during returns a context that also ends when the node stops.
func (n *Node) during(ctx context.Context) (context.Context, context.CancelFunc) {
	return both(ctx, n.running)
}

// whyEnded returns ErrClosed if the node has stopped, else the error of the caller's ctx, else other.
func (n *Node) whyEnded(ctx context.Context, other error) error {
	if n.running.Err() != nil {
		return ErrClosed
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return other
}
