package clustersim

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

const largeBytes = 200 << 10 // of a record

// runningWithLargeSegments is running3 with a topic short that takes records of largeBytes.
func runningWithLargeSegments(w *world) (*model, *producer) {
	m, p := running3(w)
	w.do("delete", func(s *oncelog.Store) error { return s.DeleteTopic(ctx, short.Topic) })
	m.create(short.Topic, oncelog.TopicConfig{Partitions: 1, SegmentBytes: 512 << 10})
	return m, p
}

// overfill gives a follower space for 30 records, and writes 75. It then deletes all that the follower has stored,
// which is not enough. The copy is slow, so the Raft log takes the space that has become free.
func overfill(w *world) (m *model, p *producer, full *machine) {
	w.configure = func(o *node.Options) { o.KeepBytes, o.CopyBytesPerSecond = 1<<30, 2<<20 }
	m, p = runningWithLargeSegments(w)
	full = w.followers()[0].machine
	full.wasFull = true
	full.files.SetCapacity(full.files.Used() + 30*largeBytes)
	for range 75 {
		p.write(short, "", largeBytes)
	}
	w.sleep(15 * time.Second)
	m.deleteRecords(36)
	w.sleep(30 * time.Second)
	if w.isInSync() {
		w.fail("the follower is not full")
	}
	return m, p, full
}

func TestFullFollower_ReturnsOnceTheStoreFits(t *testing.T) {
	sample.Slow(t)
	for name, losesPower := range map[string]bool{"running": false, "after a power loss": true} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p, full := overfill(w)
				if losesPower {
					full.process.cutPower()
					w.boot(full)
				}
				m.deleteRecords(m.ends[short] - 20)
				for deadline := w.now.Add(time.Minute); !w.isInSync() && w.now.Before(deadline); w.sleep(200 * time.Millisecond) {
					p.writeSome(1)
				}
				if !w.isInSync() || w.counts.DroppedReplicas > 0 {
					w.fail("the follower has not returned with its vote while records arrive")
				}
				m.check()
			})
		})
	}
}

// The newest file of the log cannot be trimmed, and may be what keeps the store from fitting.
func TestFullFollower_GivesUpItsLargeFile(t *testing.T) {
	play(t, func(w *world) {
		const fileBytes = 16 << 20
		w.configure = func(o *node.Options) { o.LogFileBytes = fileBytes }
		m, p := runningWithLargeSegments(w)
		full := w.followers()[0]
		full.refuseWrites(isSegment)
		for range 26 { // They fill the files of 1 and 4 MiB.
			p.write(short, "", largeBytes)
		}
		before := full.files.Used()
		w.await(8*time.Second, "the log is smaller", func() bool { return full.files.Used() < before-fileBytes/2 })
		w.sleep(time.Second)
		if full.files.Used() > before-fileBytes/2 {
			w.fail("the log has grown again")
		}
		full.cutPower()
		w.boot(full.machine)
		m.check()
		if w.counts.DroppedReplicas > 0 {
			w.fail("the node has given up its vote")
		}
	})
}

// Another fault follows after the follower has given up entries.
func TestFullFollower_NextFault(t *testing.T) {
	for name, fault := range map[string]func(p *producer, full *machine){
		"restart": func(_ *producer, full *machine) { full.process.stop() },
		"power loss of all nodes": func(p *producer, _ *machine) {
			for _, each := range p.w.processes() {
				each.cutPower()
			}
		},
		// The full node has the longest log, so only it can be elected, and its store must not serve.
		"loss of the leader": func(p *producer, full *machine) {
			w, leader := p.w, p.w.leader()
			for _, other := range w.followers() {
				if other.machine != full {
					w.isolate(other.machine)
				}
			}
			p.writeSome(2)
			w.loseDisk(leader)
			w.mendLinks()
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := runningWithLargeSegments(w)
				full := w.followers()[0].machine
				full.wasFull = true
				full.process.refuseWrites(isSegment)
				for range 6 {
					p.write(short, "", largeBytes)
				}
				w.await(time.Minute, "the follower gives up entries", func() bool { return full.saw(node.EventFull, "gives up entries") })
				w.sleep(w.duration(2 * time.Second))
				w.survivors = append(w.survivors, w.survive(full))
				fault(p, full)
				w.startAll()
				full.process.refuseWrites(isSegment)
				p.writeSome(2)
				full.process.disk.Before = full.process.beforeOperation
				m.check()
				if full.saw(node.EventReplicaDropped, "") {
					w.fail("the node has given up its vote")
				}
				w.checkSurvivors()
			})
		})
	}
}

// loseDisk ends a node, and gives its machine an empty disk.
func (w *world) loseDisk(p *process) {
	p.cutPower()
	p.files, p.shown = vfs.NewMem(), nil
}

func isSegment(name string) bool { return strings.HasSuffix(name, ".log") && !isOfNode(name) }

// Only the leader and the Raft log of the full node have the newest records, and then the leader is lost.
func TestFullFollower_KeepsWhatTheMajorityNeeds(t *testing.T) {
	for name, hinder := range map[string]func(w *world, other *process){
		"the third node is down": func(_ *world, other *process) { other.kill() },
		"the third node serves without new entries": func(w *world, other *process) {
			w.cut[link{w.leader().address, other.address}] = true
		},
		"the third node is full too": func(_ *world, other *process) { other.refuseWrites(isSegment) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				m, p := runningWithLargeSegments(w)
				w.sleep(time.Second)
				leader, full, other := w.leader(), w.followers()[0], w.followers()[1]
				hinder(w, other)
				w.sleep(time.Second)
				full.refuseWrites(isSegment)
				for range 5 {
					p.write(short, "", largeBytes)
				}
				w.sleep(15 * time.Second)
				if !full.saw(node.EventCopyFailed, "space") {
					w.fail("the follower has not run full")
				}
				w.loseDisk(leader)
				w.mendLinks()
				for _, p := range w.processes() {
					p.disk.Before = p.beforeOperation
				}
				w.startAll()
				m.check()
			})
		})
	}
}
