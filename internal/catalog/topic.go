package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/checkpoint"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// Cleanup selects what may be removed from a topic. Zero keeps everything.
type Cleanup = storage.Cleanup

// Kinds of cleanup.
const (
	CleanupDelete  = storage.CleanupDelete
	CleanupCompact = storage.CleanupCompact
)

// PartitionsMax is the largest number of partitions of a topic.
const PartitionsMax = 100_000

// SegmentBytesMin is the smallest value of SegmentBytes: enough for a batch with a small
// record, or a transaction marker.
const SegmentBytesMin = 256

// TopicConfig is the configuration of a topic. Package oncelog has the same fields in a public
// type, and converts.
type TopicConfig struct {
	Partitions         int                 // of a new topic; 0: 1
	Durability         log.Durability      // 0: the store's
	Cleanup            Cleanup             // 0: nothing is removed
	RetentionAge       time.Duration       // with CleanupDelete; 0: no limit
	RetentionBytes     int64               // of one partition, with CleanupDelete; 0: no limit
	SegmentBytes       int64               // a segment is sealed before it exceeds this, and no append may be larger; 0: the store's
	SegmentAge         time.Duration       // a segment is sealed when its first record is this old; 0: 7 days
	BatchBytesMax      int                 // largest batch that clients may append, at most SegmentBytes; 0: 1 MiB + 12, or what fits into a segment
	Timestamps         batch.TimestampType // CreateTime or LogAppendTime
	TimestampBeforeMax time.Duration       // how much older than the clock a record may be; 0: any
	TimestampAfterMax  time.Duration       // how much newer than the clock; 0: any
	IndexIntervalBytes int                 // bytes of the log between two index entries; 0: 4096
	Extra              string              // text that the program stores with the topic
	Settings           string              // what package topicconfig stores with the topic: one line that begins with SettingsPrefix
}

// SettingsPrefix begins TopicConfig.Settings.
const SettingsPrefix = `{"oncelog":`

// Validate returns an error if a field is invalid. Its text has the possible values.
func (t TopicConfig) Validate() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: "+format, append([]any{ErrInvalidConfig}, args...)...)
	}
	switch {
	case t.Partitions < 0 || t.Partitions > PartitionsMax:
		return bad("Partitions is %d, want 0 (one) to %d", t.Partitions, PartitionsMax)
	case t.Durability > log.DurabilityFsync:
		return bad("Durability is %d, want DurabilityFsync or DurabilityOS", t.Durability)
	case t.Cleanup > CleanupDelete|CleanupCompact:
		return bad("Cleanup is %d, want CleanupDelete, CleanupCompact or both", t.Cleanup)
	case t.RetentionAge < 0 || t.RetentionBytes < 0:
		return bad("RetentionAge is %v, RetentionBytes %d; 0 means no limit", t.RetentionAge, t.RetentionBytes)
	case (t.RetentionAge > 0 || t.RetentionBytes > 0) && t.Cleanup&CleanupDelete == 0:
		return bad("retention is set, but Cleanup keeps everything: add CleanupDelete")
	case t.SegmentBytes != 0 && (t.SegmentBytes < SegmentBytesMin || t.SegmentBytes > log.SegmentBytesLimit):
		return bad("SegmentBytes is %d, want 0 (the store's) or %d to %d", t.SegmentBytes, SegmentBytesMin, log.SegmentBytesLimit)
	case t.SegmentAge < 0 || t.TimestampBeforeMax < 0 || t.TimestampAfterMax < 0:
		return bad("a duration is negative (SegmentAge %v, TimestampBeforeMax %v, TimestampAfterMax %v)", t.SegmentAge, t.TimestampBeforeMax, t.TimestampAfterMax)
	case t.BatchBytesMax < 0 || t.IndexIntervalBytes < 0:
		return bad("BatchBytesMax is %d, IndexIntervalBytes %d, want 0 (default) or more", t.BatchBytesMax, t.IndexIntervalBytes)
	case t.SegmentBytes != 0 && int64(t.BatchBytesMax) > t.SegmentBytes:
		return bad("BatchBytesMax is %d and SegmentBytes %d, but a batch has to fit into a segment: set SegmentBytes to %d or more, or BatchBytesMax to %d or less",
			t.BatchBytesMax, t.SegmentBytes, t.BatchBytesMax, t.SegmentBytes)
	case t.Timestamps != batch.CreateTime && t.Timestamps != batch.LogAppendTime:
		return bad("Timestamps is %d, want batch.CreateTime or batch.LogAppendTime", t.Timestamps)
	case t.Settings != "" && (!strings.HasPrefix(t.Settings, SettingsPrefix) || strings.Contains(t.Settings, "\n")):
		return bad("Settings is %.40q, want it empty or as the store returned it; Extra is for texts of the program", t.Settings)
	}
	return nil
}

// validate is TopicConfig.Validate, with the store's value for a SegmentBytes of 0.
func (o *Options) validate(t TopicConfig) error {
	if t.SegmentBytes == 0 {
		t.SegmentBytes = cmp.Or(o.SegmentBytes, log.DefaultSegmentBytes)
	}
	return t.Validate()
}

// logConfig returns the configuration for the logs of a topic. A topic without stored
// configuration is never trimmed or compacted. The two state topics are always compacted.
func (o *Options) logConfig(name string, t *TopicConfig) log.Config {
	c := log.Config{
		Durability: o.Durability, SegmentBytes: o.SegmentBytes,
		ProducerExpiration: o.ProducerExpiration, ProducersMax: o.ProducersMax,
	}
	if t != nil {
		if t.Durability != log.DurabilityDefault {
			c.Durability = t.Durability
		}
		if t.SegmentBytes != 0 {
			c.SegmentBytes = t.SegmentBytes
		}
		c.SegmentAge, c.IndexIntervalBytes, c.BatchBytesMax = t.SegmentAge, t.IndexIntervalBytes, t.BatchBytesMax
		c.Timestamps, c.TimestampBeforeMax, c.TimestampAfterMax = t.Timestamps, t.TimestampBeforeMax, t.TimestampAfterMax
		c.Delete, c.Compact = t.Cleanup&CleanupDelete != 0, t.Cleanup&CleanupCompact != 0
		c.RetentionAge, c.RetentionBytes = t.RetentionAge, t.RetentionBytes
	}
	if (topic.Partition{Topic: name}).Internal() {
		c.Compact, c.Delete = true, false
	} else if d := o.sizes.load(); d != nil {
		if t == nil || t.SegmentBytes == 0 {
			c.SegmentBytes = cmp.Or(d.SegmentBytes, c.SegmentBytes)
		}
		c.SegmentAge, c.BatchBytesMax = cmp.Or(c.SegmentAge, d.SegmentAge), cmp.Or(c.BatchBytesMax, d.BatchBytesMax)
		c.IndexIntervalBytes = cmp.Or(c.IndexIntervalBytes, d.IndexIntervalBytes)
	}
	return c
}

// TopicInfo describes a topic.
type TopicInfo struct {
	Name string
	ID   checkpoint.TopicID // zero if Kafka gave it none
	// Partitions has the partitions in this directory, in order: all of a topic that was
	// created here, otherwise those that Kafka had here.
	Partitions []int32
	Total      int         // number of partitions, including those in other directories; 0: not known
	Config     TopicConfig // zero if none is stored
	Stored     bool        // a configuration is stored
	Foreign    bool        // the topic was found in the directory, not created here
}

// setTopics replaces the topics and properties that other methods return by those of a
// manifest.
func (c *Catalog) setTopics(m *manifest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics = make(map[string]manifestTopic, len(m.topics))
	c.names = make(map[checkpoint.TopicID]string, len(m.topics))
	c.properties = m.properties
	for _, t := range m.topics {
		c.enterLocked(t)
	}
}

// enterLocked adds or replaces a topic.
func (c *Catalog) enterLocked(t manifestTopic) {
	c.topics[t.name] = t
	if t.id != (checkpoint.TopicID{}) {
		c.names[t.id] = t.name
	}
}

// Topic returns one topic. It returns false if there is none of that name.
func (c *Catalog) Topic(name string) (TopicInfo, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t, found := c.topics[name]
	if !found {
		return TopicInfo{}, false
	}
	return c.infoLocked(t), true
}

// TopicName returns the name of the topic with an id, or "" if there is none.
func (c *Catalog) TopicName(id checkpoint.TopicID) string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.names[id]
}

func (c *Catalog) infoLocked(t manifestTopic) TopicInfo {
	info := TopicInfo{Name: t.name, ID: t.id, Total: int(t.partitions), Foreign: t.foreign}
	if t.unproven {
		info.Total = 0
	}
	if t.config != nil {
		info.Config, info.Stored = *t.config, true
	}
	here := c.partitionMap.of(t.name)
	info.Partitions = slices.Grow(info.Partitions, len(here))
	for _, p := range here {
		info.Partitions = append(info.Partitions, p.Index)
	}
	return info
}
