package store

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// TestSegmentAge_ReplayedHistory appends one record for each hour, with the time of that hour.
func TestSegmentAge_ReplayedHistory(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		history, segmentAge time.Duration
		segments            int
	}{
		// Fourteen days have expired, and take two segments of 169 records. The last day rolls after each three hours.
		"default": {15 * day, 0, 2 + 6},
		// As in Kafka, a segment has the records within segment.ms of its first one.
		"set": {4 * day, 11 * time.Hour, 8},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now().Truncate(time.Second)
			s, ctx := newRestartable(t, 1, oncelog.Options{Manual: true, Now: func() time.Time { return now }}), t.Context()
			config := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete, RetentionAge: day, SegmentAge: c.segmentAge}
			check(s.CreateTopic(ctx, "rows", config))
			p := newProducer(t, s.Store, oncelog.ProducerOptions{Linger: -1})
			for age := c.history; age > 0; age -= time.Hour {
				must(p.Send(ctx, "rows", oncelog.Message{Key: []byte("key"), Timestamp: now.Add(-age)}))
				check(p.Flush(ctx))
			}
			s.restart()
			segments := 0
			for name := range memTree(t, s.mem, "data") {
				if strings.Contains(name, "rows-0") && strings.HasSuffix(name, ".log") {
					segments++
				}
			}
			if segments != c.segments {
				t.Errorf("the history takes %d segments, want %d", segments, c.segments)
			}
		})
	}
}
