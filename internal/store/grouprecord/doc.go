// Package grouprecord defines the records of __consumer_offsets, in the formats of Kafka 3.7 to 4.4.
// The store, the group coordinator and the dump command all read and write them through this package.
//
// A key begins with the type of the record and the name of the group. A record without a value
// deletes its key.
//
//	Types   Key after the type               Value                 Functions
//	0, 1    group, topic, partition          a committed offset    ReadOffset, AppendOffset
//	2       group                            a classic group       ReadClassic, AppendClassic
//	3-23    group, and sometimes a member    a struct of schemas   ReadValue, AppendValue
//
// Numbers are big-endian and signed. The type is an int16, the strings of a key have an int16 length, and the partition
// is an int32. A group's records are in the partition of the topic that statetopic.PartitionOf selects.
//
// An offset value has an int16 version, an int64 offset, an int32 leader epoch from version 3 on, a metadata string, an
// int64 commit time, and in version 1 an int64 expiry time. From version 4 on, lengths are compact and tags follow.
// oncelog reads versions 0 to 4. It writes version 4, or version 3 if the topic already uses it, or version 1 for an
// offset with its own expiry.
//
// ReadClassic has the layout of type 2. The structs in schemas.go have those of the later types, by the rules in value.go.
//
// Offsets in a transaction are a transactional batch with base sequence −1, and are pending until its marker.
//
// Readers check every length against the remaining input before they allocate. Reading and writing keys and committed
// offsets allocates nothing, unless the value has tagged fields.
//
// To add a record type, declare its value in schemas.go and add a row to the table in types.go.
package grouprecord
