package datadir

// This file describes oncelog.manifest, which manifest.go decodes and manifest_encode.go encodes.
//
// The file is JSON with a checksum. During a restore or a backup, the file has a line of text instead, which says that
// the directory is incomplete. Such a directory is neither opened nor repaired.
//
//	{
//	  "version": 1,
//	  "topics": [
//	    {
//	      "name": "payments",
//	      "id": "vG8UNn9wzzpQvBsL_CC2MA",
//	      "partitions": 2,
//	      "config": { "cleanup": "delete", "retention_age": "168h0m0s" }
//	    }
//	  ],
//	  "checksum": "0ac514c17cc0f45d"
//	}
//
//	Field                          Meaning
//	version                        1 for a plain store, 2 for a cluster node, and 3 for either once it has had a
//	                               bucket or a queue. Newer versions are refused.
//	member                         On a cluster node, the cluster id as 32 hexadecimal digits, and the index of the
//	                               Raft entry with the last change.
//	topics[].name, id, partitions  The name, the id as in partition.metadata, and the partition count. The id is
//	                               absent if Kafka assigned none.
//	topics[].foreign               The topic was found in the directory, so only the partitions that are present are
//	                               expected.
//	topics[].compacted             The topic may have been compacted, so gaps between offsets are not damage.
//	topics[].tiered                The topic uses or has used tiered storage, so offsets before its first segment
//	                               may be in the bucket.
//	topics[].lost                  Records may have been lost. The field is removed once the affected transactions
//	                               are aborted.
//	topics[].config                The configuration. If it is absent, no record is ever removed.
//	deletions                      Deleted topics whose files may still exist, with name, id and partitions. With 0
//	                               partitions, only the name is kept.
//	properties                     Named texts, stored by SetProperty, the store or the broker.
//	producer_ids                   first is the lowest id allocated here. end is durably raised by 1,000 before an
//	                               id of the next block is used. A copy skips ids; see successor.go.
//	memory                         Present while journal or tail is in use. durability is the store's mode, and
//	                               store is the id in the headers of both files.
//	checksum                       xxHash64 of all bytes before its line, as 16 hexadecimal digits. It is always the
//	                               last field, indented by two spaces, and is checked before parsing.
//
// The object config omits default values, and writes durations in Go's syntax. Its fields are durability, cleanup,
// retention_age, retention_bytes, segment_bytes, segment_age, batch_bytes_max, log_append_time, timestamp_before_max,
// timestamp_after_max, index_interval_bytes, tiered, tier_paused, local_retention_age, local_retention_bytes and extra.
//
// The field extra is free text for the program, which up to two JSON lines can precede:
//
//  1. A line that starts with {"oncelog": holds the topic's settings, where version 0 means none. Its field configs has
//     the values that were set, by Kafka's names, and inherited has the defaults that were applied. A field of config
//     that differs from their combined effect counts as set, and without this line every field does. compaction is true
//     if the cleaner's fields were written. origin is "moved" for a topic imported from Kafka, and "unknown" for one
//     found without a configuration. replication_factor and replicas are what clients see, where replicas has node ids
//     in a cluster, and otherwise counts the virtual brokers from 1.
//  2. A line {"oncelog.compaction":{…}} holds tombstone_age_ns, lag_min_ns, lag_max_ns and dirty_ratio_min.
//
// The store and the broker use these properties:
//
//	Property of the store       Meaning
//	node.id, cluster.id         The ids that clients see.
//	topic.defaults              JSON with the dynamic topic defaults of the node and the cluster.
//	kafka.metadata              State of the import from Kafka: pending, taken, withheld or ignored.
//	kafka.taken                 JSON with the end offset and digests of the imported metadata.
//	kafka.access                JSON with Kafka's ACLs and users, until a broker has stored them as its own.
//	kafka.quotas                JSON with Kafka's quotas, until a broker has stored them as its own.
//	kafka.groups                JSON with Kafka's group configurations, until a broker has stored them as its own.
//	client.quotas               JSON with the quotas: a list of objects with an entity and its values.
//	tier.store                  The family and history of the store in its bucket, joined by -.
//	tier.behind                 The last value of tier.store of whose restore points the store may have lost
//	                            records, or any. A store that still has that value begins a new history.
//	access.rules, access.users  The broker's ACLs and users; see broker/internal/auth.
//	group.configs               The broker's configurations of groups.
//	log.levels                  The log levels that clients have set.
//	manifest.revision           The number of changes to cleanup policies; see revision.go.
//	producer_ids.skip           Set in a copy or a rebuilt manifest, until it has reserved ids; see successor.go.
//	access.lost                 Set by a repair that rebuilt the manifest, until a broker has reported it.
