package topicconfig

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

// TestCacheCompaction_FollowsChanges checks that the cache returns what Compaction does after each kind of change.
func TestCacheCompaction_FollowsChanges(t *testing.T) {
	cached, topic, defaults := CacheCompaction(), Topic{Name: "t"}, Config{}
	for i, change := range []func(){
		func() {},
		func() { topic.Stored, topic.Config.Cleanup = true, catalog.CleanupCompact },
		func() { defaults.TombstoneAge = time.Hour },
		func() { topic.Config.TombstoneAge = time.Minute },
		func() { topic.Stored = false },
		func() { topic.Stored, topic.Config = true, Config{} },
		func() { topic.Foreign = true },
		func() { topic.Name = "__consumer_offsets" },
	} {
		change()
		want, wantKnown := Compaction(&topic, defaults)
		for range 2 {
			if got, known := cached(&topic, defaults); got != want || known != wantKnown {
				t.Errorf("after change %d: got %+v, %t, want %+v, %t", i, got, known, want, wantKnown)
			}
		}
	}
}
