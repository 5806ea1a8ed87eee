// Package cleanmodel judges a compacted log by Kafka's rules. It shares no code with the cleaner.
//
// A History has all batches that were written, and the passes that a cleaner may have made over
// them. Check accepts every log that these passes can leave, also if they stopped half way:
//
//   - batches keep their offsets, producer, sequence and codec, and records all their fields; a
//     batch that lost no record and got no delete horizon keeps its bytes;
//   - a record is gone only below the limit of a pass, and only if it was aborted, has no key, or
//     its key has a later record below that limit that is neither aborted nor undecided;
//   - the newest tombstone of a key is gone only after two passes that are the retention apart,
//     and after all earlier records of the key;
//   - the same holds for a marker and the batches of its transaction, but oncelog keeps the marker of
//     a commit for at most ten minutes instead of the retention;
//   - the last batch of each producer stays, if only as a header.
//
// CheckComplete adds what a whole pass must have removed. The tests of this package show that both
// accept what Kafka's cleaner left, and refuse each kind of mistake.
package cleanmodel
