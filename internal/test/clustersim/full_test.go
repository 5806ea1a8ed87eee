package clustersim

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// The entries that a follower has no space to apply are of a topic that a later entry deletes.
func TestFullFollower_ReturnsAfterDeletion(t *testing.T) {
	play(t, func(w *world) {
		m, p := running3(w)
		large := oncelog.TopicPartition{Topic: "large"}
		m.create(large.Topic, oncelog.TopicConfig{Partitions: 1})
		for range 20 {
			p.write(large, "", 300<<10)
		}
		w.sleep(time.Minute)
		full := w.followers()[0]
		full.files.SetCapacity(full.files.Used() + 1<<20)
		for range 40 {
			p.write(large, "", 300<<10)
		}
		w.sleep(5 * time.Second)
		if w.isInSync() {
			w.fail("the device is not full")
		}
		w.do("delete", func(s *oncelog.Store) error { return s.DeleteTopic(ctx, large.Topic) })
		delete(m.topics, large.Topic)
		w.awaitSync()
		m.check()
	})
}
