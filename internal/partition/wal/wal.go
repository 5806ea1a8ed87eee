package wal

import (
	"github.com/oncelog/oncelog/internal/partition/wal/buffer"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/vfs"
)

type (
	// Journal is the commit journal of a store; see package journal.
	Journal = journal.Journal
	// Member is a log, as the commit journal uses it.
	Member = journal.Member
	// Stats counts what a Journal did.
	Stats = journal.Stats
	// Run is what one flush makes durable.
	Run = journal.Run
	// Reader is a Member whose large batches can be read back.
	Reader = journal.Reader
	// RangeSyncer is a Member that can make its queued bytes durable in their segment.
	RangeSyncer = journal.RangeSyncer
	// Key identifies a partition, by the id of its topic.
	Key = journal.Key
	// Buffer is the write buffer of a segment; see package buffer.
	Buffer = buffer.Buffer
	// Identity identifies the segment of a Buffer.
	Identity = buffer.Identity
)

// ErrNotWritten is returned by Buffer.WriteOnce if the journal has to take the bytes.
var ErrNotWritten = buffer.ErrNotWritten

// ErrNotFreed is returned by Journal.EraseSome until the halves are freed.
var ErrNotFreed = journal.ErrNotFreed

// NewBuffer returns an empty write buffer over the file of a segment, which it owns from now
// on.
func NewBuffer(file vfs.File, id Identity) *Buffer { return buffer.New(file, id) }
