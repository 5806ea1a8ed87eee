package clustersim

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// archive has several segments, of which opening a store reads only the last. A repair may leave a gap in it.
var archive = oncelog.TopicPartition{Topic: "archive"}

// buildWithArchive adds machines, of which the first one has a plain store. It returns a batch of an old segment.
func (w *world) buildWithArchive(n int32) (founder *machine, old storedBatch) {
	w.build(n)
	founder = w.machines[0]
	s, err := oncelog.Open(dir, w.storeOptions(founder.files))
	w.must(err)
	w.must(s.CreateTopic(ctx, archive.Topic, oncelog.TopicConfig{Partitions: 1, SegmentBytes: 4 << 10}))
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
	w.must(err)
	for range 12 {
		_, err = p.SendTo(ctx, archive, oncelog.Message{Value: make([]byte, 1000)})
		w.must(errors.Join(err, p.Flush(ctx)))
	}
	w.must(errors.Join(p.Close(ctx), s.Close(ctx)))
	return founder, w.storedBatches(founder, archive)[1]
}

func (w *world) flipRecord(m *machine, b storedBatch) { w.flipAt(m, b.file, b.pos+b.size-1) }

func (w *world) repair(m *machine) {
	_, err := oncelog.Repair(ctx, dir, oncelog.RepairOptions{FS: m.files, Apply: true})
	w.must(err)
}

func (w *world) wantPlainStore(m *machine) {
	s, err := oncelog.Open(dir, w.storeOptions(m.files.KillClone()))
	w.must(err)
	w.must(s.Close(ctx))
}

func TestFounding_RefusesFlippedBit(t *testing.T) {
	play(t, func(w *world) {
		founder, old := w.buildWithArchive(3)
		w.flipRecord(founder, old)
		w.startAll()
		founder.process.stopsWith(oncelog.ErrCorrupt, "run 'oncelog repair' first")
		w.wantPlainStore(founder)
		w.repair(founder)
		w.startAll()
		w.awaitSync()
	})
}

func TestFounding_OneNodeWithFlippedBit(t *testing.T) {
	play(t, func(w *world) {
		w.flipRecord(w.buildWithArchive(1))
		w.startAll()
		w.awaitLeader(time.Minute)
	})
}

func (w *world) delaySegmentReads(p *process, delay time.Duration) {
	p.disk.Before = func(op faultfs.Op) error {
		if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, ".log") {
			w.sleep(delay)
		}
		return p.beforeOperation(op)
	}
}

// Clients do not wait until the founder has read a large store.
func TestFounding_LongCheckIsCutShort(t *testing.T) {
	play(t, func(w *world) {
		founder, _ := w.buildWithArchive(3)
		w.startAll()
		p := founder.process
		w.delaySegmentReads(p, 20*time.Second)
		w.await(20*time.Minute, "the end of the check", func() bool { return founder.saw(node.EventWaiting, "without reading the rest") })
		p.disk.Before = p.beforeOperation
		w.awaitSync()
	})
}

// The disk of the founder is slow. The node shows its progress, and is ended during the check.
func TestFounding_EndsDuringCheck(t *testing.T) {
	for name, end := range map[string]func(*process){"stop": (*process).stop, "kill": (*process).kill} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				founder, _ := w.buildWithArchive(3)
				w.startAll()
				p := founder.process
				w.delaySegmentReads(p, 3*time.Second)
				w.await(10*time.Minute, "the node logs its progress", func() bool { return founder.saw(node.EventWaiting, "% of ") })
				end(p)
				if founder.saw(node.EventFounded, "") {
					w.fail("the check was not cancelled")
				}
				w.wantPlainStore(founder)
				w.startAll()
				w.awaitSync()
			})
		})
	}
}

// A bit flips when the founder has the only copy. No node can get that batch, so the founder must log the way out.
func TestFounding_BitFlipsBeforeFirstCopy(t *testing.T) {
	play(t, func(w *world) {
		founder, old := w.buildWithArchive(3)
		w.startAll()
		w.await(time.Minute, "the founding", func() bool { return founder.saw(node.EventFounded, "") })
		w.flipRecord(founder, old)
		w.await(time.Minute, "the advice", func() bool { return founder.saw(node.EventDamage, "'oncelog repair'") })
		for _, p := range w.processes() {
			p.stop()
		}
		_, err := node.Detach(ctx, dir, w.storeOptions(founder.files))
		w.must(err)
		w.repair(founder)
		files := founder.files
		w.sleep(5 * time.Second) // until late messages have arrived
		w.machines, w.ledger = nil, newLedger()
		w.build(3)
		w.machines[0].files = files
		w.startAll()
		w.awaitSync()
	})
}
