// Package loghost declares what a log shares with its host, which is the store that has loaded it. Package log and
// the store both import it, so these types stay out of the public API.
package loghost

import (
	"context"
	"io/fs"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
)

// Generation is the time between two truncations of a log.
type Generation interface {
	// Truncated reports whether a later truncation has removed the record just below offset.
	Truncated(offset int64) bool
}

// Options are what the host adds to log.Options. The zero value is right for a log on its own.
type Options struct {
	// If any of the next three fields is set, the host keeps the points, and the log stores none in its directory.

	// Points are the points that were recorded last.
	Points storage.Points
	// Clean is set if the log was closed cleanly, so that all of it is on the disk.
	Clean bool
	// Checkpoints is called to record the points before a deletion or a truncation takes effect.
	Checkpoints Checkpoints

	// OwnOnly is set if package log wrote every segment and none was compacted. Then a gap in the offsets is damage.
	OwnOnly bool
	// Gaps says where offsets may be missing, and overrides OwnOnly. It is set if a store describes the log.
	Gaps *logscan.Gaps

	// logscan.Source describes the next fields.

	TopicID    [16]byte
	Pieces     []wal.Piece
	References []storage.Reference
	Journaled  bool
	JournalEnd int64
	RunDropped bool
	Reached    int64
	Member     bool
	Entries    []fs.DirEntry

	// Backing is the write buffer and the journal, and requires Workers. Without it, appends go straight into the
	// segments.
	Backing Backing
	// Refusals are those of the log that this one replaces.
	Refusals producerstate.Refusals
	// Files limits the open segments of several logs.
	Files *segment.Files
	// BeforeStarts is called with the new starts of some logs of a store, while the records below them can still be read.
	// The function that it returns is called after the deletion. BeforeStarts may be nil.
	BeforeStarts func(context.Context, map[storage.TopicPartition]int64) (after func())
	// Clock measures ages. The default is a clock that uses log.Options.Now.
	Clock *clock.Clock
}

// Checkpoints makes the points of a log durable.
type Checkpoints interface {
	// Record returns when the points are durable.
	Record(ctx context.Context, p storage.TopicPartition, points storage.Points) error
}

// Backing is the write-ahead path that the logs of a store share. Its methods are called
// before the first append of a log at its level, and when appends wait.
type Backing interface {
	// Writer returns what takes the appends of a log, at DurabilityFsync or else at DurabilityOS.
	// It may write files.
	Writer(fsync bool) (*wal.Writer, error)
	// Help does the background work of a store without goroutines for an append that waits
	// for the journal or for memory.
	Help()
	// FreeJournal is the part of Help that flushes nothing.
	FreeJournal()
	// Unblock empties a full journal with the space that the disk has. It returns
	// ErrNoSpace if that is not enough.
	Unblock() error
	// SyncCut is wal.Manager.SyncCut.
	SyncCut() error
}

// Recovery is the result of recovering a log.
type Recovery struct {
	// Unclean is set if the log was not closed cleanly.
	Unclean bool
	// CheckedBytes is how much was checked, from the recovery point on.
	CheckedBytes int64
	// CutFiles lists the files that keep what was cut off.
	CutFiles []string
	// ValidAfter is set if whole batches were among the bytes that were cut off.
	ValidAfter bool
}
