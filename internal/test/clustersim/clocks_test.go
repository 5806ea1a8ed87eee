package clustersim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

const day = 24 * time.Hour

// wallTime returns the time on the clock of the machine.
func (p *process) wallTime() time.Time { return p.w.now.Add(p.w.shift + p.skew) }

// skewClock is the fault of a history: the clock of one node is wrong, from a restart or from now on.
func (h *history) skewClock(p *process) {
	if slices.ContainsFunc(h.machines, func(m *machine) bool { return m.skew != 0 }) {
		return
	}
	h.counts.SkewedClocks++
	p.skew = pick(h.world, []time.Duration{time.Minute, time.Hour, 2 * day, 30 * day, 400 * day}) * pick(h.world, []time.Duration{1, -1})
	h.note("the clock of node %d is wrong by %v", p.number, p.skew)
	if h.chance(0.5) {
		h.restart(p)
	}
	if h.downtime(); h.chance(0.5) {
		h.note("the clock of node %d is corrected", p.number)
		p.skew = 0
	}
}

// expireAll has a store delete what is too old: records, committed offsets and idle producers.
func expireAll(s *oncelog.Store, partitions ...oncelog.TopicPartition) error {
	for _, tp := range partitions {
		l, err := owner.Inside(s).Log(tp)
		if err == nil {
			l.ExpireProducers()
			_, err = l.Retain(ctx)
		}
		if err != nil {
			return err
		}
	}
	_, err := s.Groups().Expire(ctx)
	return err
}

var week = oncelog.TopicPartition{Topic: "week"}

// lead moves the lead to a machine.
func (w *world) lead(m *machine) {
	w.awaitSync()
	w.leader().call(nil, func(n *node.Node) error { return n.Transfer(ctx, m.number) })
	w.await(time.Minute, "the lead has moved", func() bool { return w.leader() == m.process })
}

// storeWeek has the leader store a record and an offset, which are both kept for seven days. The leader
// stamps them with its own time. The record is older by an age.
func (w *world) storeWeek(age time.Duration) {
	w.do("create", func(s *oncelog.Store) error {
		return s.CreateTopic(ctx, week.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 7 * day})
	})
	w.do("store", func(s *oncelog.Store) error {
		m := oncelog.Message{Value: []byte("value")}
		if age > 0 {
			m.Timestamp = w.now.Add(w.shift - age)
		}
		p, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
		w.must(err)
		_, err = p.SendTo(ctx, week, m)
		w.must(err)
		w.must(p.Close(ctx))
		return s.Groups().Commit(ctx, group, []oncelog.OffsetCommit{oncelog.OffsetOf(week, 1)}, oncelog.CommitOptions{})
	})
}

// expireWeek has a machine lead and delete what is too old, and compares what is left.
func (w *world) expireWeek(m *machine, wantRecords int) {
	w.lead(m)
	w.do("expire", func(s *oncelog.Store) error {
		if err := expireAll(s, week); err != nil {
			return err
		}
		if records, err := committed(s, week); err != nil || len(records) != wantRecords {
			w.fail("node %d has left %d records, want %d: %v", m.number, len(records), wantRecords, err)
		}
		if got, err := s.Groups().Fetch(ctx, nil, group, []oncelog.TopicPartition{week}, true); err != nil || got[0].Offset != 1 {
			w.fail("node %d has left the offset %+v: %v", m.number, got, err)
		}
		return nil
	})
}

func TestClocks_OneWrongClockDeletesNothing(t *testing.T) {
	for name, skew := range map[string]time.Duration{"ahead": 30 * day, "behind": -30 * day} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				w.build(3)
				wrong := w.machines[0]
				wrong.skew = skew
				w.startAll()
				if w.lead(wrong); skew > 0 { // the earliest clock stamps the data
					w.lead(w.machines[1])
				}
				w.storeWeek(0)
				for _, m := range w.machines {
					w.expireWeek(m, 1)
				}
				w.machines[2].process.kill() // one clock is right and one is wrong
				w.sleep(5 * time.Second)
				w.do("expire", func(s *oncelog.Store) error { return expireAll(s, week) })
				w.startAll()
				w.expireWeek(wrong, 1)
				if !wrong.saw(node.EventDisagreement, "720h0m0s") || !w.machines[1].saw(node.EventDisagreement, "the clock of node 1 is 720h0m0s "+name) {
					w.fail("the nodes do not report the wrong clock")
				}
			})
		})
	}
}

// The node with the longest log is elected before any greeting has shown that its clock is behind.
func TestClocks_LeaderStampsNothingBeforeItKnowsTheTime(t *testing.T) {
	play(t, func(w *world) {
		_, p := running3(w)
		leader, wrong, _ := lag(w, p)
		wrong.kill()
		leader.kill()
		w.mendLinks()
		wrong.skew = -30 * day
		back := w.boot(wrong.machine)
		for _, m := range w.machines {
			back.greeting[m.address] = true // as if an earlier greeting were waiting for its answer
		}
		w.after(5*time.Second, func() { clear(back.greeting) })
		w.storeWeek(0)
		w.startAll()
		w.expireWeek(leader.machine, 1)
	})
}

// A node loads its producers before it has heard the other nodes, so its clock is not corrected yet.
func TestClocks_NodeThatStartsWithWrongClockRecognizesRetries(t *testing.T) {
	for _, skew := range []time.Duration{-2 * day, -400 * day, 400 * day} {
		t.Run(skew.String(), func(t *testing.T) {
			play(t, func(w *world) {
				_, writer := running3(w)
				w.awaitSync()
				wrong := w.machines[0]
				wrong.process.stop()
				wrong.skew = skew
				w.startAll()
				for range 2 { // with the wrong clock, and after it was set
					w.lead(wrong)
					w.do("expire", func(s *oncelog.Store) error { return expireAll(s, events[:]...) })
					writer.retryLast(func(r request) oncelog.Appended { return insist(w, "retry", r.send) })
					wrong.skew = 0
					w.sleep(5 * time.Second)
				}
			})
		})
	}
}

// Producers do expire on a node whose clock stays wrong.
func TestClocks_ProducersExpireUnderWrongClock(t *testing.T) {
	play(t, func(w *world) {
		w.configure = func(o *node.Options) { o.Store.ProducerExpiration = 10 * time.Second }
		w.build(3)
		wrong := w.machines[0]
		wrong.skew = -400 * day
		w.startAll()
		newModel(w).newProducer("writer").writeSome(1)
		w.lead(wrong)
		w.sleep(11 * time.Second)
		w.do("expire", func(s *oncelog.Store) error {
			l, err := owner.Inside(s).Log(events[0])
			if err != nil {
				return err
			}
			l.ExpireProducers()
			if left := l.Producers(); len(left) > 0 {
				w.fail("the node has kept the producers %+v", left)
			}
			return nil
		})
	})
}

// replaceDisks gives one node after the other a new disk.
func (w *world) replaceDisks() {
	for _, m := range w.machines {
		m.wipe()
		w.sleep(3 * time.Second)
		w.startAll()
		w.awaitSync()
	}
}

func TestClocks_NewDisksKnowThePauseOfTheCluster(t *testing.T) {
	play(t, func(w *world) {
		w.found(3)
		w.storeWeek(0)
		for _, p := range w.processes() {
			p.stop()
		}
		w.shift += 30 * day
		w.startAll()
		w.expireWeek(w.machines[0], 1)
		w.replaceDisks()
		for _, m := range w.machines {
			w.expireWeek(m, 1)
		}
	})
}

// Caution must not keep data for ever: what is old by the right clocks is deleted by every leader.
func TestClocks_OldRecordsExpire(t *testing.T) {
	for name, story := range map[string]func(*world){
		"after all disks were replaced": (*world).replaceDisks,
		"under a leader that is behind": func(w *world) { w.machines[0].skew = -30 * day; w.sleep(time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				w.found(3)
				w.storeWeek(8 * day)
				story(w)
				w.expireWeek(w.machines[0], 0)
			})
		})
	}
}

func TestSettings_NodesReportThoseThatDiffer(t *testing.T) {
	play(t, func(w *world) {
		w.configure = func(o *node.Options) {
			o.Store.Kafka = &oncelog.KafkaOptions{Defaults: map[string]string{"segment.ms": "1000"}}
			switch o.Node {
			case 2: // the default, written out
				o.Store.Kafka.Defaults = map[string]string{"retention.ms": "604800000"}
			case 3:
				o.Store.Kafka.Defaults, o.Store.OffsetsRetention = map[string]string{"retention.ms": "1000"}, time.Hour
			}
		}
		w.found(3)
		w.sleep(5 * time.Second)
		want := []string{`the setting log.retention.ms is "604800000" on node 1 and "1000" on node 3`,
			`the setting offsets.retention.minutes is "unlimited" on node 1 and "60" on node 3`}
		first := w.machines[0]
		if got := first.process.node.Status().Disagreements; !slices.EqualFunc(got, want, strings.HasPrefix) || !first.saw(node.EventDisagreement, want[0]) {
			w.fail("node 1 reports %q, want %q", got, want)
		}
		w.configure = func(o *node.Options) { o.Store.Kafka = &oncelog.KafkaOptions{} }
		w.machines[2].process.stop()
		w.startAll()
		w.awaitSync()
		if w.sleep(5 * time.Second); first.process.node.Status().Disagreements != nil {
			w.fail("node 1 still reports %q", first.process.node.Status().Disagreements)
		}
	})
}
