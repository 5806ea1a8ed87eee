package broker

import (
	"strings"

	"github.com/oncelog/oncelog/internal/topicconfig"
)

// configDocumentation says what configurations mean, for DescribeConfigs.
var configDocumentation = map[string]string{
	"cleanup.policy":                          "What happens to old records: delete removes them after a time or size, compact keeps the last record of each key.",
	"compression.gzip.level":                  "Level of gzip if compression.type is gzip.",
	"compression.lz4.level":                   "Level of lz4 if compression.type is lz4.",
	"compression.type":                        "Compression of stored records; producer keeps that of the producer.",
	"compression.zstd.level":                  "Level of zstd if compression.type is zstd.",
	"delete.retention.ms":                     "How long a compacted topic keeps the markers of deleted keys.",
	"file.delete.delay.ms":                    "Time until the file of a deleted segment is removed.",
	"flush.messages":                          "Records after which a log is flushed.",
	"flush.ms":                                "Time after which a log is flushed.",
	"follower.replication.throttled.replicas": "Replicas whose followers are throttled.",
	"index.interval.bytes":                    "Bytes of records between two entries of an index.",
	"leader.replication.throttled.replicas":   "Replicas whose leaders are throttled.",
	"local.retention.bytes":                   "Size of a partition that stays on this machine if the rest is in remote storage.",
	"local.retention.ms":                      "Age of records that stay on this machine if the rest is in remote storage.",
	"max.compaction.lag.ms":                   "Longest time that a record of a compacted topic stays uncompacted.",
	"max.message.bytes":                       "Largest batch of records, after compression.",
	"message.downconversion.enable":           "Whether old consumers get records in an old format.",
	"message.format.version":                  "Format of stored records; there is only the newest.",
	"message.timestamp.after.max.ms":          "How far the timestamp of a record may be ahead of the clock.",
	"message.timestamp.before.max.ms":         "How far the timestamp of a record may be behind the clock.",
	"message.timestamp.type":                  "Whether the timestamp of a record is that of its producer (CreateTime) or of the append (LogAppendTime).",
	"min.cleanable.dirty.ratio":               "Share of uncompacted records from which on a log is compacted.",
	"min.compaction.lag.ms":                   "Shortest time that a record of a compacted topic stays uncompacted.",
	"min.insync.replicas":                     "Replicas that must have a record before it is acknowledged with acks=all.",
	"preallocate":                             "Whether the file of a new segment gets its space at once.",
	"remote.log.copy.disable":                 "Whether nothing more is copied to remote storage.",
	"remote.log.delete.on.disable":            "Whether remote records are deleted when remote storage is disabled.",
	"remote.storage.enable":                   "Whether old records move to remote storage.",
	"retention.bytes":                         "Largest size of a partition, with cleanup.policy delete; -1: no limit.",
	"retention.ms":                            "Longest time that records are kept, with cleanup.policy delete; -1: no limit.",
	"segment.bytes":                           "Largest size of a segment.",
	"segment.index.bytes":                     "Largest size of an index.",
	"segment.jitter.ms":                       "Random part of segment.ms.",
	"segment.ms":                              "Time after which a segment ends, although it is not full.",
	"unclean.leader.election.enable":          "Whether a replica that lacks records may become leader.",

	"advertised.listeners":       "Where clients reach the broker.",
	"auto.create.topics.enable":  "Whether a topic that a client names is created.",
	"broker.id":                  "Number of the broker.",
	"broker.rack":                "Where the broker stands.",
	"default.replication.factor": "Replicas of topics whose creator does not say it.",
	"delete.topic.enable":        "Whether topics can be deleted.",
	"log.dirs":                   "The data directory.",
	"node.id":                    "Number of the broker.",
	"num.partitions":             "Partitions of topics whose creator does not say it.",
	"offset.metadata.max.bytes":  "Largest text that a group may commit with an offset.",
	"socket.request.max.bytes":   "Largest request.",
	"transaction.max.timeout.ms": "Longest timeout that a transactional producer may ask for.",

	groupHeartbeat: "Time between the heartbeats of members of the protocol consumer.",
	groupSession:   "Time without a heartbeat after which a member of the protocol consumer is removed.",
	rootLogger:     "Lowest level that the log has.",
}

// document returns what a configuration means, and whether it has an effect.
func (v *configValue) document() *string {
	text := configDocumentation[v.key.Name]
	if text == "" {
		return nil
	}
	if v.name != v.key.Name {
		text = "Default of " + v.key.Name + ". " + text
	}
	if k := topicconfig.Find(v.key.Name); k != nil && !k.HasEffect() && !strings.HasPrefix(k.Name, "compression.") {
		text += " Stored, and without effect here."
	}
	return &text
}
