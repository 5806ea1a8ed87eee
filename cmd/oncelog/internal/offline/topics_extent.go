package offline

import (
	"errors"
	"io/fs"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

// extent has the size and the limits of a partition. It is determined from the names and sizes
// of the files, the offset indexes, and a few batches at both ends.
type extent struct {
	segments   int
	bytes      int64 // of batches, without allocated space
	logStart   int64
	localStart int64 // above logStart if older segments are in a remote store
	logEnd     int64 // the next offset
	first      int64 // time of the first record in ms; batch.None if there is none
	last       int64 // time of the last record in ms; batch.None if there is none
	damage     error // why the batches end before the file does, or nil
	// estimated is set after a crash. Then only the walk of package logscan finds the log end, and
	// it reads everything from the recovery point on.
	estimated bool
}

// extentReader reads extents.
type extentReader struct {
	fs vfs.FS
	// checked verifies the checksums of the batches at the end of a log. After a crash they may
	// be wrong.
	checked bool
}

// readSteady calls read, and calls it again if another process has removed a segment meanwhile.
func (r extentReader) readSteady(dir string, start int64) (extent, error) {
	for try := 1; ; try++ {
		e, err := r.read(dir, start)
		if !errors.Is(err, fs.ErrNotExist) || try == datadir.LiveTries {
			return e, err
		}
	}
}

// read returns the extent of the partition in dir. start is its log start in the checkpoint
// file, or batch.None.
func (r extentReader) read(dir string, start int64) (extent, error) {
	listing, err := segment.List(r.fs, dir)
	if err != nil {
		return extent{}, err
	}
	e := extent{segments: len(listing.Segments), logStart: max(start, 0), first: batch.None, last: batch.None, estimated: r.checked}
	if e.segments == 0 {
		e.localStart, e.logEnd = e.logStart, e.logStart
		return e, nil
	}
	for i := range listing.Segments {
		e.bytes += listing.Segments[i].Size
	}
	e.localStart = listing.Segments[0].Base
	if start < 0 {
		e.logStart = e.localStart
	}
	e.localStart = max(e.localStart, e.logStart)
	if err := r.readEnd(&e, listing.Segments); err != nil {
		return extent{}, err
	}
	if e.logEnd = max(e.logEnd, e.logStart); e.logEnd == e.localStart {
		e.last = batch.None // everything in the log was deleted
		return e, nil
	}
	return e, r.readStart(&e, listing.Segments)
}

// readEnd finds the last batch, starting with the last segment, which may be empty.
func (r extentReader) readEnd(e *extent, segments []segment.SegmentFiles) error {
	e.logEnd = segments[len(segments)-1].Base
	found := false
	for i := len(segments) - 1; i >= 0 && !found; i-- {
		f := &segments[i]
		end, err := r.walk(f, math.MaxInt64, func(b batch.Batch) bool {
			found = true
			e.logEnd, e.last = b.NextOffset(), newestTime(b)
			return false
		})
		if err != nil {
			return err
		}
		e.bytes -= f.Size - end.Pos
		if end.Kind == logscan.TailLegacy || end.Kind == logscan.TailInvalid || end.Kind == logscan.TailTorn && !r.checked {
			e.damage = end.Err
		}
	}
	return nil
}

// newestTime returns the greatest timestamp of a batch, or batch.None. The header omits times before 1970. Records
// that cannot be decoded count as having no time, because it takes 'oncelog verify' to check them.
func newestTime(b batch.Batch) int64 {
	newest := b.MaxTimestamp()
	if newest != batch.None {
		return newest
	}
	var records batch.Records
	defer records.Close()
	for records.Reset(b); records.Next(); {
		newest = later(newest, records.Record().Timestamp)
	}
	return newest
}

// later returns the later of two timestamps, each of which may be batch.None.
func later(a, b int64) int64 {
	if a == batch.None || (b != batch.None && b > a) {
		return b
	}
	return a
}

// readStart finds the first batch at or after the log start.
func (r extentReader) readStart(e *extent, segments []segment.SegmentFiles) error {
	for i := range segments {
		if i+1 < len(segments) && segments[i+1].Base <= e.localStart {
			continue
		}
		_, err := r.walk(&segments[i], e.localStart, func(b batch.Batch) bool {
			if b.LastOffset() < e.localStart {
				return false
			}
			if e.first = b.BaseTimestamp(); b.Timestamps() == batch.LogAppendTime {
				e.first = b.MaxTimestamp()
			}
			return true
		})
		if err != nil || e.first != batch.None {
			return err
		}
	}
	return nil
}

// walk calls found for the batches of a segment until it returns true. It starts at the last
// batch before offset that the offset index has.
func (r extentReader) walk(f *segment.SegmentFiles, offset int64, found func(batch.Batch) bool) (logscan.Tail, error) {
	file, err := r.fs.Open(f.Paths[segment.KindLog])
	if err != nil {
		return logscan.Tail{}, err
	}
	defer file.Close()
	pos, err := r.indexed(file, f, offset)
	if err != nil {
		return logscan.Tail{}, err
	}
	return logscan.Batches(file, pos, f.Size, r.checked, func(b batch.Batch, _ int64) (more bool, err error) { return !found(b), nil })
}

// indexed returns the position of a batch at or before an offset, using the offset index, or 0
// if no index entry leads to a valid batch.
func (r extentReader) indexed(file vfs.File, f *segment.SegmentFiles, offset int64) (int64, error) {
	path := f.Paths[segment.KindOffsetIndex]
	if path == "" || offset <= f.Base {
		return 0, nil
	}
	b, err := vfs.ReadFile(r.fs, path, IndexBytesMax)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrTooLarge) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	entry, _ := logscan.LastValidEntry(file, *f, index.LoadOffset(f.Base, b, offset, f.Size), offset)
	return entry.Pos, nil
}

// IndexBytesMax is the maximum size of index files. Kafka's have 10 MiB, and their sizes are
// int32.
const IndexBytesMax = math.MaxInt32
