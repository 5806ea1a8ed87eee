package catalog

import (
	"cmp"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/log"
)

// Cleanup selects what may be removed from a topic. Zero keeps everything.
type Cleanup = storage.Cleanup

// Kinds of cleanup.
const (
	CleanupDelete  = storage.CleanupDelete
	CleanupCompact = storage.CleanupCompact
)

// TopicConfig is the configuration of a topic, as the manifest stores it.
type TopicConfig = datadir.TopicConfig

// Limits of a TopicConfig.
const (
	PartitionsMax   = datadir.PartitionsMax
	SegmentBytesMin = datadir.SegmentBytesMin
)

// validate is TopicConfig.Validate, with the store's value for a SegmentBytes of 0.
func (o *Options) validate(t TopicConfig) error {
	if t.SegmentBytes == 0 {
		t.SegmentBytes = cmp.Or(o.SegmentBytes, log.DefaultSegmentBytes)
	}
	return cmp.Or(t.Validate(), o.checkBatchSize(t))
}

// logConfig returns the configuration for the logs of a topic. A topic without stored
// configuration is never trimmed or compacted. The two state topics are always compacted.
func (o *Options) logConfig(name string, t *TopicConfig) log.Config {
	c := log.Config{
		Durability: o.Durability, SegmentBytes: o.SegmentBytes,
		ProducerExpiration: o.ProducerExpiration, ProducersMax: o.ProducersMax,
	}
	if t != nil {
		if t.Durability != log.DurabilityDefault && !o.Node.Member { // a cluster has no level os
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
	hasDefaultAge := c.SegmentAge == 0 || c.SegmentAge == log.DefaultSegmentAge
	if c.Compact && c.Delete && c.RetentionAge > 0 && hasDefaultAge {
		c.SegmentAge = min(storage.ExpiringSegmentAge(c.RetentionAge), log.DefaultSegmentAge)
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
	Tiered     bool        // the topic uses or has used tiered storage
}

// TopicConfig returns the Config of Topic. It allocates nothing.
func (c *Catalog) TopicConfig(name string) (config TopicConfig, found bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t, found := c.topics[name]
	if t.Config != nil {
		config = *t.Config
	}
	return config, found
}

// CheckConfig returns the error that an existing or new topic would get for a configuration.
func (c *Catalog) CheckConfig(name string, config TopicConfig) error {
	t := c.entry(name)
	t.Name = name
	return cmp.Or(c.o.validate(config), t.Configure(config))
}

// infoWithoutPartitions describes a topic in a time that does not depend on the number of its partitions.
func infoWithoutPartitions(t datadir.Topic) TopicInfo {
	info := TopicInfo{Name: t.Name, ID: t.ID, Total: int(t.Partitions), Foreign: t.Foreign, Tiered: t.Tiered}
	if t.Unproven {
		info.Total = 0
	}
	if t.Config != nil {
		info.Config, info.Stored = *t.Config, true
	}
	return info
}

// MemoryID returns the id of the topic in the journal and the mapped file.
func (i *TopicInfo) MemoryID() [16]byte { return datadir.WALTopicID(i.Name, i.ID) }
