package clustersim

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// The entries for which a follower has no space are of a topic that a later entry deletes. The leader
// keeps them all, so it offers no copy. The free space decides whether the store runs out, or only the Raft log.
func TestFullFollower_ReturnsAfterDeletion(t *testing.T) {
	t.Run("store", func(t *testing.T) { play(t, func(w *world) { fillFollower(w, 1<<20) }) })
	t.Run("log", func(t *testing.T) { play(t, func(w *world) { fillFollower(w, 512<<10) }) })
}

func fillFollower(w *world, free int64) {
	w.configure = func(o *node.Options) { o.KeepBytes = 1 << 30 }
	m, p := running3(w)
	large := oncelog.TopicPartition{Topic: "large"}
	m.create(large.Topic, oncelog.TopicConfig{Partitions: 1})
	for range 20 {
		p.write(large, "", 300<<10)
	}
	w.sleep(time.Minute)
	full := w.followers()[0]
	full.files.SetCapacity(full.files.Used() + free)
	for range 15 {
		p.write(large, "", 300<<10)
	}
	w.sleep(8 * time.Second)
	if w.isInSync() {
		w.fail("the device is not full")
	}
	w.do("delete", func(s *oncelog.Store) error { return s.DeleteTopic(ctx, large.Topic) })
	delete(m.topics, large.Topic)
	w.awaitSync()
	m.check()
}

func TestFullLeader_HandsOverToANodeWithSpace(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		full, others := w.leader(), w.followers()
		full.files.SetCapacity(full.files.Used() + freeBytesMin/2)
		w.awaitLeader(3*time.Second, full)
		if !full.saw(node.EventFull, "hands the lead") {
			w.fail("the leader has not logged why it hands over")
		}
		p.writeSome(2)
		w.awaitSync()
		w.leader().call(node.ErrRefused, func(n *node.Node) error { return n.Transfer(ctx, full.number) })

		// When no node has space, the lead stays where it is.
		for _, other := range others {
			other.files.SetCapacity(other.files.Used() + freeBytesMin/2)
		}
		w.sleep(3 * time.Second)
		term := w.awaitLeader(3 * time.Second).node.Status().Term
		if w.sleep(10 * time.Second); !full.node.Status().Full || full.node.Status().Term != term {
			w.fail("the cluster takes data, or the lead moves between full nodes")
		}
		m.check()
	})
}

// leaveFree sets the free space of a node, relative to the minimum.
func (p *process) leaveFree(aboveMin int64) {
	p.files.SetCapacity(p.files.Used() + freeBytesMin + aboveMin)
}

// The free space of equal disks crosses the minimum at different times, and more than once.
func TestEqualDisks_LeadStays(t *testing.T) {
	play(t, func(w *world) {
		m, _ := running3(w)
		w.sleep(20 * time.Second) // until the Raft logs are erased
		leader := w.leader()
		term := leader.node.Status().Term
		for range 3 {
			for _, low := range w.processes() {
				for _, p := range w.processes() {
					p.leaveFree(200 << 10)
				}
				low.leaveFree(-200 << 10)
				w.sleep(2 * time.Second)
			}
		}
		// A handover to the only node with some space would not end the refusal.
		leader.leaveFree(-200 << 10)
		w.followers()[0].leaveFree(-200 << 10)
		w.followers()[1].leaveFree(200 << 10)
		w.sleep(15 * time.Second)
		if !leader.leads() || leader.node.Status().Term != term {
			w.fail("the lead has moved")
		}

		// A small difference that lasts is worth one handover.
		w.followers()[0].leaveFree(200 << 10)
		w.awaitLeader(3*time.Second, leader)
		m.check()
	})
}

// The disks refuse records before they reach a small minimum.
func TestEqualDisks_RefusalKeepsTheLead(t *testing.T) {
	play(t, func(w *world) {
		w.configure = func(o *node.Options) { o.LogFileBytes = 16 << 20 }
		createLimited(w)
		leader := w.leader()
		for _, p := range w.processes() {
			p.leaveFree(8 << 20)
			exceedQuota(p)
		}
		term := leader.node.Status().Term
		if offerRecords(w, 5*time.Second) {
			w.fail("the disks take records")
		}
		for _, p := range w.processes() {
			p.files.SetCapacity(0)
			p.disk.Before = p.beforeOperation
		}
		w.sleep(2 * time.Second)
		if leader.node.Status().Term != term {
			w.fail("the lead has moved")
		}
	})
}

// No other node can take over, so the status must show that the leader refuses records.
func TestNoInodes_StatusNamesTheDisk(t *testing.T) {
	play(t, func(w *world) {
		w.found(1)
		w.do("create", func(s *oncelog.Store) error { return s.CreateTopic(ctx, limited.Topic, oncelog.TopicConfig{}) })
		p := w.leader()
		p.disk.Before = func(op faultfs.Op) error {
			if _, err := p.files.Stat(op.Name); err != nil && creates(op) && !isOfNode(op.Name) {
				return syscall.ENOSPC
			}
			return p.beforeOperation(op)
		}
		for offerRecords(w, time.Second) {
		}
		w.sleep(5 * time.Second)
		p.wantWaiting("inodes")
		p.disk.Before = p.beforeOperation
		w.await(5*time.Second, "the status has no problem", func() bool { return p.node.Status().Waiting == "" })
		if !offerRecords(w, time.Second) {
			w.fail("the node refuses records, although it has inodes again")
		}
	})
}

// The nodes probe their disks and erase their Raft logs meanwhile, which needs descriptors.
func TestNoDescriptors_NodesGoOn(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		leader := w.leader()
		limit := func(lacks bool) {
			for _, p := range w.processes() {
				p.disk.Before = func(op faultfs.Op) error {
					if lacks && (op.Kind == faultfs.Open || op.Kind == faultfs.SyncDir) && isOfNode(op.Name) {
						return syscall.EMFILE
					}
					return nil
				}
			}
		}
		limit(true)
		if w.sleep(30 * time.Second); !leader.leads() {
			w.fail("an idle leader has lost the lead")
		}
		leader.kill() // no vote can be saved
		w.sleep(3 * time.Second)
		if !slices.ContainsFunc(w.machines, func(m *machine) bool { return m.saw(node.EventFull, "a free file descriptor") }) {
			w.fail("no node says that it lacks descriptors")
		}
		limit(false)
		p.writeSome(2)
		w.startAll()
		m.check()
	})
}

// The disks count as full only with the space that the Raft log, or the partition, has allocated in advance.
func TestNearlyFull_SpaceInAdvanceIsGivenBack(t *testing.T) {
	for name, c := range map[string]struct {
		logFileBytes int64
		records      int
		lacking      int64
	}{
		"Raft log":  {16 << 20, 12, 8 << 20},
		"partition": {128 << 10, 18, 2 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				const freeBytesMin = 64 << 20
				w.configure = func(o *node.Options) { o.LogFileBytes, o.FreeBytesMin = c.logFileBytes, freeBytesMin }
				m, p := running3(w)
				large := oncelog.TopicPartition{Topic: "large"}
				m.create(large.Topic, oncelog.TopicConfig{Partitions: 1, SegmentBytes: 1 << 30})
				for range c.records {
					p.write(large, "", 300<<10)
				}
				w.sleep(time.Second)
				for _, p := range w.processes() {
					p.files.SetCapacity(p.files.Used() + freeBytesMin - c.lacking)
				}
				for range 40 {
					w.sleep(50 * time.Millisecond)
					if w.leader().node.Status().Full {
						w.fail("the cluster refuses records")
					}
				}
				p.writeSome(2)
				m.check()
			})
		})
	}
}
