package serve

import (
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
)

// cleaner returns the properties of the cleaner that are no defaults of topics. No value is refused,
// because earlier releases start with any.
func (s *serving) cleaner() []property {
	o := &s.options.Store.Compaction
	return []property{
		{"log.cleaner.enable", func(v settings.Value) {
			// What the cleaner removes is gone, so it does not run on a guess.
			if o.Disabled = !strings.EqualFold(v.Text, "true"); o.Disabled && !strings.EqualFold(v.Text, "false") {
				v.Warn("is neither true nor false: the cleaner is off")
			}
		}},
		{"log.cleaner.threads", orIgnored(0, func(v settings.Value) {
			number(0, &o.Parallelism)(v)
			o.Parallelism, o.Disabled = min(o.Parallelism, cleaner.ParallelismMax), o.Disabled || o.Parallelism == 0
		})},
		{"log.cleaner.dedupe.buffer.size", orIgnored(cleaner.MapBytesMin, func(v settings.Value) { o.MapBytes, _ = v.Number(0) })},
		{"log.cleaner.backoff.ms", orIgnored(1, duration(1, time.Millisecond, &o.Interval))},
		{"log.cleaner.io.max.bytes.per.second", func(v settings.Value) {
			switch limit, err := strconv.ParseFloat(v.Text, 64); {
			case err != nil || !(limit >= 1):
				v.Warn("has no effect: want a number of at least 1")
			case limit < unlimited: // Kafka's default is the largest number
				o.BytesPerSecond = int64(limit)
			}
		}},
	}
}

// orIgnored only warns about a value that is no whole number from least on.
func orIgnored(least int64, apply func(settings.Value)) func(settings.Value) {
	return func(v settings.Value) {
		if n, err := strconv.ParseInt(v.Text, 10, 64); err != nil || n < least {
			v.Warn("has no effect: want a whole number of at least %d", least)
			return
		}
		apply(v)
	}
}

// checkLags raises the greatest lag of compaction to the least one. Otherwise no topic could be created.
func (s *serving) checkLags(p *settings.Properties) {
	const leastKey, mostKey = "min.compaction.lag.ms", "max.compaction.lag.ms"
	topics := s.options.Topics
	least, _ := strconv.ParseInt(topics[leastKey], 10, 64) // 0 if it is not set
	if most, err := strconv.ParseInt(topics[mostKey], 10, 64); err == nil && most < least {
		topics[mostKey] = topics[leastKey]
		p.Get("log.cleaner."+mostKey).Warn("is below log.cleaner.%s, whose value it takes", leastKey)
	}
}
