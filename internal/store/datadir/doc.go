// Package datadir reads a data directory at rest: one that was closed, or left by a crash, or that
// another process is writing. Opening, verify, repair, dump and topics all read it here.
//
//	Read              the clean mark, the manifest and the checkpoint files, with their flaws
//	Dir.List          the directories of partitions
//	Resolve           which topics and partitions exist, from both
//	Dir.ReadRecovery  what journal, rescue file and mapped file have
//	Dir.Source        the description of one partition, for package logscan
//
// Reading changes nothing and takes no lock. The package also has the formats of these files, so
// it writes them for its callers: Checkpoints, Manifest.Encode. It knows no open log.
//
// # Formats
//
// manifest_format.go describes the manifest. These files are described where their names are declared:
//
//	.lock               lock.go
//	oncelog.applied     applied.go
//	oncelog.boot        boot.go
//	oncelog.cleaner     cleaned.go
//	oncelog.clock       clock.go
//	oncelog.point       receipt.go
//	oncelog.refused     refused.go
//	oncelog.replaced/   transit.go
//	oncelog.revision    revision.go
//	oncelog.torn        torn.go
//
// The content of oncelog.reserve, oncelog.spool and oncelog.receiving has no meaning. oncelog.node.detaching and the
// files that end in .kept have the format of the file that they were. oncelog.incoming and oncelog.discarded have the
// files of a partition.
//
// A cluster node has the same partition directories as a plain store, but Kafka must not be started on it. It has no
// journal, oncelog.tail or oncelog.epochs, and oncelog.applied replaces Kafka's three offset checkpoint files. It opens
// only the partitions in its manifest. A directory that is in the way of a new partition gets a name that ends in
// -stray.
package datadir
