package clustersim

import (
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// The records of many partitions fill all disks, before any partition has indexes or a snapshot. All nodes then stop,
// start, and delete a topic.
func TestFullDisk_ManyPartitions(t *testing.T) {
	for name, end := range map[string]func(*process){"stop": (*process).stop, "kill": (*process).kill, "power loss": (*process).cutPower} {
		t.Run(name, func(t *testing.T) {
			play(t, func(w *world) {
				const partitions = 150
				m, p := running3(w)
				large := oncelog.TopicPartition{Topic: "large"}
				m.create(large.Topic, oncelog.TopicConfig{Partitions: 1})
				for range 20 {
					p.write(large, "", 300<<10)
				}
				m.create("many", oncelog.TopicConfig{Partitions: partitions})
				for i := range int32(2 * partitions) {
					p.write(oncelog.TopicPartition{Topic: "many", Index: i % partitions}, "", 15<<10)
				}
				w.awaitSync()
				for range 8 { // The nodes give back what they can.
					for _, node := range w.processes() {
						node.files.SetCapacity(node.files.Used() + freeBytesMin/4)
					}
					w.sleep(time.Second)
				}
				if _, err := once(w.leader(), p.next(large, "", 10).send); !errors.Is(err, oncelog.ErrNoSpace) {
					w.fail("an append returns %v, want ErrNoSpace", err)
				}
				for range 2 {
					for _, node := range w.processes() {
						end(node)
					}
					w.startAll()
					w.awaitSync()
				}
				w.do("delete", func(s *oncelog.Store) error { return s.DeleteTopic(ctx, large.Topic) })
				delete(m.topics, large.Topic)
				p.writeSome(2)
				m.check()
			})
		})
	}
}
