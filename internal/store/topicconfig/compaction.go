package topicconfig

import (
	"cmp"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/store/catalog"
)

const tombstoneKey = "delete.retention.ms"

// compactionFields are the keys of the cleaner. Earlier releases stored their values in the settings
// only; see record.Compaction.
var compactionFields = []field{
	{tombstoneKey, true,
		func(c *Config, v string) { c.TombstoneAge = cmp.Or(limit(v), longest) },
		func(c *Config) string { return limitText(c.TombstoneAge, "") }},
	{lagMinKey, true,
		func(c *Config, v string) {
			c.CompactionLagMin = time.Duration(min(number(v), longest.Milliseconds())) * time.Millisecond
		},
		func(c *Config) string { return limitText(c.CompactionLagMin, "") }},
	{lagMaxKey, true,
		func(c *Config, v string) { c.CompactionLagMax = limit(v) },
		func(c *Config) string { return limitText(c.CompactionLagMax, "") }},
	{"min.cleanable.dirty.ratio", true, writeRatio, readRatioField},
}

// leastRatio stands for Kafka's ratio 0, since 0 is the default in the store.
const leastRatio = math.SmallestNonzeroFloat64

func writeRatio(c *Config, value string) {
	ratio, _ := strconv.ParseFloat(value, 64) // Parse has checked it
	c.DirtyRatioMin = max(ratio, leastRatio)
}

func readRatioField(c *Config) string {
	switch c.DirtyRatioMin {
	case 0:
		return ""
	case leastRatio:
		return "0.0"
	}
	text, _ := readRatio(strconv.FormatFloat(c.DirtyRatioMin, 'g', -1, 64)) // the store takes only ratios
	return text
}

// hasCompaction reports whether a field of the cleaner is set.
func hasCompaction(c *Config) bool {
	return c.TombstoneAge != 0 || c.CompactionLagMin != 0 || c.CompactionLagMax != 0 || c.DirtyRatioMin != 0
}

// Compaction returns the cleanup policy of a topic and the fields of the cleaner as they are in effect,
// and whether the policy is known. defaults has the values for a topic that follows no others.
func Compaction(t *Topic, defaults Config) (c Config, known bool) {
	policy, known := Cleanup(t)
	if !known || policy&catalog.CleanupCompact == 0 {
		return Config{Cleanup: policy}, known
	}
	s := Of(t)
	r, recorded := readRecord(&t.Config)
	if c = defaults; recorded {
		r.Settings = s // without what a program has set back to its default
		c = r.effect()
	}
	for _, f := range compactionFields {
		if value, set := s.Configs[f.name]; set {
			f.write(&c, value)
		}
	}
	c.Cleanup = policy
	return c, true
}

// CacheCompaction returns Compaction with a cache of the last result. Compaction parses the settings of the topic,
// and the status page calls it for each partition. The returned function is safe for concurrent use.
func CacheCompaction() func(t *Topic, defaults Config) (c Config, known bool) {
	type arguments struct {
		name             string
		config, defaults Config
		stored, foreign  bool
	}
	type call struct {
		arguments
		result Config
		known  bool
	}
	var cache atomic.Pointer[call]
	return func(t *Topic, defaults Config) (Config, bool) {
		given, last := arguments{t.Name, t.Config, defaults, t.Stored, t.Foreign}, cache.Load()
		if last == nil || last.arguments != given {
			last = &call{arguments: given}
			last.result, last.known = Compaction(t, defaults)
			cache.Store(last)
		}
		return last.result, last.known
	}
}
