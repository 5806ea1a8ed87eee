// Package logdir has the files that protect the directory of a log which is used without a store.
//
// A store locks its whole data directory, and records the points of all partitions in Kafka's checkpoint
// files at the root. A log on its own has no root, so it keeps these files next to its segments:
//
//	oncelog.lock     locked by the one writer, and removed when that writer closes the log
//	oncelog.points   the log start, the recovery point and the high watermark
//	oncelog.spare    space for a full disk, only on a file system that copies on write
//
// Kafka and earlier releases ignore these files. The writer locks oncelog.lock as a store locks .lock, and PointsFile
// has the format of the points. The content of oncelog.spare is meaningless. It reserves space for recovery and
// deletion on btrfs, and a store removes it.
//
// # A log and a store exclude each other
//
// The directory of a log may be a partition of a store. Each side first takes its own lock, and then tries
// the locks of the other side: see Parent.CheckStopped and CheckUnlocked. If both start at the same time,
// at least one of them is therefore refused.
package logdir
