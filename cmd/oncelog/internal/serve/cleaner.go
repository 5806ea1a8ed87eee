package serve

import (
	"strconv"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
)

// cleaner returns the properties of the cleaner that are no defaults of topics.
func (s *serving) cleaner() []property {
	o := &s.options.Store.Compaction
	return []property{
		{"log.cleaner.enable", func(v settings.Value) { o.Disabled = v.Choice("true", "false") == "false" }},
		{"log.cleaner.threads", func(v settings.Value) {
			if n, ok := v.Number(0); ok {
				o.Parallelism = int(min(n, cleaner.ParallelismMax))
				o.Disabled = o.Disabled || n == 0
			}
		}},
		{"log.cleaner.dedupe.buffer.size", func(v settings.Value) {
			if n, ok := v.Number(cleaner.MapBytesMin); ok {
				o.MapBytes = n
			}
		}},
		{"log.cleaner.backoff.ms", duration(1, time.Millisecond, &o.Interval)},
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

// checkLags refuses a greatest lag of compaction that is below the least one, because no topic could be created.
func (s *serving) checkLags(p *settings.Properties) {
	const leastKey, mostKey = "min.compaction.lag.ms", "max.compaction.lag.ms"
	topics := s.options.Topics
	least, _ := strconv.ParseInt(topics[leastKey], 10, 64) // 0 if it is not set
	if most, err := strconv.ParseInt(topics[mostKey], 10, 64); err == nil && most < least {
		p.Get("log.cleaner."+mostKey).Refuse("is below log.cleaner.%s, which is %d: raise it, or lower that", leastKey, least)
	}
}
