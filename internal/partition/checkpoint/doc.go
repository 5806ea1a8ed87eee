// Package checkpoint encodes and decodes the small text files in Kafka's log directories,
// byte for byte.
//
//	recovery-point-offset-checkpoint   offsets below are synced          ReadOffsets
//	log-start-offset-checkpoint        first offset of the partition     ReadOffsets
//	replication-offset-checkpoint      high watermark                    ReadOffsets
//	cleaner-offset-checkpoint          first offset that is not compacted    ReadOffsets
//	leader-epoch-checkpoint            start offset of each epoch        ReadEpochs
//	partition.metadata                 id of the topic                   ReadPartitionMetadata
//	.kafka_cleanshutdown               mark of a clean stop              ReadCleanShutdown
//	meta.properties                    identity of the node              ReadMeta
//
// The first five consist of lines of UTF-8: the version (0), the number of entries, and
// one line per entry, with single spaces between its fields:
//
//	0
//	2
//	orders 0 4711
//	orders 1 0
//
// An entry of the four files at the root has a topic, a partition and an offset. An entry of leader-epoch-checkpoint
// has an epoch and its start offset, both strictly ascending. An empty file has no entries. Kafka creates one if the
// file is missing. AppendChecked adds an entry with a checksum, which ReadOffsets applies and removes.
//
// partition.metadata has the lines "version: 0" and "topic_id: O33oiga5SCGWI1kTsJFt5A", without a final newline. The id
// is 16 bytes in unpadded URL-safe base64, and all zeros means none. In a topic with 64 or more partitions, up to 1,000
// partitions share this file through hard links, so replace it instead of editing it.
//
// .kafka_cleanshutdown is empty or contains {"version":0,"brokerEpoch":N}, where N is carried over from Kafka or is −1.
//
// The package does no file I/O. Callers write files with vfs.Replace, so that a crash leaves the old or the new
// content. All functions are safe for concurrent use and keep no reference to their arguments. Invalid content results
// in a *FormatError with the line. Memory is allocated only for entries that are present, not for the number in the
// file.
package checkpoint
