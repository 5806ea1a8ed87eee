package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
)

func TestMetrics_Compaction(t *testing.T) {
	b := newBed(t, broker.Options{Store: oncelog.Options{Direct: true, Compaction: oncelog.CompactionOptions{Interval: 1 << 60}}})
	s := b.broker.Store()
	b.topic("plain", 1, oncelog.CleanupDelete)
	must(t, s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: 3, Cleanup: oncelog.CleanupCompact, SegmentBytes: 256}))
	for _, index := range []int32{0, 0, 1, 1} { // each batch has 200 bytes, and a segment of its own
		var builder batch.Builder
		builder.Reset(nil, batch.Plain)
		builder.Add(1, []byte("k"), make([]byte, 129))
		raw, err := builder.Finish()
		must(t, err)
		_, err = s.Append(t.Context(), oncelog.TopicPartition{Topic: "t", Index: index}, raw, oncelog.AppendOptions{})
		must(t, err)
	}
	_, err := s.Compact(t.Context(), oncelog.TopicPartition{Topic: "t"}, oncelog.CompactOptions{Active: true})
	must(t, err)
	page := b.want("/metrics", http.StatusOK, "\noncelog_compactions_total 1\n", "\noncelog_compaction_freed_bytes_total 139\n",
		`oncelog_compaction_partitions{state="clean",topic="t"} 2`, `oncelog_compaction_partitions{state="due",topic="t"} 1`,
		`oncelog_compaction_dirty_bytes{topic="t"} 200`, `oncelog_compaction_last_time_seconds{topic="t"} `)
	if strings.Contains(page, `oncelog_compaction_dirty_bytes{topic="plain"}`) {
		t.Error("a topic that is not compacted has dirty bytes")
	}
	b.want("/", http.StatusOK, "due (1 of 3), 200 B dirty", "· cleaned ")
}
