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
package datadir
