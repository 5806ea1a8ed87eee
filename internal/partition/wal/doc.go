// Package wal is the write-ahead path: it protects appends until their segments are synced,
// so that an append costs a copy in memory, and a flush of all logs of a store costs one
// write and one sync. It is the only entrance to its parts:
//
//	buffer    the newest bytes of a segment, in memory or in a mapped file
//	journal   one file for the appends of all logs, in the order of publishing
//
// An append takes this way:
//
//	Writer.Reserve    decides where it lands: write buffer, or segment file
//	Buffer.Put        copies it
//	Writer.Publish    queues the copy for the journal, before readers see it
//	Journal           writes and syncs what is queued, and calls Member.Durable
//	Buffer.WriteBack  writes it into the segment file, never ahead of the journal
//
// To publish an append is to give it its offsets and its place in the order of all logs. A run is
// the data that one flush writes to the journal, and the flusher is the goroutine that is writing it.
// A portion is the contiguous bytes that one log has in a run. A piece
// is bytes from the journal or the mapped file that recovery writes to a position in a segment.
//
// Everything a crash leaves is read by ReadRecovery. What it has of a log are Pieces: View
// shows the segments with the pieces in place, WritePieces writes them.
//
// The package promises that after a crash, at any instruction, the pieces and the segments
// together have every append that was acknowledged at its level, and that at level fsync
// nothing survives without all that was published before it, in any log.
//
// Left to others: which offsets an append gets and who sees it (package log), when segments
// are synced and the journal is freed, and noting durably which files are in use (package
// catalog).
package wal
