// Package batch reads and writes Kafka record batches (magic 2). It finds and checks
// batches, iterates over their records, builds new batches, and reads and writes the
// control records that end a transaction. It supports all five codecs. Batches of magic 0
// and 1 are recognised and refused.
//
// # Guarantees
//
// A Batch is a view: accessors decode the bytes in place, and keys and values alias the
// batch (or, if it is compressed, a buffer that belongs to the Records). Parsing,
// checking, validating, iterating and building allocate nothing in steady state.
//
// Invalid bytes result in an error, never in a panic. The package never allocates memory because of a size that the
// input claims. Memory use grows with the bytes that are present or that a codec actually produces, up to a limit
// that the caller sets.
//
// There are two levels of strictness. Batch.Check is for batches that a leader has already stored, so replication,
// recovery and reads use it. It checks framing, checksum and offsets only, because Kafka stores batches that this
// package would not accept from a client. Rules.Validate is for a leader that receives a batch from a client. It
// refuses everything that Kafka refuses, and some batches that Kafka accepts although they harm consumers; Rules
// lists these.
//
// # Not in this package
//
// Package internal/partition/producerstate decides whether a batch may be appended: it checks
// sequences, epochs and transactions. The log assigns offsets and leader epochs
// (Batch.Stamp). To recompress a batch with the codec of a topic, callers combine Records
// and Builder.
//
// # Concurrency
//
// Functions and the methods of Batch and Rules are safe for concurrent use, except those
// that write to the batch: Stamp, SetMaxTimestamp, Restamp and Retarget. A Records or a
// Builder must be used by one goroutine at a time.
//
// # Format
//
// A batch has a header of 61 bytes, which the comment of HeaderSize shows. The file control.go describes the format
// of transaction markers. The records follow the header, and are compressed together if its attributes name a codec.
// A record is encoded as
//
//	length  attributes  timestamp  offset  key     key  value   value  header  headers
//	varint  int8 = 0    delta      delta   length       length         count
//	                    varlong    varint  varint       varint         varint
//
// and each header of a record as
//
//	key length  key  value length  value
//	varint           varint
//
// A varint is zig-zag encoded in groups of 7 bits, lowest group first, and takes at most
// 5 bytes (a varlong: 10). Length −1 means null. The length of a record does not include
// the length field itself.
//
// A batch that compaction or a repair has emptied has a record count of 0.
//
// An append from a client must be one batch with base offset 0, a known codec and no control bit. Its records must be
// complete, with offset deltas 0, 1, 2 and so on, and with timestamps within the topic's bounds. A producer id requires
// an epoch and a sequence, and a transactional batch requires a producer id.
//
// The broker sets the base offset and the leader epoch. It changes the max timestamp, the timestamp type and the CRC
// only if the topic uses LogAppendTime or the max timestamp was wrong.
//
// # Compression
//
// The attributes name a codec by its id:
//
//  1. gzip has one or more members, and other bytes after a member are ignored. The package writes one member, by
//     default at level 6.
//  2. snappy has the framing that is shown in snappy.go. One raw block without this framing is also accepted, and so
//     are concatenated streams. A copy with offset 0 is an error. The package writes blocks of 32 KiB of input.
//  3. lz4 has one frame with independent blocks, as shown in lz4.go. The checksums of the header and the blocks are
//     verified. The content size, the content checksum and trailing bytes are ignored. The package writes blocks of
//     64 KiB, without a content size or a checksum.
//  4. zstd has frames and skippable frames, whose window may be up to 128 MiB. The package writes one frame without a
//     checksum, with a window of up to 2 MiB.
package batch
