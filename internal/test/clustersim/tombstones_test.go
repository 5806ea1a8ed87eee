package clustersim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// compact cleans the topic latest on a node, up to its newest record.
func (p *process) compact() {
	p.w.must(p.use(p.node.Role(), time.Minute, func(s *oncelog.Store) error {
		_, err := s.Compact(ctx, latest, oncelog.CompactOptions{Active: true})
		return err
	}))
}

// hasKey reports whether the topic latest has a value or a tombstone of a key on a node.
func (p *process) hasKey(key string) bool {
	list, err := committed(p.node.Role().Store, latest)
	p.w.must(err)
	return slices.ContainsFunc(list, func(e entry) bool { return e.key == key })
}

// A reader may have the old value from the node that cleans last. So the tombstone stays on all nodes
// for its age from that cleaning on. A restart neither shortens that time nor begins it again.
func TestTombstone_StaysUntilAllNodesHaveCleaned(t *testing.T) {
	const age = 40 * time.Second
	play(t, func(w *world) {
		m, writer := running3(w)
		w.do("clean only on request", func(s *oncelog.Store) error {
			return s.ChangeTopic(ctx, latest.Topic, func(c *oncelog.TopicConfig) error {
				c.TombstoneAge, c.DirtyRatioMin = age, 1
				return nil
			})
		})
		writer.write(latest, "deleted", 10)
		writer.write(latest, "deleted", -1)
		writer.write(latest, "other", 10)
		m.check()
		expect := func(want bool, when string) {
			for _, p := range w.processes() {
				if p.compact(); p.hasKey("deleted") != want {
					w.fail("%s node %d has the tombstone: %v", when, p.number, !want)
				}
			}
		}
		late := w.followers()[0]
		for _, p := range w.processes() {
			if p != late {
				p.compact()
			}
		}
		w.sleep(age + time.Second)
		expect(true, "when the last node cleans for the first time")
		cleaned := w.now
		w.sleep(age / 2)
		late.stop()
		w.boot(late.machine)
		m.check()
		expect(true, fmt.Sprint(w.now.Sub(cleaned), " later"))
		w.sleep(cleaned.Add(age + time.Second).Sub(w.now))
		expect(false, "one age later")
	})
}
