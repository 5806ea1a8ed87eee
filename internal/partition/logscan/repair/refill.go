package repair

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// refill replaces a batch that an earlier repair has written with those in the bucket, and reports whether it
// has. That repair wrote empty batches, and between them markers whose offsets may be guesses.
func (s *scan) refill(b batch.Batch, pos int64) (replaced bool, err error) {
	if s.o.Remote == nil || !s.o.Remote.Readable() {
		return false, nil
	}
	base, end := b.BaseOffset(), b.NextOffset()
	isEmpty := b.RecordCount() == 0
	continues := base == s.refilled && (isEmpty || b.IsControl())
	if !continues && (!isEmpty || base != s.next) {
		return false, nil
	}
	first, err := s.o.Remote.FirstRecords(s.ctx, s.next, end)
	isOverlapped := base < s.next // by the last downloaded batch
	if err != nil || (first < 0 && !isOverlapped) {
		return false, err
	}
	step := storage.RepairStep{File: s.from.Paths[segment.KindLog], Pos: pos, Reason: "an earlier repair has put an empty batch in their place"}
	keepEmpty := func(next int64) { s.fillEmpty(next, nil) }
	if first >= 0 {
		keepEmpty(first)
		s.download(step, end, keepEmpty)
	}
	keepEmpty(end)
	s.refilled = end
	return true, s.err
}
