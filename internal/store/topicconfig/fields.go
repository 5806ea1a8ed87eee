package topicconfig

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/log"
)

// Config is the configuration that the store keeps for a topic.
type Config = catalog.TopicConfig

// Topic is a topic of the store.
type Topic = catalog.TopicInfo

// field connects a key with a field of the store's configuration.
type field struct {
	name     string
	optional bool // zero stands for a default, and read returns "" for it
	write    func(c *Config, value string)
	read     func(c *Config) string
}

// fields are the keys that have an effect. Those come first that limit others; see fit.
var fields = slices.Concat([]field{
	{policyKey, false, writeCleanup,
		func(c *Config) string { return c.Cleanup.String() }},
	{SegmentBytesKey, true,
		func(c *Config, v string) { c.SegmentBytes = max(number(v), catalog.SegmentBytesMin) },
		func(c *Config) string { return orText(c.SegmentBytes, "") }},
	{"segment.ms", true,
		func(c *Config, v string) { c.SegmentAge = cmp.Or(limit(v), longest) },
		func(c *Config) string { return limitText(c.SegmentAge, "") }},
	{"max.message.bytes", true,
		func(c *Config, v string) { c.BatchBytesMax = int(max(number(v), 1)) },
		func(c *Config) string { return orText(int64(min(c.BatchBytesMax, math.MaxInt32)), "") }},
	{"index.interval.bytes", true,
		func(c *Config, v string) { c.IndexIntervalBytes = int(max(number(v), 1)) },
		func(c *Config) string { return orText(int64(min(c.IndexIntervalBytes, math.MaxInt32)), "") }},
	{retentionKey, false,
		func(c *Config, v string) { c.RetentionAge = limit(v) },
		func(c *Config) string { return limitText(c.RetentionAge, "-1") }},
	{retentionBytesKey, false,
		func(c *Config, v string) { c.RetentionBytes = sizeLimit(v) },
		func(c *Config) string { return orText(c.RetentionBytes, "-1") }},
	{"message.timestamp.type", false, writeTimestamps,
		func(c *Config) string { return c.Timestamps.String() }},
	{"message.timestamp.before.max.ms", false,
		func(c *Config, v string) { c.TimestampBeforeMax = limit(v) },
		func(c *Config) string { return limitText(c.TimestampBeforeMax, maxLong) }},
	{"message.timestamp.after.max.ms", false,
		func(c *Config, v string) { c.TimestampAfterMax = limit(v) },
		func(c *Config) string { return limitText(c.TimestampAfterMax, maxLong) }},
}, tierFields, compactionFields)

// field returns the field of a key, or nil if the key has no effect.
func (k *Key) field() *field {
	if i := slices.IndexFunc(fields, func(f field) bool { return f.name == k.Name }); i >= 0 {
		return &fields[i]
	}
	return nil
}

// HasEffect reports whether the key changes what the store does. Others are stored and shown.
func (k *Key) HasEffect() bool { return k.field() != nil }

// fit makes a configuration one that the store takes: clients set retention for compacted
// topics too, and larger batches than fit into a segment.
func fit(c *Config) {
	if c.Cleanup&catalog.CleanupDelete == 0 {
		c.RetentionAge, c.RetentionBytes = 0, 0
	}
	if !c.Tiered {
		c.LocalRetentionAge, c.LocalRetentionBytes, c.TierPaused = 0, 0, false
	}
	if c.CompactionLagMax != 0 { // one of the two may be a default
		c.CompactionLagMax = max(c.CompactionLagMax, c.CompactionLagMin)
	}
	c.BatchBytesMax = int(min(int64(c.BatchBytesMax), cmp.Or(c.SegmentBytes, log.DefaultSegmentBytes)))
}

// longest is the longest duration of whole milliseconds.
const longest = math.MaxInt64 / time.Millisecond * time.Millisecond

// limit returns a limit of time. In Kafka -1 and the largest number mean no limit, and 0 is
// the smallest one; in the store 0 means no limit.
func limit(value string) time.Duration {
	ms := number(value)
	if ms < 0 || ms > longest.Milliseconds() {
		return 0
	}
	return time.Duration(max(ms, 1)) * time.Millisecond
}

// limitText returns the milliseconds of a limit, rounded up, or none for 0.
func limitText(d time.Duration, none string) string {
	if d == 0 {
		return none
	}
	return strconv.FormatInt((min(d, longest)-1).Milliseconds()+1, 10)
}

// orText returns a number, or none for 0.
func orText(n int64, none string) string {
	if n == 0 {
		return none
	}
	return strconv.FormatInt(n, 10)
}

// sizeLimit does the same as limit for a number of bytes.
func sizeLimit(value string) int64 {
	if n := number(value); n >= 0 {
		return max(n, 1)
	}
	return 0
}

func writeCleanup(c *Config, value string) {
	c.Cleanup = 0
	for _, policy := range elements(value) {
		switch policy {
		case "delete":
			c.Cleanup |= catalog.CleanupDelete
		case "compact":
			c.Cleanup |= catalog.CleanupCompact
		}
	}
}

func writeTimestamps(c *Config, value string) {
	c.Timestamps = batch.CreateTime
	if value == batch.LogAppendTime.String() {
		c.Timestamps = batch.LogAppendTime
	}
}
