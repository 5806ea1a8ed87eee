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
// Readers check every length against the remaining input before they allocate. Reading and writing
// keys and committed offsets allocates nothing, unless the value has tagged fields.
//
// To add a record type, declare its value in schemas.go and add a row to the table in types.go.
package grouprecord
