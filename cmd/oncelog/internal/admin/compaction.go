package admin

import (
	"maps"
	"slices"

	"github.com/oncelog/oncelog"
)

// compactedTopic sums up the partitions of a compacted topic.
type compactedTopic struct {
	name       string
	states     map[string]int
	dirtyBytes int64
	last       oncelog.CompactResult // the latest
}

// compactedTopics returns the topics that are compacted, or whose policy is not known.
func compactedTopics(store *oncelog.Store) (topics []compactedTopic) {
	for _, info := range store.Topics() {
		if policy, known := info.Cleanup(); known && policy&oncelog.CleanupCompact == 0 {
			continue
		}
		t := compactedTopic{name: info.Name, states: map[string]int{}}
		for _, index := range info.Partitions {
			s, err := store.Compaction(oncelog.TopicPartition{Topic: info.Name, Index: index})
			if err != nil || s.State == "policy" { // it is gone, refused, or of a state topic
				continue
			}
			t.states[s.State]++
			if t.dirtyBytes += s.DirtyBytes; s.Last.Finished.After(t.last.Finished) {
				t.last = s.Last
			}
		}
		if len(t.states) > 0 {
			topics = append(topics, t)
		}
	}
	return topics
}

// compaction adds the metrics of the cleaner that have a series for each topic.
func (e *exposition) compaction(store *oncelog.Store) {
	const states, dirty, last = "oncelog_compaction_partitions", "oncelog_compaction_dirty_bytes", "oncelog_compaction_last_time_seconds"
	topics := compactedTopics(store)
	e.begin(states, gauge, "Partitions of compacted topics that are running or due, or by the reason why they are not cleaned.")
	for _, t := range topics {
		for _, state := range slices.Sorted(maps.Keys(t.states)) {
			e.sample(states, float64(t.states[state]), "topic", t.name, "state", state)
		}
	}
	e.begin(dirty, gauge, "Bytes that may be cleaned, and are not yet.")
	for _, t := range topics {
		e.sample(dirty, float64(t.dirtyBytes), "topic", t.name)
	}
	e.begin(last, gauge, "When a partition was last cleaned, in seconds since 1970.")
	for _, t := range topics {
		if t.last.Rounds > 0 {
			e.sample(last, float64(t.last.Finished.UnixMilli())/1e3, "topic", t.name)
		}
	}
}
