package admin

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

func TestMetrics_Compaction(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := oncelog.Open("d", oncelog.Options{FS: oncelog.NewMemFS(), Direct: true})
	must(err)
	defer s.Close(t.Context())
	must(s.CreateTopic(t.Context(), "plain", oncelog.TopicConfig{}))
	must(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: 3, Cleanup: oncelog.CleanupCompact, SegmentBytes: 256}))
	for _, index := range []int32{0, 0, 1, 1} { // each batch has 200 bytes, and a segment of its own
		var b batch.Builder
		b.Reset(nil, batch.Plain)
		b.Add(1, []byte("k"), make([]byte, 129))
		raw, err := b.Finish()
		must(err)
		_, err = s.Append(t.Context(), oncelog.TopicPartition{Topic: "t", Index: index}, raw, oncelog.AppendOptions{})
		must(err)
	}
	_, err = s.Compact(t.Context(), oncelog.TopicPartition{Topic: "t"}, oncelog.CompactOptions{Active: true})
	must(err)
	var e exposition
	e.store(s.Metrics())
	e.compaction(s)
	for _, want := range []string{"\noncelog_compactions_total 1\n", "\noncelog_compaction_freed_bytes_total 139\n",
		`oncelog_compaction_partitions{topic="t",state="clean"} 2`, `oncelog_compaction_partitions{topic="t",state="due"} 1`,
		`oncelog_compaction_dirty_bytes{topic="t"} 200`, `oncelog_compaction_last_time_seconds{topic="t"} `} {
		if !strings.Contains(e.String(), want) || strings.Contains(e.String(), "plain") {
			t.Errorf("want %q in\n%s", want, e.String())
		}
	}
}
