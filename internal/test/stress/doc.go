// Package stress runs all public operations of a store concurrently, and checks that each
// operation returns and that nothing is lost. It has only tests.
//
// Writers append to many partitions at both durability levels. At the same time readers wait
// for records, producers commit and abort transactions, and other operations delete records,
// truncate, change levels, checkpoint, cause a write error and reopen the partition, and create
// and delete topics. The cleaner works on a table that is updated, read and copied. In memory, mapped
// pages fail under the readers.
// Maintenance runs every few microseconds, but half of the stores make no timed checkpoints. Memory,
// journal and segments are so small that appends usually have to wait for space. The store is closed
// during all of that, and opened again.
//
// If an operation does not return, a watchdog fails the test with a dump of all goroutines. One
// operation may hide a lost wake-up of another by waking the same goroutine. Therefore all
// other operations pause regularly until every writer has made progress without them.
//
// At the end the partitions must have exactly what was acknowledged, and every transaction must
// be complete or absent.
package stress
