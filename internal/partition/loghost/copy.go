package loghost

import (
	"context"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Copy copies a log while the log is in use. It must be used by one goroutine at a time.
type Copy interface {
	// Write makes the copy: the log from its start to the high watermark as of CutCopies, in the
	// state of a log that was closed cleanly. When it returns without error the copy is durable,
	// except for the name of its directory and the syncs that a vfs.Unsynced has left out.
	//
	// Errors: ErrClosed, also if the topic was deleted meanwhile; ErrNoSpace; that of ctx;
	// a *CorruptionError if the end of the log cannot be read.
	Write(ctx context.Context, to CopyOptions) (Copied, error)
	// End ends the copy. The log may remove files again.
	End()
}

// CopyOptions say where a copy goes.
type CopyOptions struct {
	FS  vfs.FS // of the log and of the copy
	Dir string // of the copied partition; the directory exists and has no segments
	// Recorded is the recovery point from which the original would recover after a crash. The
	// file of a segment that ends below it does not change any more, so the copy shares it.
	Recorded int64
}

// Copied is the result of Copy.Write.
type Copied struct {
	Points storage.Points // of the copy
	Bytes  int64          // of its segments
	Shared int64          // of these, in files that it shares with the original
}
