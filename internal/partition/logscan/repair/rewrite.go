package repair

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// rewriteBytes is the size of the writes of rewriteSegment, and rewriteBytesMin that around unreadable sectors.
const (
	rewriteBytes    = 1 << 20
	rewriteBytesMin = 4 << 10
)

// Harden makes the segments above the recovery point durable, which an earlier process has not synced, or has
// failed to sync. No recovery does that once the point has passed them.
func (o Partition) Harden() error {
	if o.Clean {
		return nil
	}
	listing, err := segment.List(o.FS, o.Dir)
	for i := 0; err == nil && i < len(listing.Segments); i++ {
		if i+1 == len(listing.Segments) || listing.Segments[i+1].Base > o.Points.RecoveryPoint {
			err = rewriteSegment(o.FS, listing.Segments[i].Paths[segment.KindLog])
		}
	}
	if err == nil {
		err = o.FS.SyncDir(o.Dir)
	}
	if err != nil {
		return fmt.Errorf("make %s durable: %w", o.Partition, err)
	}
	return nil
}

// takeOldErrors calls vfs.TakeOldError for the segments and their indexes.
func (o Partition) takeOldErrors() {
	if o.Clean {
		return
	}
	listing, err := segment.List(o.FS, o.Dir)
	if err != nil { // The next step of the repair reports it.
		return
	}
	for i := range listing.Segments {
		listing.Segments[i].Paths.TakeOldErrors(o.FS)
	}
}

func rewriteSegment(fsys vfs.FS, path string) error {
	if _, err := vfs.Renew(fsys, path); err != nil {
		return err
	}
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		err = segment.RewriteLength(f, size)
	}
	if err == nil {
		end, buffer := vfs.DataEnd(f, size), make([]byte, rewriteBytes)
		err = vfs.Rewrite(fsys, path, f, func(f vfs.File) error { return rewriteReadable(f, 0, end, buffer) })
	}
	return errors.Join(err, f.Close())
}

// rewriteReadable writes the bytes [from, to) again. It skips those that cannot be read: the page cache does not
// have them, and the repair removes them.
func rewriteReadable(f vfs.File, from, to int64, buffer []byte) error {
	for pos := from; pos < to; pos += int64(len(buffer)) {
		b := buffer[:min(int64(len(buffer)), to-pos)]
		n, err := f.ReadAt(b, pos)
		switch {
		case err == nil || err == io.EOF:
			_, err = f.WriteAt(b[:n], pos)
		case len(b) > rewriteBytesMin:
			err = rewriteReadable(f, pos, pos+int64(len(b)), b[:rewriteBytesMin])
		default:
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
