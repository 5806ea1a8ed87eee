package clustersim

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// flipText damages the first segment of events[0] on a machine that is down, in the record with some text.
func (w *world) flipText(m *machine, text string) {
	name := w.list(m, events[0].String())[0]
	at := strings.Index(contents(w, m.files, dir)[name], text)
	if at < 0 {
		w.fail("node %d does not have %q", m.number, text)
	}
	w.flipAt(m, name, int64(at))
}

func (w *world) cutAllPower() {
	for _, p := range w.processes() {
		p.cutPower()
	}
}

// Each node has a flipped bit in another batch, of which its Raft log has no copy. Without a checkpoint, each node
// needs that entry again after its crash.
func TestOnce_FlippedBitsCostNoVote(t *testing.T) {
	sample.Slow(t)
	for name, end := range map[string]func(*process){"stop": (*process).stop, "kill": (*process).kill, "power loss": (*process).cutPower} {
		for _, checkpoints := range []bool{true, false} {
			t.Run(fmt.Sprint(name, "/checkpoints=", checkpoints), func(t *testing.T) {
				play(t, func(w *world) {
					w.portionBytes = 1
					if !checkpoints {
						w.configure = func(o *node.Options) {
							putOffErasure(o) // It makes a checkpoint.
							o.Store.CheckpointInterval = time.Hour
						}
					}
					m, p := running3(w)
					p.writeSlowly(1, events[0], "", 100)
					for _, victim := range w.machines {
						m.newProducer(fmt.Sprint("flipped", victim.number)).writeSlowly(2, events[0], "", 100)
					}
					w.sleep(4 * time.Second)
					for _, victim := range w.processes() {
						end(victim)
					}
					for _, victim := range w.machines {
						w.flipText(victim, fmt.Sprint("flipped", victim.number))
					}
					w.startAll()
					p.write(events[1], "", 100)
					m.readEverywhere()
					m.check()
					m.check() // The first one may have found damage.
					if w.counts.DroppedReplicas > 0 {
						w.fail("a node has given up its vote")
					}
					for _, victim := range w.machines {
						if isRepaired := victim.saw(node.EventDamage, "has repaired an entry"); isRepaired != (!checkpoints && name != "stop") {
							w.fail("node %d has repaired an entry: %v", victim.number, isRepaired)
						}
					}
				})
			})
		}
	}
}

// One entry has three batches, and each node has damage in another one of them.
func TestOnce_EachNodeLacksABatchOfOneEntry(t *testing.T) {
	play(t, func(w *world) {
		m, p := writingOnce(w)
		p.writeSlowly(1, events[0], "", 100)
		var producers []*producer
		var requests []request
		var appends []oncelog.Submission
		for _, victim := range w.machines {
			p := m.newProducer(fmt.Sprint("flipped", victim.number))
			r := p.next(events[0], "", 100)
			producers, requests = append(producers, p), append(requests, r)
			appends = append(appends, oncelog.Submission{Partition: r.tp, Batch: r.batch})
		}
		w.do("append three batches", func(s *oncelog.Store) error { return s.AppendAll(ctx, appends, oncelog.AppendOptions{}) })
		for i, p := range producers {
			p.deliver(requests[i]) // The model learns the offset from this duplicate.
		}
		w.sleep(time.Second)
		w.cutAllPower()
		for _, victim := range w.machines {
			w.flipText(victim, fmt.Sprint("flipped", victim.number))
		}
		w.startAll()
		m.check()
		w.checkVotesKept()
	})
}

// Only the victim and its partner have an entry, and the victim's copy is damaged. It waits for the partner, and
// afterwards the cluster can do without that node.
func TestOnce_DamagedEntryIsRepaired(t *testing.T) {
	for _, victimLeads := range []bool{true, false} {
		t.Run(fmt.Sprint("leader=", victimLeads), func(t *testing.T) {
			play(t, func(w *world) {
				c := newPair(w, victimLeads)
				c.newProducer("secret").write(events[0], "", 100)
				w.sleep(time.Second)
				w.cutAllPower()
				w.flipText(c.victim, secret)
				w.boot(c.victim)
				w.boot(c.away)
				w.sleep(15 * time.Second)
				if !c.victim.saw(node.EventDamage, "no node that can complete") || !strings.Contains(c.victim.process.node.Status().Waiting, "Start all nodes") {
					w.fail("the node does not say what it waits for")
				}
				advises := func() bool {
					return strings.Contains(c.victim.process.node.Status().Waiting, "a copy of each directory")
				}
				if advises() {
					w.fail("the node advises a detach at once")
				}
				w.await(time.Minute, "the node advises a detach", advises)

				w.boot(c.partner)
				w.await(time.Minute, "the entry is repaired", func() bool { return c.victim.saw(node.EventDamage, "has repaired an entry") })
				c.restartWithoutPartner()
				c.checkAll()
			})
		})
	}
}

// The damaged entry is the last one, so the node does not know that it is committed, and Raft itself must read it.
func TestOnce_RaftRestsForADamagedEntry(t *testing.T) {
	play(t, func(w *world) {
		c := newPair(w, false)
		p := c.newProducer("secret")
		isSent := false
		w.drops = func(_ *process, to string, message []byte) bool {
			isLost := isSent && to == c.victim.process.address
			isSent = isSent || to == c.victim.process.address && bytes.Contains(message, []byte(secret))
			return isLost
		}
		p.write(events[0], "", 100)
		w.sleep(300 * time.Millisecond) // until a mark proves the write
		w.drops = nil
		w.cutAllPower()
		w.flipText(c.victim, secret)
		w.boot(c.victim)
		w.boot(c.away)
		w.await(time.Minute, "the node waits for the entry", func() bool { return c.victim.saw(node.EventDamage, "no node that can complete") })
		w.await(time.Minute, "Raft rests", func() bool { return c.victim.saw(node.EventWaiting, "to send batches that are damaged") })
		c.checkAll()
	})
}

// The other nodes have applied and trimmed the damaged entry, so the node gets a copy instead.
func TestOnce_DamagedEntryIsGivenUpForACopy(t *testing.T) {
	play(t, func(w *world) {
		m, p := writingOnce(w)
		p.writeSlowly(1, events[0], "", 100)
		m.newProducer("secret").write(events[0], "", 100)
		w.sleep(time.Second)
		victim := w.followers()[0].machine
		victim.process.cutPower()
		w.flipText(victim, secret)
		p.writeSlowly(40, events[1], "", 30<<10)
		w.boot(victim)
		m.check()
		if victim.saw(node.EventDamage, "has repaired an entry") || victim.process.node.Status().Copies == 0 || w.counts.DroppedReplicas > 0 {
			w.fail("the node has got no copy, or has given up its vote")
		}
	})
}
