package clustersim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// links returns the links to removed segments that the running nodes have.
func (w *world) links() []string {
	return slices.DeleteFunc(w.filesWith(""), func(name string) bool { return !strings.Contains(name, "/link-") })
}

// segmentRemovals are the ways in which segments are removed right after they were written. Each writes some, and
// returns their removal.
var segmentRemovals = map[string]func(*pair) (remove func()){
	"retention": func(c *pair) func() {
		c.writeSlowly(4, short, "", 700)
		return func() { c.deleteRecords(c.ends[short] - 1) }
	},
	"compaction": func(c *pair) func() {
		c.writeSlowly(3, latest, "key", 100)
		return func() {
			victim := c.victim.process
			_ = victim.use(victim.node.Role(), time.Minute, func(s *oncelog.Store) error { // A crash fails it.
				_, err := s.Compact(ctx, latest, oncelog.CompactOptions{Active: true})
				return err
			})
		}
	},
	"a deleted topic": func(c *pair) func() {
		c.create("topic", oncelog.TopicConfig{Partitions: 1})
		c.writeSlowly(3, oncelog.TopicPartition{Topic: "topic"}, "", 5000)
		return func() {
			c.w.do("delete", func(s *oncelog.Store) error { return s.DeleteTopic(ctx, "topic") }, oncelog.ErrUnknownPartition)
			delete(c.topics, "topic")
		}
	},
}

// The third node is down during the removal, and then gets the entries with the removed records from the others.
func TestOnce_RemovalFillsNothing(t *testing.T) {
	for name, prepare := range segmentRemovals {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				c := newPair(w, true)
				remove := prepare(c)
				w.sleep(4 * time.Second) // The cleaner leaves newer records alone.
				before := w.counts
				remove()
				w.sleep(time.Second)
				if len(w.links()) == 0 {
					w.fail("no node has kept a segment")
				}
				c.victim.process.stop() // Its memory has no entries then.
				c.partner.process.stop()
				w.boot(c.victim)
				back := w.boot(c.away)
				c.writeSome(1)
				c.checkAll()
				w.sleep(15 * time.Second)
				if fillings := w.counts.Fillings - before.Fillings; fillings > 0 || back.node.Status().Copies > 0 || w.counts.Damage > 0 {
					w.fail("there were %d fillings, or a copy, or damage", fillings)
				}
				if links := w.links(); len(links) > 0 {
					w.fail("the erasure has left %v", links)
				}
			})
		})
	}
}

// The entries of both topics refer to the same path, and all nodes need them after the power loss.
func TestOnce_TopicIsCreatedAgainAtOnce(t *testing.T) {
	play(t, func(w *world) {
		c := newPair(w, false)
		before := w.counts.Fillings
		segmentRemovals["a deleted topic"](c)()
		c.create("topic", oncelog.TopicConfig{Partitions: 1})
		c.newProducer("second").writeSlowly(3, oncelog.TopicPartition{Topic: "topic"}, "", 4000)
		if w.counts.Fillings > before {
			w.fail("there were %d fillings", w.counts.Fillings-before)
		}
		c.checkDetach()
		c.restartWithoutPartner()
		c.checkAll()
		if w.counts.Damage > 0 {
			w.fail("a node has found damage")
		}
	})
}

// A follower returns late, and asks for entries that the leader has trimmed and still has. Their segments
// are gone.
func TestOnce_TrimmedEntryIsNoDamage(t *testing.T) {
	play(t, func(w *world) {
		w.portionBytes = 1
		w.configure = func(o *node.Options) { o.Store.ErasureTime, o.KeepBytes = time.Hour, 1 }
		m, p := running3(w)
		w.awaitSync()
		c := &pair{p, w.leader().machine, w.followers()[0].machine, w.followers()[1].machine}
		c.away.process.stop()
		remove := segmentRemovals["a deleted topic"](c)
		w.sleep(10 * time.Second)
		remove()
		back := w.boot(c.away)
		m.check()
		if back.node.Status().Copies == 0 || w.counts.Damage > 0 {
			w.fail("the node has got no copy, or there are %d reports of damage", w.counts.Damage)
		}
	})
}
