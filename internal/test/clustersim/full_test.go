package clustersim

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/node"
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
