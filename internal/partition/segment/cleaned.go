package segment

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

const (
	// PieceBytesMax is the size of the largest write of a Cleaned, and of the first.
	PieceBytesMax = 256 << 10
	// SpareBytes is the space that a Cleaned leaves to appends, or 1/spareShare of a smaller device.
	SpareBytes = 64 << 20
	spareShare = 16
)

// Cleaned is a segment that is written to replace others. Its files have the suffix .cleaned. Only
// CreateCleaned uses their names. It is not safe for concurrent use.
type Cleaned struct {
	Base int64
	// Pace, if set, is called after each piece that was written and has started for the device. It
	// returns the size of the next one, a multiple of the size of a page.
	Pace func() (int, error)
	// Lossless is set if the segment lacks only records below the log start. It may then replace one
	// of a topic that is not compacted.
	Lossless bool

	env     *Environment
	files   [KindSnapshot]vfs.File
	indexer *Indexer
	txns    *index.Txn
	buffer  []byte // the last bytes, which are not written yet
	piece   int    // the size at which they are
	size    int64
	next    int64
}

// CreateCleaned creates the files of a Cleaned. After an error, call RemoveUnfinished.
func CreateCleaned(env *Environment, base int64, indexInterval int) (c *Cleaned, err error) {
	c = &Cleaned{Base: base, env: env, next: base, piece: PieceBytesMax, txns: index.NewTxn(base), indexer: NewIndexer(base, index.NewOffset(base), index.NewTime(base), int64(indexInterval))}
	for k := range c.files {
		f, err := env.FS.OpenFile(env.path(base, Kind(k), SuffixCleaned), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
		if err != nil {
			c.Abandon()
			return nil, vfs.NoSpace(err)
		}
		c.files[k] = f
	}
	return c, nil
}

func (e *Environment) path(base int64, k Kind, suffix Suffix) string {
	return filepath.Join(e.Dir, Name{Offset: base, Kind: k, Suffix: suffix}.String())
}

// Size returns the size of the batches so far.
func (c *Cleaned) Size() int64 { return c.size }

// Next returns the offset after the last batch.
func (c *Cleaned) Next() int64 { return c.next }

// Append adds a batch. Errors: ErrNoSpace, also if the device is nearly full; those of the file.
func (c *Cleaned) Append(b batch.Batch) error {
	if err := c.indexer.Add(b.LastOffset(), timeOf(b), c.size, len(b)); err != nil {
		return err
	}
	c.next = b.NextOffset()
	for len(b) > 0 {
		n := min(len(b), c.piece-len(c.buffer))
		c.buffer, c.size, b = append(c.buffer, b[:n]...), c.size+int64(n), b[n:]
		if len(c.buffer) == c.piece {
			if err := c.writePiece(); err != nil {
				return err
			}
		}
	}
	return nil
}

// AddAborted adds an entry to the index of aborted transactions.
func (c *Cleaned) AddAborted(t index.AbortedTxn) error { return c.txns.Append(t) }

// writePiece writes the full buffer. It starts for the device at once, so that a flush of appends
// waits behind no more than this piece.
func (c *Cleaned) writePiece() (err error) {
	n := int64(len(c.buffer))
	if err = c.write(); err == nil {
		err = vfs.StartSync(c.files[KindLog], c.size-n, n)
		err = vfs.NoSpace(vfs.SyncCause(err)) // After an error the copy is discarded.
	}
	if err == nil && c.Pace != nil {
		c.piece, err = c.Pace()
	}
	return err
}

// Shortfall returns how many more bytes must be free before the last n bytes of a replacement of size bytes may be
// written. A replacement that is smaller than the largest piece may use the spare space, and one on a device
// whose free space is not known may try. For both it returns 0.
func Shortfall(env *Environment, size, n int64) int64 {
	if size < PieceBytesMax {
		return 0
	}
	free, total := vfs.Space(env.FS, env.Dir)
	if free < 0 {
		return 0
	}
	return max(n+min(SpareBytes, total/spareShare)-free, 0)
}

// Allocate allocates the space for batches of n bytes. The Cleaned can only be abandoned afterwards.
func (c *Cleaned) Allocate(n int64) error { return allocate(c.files[KindLog], n) }

// write writes the buffer.
func (c *Cleaned) write() error {
	f, n := c.files[KindLog], int64(len(c.buffer))
	if Shortfall(c.env, c.size, n) > 0 {
		return fmt.Errorf("%w: write %s: the rest of the device is left to appends", ErrNoSpace, f.Name())
	}
	_, err := f.WriteAt(c.buffer, c.size-n)
	c.buffer = c.buffer[:0]
	return vfs.NoSpace(err)
}

// Finish writes the rest and the indexes, syncs the files and closes them. The segment gets the
// time of the last one that it replaces, by which records without timestamps age.
func (c *Cleaned) Finish(modified time.Time) error {
	if err := errors.Join(c.write(), c.indexer.Finish()); err != nil {
		return err
	}
	_ = vfs.SetModified(c.files[KindLog], modified) // A newer time only delays a deletion, but an error would prevent it.
	for k, content := range [KindSnapshot][]byte{KindOffsetIndex: c.indexer.Offsets.AppendTo(nil, 0),
		KindTimeIndex: c.indexer.TimeIndex.AppendTo(nil, 0), KindTxnIndex: c.txns.AppendTo(nil, 0)} {
		f, err := c.files[k], error(nil)
		if len(content) > 0 {
			_, err = f.WriteAt(content, 0)
		}
		if err == nil && c.has(Kind(k)) {
			err = vfs.SyncCause(f.Sync()) // After an error the copy is discarded.
		}
		c.files[k] = nil
		if err = errors.Join(err, f.Close()); err != nil {
			return vfs.NoSpace(err)
		}
	}
	return nil
}

// has reports whether the segment keeps the file of a kind. As in Kafka, an empty index of aborted
// transactions has none.
func (c *Cleaned) has(k Kind) bool { return k != KindTxnIndex || c.txns.Len() > 0 }

// Abandon closes the files that are still open.
func (c *Cleaned) Abandon() {
	for k, f := range c.files {
		if f != nil {
			_ = f.Close() // nothing of it is used
			c.files[k] = nil
		}
	}
}
