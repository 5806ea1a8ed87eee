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
// Invalid bytes result in an error, never in a panic. Memory is never sized by a number
// in the input: it grows with the bytes that are present or that a codec actually
// produces, up to a limit that the caller sets.
//
// There are two levels of strictness. Check is for batches that a leader has already
// stored (appends of replicas, recovery, reading). It checks framing, checksum and
// offsets only, because Kafka stores batches that this package would not accept from a
// client. Rules.Validate is for a leader that receives a batch from a client. It refuses
// everything that Kafka refuses, and some batches that Kafka accepts although they harm
// consumers; Rules lists these.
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
// A batch has a header of 61 bytes. The records follow the header, and are compressed
// together if its attributes name a codec. A record is encoded as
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
package batch
