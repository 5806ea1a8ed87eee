package clustersim

import (
	"fmt"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log"
)

// markers returns the number of markers that the topic latest has on a node.
func (p *process) markers() (n int) {
	partition, err := p.node.Role().Store.Find(latest)
	p.w.must(err)
	ends, err := partition.Offsets()
	p.w.must(err)
	p.w.must(scan(partition, ends.LogStart, ends.LastStable, log.ReadOptions{}, func(b batch.Batch, _ *batch.Record, _ []index.AbortedTxn) {
		if b.IsControl() {
			n++
		}
	}))
	return n
}

// commitFor commits a change of one of ten keys each minute.
func (p *producer) commitFor(d time.Duration) {
	for i := range int(d / time.Minute) {
		p.write(latest, fmt.Sprint(i%10), 0)
		p.end(true)
		p.w.sleep(time.Minute)
	}
}

// A table with the default TombstoneAge keeps the markers of about half an hour, also across a change of leader. It
// keeps all of them while a node is down.
func TestTable_HoursOfSmallCommits(t *testing.T) {
	sample.Slow(t)
	play(t, func(w *world) {
		w.found(3)
		m := newModel(w)
		writer := m.newTransactor("writer")
		w.do("clean often", func(s *oncelog.Store) error {
			return s.ChangeTopic(ctx, latest.Topic, func(c *oncelog.TopicConfig) error {
				c.CompactionLagMax = 2 * time.Minute
				return nil
			})
		})
		expect := func(least, most int, when string) {
			for _, p := range w.processes() {
				if n := p.markers(); n < least || n > most {
					w.fail("%s node %d has %d markers, want %d to %d", when, p.number, n, least, most)
				}
			}
		}
		writer.commitFor(time.Hour)
		expect(10, 32, "after an hour,")

		stopped := w.leader()
		stopped.stop()
		writer.commitFor(30 * time.Minute)
		expect(40, 62, "while a node is down,")

		w.boot(stopped.machine)
		writer.commitFor(30 * time.Minute)
		expect(10, 32, "after the node has returned,")
		m.check()
	})
}

// Each node cleans its own copy, and none may merge an old row into the segment of the newest ones.
func TestTable_RowsExpireOnAllNodes(t *testing.T) {
	sample.Slow(t)
	play(t, func(w *world) {
		_, writer := running3(w)
		w.do("let the rows expire", func(s *oncelog.Store) error {
			return s.ChangeTopic(ctx, latest.Topic, func(c *oncelog.TopicConfig) error {
				c.Cleanup |= oncelog.CleanupDelete
				c.RetentionAge, c.SegmentBytes, c.CompactionLagMax = 16*time.Minute, 1<<20, time.Minute
				return nil
			})
		})
		for i := range 30 {
			writer.write(latest, fmt.Sprint(i), 0)
			w.sleep(time.Minute)
			if i == 10 {
				old := w.leader()
				old.stop()
				w.boot(old.machine)
			}
		}
		for _, p := range w.processes() {
			if p.hasKey("0") || !p.hasKey("15") {
				w.fail("node %d has the row of 30 minutes: %t, and that of 15 minutes: %t", p.number, p.hasKey("0"), p.hasKey("15"))
			}
		}
	})
}
