package clustersim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

const dir = "data"

var (
	ctx   = context.Background()
	epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
)

// world is some machines, their network, and what they have shown.
type world struct {
	scheduler
	seed   uint64
	trace  []string
	counts counts
	ledger ledger

	producers []*oncelog.Producer // are closed when the story has ended

	shift time.Duration // of the clocks of all machines, against the time of the scheduler

	storage *storage // nil: the nodes have no bucket

	machines  []*machine
	peers     map[int32]string    // the list with which new machines start
	configure func(*node.Options) // may be nil
	listening map[string]*process
	dark      map[string]bool // addresses of machines without power, which refuse nothing
	cut       map[link]bool
	weather   weather
	line      line
	drops     func(from *process, to string, message []byte) bool // may be nil

	isSiteLost    bool // until the successor runs; the clients of the old site give up
	losesMajority bool // nodes that copy become survivors
	survivors     []*survivor

	overlaps       bool                       // nodes overlap their entries and flushes, however fast the disks are
	cutBytes       int64                      // the size from which entries count as bulk; 0: the real one
	portionBytes   int64                      // the size from which a portion is written once; 0: the real one
	beforePortion  func(*process)             // may suspend the task that stores a portion; may be nil
	beforeLogFlush func(*process, faultfs.Op) // may suspend the task that writes or syncs a Raft log; may be nil
}

// machine is a disk, and the command line of its node.
type machine struct {
	number   int32
	address  string
	peers    map[int32]string
	files    *vfs.Mem
	process  *process      // nil: none is running
	rotten   bool          // a bit of a segment was flipped, and may not be healed yet
	tampered bool          // a fault has changed a file behind the back of the node
	unsynced []string      // the directories of the files whose write-back has failed
	mayStop  bool          // the test expects the node to stop by itself
	skew     time.Duration // of its clock
	events   []node.Event
	isLost   bool // it belongs to the predecessor of the cluster, and the ledger ignores it
	hasLed   bool // since it was lost

	wasFull bool                // its disk has had little space
	shown   map[partition]int64 // the ends of the partitions that it has shown since its disk was new
}

// process is one start of a node. It is its Scheduler and its Transport.
type process struct {
	*machine
	w        *world
	disk     *rig.Disk
	node     *node.Node
	receiver protocol.Receiver
	greeting map[string]bool // addresses whose answer is due
	trusted  []string

	dead, paused bool
	syncFailed   bool          // a write-back has failed, and the process will be killed
	syncTime     time.Duration // of each sync of the Raft log and the node file
	hangsAtCopy  bool          // see holdCopy
	hangs        hang
	linkRefusal  error    // with which its disk refuses the links of the Raft log; may be nil
	losesPower   bool     // when it dies
	missed       []func() // while it was paused
	entered      bool     // a task is inside the store
	view         view
	survivesIn   int   // operations on the disk until it becomes a survivor; 0: it does not
	trap         *trap // may be nil
	loop         *task // the first task, which runs the Raft loop
}

// oneAtATime guards the random numbers of package crypto, from which Raft draws its timeouts.
var oneAtATime sync.Mutex

// simulate runs a story, and returns the guarantee that it has broken, or nil.
func simulate(t *testing.T, seed uint64, story func(*world)) (*world, *rig.Violation) {
	oneAtATime.Lock()
	defer oneAtATime.Unlock()
	cryptotest.SetGlobalRandom(t, seed)
	w := &world{seed: seed, listening: map[string]*process{}, dark: map[string]bool{}, cut: map[link]bool{}, ledger: newLedger()}
	w.overlaps = rig.Overlaps(seed)
	w.portionBytes = rig.PortionBytes(0) // It is 0 unless the flag sets it.
	w.scheduler = scheduler{rng: rand.New(rand.NewPCG(seed, 23)), now: epoch, stepped: w.observe}
	return w, rig.Guard(seed, &w.trace, func() {
		w.run(func() {
			story(w)
			for _, p := range w.processes() {
				p.kill()
			}
			if !w.within(2*time.Minute, func() bool { return len(w.tasks) == 1 }) {
				w.fail("%d tasks are left after all nodes were closed", len(w.tasks)-1)
			}
			for _, p := range w.producers {
				_ = p.Close(ctx) // it only stops the timer, because the store is closed
			}
		})
	})
}

// expected takes the violations of stories while a seeded bug is active.
var expected func(*rig.Violation)

// play runs a story with some seeds.
func play(t *testing.T, story func(*world)) {
	t.Helper()
	for seed := range uint64(*storySeeds) {
		if w, v := simulate(t, seed+1, story); v != nil && expected != nil {
			expected(v)
		} else if v != nil {
			t.Fatalf("%s\n%v", strings.Join(w.trace[max(len(w.trace)-80, 0):], "\n"), v)
		}
	}
}

func (w *world) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%9.4f ", w.now.Sub(epoch).Seconds())+fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	for _, p := range w.processes() {
		if p.node != nil {
			s := p.node.Status()
			me, _ := s.Member(s.Node)
			w.note("node %d: %v, leader %d, term %d, commit %d, applied %d, last %d, tolerates %d. %s",
				s.Node, me.State, s.Leader, s.Term, s.Commit, s.Applied, me.Last, s.Tolerates, s.Waiting)
		}
	}
	panic(&rig.Violation{Seed: w.seed, What: fmt.Sprintf(format, args...), Trace: w.trace})
}

func (w *world) must(err error) {
	if err != nil {
		w.fail("%v", err)
	}
}

// await fails unless a condition comes true in time.
func (w *world) await(d time.Duration, what string, condition func() bool) {
	if !w.within(d, condition) {
		w.fail("not within %v: %s", d, what)
	}
}

func (w *world) chance(p float64) bool { return p > 0 && w.rng.Float64() < p }

func (w *world) duration(limit time.Duration) time.Duration {
	return time.Duration(w.rng.Int64N(int64(limit)))
}

func pick[T any](w *world, list []T) T { return list[w.rng.IntN(len(list))] }

func addressOf(number int32) string { return fmt.Sprintf("host%d:9191", number) }

// build adds machines with the numbers 1 to n, and does not start them.
func (w *world) build(n int32) {
	w.peers = map[int32]string{}
	for i := range n {
		w.peers[i+1] = addressOf(i + 1)
	}
	for i := range n {
		w.newMachine(i+1, addressOf(i+1))
	}
}

func (w *world) newMachine(number int32, address string) *machine {
	m := &machine{number: number, address: address, peers: maps.Clone(w.peers), files: vfs.NewMem()}
	m.peers[number] = address
	w.machines = append(w.machines, m)
	return m
}

// found starts a cluster of n empty nodes, and waits until all are in sync.
func (w *world) found(n int32) {
	w.build(n)
	w.startAll()
	w.awaitSync()
}

func (w *world) startAll() {
	for _, m := range w.machines {
		if m.process == nil {
			w.boot(m)
		}
	}
}

func (w *world) storeOptions(fsys vfs.FS) oncelog.Options {
	var tier oncelog.TierOptions
	if w.storage != nil {
		tier = oncelog.TierOptions{Bucket: w.storage.Bucket, DeleteDelay: 2 * time.Second, RestorePointRetention: 20 * time.Second}
	}
	return oncelog.Options{Tier: tier, FS: fsys, Manual: true, Now: func() time.Time { return w.now }, MemoryBytes: 2 << 20,
		SegmentBytes: 1 << 20, CheckpointInterval: 3 * time.Second, Transactions: oncelog.TransactionOptions{StateRecords: 40}}
}

const freeBytesMin = 4 << 20

func (w *world) boot(m *machine) *process {
	p, err := w.tryBoot(m)
	w.must(err)
	return p
}

func (w *world) tryBoot(m *machine) (*process, error) {
	w.note("start node %d", m.number)
	p := &process{machine: m, w: w, greeting: map[string]bool{}}
	m.files.SetTuning(vfs.Tuning{Overlap: w.overlaps, CutBytes: w.cutBytes, PortionBytes: w.portionBytes})
	p.disk = rig.NewDisk(m.files, w.rng, p.wallTime)
	p.disk.Before = p.beforeOperation
	p.disk.Died = func(faultfs.Op) { p.died() }
	// An opaque wrapper would hide the free space, which many stories expect the nodes to know.
	wrapping := min(rig.WrappingOf(w.seed), rig.Embedded)
	if w.overlaps || w.cutBytes > 0 || w.portionBytes > 0 { // Any wrapper hides these settings of the disk.
		wrapping = rig.Unwrapped
	}
	o := node.Options{Node: m.number, Peers: m.peers, Transport: p, Scheduler: p, Store: w.storeOptions(wrapping.Wrap(p.disk.FS)),
		FreeBytesMin: freeBytesMin, CheckpointBytes: 256 << 10, KeepBytes: 512 << 10, LogFileBytes: 128 << 10,
		Events: func(e node.Event) {
			if !p.dead {
				m.events = append(m.events, e)
				w.counts.count(e)
				p.noticeCopy(e)
				p.holdCopy(e)
				w.note("node %d: %v", m.number, e)
			}
		}}
	if w.storage != nil {
		o.Store.Tier.Bucket = w.bucketOf(p)
	}
	if o.Store.Now = p.wallTime; w.configure != nil {
		w.configure(&o)
	}
	var err error
	if p.node, err = node.Open(dir, o); err != nil {
		return nil, err
	}
	m.process, w.dark[m.address] = p, false
	return p, nil
}

// The methods of node.Scheduler follow.

func (p *process) Now() time.Time                          { return p.w.now }
func (p *process) Wait(ready func() bool, until time.Time) { p.w.wait(ready, until) }

func (p *process) Go(task func()) {
	if store := task; storesPortion(task) {
		task = func() {
			p.delayPortion()
			store()
		}
	}
	if p.w.start(p, task); p.loop == nil {
		p.loop = p.w.tasks[len(p.w.tasks)-1]
	}
}

func (p *process) Alone() (leave func()) {
	for p.awaitDisk(hangsStore); p.entered; p.awaitDisk(hangsStore) {
		p.w.wait(func() bool { return !p.entered }, time.Time{})
	}
	p.entered = true
	return func() { p.entered = false }
}

func (p *process) kill() {
	if !p.dead {
		p.disk.Die(faultfs.Op{})
	}
}

func (p *process) cutPower() {
	p.losesPower = true
	p.kill()
}

// died keeps the files as they are at this instant, and lets the tasks of the node end unheard.
func (p *process) died() {
	w := p.w
	w.note("node %d is gone; power lost: %v", p.number, p.losesPower)
	p.files, p.process, p.dead, p.paused = p.disk.AfterCrash(p.losesPower, true), nil, true, false
	w.checkImage(p.machine)
	delete(w.listening, p.address)
	if w.dark[p.address] = p.losesPower; !p.losesPower {
		for _, other := range w.processes() {
			if !w.cut[link{p.address, other.address}] {
				w.after(w.duration(time.Millisecond), func() { other.handle(func() { other.receiver.Lost(p.address) }) })
			}
		}
	}
	p.Go(func() {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_ = p.node.Close(ended) // it reports the ended context
	})
}

// stop closes the node, as SIGTERM does.
func (p *process) stop() {
	p.w.note("stop node %d", p.number)
	p.resume()
	if err := p.run(time.Minute, func() error { return p.node.Close(ctx) }); err != nil && !p.dead && p.disk.CrashAt == rig.Never && !p.isTight() && !p.hasFailedWith(err) {
		p.w.fail("close node %d: %v", p.number, err)
	}
	p.kill()
}

// isTight reports whether the disk is nearly full.
func (m *machine) isTight() bool {
	free, _ := m.files.Space(dir)
	return free >= 0 && free < freeBytesMin
}

func (p *process) resume() {
	missed := p.missed
	p.paused, p.missed = false, nil
	for _, do := range missed {
		p.handle(do)
	}
}

var errNoAnswer = errors.New("no answer")

// run calls f as a task of the process, as its broker would. If that takes too long or the process
// dies, f may still have its effect.
func (p *process) run(timeout time.Duration, f func() error) error {
	err, done := error(nil), false
	p.Go(func() { err = f(); done = !p.dead })
	if p.w.within(timeout, func() bool { return done || p.dead }); !done {
		return errNoAnswer
	}
	return err
}

// use calls f with the store of a role.
func (p *process) use(r *node.Role, timeout time.Duration, f func(*oncelog.Store) error) error {
	return p.run(timeout, func() error {
		defer p.Alone()()
		return f(r.Store)
	})
}

func (w *world) processes() (list []*process) {
	for _, m := range w.machines {
		if m.process != nil {
			list = append(list, m.process)
		}
	}
	return list
}

func (p *process) leads() bool {
	r := p.node.Role()
	return r != nil && r.Leads
}

// leader returns the process that leads in the highest term, or nil.
func (w *world) leader() (leader *process) {
	for _, m := range w.machines {
		if p := m.process; p != nil && p.leads() && !p.paused && (leader == nil || leader.node.Role().Term < p.node.Role().Term) {
			leader = p
		}
	}
	return leader
}

// awaitLeader returns a leader that is not one of some.
func (w *world) awaitLeader(d time.Duration, not ...*process) (leader *process) {
	w.await(d, "a leader", func() bool { leader = w.leader(); return leader != nil && !slices.Contains(not, leader) })
	return leader
}

func (w *world) followers() []*process {
	leader := w.leader()
	return slices.DeleteFunc(w.processes(), func(p *process) bool { return p == leader })
}

// isInSync reports whether every machine runs a member that is in sync or a standby that is current, by its own word too.
func (w *world) isInSync() bool {
	leader := w.leader()
	if leader == nil {
		return false
	}
	s := leader.node.Status()
	for _, m := range s.Standbys {
		if !m.Alive || w.now.Sub(m.CurrentAt) > 2*time.Second {
			return false
		}
	}
	for _, m := range w.machines {
		if m.process == nil || m.process.paused || m.process.node.Role() == nil {
			return false
		}
		own := m.process.node.Status()
		if !own.AllInSync() || own.Term != s.Term || !slices.EqualFunc(own.Members, s.Members, func(a, b node.MemberStatus) bool { return a.Replica == b.Replica }) {
			return false
		}
	}
	return len(s.Members)+len(s.Standbys) == len(w.machines)
}

func (w *world) awaitSync() { w.await(time.Minute, "all members are in sync", w.isInSync) }

// isolate cuts all links of a machine.
func (w *world) isolate(m *machine) {
	w.note("isolate node %d", m.number)
	for _, other := range w.machines {
		w.cut[link{m.address, other.address}], w.cut[link{other.address, m.address}] = true, true
	}
}

func (w *world) mendLinks() {
	w.note("mend all links")
	clear(w.cut)
}

// saw reports whether a machine has had an event with some text.
func (m *machine) saw(kind node.EventKind, text string) bool {
	return slices.ContainsFunc(m.events, func(e node.Event) bool { return e.Kind == kind && strings.Contains(e.Text, text) })
}
