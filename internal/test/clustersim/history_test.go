package clustersim

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/cluster/replica"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

var storySeeds = flag.Int("clustersim.stories", 1, "run each single situation with so many seeds")

func init() {
	rig.OverlapFlag(flag.CommandLine)
	rig.PortionFlag(flag.CommandLine)
}

// counts is what histories have tested.
type counts struct {
	Histories, Acknowledged, Retries, Reads                       int
	Crashes, Pauses, Cuts, Wipes, Flips, FullDisks, MemberChanges int
	Promotions, Copies, DroppedReplicas, Damage                   int
	ZeroedEnds, SkewedClocks, HangingDisks, CredentialChanges     int
	Overlapping, Prepared, Zombies, Restores, FailedSyncs         int
	Survivors, Rollbacks, Bursts                                  int

	// Of standbys.
	Failovers, InterruptedFailovers, ExcusedFailovers, RoleChanges, Retirements int

	// Of writing once; see steps.
	Outlines, CompletedOutlines, PortionsAhead, LeaderPortions    int
	OutlineReads, Fillings, Links, ErasedFrames, InterruptedSteps int
}

func (c *counts) count(e node.Event) {
	switch {
	case e.Kind == node.EventRole && strings.Contains(e.Text, "leads"):
		c.Promotions++
	case e.Kind == node.EventCopy && strings.Contains(e.Text, "has copied"):
		c.Copies++
	case e.Kind == node.EventReplicaDropped:
		c.DroppedReplicas++
	case e.Kind == node.EventDamage:
		c.Damage++
	}
}

func (c *counts) add(o counts) {
	sum, more := reflect.ValueOf(c).Elem(), reflect.ValueOf(o)
	for i := range sum.NumField() {
		sum.Field(i).SetInt(sum.Field(i).Int() + more.Field(i).Int())
	}
}

// running is the test whose histories the runner runs.
var running *testing.T

// tested is the sum of all histories that the runner has run.
var tested struct {
	sync.Mutex
	counts
}

var runner = rig.NewRunner(flag.CommandLine, "clustersim", func(seed uint64, _ bool) (counts, *rig.Violation) {
	w, v := simulate(running, seed, runHistory)
	tested.Lock()
	defer tested.Unlock()
	tested.add(w.counts)
	return w.counts, v
}, (*counts).add)

func TestHistories(t *testing.T) {
	running = t
	const fixed = 20
	runner.Test(t, fixed, 0)
	c := tested.counts
	least := min(c.Outlines, c.CompletedOutlines, c.PortionsAhead, c.LeaderPortions, c.OutlineReads, c.Fillings, c.Links, c.ErasedFrames, c.InterruptedSteps)
	if c.Histories >= fixed && least == 0 && rig.PortionBytes(1) > 0 { // The flag can turn tiny portions off.
		t.Errorf("the histories have left out a step of writing once: %+v", c)
	}
}

func TestHistories_SeedReproduces(t *testing.T) {
	for _, seed := range []uint64{5, 19} { // The second one cuts its bursts into several entries.
		first, _ := simulate(t, seed, runHistory)
		second, _ := simulate(t, seed, runHistory)
		for i, line := range first.trace {
			if i >= len(second.trace) || second.trace[i] != line {
				t.Fatalf("seed %d, line %d differs:\n%s\n%s", seed, i, line, second.trace[min(i, len(second.trace)-1)])
			}
		}
	}
}

// history is clients and faults at the same time.
type history struct {
	*world
	writer   *producer // of events, without transactions; may be nil
	model    *model
	consumer *consumer
	stormy   bool
	busy     int      // clients and faults that have not ended
	harmed   *machine // the one that may lack what it has promised; the cluster survives only one
	highest  int32    // number of a node
}

func runHistory(w *world) {
	h := &history{world: w, stormy: true, highest: pick(w, []int32{3, 3, 3, 3, 5})}
	w.counts.Histories++
	w.losesMajority = true
	w.build(h.highest)
	w.weather = pick(w, []weather{{}, {lost: 0.02, doubled: 0.02, late: 0.01, flipped: 0.002}, {lost: 0.1, doubled: 0.1, late: 0.05, flipped: 0.01}})
	w.overlaps = w.chance(0.3) || w.overlaps
	if w.overlaps {
		w.counts.Overlapping++
	}
	if limit := pick(w, []time.Duration{0, 3 * time.Millisecond, 20 * time.Millisecond}); limit > 0 {
		w.slowDownDisks(limit)
	}
	w.cutBytes = rig.CutBytes(w.seed)
	w.portionBytes = rig.PortionBytes(w.seed / tieredOneIn) // The division makes it independent of the bucket.
	if w.portionBytes > 0 {
		w.delayPortions()
	}
	if w.seed%tieredOneIn == 0 {
		w.addBucket()
		w.storage.stormy = true
	}
	w.startAll()
	h.spawn(func() {
		h.model = newModel(w)
		h.startClients()
	})
	for range 6 + w.rng.IntN(12) {
		w.sleep(w.duration(pick(w, []time.Duration{50 * time.Millisecond, time.Second, 4 * time.Second})))
		h.strike()
	}
	w.sleep(w.duration(2 * time.Second))
	w.note("the faults end")
	if h.stormy, w.weather = false, (weather{}); w.storage != nil {
		w.storage.stormy = false
	}
	w.await(5*time.Minute, "clients and faults end", func() bool { return h.busy == 0 })
	w.sleep(3 * time.Second) // until late messages have arrived
	w.await(time.Minute, "the attached consumer reaches the end", h.consumer.isAtEnd)
	h.consumer.stop()
	if s := h.model.service; s != nil {
		s.resolveLast()
	}
	h.model.check()
	w.checkVotesKept()
	if w.storage != nil {
		h.model.loseAllDisks()
	}
	h.detachOne()
	w.checkSurvivors()
}

func (h *history) spawn(f func()) {
	h.busy++
	h.start(nil, func() {
		defer func() {
			if p := recover(); p != nil && p != errSiteLost {
				panic(p)
			}
			h.busy--
		}()
		f()
	})
}

// repeat runs a client until the faults end.
func (h *history) repeat(pause time.Duration, step func()) {
	h.spawn(func() {
		for h.stormy {
			step()
			if h.chance(0.7) {
				h.sleep(h.duration(pause))
			}
		}
	})
}

func (h *history) startClients() {
	m := h.model
	writer, keyed, transactor := m.newProducer("writer"), m.newProducer("keyed"), m.newTransactor("transactor")
	h.writer = writer
	var leader *process
	h.repeat(400*time.Millisecond, func() {
		if now := h.leader(); now != leader {
			leader = now
			writer.retryLast(func(r request) oncelog.Appended { return insist(h.world, "retry", r.send) })
		}
		if h.cutBytes > 0 && h.chance(0.2) {
			writer.writeBurst(func() int { return h.rng.IntN(5000) })
			return
		}
		size := h.rng.IntN(5000)
		if h.chance(0.01) {
			size *= 100 // up to the size of a segment
		}
		writer.write(pick(h.world, events[:]), "", size)
	})
	h.repeat(400*time.Millisecond, func() {
		if h.chance(0.3) {
			keyed.write(short, "", 300)
		} else {
			keyed.write(latest, fmt.Sprint("key", h.rng.IntN(12)), pick(h.world, []int{-1, 100, 200}))
		}
	})
	h.repeat(time.Second, func() { transactor.transact(h.chance(0.8)) })
	h.repeat(3*time.Second, m.administer)
	h.repeat(3*time.Second, m.changeCredentials)
	h.consumer = m.attach(h.victim())
	h.repeat(3*time.Second, func() { // nothing is old enough, whatever the clock of the leader shows
		h.do("expire", func(s *oncelog.Store) error { return expireAll(s, events[:]...) })
	})
	for range 2 {
		h.repeat(500*time.Millisecond, func() {
			if list := h.processes(); len(list) > 0 {
				m.readAt(pick(h.world, list))
			}
			h.sleep(time.Millisecond)
		})
	}
	if h.seed%2 == 1 {
		s := m.newService(oncelog.TopicConfig{})
		h.repeat(200*time.Millisecond, s.run)
		h.repeat(10*time.Second, s.run) // a second instance, which fences the first
	}
}

// victim returns a running process, often the leader, or nil.
func (h *history) victim() *process {
	if leader := h.leader(); leader != nil && h.chance(0.5) {
		return leader
	}
	if list := h.processes(); len(list) > 0 {
		return pick(h.world, list)
	}
	return nil
}

// strike begins a fault, which ends by itself.
func (h *history) strike() {
	p := h.victim()
	if p == nil {
		return
	}
	faults := []func(*process){h.crash, h.crash, h.crash, h.blackout, h.pause, h.cutLinks, h.cutLinks, h.restart, h.moveLead,
		h.wipe, h.wipe, h.flip, h.flip, h.fillDisk, h.changeMembers, h.zeroEnd, h.skewClock, h.hangDisk, h.failSyncs, h.failSyncs,
		h.loseMajority, h.outlastRaftLog}
	if h.portionBytes > 0 {
		faults = append(faults, h.crashInStep, h.crashInStep, h.crashInStep, h.replaceEntry, h.replaceEntry, h.blackout)
	}
	fault := pick(h.world, faults)
	h.spawn(func() {
		if !p.dead {
			fault(p)
		}
	})
}

func (h *history) downtime() {
	h.sleep(h.duration(pick(h.world, []time.Duration{20 * time.Millisecond, 2 * time.Second, 10 * time.Second})))
}

// revive starts a machine, unless it runs or was removed.
func (h *history) revive(m *machine) {
	if m.process == nil && slices.Contains(h.machines, m) {
		h.boot(m)
	}
}

// crash ends a process, often in the middle of what it writes, and sometimes again while it recovers.
func (h *history) crash(p *process) {
	for again := true; again && p != nil; again = h.stormy && h.chance(0.3) {
		h.counts.Crashes++
		if p.losesPower = h.chance(0.6); h.chance(0.5) {
			p.disk.CrashIn(h.rng.IntN(pick(h.world, []int{10, 300})), h.chance(0.5))
		} else {
			p.disk.CrashAtSync(1 + h.rng.IntN(6))
		}
		h.within(2*time.Second, func() bool { return p.dead })
		p.kill()
		h.downtime()
		h.revive(p.machine)
		p = p.machine.process
	}
}

func (h *history) blackout(*process) {
	for _, p := range h.processes() {
		h.counts.Crashes++
		p.cutPower()
		h.spawn(func() { h.downtime(); h.revive(p.machine) })
	}
}

func (h *history) restart(p *process) {
	p.stop()
	h.downtime()
	h.revive(p.machine)
}

func (h *history) pause(p *process) {
	h.counts.Pauses++
	h.note("pause node %d", p.number)
	p.paused = true
	h.sleep(h.duration(6 * time.Second))
	h.note("resume node %d", p.number)
	if p.paused = false; h.model != nil { // a read can come before the messages that it has missed
		h.spawn(func() { h.model.readAt(p) })
		h.sleep(time.Millisecond)
	}
	p.resume()
}

func (h *history) cutLinks(p *process) {
	h.counts.Cuts++
	var links []link
	out, in, all := h.chance(0.8), h.chance(0.8), h.chance(0.7)
	for _, m := range h.machines {
		if m != p.machine && (all || h.chance(0.5)) {
			if out {
				links = append(links, link{p.address, m.address})
			}
			if in {
				links = append(links, link{m.address, p.address})
			}
		}
	}
	h.note("cut %v", links)
	for _, l := range links {
		h.cut[l] = true
	}
	h.sleep(h.duration(8 * time.Second))
	h.note("mend %v", links)
	for _, l := range links {
		delete(h.cut, l)
	}
}

func (h *history) moveLead(p *process) {
	to := pick(h.world, h.machines).number
	err := p.run(time.Minute, func() error { return p.node.Transfer(ctx, to) })
	h.note("move the lead to node %d: %v", to, err)
}

// harm calls f once all members are in sync, and lets no other harm begin until they are again.
func (h *history) harm(m *machine, f func()) {
	if !h.within(5*time.Second, func() bool { return h.harmed == nil && h.isInSync() }) || h.harmed != nil || !h.isInSync() || !slices.Contains(h.machines, m) {
		return
	}
	h.harmed = m
	f()
	h.sleep(3 * time.Second)
	h.await(4*time.Minute, fmt.Sprintf("the cluster recovers from the harm to node %d", m.number), func() bool { return h.isSiteLost || h.isInSync() })
	h.harmed = nil
}

func (h *history) wipe(p *process) {
	m := p.machine
	h.harm(m, func() {
		h.counts.Wipes++
		m.process.kill()
		h.note("wipe node %d", m.number)
		m.files, m.rotten, m.shown = vfs.NewMem(), false, nil
		h.downtime()
		h.revive(m)
	})
}

func (h *history) flip(p *process) {
	m := p.machine
	h.harm(m, func() {
		// After a crash the very last write cannot be distinguished from a torn one.
		p := m.process
		if p.stop(); m.process == nil && p.node.Err() == nil && isClosed(p.node.Done()) && p.disk.CrashAt == rig.Never && !m.isTight() {
			h.counts.Flips++
			names := h.list(m, pick(h.world, []string{replica.LogDir, replica.LogDir, "events-0", "latest-0", ""}))
			// Of a partition one sound copy must be left, whatever else fails.
			if name := pick(h.world, append(names, "")); name != "" && (!strings.HasSuffix(name, ".log") || !slices.ContainsFunc(h.machines, func(m *machine) bool { return m.rotten })) {
				h.flipBit(m, name)
			}
		}
		h.downtime()
		h.revive(m)
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// list returns the files of the Raft log, the segments of a partition, or for "" the node file.
func (w *world) list(m *machine, subdir string) (names []string) {
	entries, _ := m.files.ReadDir(path.Join(dir, subdir)) // a partition may be missing
	for _, e := range entries {
		if ext := path.Ext(e.Name()); ext == ".raft" && subdir != "" || ext == ".log" || ext == ".node" {
			names = append(names, path.Join(dir, subdir, e.Name()))
		}
	}
	return names
}

// flipBit changes a byte that is not zero, so that it misses unused space.
func (w *world) flipBit(m *machine, name string) {
	content, err := vfs.ReadFile(m.files, name, 1<<30)
	w.must(err)
	var used []int
	for i, b := range content {
		if b != 0 {
			used = append(used, i)
		}
	}
	if len(used) > 0 {
		w.flipAt(m, name, int64(pick(w, used)))
	}
}

func (w *world) flipAt(m *machine, name string, pos int64) {
	w.note("flip a bit at %d of %s of node %d", pos, name, m.number)
	f, err := m.files.OpenFile(name, os.O_RDWR, 0)
	w.must(err)
	var b [1]byte
	_, readErr := f.ReadAt(b[:], pos)
	b[0] ^= 1 << w.rng.IntN(8)
	_, writeErr := f.WriteAt(b[:], pos)
	w.must(errors.Join(readErr, writeErr, f.Sync(), f.Close()))
	m.tampered = true
	m.rotten = m.rotten || strings.HasSuffix(name, ".log")
}

// fillDisk leaves one disk or all of them little space, or none at all.
func (h *history) fillDisk(p *process) {
	h.counts.FullDisks++
	victims := []*machine{p.machine}
	if h.chance(0.5) {
		victims = slices.Clone(h.machines)
	}
	left := pick(h.world, []int64{0, 64 << 10, freeBytesMin / 2})
	for _, m := range victims {
		h.note("leave %d bytes on the disk of node %d", left, m.number)
		m.files.SetCapacity(m.files.Used() + left + 1)
		m.wasFull = true
	}
	h.sleep(h.duration(6 * time.Second))
	h.note("the disks have space")
	for _, m := range victims {
		m.files.SetCapacity(0)
	}
}

// changeMembers adds a node, or removes one of more than three.
func (h *history) changeMembers(p *process) {
	m := p.machine
	h.harm(m, func() {
		h.counts.MemberChanges++
		if len(h.machines) <= 3 {
			h.highest++
			h.order("add a node", node.ErrDuplicateNode, func(n *node.Node) error { return n.Add(ctx, h.highest, addressOf(h.highest)) })
			h.peers[h.highest] = addressOf(h.highest)
			h.boot(h.newMachine(h.highest, addressOf(h.highest)))
			for _, m := range h.machines { // a wiped node must find a member
				m.peers[h.highest] = addressOf(h.highest)
			}
			return
		}
		m.mayStop = true
		h.order(fmt.Sprint("remove node ", m.number), node.ErrUnknownNode, func(n *node.Node) error { return n.Remove(ctx, m.number) })
		if m.process != nil {
			m.process.kill()
		}
		delete(h.peers, m.number)
		h.machines = slices.DeleteFunc(h.machines, func(other *machine) bool { return other == m })
	})
}

// order repeats a change of the members until it is known to be made.
func (h *history) order(what string, made error, f func(*node.Node) error) {
	for deadline := h.now.Add(3 * time.Minute); h.now.Before(deadline); h.sleep(100 * time.Millisecond) {
		if p := h.victim(); p != nil {
			err := p.run(time.Minute, func() error { return f(p.node) })
			if h.note("%s at node %d: %v", what, p.number, err); err == nil || errors.Is(err, made) {
				return
			}
		}
	}
	h.fail("%s never succeeds", what)
}

// detachOne makes the directory of a node a plain store, which must have all.
func (h *history) detachOne() {
	p := pick(h.world, h.processes())
	if h.chance(0.5) {
		p.cutPower()
	} else {
		p.stop()
	}
	found, err := node.Detach(ctx, dir, h.storeOptions(p.files))
	if h.must(err); found.Lost != nil || len(found.Torn) > 0 {
		h.fail("detach node %d: %+v", p.number, found)
	}
	s, err := oncelog.Open(dir, h.storeOptions(p.files))
	h.must(err)
	if h.writer != nil {
		h.writer.retryLast(func(r request) oncelog.Appended {
			a, err := r.send(s)
			h.must(err)
			return a
		})
	}
	if err := errors.Join(h.model.compare(s), s.Close(ctx)); err != nil {
		h.fail("detached node %d: %v", p.number, err)
	}
}

// TestHistories_FailedSyncDuringStop plays a history in which a sync of the Raft log fails while a node trims its
// segments. The error of Close must wrap that cause.
func TestHistories_FailedSyncDuringStop(t *testing.T) {
	sample.Slow(t)
	if _, v := simulate(t, 11544172800586299482, runHistory); v != nil {
		t.Fatal(v.What)
	}
}
