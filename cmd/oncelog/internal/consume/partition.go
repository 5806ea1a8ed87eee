package consume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/oncelog/oncelog/internal/partition/consumerfilter"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// partitionReader reads the records of one partition.
type partitionReader struct {
	topic.Partition
	fs     vfs.FS
	dir    string // the log directory
	single bool   // no other partition is read
	named  bool   // other topics are read too
	log    *log.Log
	until  int64 // the offset of --until, or math.MaxInt64 if the partition is read to its end
	loaded bool  // the current load found it
	fresh  bool  // not read yet; the consumer sets the starting point
	failed error // the partition is not read any more

	reported bool // failed was reported

	view    consumerview.View
	fetched *log.Fetched // result that view reads
	ready   bool         // the record of view was not printed yet
}

// errRemovedFile reports that a file was removed since the partition was loaded.
var errRemovedFile = errors.New("a file was removed meanwhile")

// next moves to the next record, and returns false if there is none now. It reads about bytes
// at once. After errRemovedFile the partition has to be loaded again.
func (p *partitionReader) next(ctx context.Context, bytes int) (bool, error) {
	for {
		if p.view.Position >= p.until {
			p.release()
			return false, nil
		}
		if p.fetched == nil {
			if err := ctx.Err(); err != nil {
				return false, err
			}
			f, err := p.log.Read(p.view.Position, log.ReadOptions{Isolation: p.view.Isolation, BytesMax: bytes})
			if err != nil {
				return false, p.explain(err)
			}
			if err := p.checkHole(f); err != nil {
				f.Close()
				return false, err
			}
			p.fetched = f
			p.view.Reset(f)
		}
		if p.view.Next() {
			if p.view.Record().Offset >= p.until {
				continue
			}
			p.ready = true
			return true, nil
		}
		atEnd := len(p.fetched.Bytes()) == 0
		p.release()
		if err := p.view.Err(); err != nil || atEnd {
			return false, p.place(err)
		}
	}
}

// release closes the fetched result.
func (p *partitionReader) release() {
	if p.fetched != nil {
		p.fetched.Close()
		p.fetched = nil
	}
}

// rewind releases the result, and goes back to the record that was not printed.
func (p *partitionReader) rewind() {
	p.view.Position, p.ready = p.position(), false
	p.release()
}

// position returns the offset at which to continue.
func (p *partitionReader) position() int64 {
	if p.ready {
		return p.view.Record().Offset
	}
	return p.view.Position
}

// from returns the flags to continue at an offset.
func (p *partitionReader) from(offset int64) string {
	if p.single {
		return fmt.Sprintf("--from %d", offset)
	}
	if p.named {
		return fmt.Sprintf("--topic %s --partition %d --from %d", p.Topic, p.Index, offset)
	}
	return fmt.Sprintf("--partition %d --from %d", p.Index, offset)
}

// explain adds to an error the flags with which the partition can be read.
func (p *partitionReader) explain(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", errRemovedFile, err)
	}
	if out, ok := errors.AsType[*log.OffsetError](err); ok {
		return &rangeError{partition: p.Partition, offset: out.Requested, start: out.LogStart, next: out.LogEnd}
	}
	if remote, ok := errors.AsType[*log.RemoteError](err); ok {
		return fmt.Errorf("%w; --server reads the bucket through a broker; %s or --from earliest-local continues there", err, p.from(remote.LocalStart))
	}
	if bad, ok := errors.AsType[*log.CorruptionError](err); ok && bad.ReadableFrom >= 0 {
		return fmt.Errorf("%w; %s continues there", bad, p.from(bad.ReadableFrom))
	}
	return err
}

// batchError reports a batch that cannot be delivered completely.
type batchError struct {
	file string // of the batch
	next string // the flags to continue after it
	err  *consumerfilter.Error
}

func (e *batchError) Error() string {
	return fmt.Sprintf("%s is damaged in the batch at offset %d: %v; %s continues after it", e.file, e.err.Batch, e.err.Err, e.next)
}

func (e *batchError) Unwrap() error { return e.err.Err }

// place adds to the error of a batch the file that contains it.
func (p *partitionReader) place(err error) error {
	bad, ok := errors.AsType[*consumerfilter.Error](err)
	if !ok {
		return err
	}
	next := bad.Batch + 1
	if b := p.view.Batch(); len(b) > 0 && b.BaseOffset() == bad.Batch {
		next = b.NextOffset()
	}
	placed := &batchError{err: bad, next: p.from(next)}
	for segment := range p.log.Segments() {
		if segment.Base <= bad.Batch {
			placed.file = segment.Path
		}
	}
	return placed
}
