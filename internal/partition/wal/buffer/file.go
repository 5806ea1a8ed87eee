package buffer

import "github.com/oncelog/oncelog/internal/vfs"

// The other methods of vfs.File go directly to the file: they know nothing of bytes that are
// only in chunks, and Size returns the size of the file.

// Name implements vfs.File.
func (b *Buffer) Name() string { return b.file.Name() }

// WriteAt writes directly into the file. No chunk may have these bytes: the appender calls
// Skip first.
func (b *Buffer) WriteAt(p []byte, pos int64) (int, error) { return b.file.WriteAt(p, pos) }

// WriteVAt is WriteAt for several buffers.
func (b *Buffer) WriteVAt(bufs [][]byte, pos int64) (int, error) { return b.file.WriteVAt(bufs, pos) }

// Size implements vfs.File, for the file.
func (b *Buffer) Size() (int64, error) { return b.file.Size() }

// Truncate implements vfs.File, for the file. Call Cut before: otherwise WriteBack writes
// again what chunks have above size.
func (b *Buffer) Truncate(size int64) error { return b.file.Truncate(size) }

// Allocate implements vfs.File.
func (b *Buffer) Allocate(size int64) error { return b.file.Allocate(size) }

// Sync implements vfs.File, for what is written.
func (b *Buffer) Sync() error { return b.file.Sync() }

// Datasync implements vfs.File, for what is written.
func (b *Buffer) Datasync() error { return b.file.Datasync() }

// StartSync implements vfs.StartSync, for what is written.
func (b *Buffer) StartSync(pos, n int64) error { return vfs.StartSync(b.file, pos, n) }

// SyncRange implements vfs.SyncRange, for what is written.
func (b *Buffer) SyncRange(pos, n int64) error { return vfs.SyncRange(b.file, pos, n) }

// Map implements vfs.File, for what is written.
func (b *Buffer) Map(size int64, writable bool) (vfs.Mapping, error) {
	return b.file.Map(size, writable)
}
