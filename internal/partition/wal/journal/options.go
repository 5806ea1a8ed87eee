package journal

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Defaults and limits of Options.
const (
	BytesDefault = 64 << 20
	BytesMin     = 64 << 10
	bytesMax     = 1 << 40
)

// An append that no caller waits for is flushed after FlushInterval, or earlier, when FlushBytes
// are queued. At level fsync it is invisible until then.
const (
	FlushInterval = 5 * time.Millisecond
	FlushBytes    = 1 << 20
)

// Options configures a Journal.
type Options struct {
	FS  vfs.FS
	Dir string
	// Store identifies the store. It is written into the header and returned as
	// Contents.Store, so that the journal of another store is recognised.
	Store [16]byte
	// Bytes is the size of the file, at least BytesMin; 0 means BytesDefault. The file has two
	// equal halves of whole blocks, so the size is rounded down. Start replaces a file of
	// another size. BatchMax returns the largest batch for a size.
	Bytes int64
	// Delay replaces FlushInterval; 0 means FlushInterval.
	Delay time.Duration
	// ManyCores makes flights write a backlog in parallel, and wakes waiters after the unlock.
	ManyCores bool
	// Manual starts no goroutine: only the callers of its methods flush.
	Manual bool
	// Full is called when a half was closed, so that Due returns it, and when a later flush
	// finds no room. It is called without a lock held, by a goroutine that flushed, and must
	// not block. It may be nil.
	Full func()
	// Commit, if set, takes the place of the file: the flusher calls it for each run, in order.
	// The run is durable when the returned function returns, or at once if that is nil. An error ends the
	// journal. If runs overlap, each such function is called on a goroutine of its own. Bytes only limits
	// the size of runs then.
	Commit func(Run) (wait func() error)
}

func (o Options) withDefaults() Options {
	if o.Bytes == 0 {
		o.Bytes = BytesDefault
	}
	if o.Delay == 0 {
		o.Delay = FlushInterval
	}
	return o
}

func (o *Options) validate() error {
	if o.Bytes < BytesMin || o.Bytes > bytesMax {
		return fmt.Errorf("%w: %d bytes asked for, from %d to %d work", ErrSize, o.Bytes, BytesMin, int64(bytesMax))
	}
	return nil
}

func (o *Options) halfBytes() int64 { return halfBytes(o.Bytes) }

func halfBytes(size int64) int64 { return (size - halvesPos) / 2 / blockBytes * blockBytes }

// BatchMax returns the largest length that Publish takes in a journal of size bytes (0:
// BytesDefault). PublishLarge takes longer batches. A half has room for four batches of this
// length.
func BatchMax(size int64) int64 {
	if size == 0 {
		size = BytesDefault
	}
	return min(runMax(halfBytes(size))-runFixedBytes-frameHeaderBytes, entryBytesMax)
}
