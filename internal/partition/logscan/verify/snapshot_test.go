package verify

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/storage"
)

// TestSnapshot_OnlyAnOlderMarkerIsLeft has a log that begins at offset 37. Of one producer it has only
// a marker, which is older than the time in the snapshot: compaction may have removed a later one,
// but never the last batch.
func TestSnapshot_OnlyAnOlderMarkerIsLeft(t *testing.T) {
	for name, c := range map[string]struct {
		lastBatch int64
		compacted bool
		damage    int
	}{
		"compacted":               {12, true, 0},
		"not compacted":           {12, false, 1},
		"the batch must be in it": {40, true, 1},
	} {
		v := newVerifier(t.Context(), logscan.Source{Gaps: logscan.Gaps{Compacted: c.compacted}}, storage.VerifyOptions{})
		r := &replay{table: producerstate.New(producerstate.Options{}), since: 37}
		m := batch.Marker{Producer: batch.Producer{ID: 7}, Timestamp: 1000}
		h := batch.Batch(batch.AppendMarker(nil, m)).Header()
		h.BaseOffset = 42
		r.table.Apply(&h, &m, 0)
		s, _ := r.table.Info(7)
		s.Batches, s.LastOffset, s.LastSequence, s.OffsetDelta, s.LastTimestamp = 1, c.lastBatch, 2, 2, 2000
		check := snapshotCheck{v: v, r: r, offset: 88, last: true}
		check.producer(&s)
		if got := v.report.Damage + len(v.excused); got != c.damage {
			t.Errorf("%s: %+v, %+v", name, v.report.Findings, v.excused)
		}
	}
}
