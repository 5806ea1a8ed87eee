package cleaner

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// scan reads consecutive segments of a log, and checks everything that can show damage. A wrong
// base offset or leader epoch may show only at the batch after it.
type scan struct {
	run   *run
	state *State
	next  int64 // offset after the last batch; -1 before the first segment
	epoch int32 // leader epoch of the last batch that has one
}

func (r *run) newScan(s *State) scan { return scan{run: r, state: s, next: -1, epoch: batch.None} }

// source is the segment that is being read.
type source struct {
	*segment.Segment
	handle *segment.Handle
	txns   *index.Txn
	size   int64
	pos    int64 // of the current batch
}

// scanner returns a scanner for the first n bytes, and the function that ends it. If the buffer of the scanner has
// lost bytes, that function replaces *err, which may have taken the loss for damage of the segment.
func (s *source) scanner(n int64) (batches *segment.Scanner, end func(err *error)) {
	var large scratch
	batches = segment.NewScanner(s.handle.File, 0, n, true)
	batches.Room = large.take
	return batches, func(err *error) {
		batches.Close()
		large.close()
		*err = cmp.Or(large.err(), *err)
	}
}

// damage returns the error for the current batch, which should have this offset.
func (s *source) damage(offset int64, cause error) error {
	return &storage.CorruptionError{File: s.Path(segment.KindLog), Pos: s.pos, Offset: offset, ReadableFrom: -1, Err: cause}
}

// segment calls each for the batches of the i-th segment, until it returns false or an error. The buffers of large
// batches may be temporary files, which are used only during this call. It returns an error if one of them fails.
func (c *scan) segment(i int, each func(*source, batch.Batch) (bool, error)) (more bool, err error) {
	defer func() { err = cmp.Or(c.run.filter.err(), err) }()
	defer vfs.CatchFault(vfs.ExpectFault(), &err)
	s := &source{Segment: c.state.Segments[i]}
	if err := c.reach(i); err != nil || c.next >= c.state.End {
		return false, err
	}
	if s.handle, err = s.Acquire(); err != nil {
		return false, err
	}
	defer s.handle.Release() // it was only read
	s.txns, err = s.handle.AllTxns()
	if err != nil {
		return false, err
	}
	s.size, c.next = s.Size(), s.Base
	until := int64(math.MaxInt64)
	if i+1 < len(c.state.Segments) {
		until = c.state.Segments[i+1].Base
	}
	batches, end := s.scanner(s.size)
	defer end(&err)
	// What follows End may be truncated meanwhile. A segment below it is read to its last byte,
	// whatever offsets its batches claim.
	for (until <= c.state.End || c.next < c.state.End) && batches.Next() {
		b := batches.Batch()
		s.pos = batches.Pos()
		epoch := c.epoch
		if err := c.accept(b, s.Base, until); err != nil {
			return false, s.damage(c.next, err)
		}
		if c.epoch != epoch { // no later batch need contradict it
			if err := c.run.Log.CheckEpoch(b); err != nil {
				return false, err
			}
		}
		if more, err := each(s, b); !more || err != nil {
			return false, s.explain(b, err)
		}
		if err := c.run.pace.read(len(b)); err != nil {
			return false, err
		}
	}
	if torn, ok := errors.AsType[*segment.TornError](batches.Err()); ok {
		s.pos = torn.Pos
		return false, s.damage(c.next, torn.Err)
	}
	return batches.Err() == nil, batches.Err()
}

// explain converts an error of the records of a batch to damage.
func (s *source) explain(b batch.Batch, err error) error {
	for _, cause := range [...]error{batch.ErrInvalidRecord, batch.ErrCorrupt, batch.ErrUnsupportedCodec, batch.ErrDecompressedTooLarge} {
		if errors.Is(err, cause) && !errors.Is(err, storage.ErrCorrupt) {
			return s.damage(b.BaseOffset(), err)
		}
	}
	return err
}

// accept checks the fields of a batch that its checksum does not cover.
func (c *scan) accept(b batch.Batch, base, until int64) error {
	switch epoch := b.LeaderEpoch(); {
	case b.BaseOffset() < c.next || b.NextOffset() > until || b.LastOffset()-base > math.MaxInt32:
		return fmt.Errorf("%w: offsets %d to %d where %d follows", segment.ErrUnexpectedOffset, b.BaseOffset(), b.LastOffset(), c.next)
	case epoch != batch.None && epoch < c.epoch:
		return fmt.Errorf("%w: %d behind a batch of %d", segment.ErrStaleLeaderEpoch, epoch, c.epoch)
	}
	c.next, c.epoch = b.NextOffset(), max(c.epoch, b.LeaderEpoch())
	return nil
}

// reach checks that the last batch ends where the i-th segment begins, if there is one. It need not
// at End, behind which nothing is read.
func (c *scan) reach(i int) error {
	if s := c.state; i < len(s.Segments) && c.next >= 0 && c.next < min(s.Segments[i].Base, s.End) {
		return c.run.Log.CheckGap(c.next, s.Segments[i])
	}
	return nil
}
