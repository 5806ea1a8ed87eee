package serve

import (
	"strconv"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/cleaner"
)

// cleaner returns the properties of the cleaner that are no defaults of topics.
func (s *serving) cleaner() []property {
	o := &s.options.Store.Compaction
	return []property{
		{"log.cleaner.enable", func(v settings.Value) { o.Disabled = v.Choice("true", "false") == "false" }},
		{"log.cleaner.threads", func(v settings.Value) {
			if n, ok := v.Number(0); ok {
				o.Parallelism, o.Disabled = int(min(n, cleaner.ParallelismMax)), o.Disabled || n == 0
			}
		}},
		{"log.cleaner.dedupe.buffer.size", orDefault(func(v settings.Value) { o.MapBytes, _ = v.Number(cleaner.MapBytesMin) })},
		{"log.cleaner.backoff.ms", orDefault(duration(1, time.Millisecond, &o.Interval))},
		{"log.cleaner.io.max.bytes.per.second", func(v settings.Value) {
			switch limit, err := strconv.ParseFloat(v.Text, 64); {
			case err != nil || !(limit >= 1):
				v.Want("a number of at least 1")
			case limit < unlimited: // Kafka's default is the largest number
				o.BytesPerSecond = int64(limit)
			}
		}},
	}
}
