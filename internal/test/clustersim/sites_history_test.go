package clustersim

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs"
)

var sitesRunner = rig.NewRunner(flag.CommandLine, "clustersim.sites", func(seed uint64, _ bool) (counts, *rig.Violation) {
	w, v := simulate(running, seed, runSites)
	return w.counts, v
}, (*counts).add)

func TestHistories_Sites(t *testing.T) {
	running = t
	sitesRunner.Test(t, 8, 0)
}

// sitesHistory is clients and faults at two sites, until the main one is lost.
type sitesHistory struct {
	*history
	sites  *sites
	voters int32
}

func runSites(w *world) {
	w.counts.Histories++
	w.portionBytes = rig.PortionBytes(w.seed / tieredOneIn)
	if w.seed%tieredOneIn == 0 {
		w.addBucket()
	}
	h := sitesHistory{history: &history{world: w, stormy: true}, voters: pick(w, []int32{1, 3, 3})}
	s := newSites(w, h.voters)
	h.sites, h.model = s, s.model
	w.line.latency = pick(w, []time.Duration{time.Millisecond, 25 * time.Millisecond, 75 * time.Millisecond})
	w.line.rate = pick(w, []int{0, 300_000})
	w.weather = pick(w, []weather{{}, {}, {lost: 0.02, doubled: 0.02, late: 0.01, flipped: 0.002}})
	h.startClients()
	w.boot(s.far)
	if w.chance(0.9) { // Otherwise the site may be lost during the first copy.
		w.within(time.Minute, w.isInSync)
	}
	for range w.rng.IntN(12) {
		w.sleep(w.duration(pick(w, []time.Duration{50 * time.Millisecond, time.Second, 6 * time.Second})))
		h.strike()
	}
	h.awaitLoss()
	h.loseSite()
	if h.failOver() {
		h.returnOld()
	}
	s.cutPowerOfOld()
}

func (h sitesHistory) startClients() {
	s := h.sites
	m, keyed := s.model, s.newProducer("keyed")
	h.repeat(300*time.Millisecond, func() { s.writer.write(pick(h.world, events[:]), "", h.rng.IntN(5000)) })
	h.repeat(400*time.Millisecond, func() {
		if h.chance(0.3) {
			keyed.write(short, "", 300)
		} else {
			keyed.write(latest, fmt.Sprint("key", h.rng.IntN(12)), pick(h.world, []int{-1, 100, 200}))
		}
	})
	h.repeat(700*time.Millisecond, func() { s.transactor.transact(h.chance(0.8)) })
	h.repeat(3*time.Second, m.administer)
	h.repeat(3*time.Second, m.changeCredentials)
	h.repeat(time.Second, func() {
		id := insist(h.world, "get a producer id", func(s *oncelog.Store) (batch.Producer, error) { return s.Transactions().NewProducerID(ctx) })
		s.producerIDs = append(s.producerIDs, id.ID)
	})
}

// strike begins a fault, which ends by itself.
func (h sitesHistory) strike() {
	p := h.victim()
	if far := h.sites.far.process; far != nil && h.chance(0.4) {
		p = far
	}
	if p == nil {
		return
	}
	faults := []func(*process){h.crash, h.crash, h.blackout, h.pause, h.cutLinks, h.restart, h.fillDisk, h.hangDisk, h.outlastRaftLog,
		h.slowLine, h.slowLine, h.cutLine, h.cutLine, h.depose, h.move, h.move}
	if p.machine == h.sites.far {
		faults = append(faults, h.wipeFar, h.flip, h.flip, h.flip, h.fillDuringCopy, h.fillDuringCopy)
	} else if h.voters > 1 {
		faults = append(faults, h.wipe)
	}
	fault := pick(h.world, faults)
	h.spawn(func() {
		if !p.dead && !h.isSiteLost {
			fault(p)
		}
	})
}

// slowLine makes the line slower than the writes for a while.
func (h sitesHistory) slowLine(*process) {
	h.note("the line is slow")
	h.line.rate = 10_000
	h.sleep(h.duration(25 * time.Second))
	h.note("the line is fast")
	h.line.rate = 300_000
}

// cutLine cuts the line, often for longer than the voters keep entries.
func (h sitesHistory) cutLine(*process) {
	h.counts.Cuts++
	h.note("the line is cut")
	h.line.isCut = true
	h.sleep(h.duration(30 * time.Second))
	if !h.isSiteLost {
		h.note("the line is back")
		h.line.isCut = false
	}
}

// depose leaves a leader only its link to the second site.
func (h sitesHistory) depose(*process) {
	leader := h.leader()
	if leader == nil {
		return
	}
	var links []link
	for _, m := range h.machines {
		if m != h.sites.far {
			links = append(links, link{leader.address, m.address}, link{m.address, leader.address})
		}
	}
	h.note("node %d reaches only the second site", leader.number)
	for _, l := range links {
		h.cut[l] = true
	}
	h.sleep(h.duration(6 * time.Second))
	for _, l := range links {
		delete(h.cut, l)
	}
}

func (h sitesHistory) wipeFar(p *process) {
	h.harm(p.machine, func() {
		h.counts.Wipes++
		h.sites.wipeFar()
		h.downtime()
		h.revive(p.machine)
	})
}

// fillDuringCopy keeps a node away until it needs a copy, for which it then has little space.
func (h sitesHistory) fillDuringCopy(p *process) {
	h.outlastRaftLog(p)
	if h.awaitCopy(10 * time.Second) {
		h.sleep(h.duration(500 * time.Millisecond))
		h.counts.FullDisks++
		p.files.SetCapacity(p.files.Used() + h.rng.Int64N(100_000) + 1)
		p.wasFull = true
		h.sleep(h.duration(10 * time.Second))
		p.files.SetCapacity(0)
	}
}

func (h sitesHistory) awaitCopy(d time.Duration) bool {
	return h.within(d, func() bool {
		p := h.sites.far.process
		if p == nil {
			return false
		}
		m, _ := p.node.Status().Standby(p.number)
		return m.State == node.StateCopying
	})
}

// move moves the cluster to the second site, or a part of the way, and back.
func (h sitesHistory) move(*process) {
	far := h.sites.far
	h.harm(far, func() {
		main := slices.DeleteFunc(slices.Clone(h.machines), func(m *machine) bool { return m == far })
		h.sites.wasVoter = true
		h.setStandby(far, false)
		if h.chance(0.7) {
			h.leadAt(far)
			for _, m := range main[:h.rng.IntN(len(main)+1)] {
				h.setStandby(m, true)
			}
			h.downtime()
		}
		for _, m := range main {
			h.setStandby(m, false)
		}
		h.setStandby(far, true)
	})
}

// insistOn repeats an order until it is made.
func (h sitesHistory) insistOn(what string, f func(*node.Node) error) {
	for deadline := h.now.Add(5 * time.Minute); h.now.Before(deadline); h.sleep(300 * time.Millisecond) {
		if h.isSiteLost {
			panic(errSiteLost)
		}
		if p := h.victim(); p != nil {
			err := p.run(15*time.Second, func() error { return f(p.node) })
			if h.note("%s at node %d: %v", what, p.number, err); err == nil {
				return
			}
		}
	}
	h.fail("%s never succeeds", what)
}

func (h sitesHistory) leadAt(m *machine) {
	h.insistOn(fmt.Sprint("lead ", m.number), func(n *node.Node) error { return n.Transfer(ctx, m.number) })
}

// setStandby changes a role as an operator does, who moves the lead away from a node if that is in the way.
func (h sitesHistory) setStandby(m *machine, standby bool) {
	h.counts.RoleChanges++
	h.insistOn(fmt.Sprintf("role %d, standby %v", m.number, standby), func(n *node.Node) error {
		status := n.Status()
		other := slices.IndexFunc(status.Members, func(x node.MemberStatus) bool { return x.InSync && x.Node != m.number })
		if standby && status.Leader == m.number && other >= 0 {
			if err := n.Transfer(ctx, status.Members[other].Node); err != nil {
				return err
			}
		}
		if err := n.SetStandby(ctx, m.number, standby); err != nil || standby {
			return err
		}
		return n.AwaitVote(ctx, m.number)
	})
}

// awaitLoss waits for the moment at which the site is lost: any, one during a copy, or one after the faults.
func (h sitesHistory) awaitLoss() {
	switch h.rng.IntN(4) {
	case 0:
		h.sleep(h.duration(10 * time.Second))
	case 1:
		h.stormy = false
		h.await(10*time.Minute, "clients and faults end", func() bool { return h.busy == 0 })
		h.weather = weather{}
		h.sleep(3 * time.Second) // until late messages have arrived
		h.sites.check()
	default:
		h.line.isCut = true
		h.sleep(20 * time.Second) // An erasure begins, and waits for the standby in vain.
		h.line.isCut, h.line.rate = false, 60_000
		h.awaitCopy(20 * time.Second)
		h.sleep(h.duration(pick(h.world, []time.Duration{time.Second, 8 * time.Second})))
	}
}

// loseSite ends the main site, or only its line, and then stops the far node.
func (h sitesHistory) loseSite() {
	s := h.sites
	s.loseSite()
	h.stormy = false
	if h.chance(0.6) {
		s.cutPowerOfOld()
	}
	if p := s.far.process; p != nil && h.chance(0.5) {
		p.cutPower()
	}
	h.await(5*time.Minute, "clients and faults end", func() bool { return h.busy == 0 })
	h.weather = weather{}
	if p := s.far.process; p != nil {
		p.stop()
	}
	h.sleep(3 * time.Second) // until late messages have arrived
	if h.chance(0.5) {
		for _, m := range s.old {
			if m.process != nil {
				m.process.paused = true
			}
		}
		h.line.isCut = false
	}
}

// failOver reports whether a successor runs.
func (h sitesHistory) failOver() bool {
	s, far := h.sites, h.sites.far
	if h.chance(0.2) {
		far.files.SetCapacity(far.files.Used() + h.rng.Int64N(50_000) + 1)
		if _, _, err := h.tryFailover(far, -1, false); err != nil {
			h.counts.InterruptedFailovers++
		}
	}
	far.files.SetCapacity(0)
	var crashes []int
	for again := true; again; again = h.chance(0.4) {
		crashes = append(crashes, h.rng.IntN(pick(h.world, []int{50, 2000})))
	}
	result, err := s.failOver(crashes...)
	mayLack := far.tampered || far.rotten || s.wasVoter && (far.wasFull || far.saw(node.EventCopy, takesEntriesFirst))
	if err != nil && (mayLack || len(far.shown) == 0 && s.currentAt.IsZero() && errors.Is(err, node.ErrRefused)) {
		h.counts.ExcusedFailovers++
		return false
	}
	h.must(err)
	if mayLack { // The node may not have found its damage, or a crash may have hidden its report.
		h.counts.ExcusedFailovers++
		return false
	}
	s.startSuccessor(result)
	return true
}

// returnOld brings the old site back whole, in part, or with empty disks.
func (h sitesHistory) returnOld() {
	s := h.sites
	var which []*machine
	areEmpty := h.chance(0.2)
	if areEmpty {
		s.cutPowerOfOld()
	}
	for _, m := range s.old {
		if areEmpty {
			m.files = vfs.NewMem()
		}
		if m.files.SetCapacity(0); areEmpty || h.chance(0.8) {
			which = append(which, m)
		}
	}
	s.returnOld(which)
}
