package topicconfig

import "strings"

// Description returns what the key means in Kafka, for DescribeConfigs and the manual.
func (k *Key) Description() string { return descriptions[k.Name] }

// Listed reports whether descriptions of a topic have the key even if nothing sets it.
func (k *Key) Listed() bool { return !k.Retired && !k.Recent }

// Ignored reports whether the key is only stored and shown to clients. The keys of compression
// are not ignored: the broker applies them, although the store does not.
func (k *Key) Ignored() bool {
	return !k.HasEffect() && k.Name != deleteOnDisableKey && k.Name != DeadLettersKey && k.Name != RecordMaxKey &&
		!strings.HasPrefix(k.Name, "compression.")
}

var descriptions = map[string]string{
	"cleanup.policy":                          "What happens to old records: delete removes them by age or size, and compact keeps the newest record of each key.",
	"compression.gzip.level":                  "Compression level if compression.type is gzip.",
	"compression.lz4.level":                   "Compression level if compression.type is lz4.",
	"compression.type":                        "Codec of stored batches. The value producer keeps the codec that the producer chose.",
	"compression.zstd.level":                  "Compression level if compression.type is zstd.",
	"delete.retention.ms":                     "How long a compacted topic keeps tombstones.",
	DeadLettersKey:                            "Whether share groups may use the topic for their dead letters.",
	"file.delete.delay.ms":                    "Delay before the file of a deleted segment is removed.",
	"flush.messages":                          "Number of records after which a log is flushed.",
	"flush.ms":                                "Time after which a log is flushed.",
	"follower.replication.throttled.replicas": "Replicas whose replication is throttled on the follower.",
	"index.interval.bytes":                    "Bytes of records between two entries of the offset index.",
	"leader.replication.throttled.replicas":   "Replicas whose replication is throttled on the leader.",
	"local.retention.bytes":                   "Size of a partition that stays on local disk with tiered storage. -2 means the same as retention.bytes.",
	"local.retention.ms":                      "How long records stay on local disk with tiered storage. -2 means the same as retention.ms.",
	"max.compaction.lag.ms":                   "Longest time that a record of a compacted topic stays uncompacted.",
	RecordMaxKey:                              "Maximum size of one record in a batch that a producer sends compressed, after decompression.",
	"max.message.bytes":                       "Maximum size of a record batch, after compression.",
	"message.downconversion.enable":           "Whether old consumers get records in an old format.",
	"message.format.version":                  "Format of stored records. Only the newest format is supported.",
	"message.timestamp.after.max.ms":          "How far the timestamp of a record may be ahead of the broker's clock.",
	"message.timestamp.before.max.ms":         "How far the timestamp of a record may be behind the broker's clock.",
	"message.timestamp.type":                  "Whether the producer (CreateTime) or the broker (LogAppendTime) sets the timestamp of a record.",
	"min.cleanable.dirty.ratio":               "Share of uncompacted bytes above which a partition is compacted.",
	"min.compaction.lag.ms":                   "Shortest time that a record of a compacted topic stays uncompacted.",
	"min.insync.replicas":                     "Number of replicas that must have a record before it is acknowledged with acks=all.",
	"preallocate":                             "Whether the file of a new segment is allocated at its full size.",
	"remote.copy.lag.bytes":                   "Bytes of newer records after which a sealed segment is uploaded.",
	"remote.copy.lag.ms":                      "Age at which a sealed segment is uploaded.",
	"remote.log.copy.disable":                 "Whether uploads are stopped. The records in the bucket stay readable.",
	"remote.log.delete.on.disable":            "Whether remote.storage.enable may be turned off, which deletes the records that only the bucket has.",
	"remote.storage.enable":                   "Whether sealed segments are uploaded to the bucket. It needs a broker with tiered storage, and a topic that was never compacted.",
	"retention.bytes":                         "Maximum size of a partition if cleanup.policy includes delete. -1 means no limit.",
	"retention.ms":                            "How long records are kept if cleanup.policy includes delete. -1 means no limit.",
	"segment.bytes":                           "Maximum size of a segment.",
	"segment.index.bytes":                     "Maximum size of an index file.",
	"segment.jitter.ms":                       "Maximum random time that is subtracted from segment.ms.",
	"segment.ms":                              "Age at which a new segment begins, even if the active segment is not full. With compaction and retention, the default is at most an eighth of retention.ms.",
	"unclean.leader.election.enable":          "Whether a replica that lacks records may become the leader.",
}
