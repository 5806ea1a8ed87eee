package oncelog

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/owner"
	"github.com/oncelog/oncelog/log"
)

// Submission is one of the batches of AppendAll, and what became of it.
//
//	Partition TopicPartition
//	Batch     batch.Batch
//	Appended  Appended // set by AppendAll
//	Err       error    // set by AppendAll
type Submission = log.Submission

// ErrSkipped is the error of a batch that AppendAll did not append, because an earlier one for its
// partition had failed.
var ErrSkipped = errors.New("oncelog: not appended, because an earlier batch for the partition failed")

// AppendAll appends batches to any partitions in the order of the list, and sets Appended and Err of
// each as Append returns them. It returns the first of these errors, or nil. It then waits once for
// all batches, so they share a flush. Neighbours for one partition also share its look-up and its
// lock.
//
// The call is not atomic: batches of other writers may come in between, and a failure does not
// affect other partitions. After a batch was refused, the later ones for its partition fail with
// ErrSkipped, so that none overtakes it. o.Expect applies to the first batch of the list. o.Budget is
// asked for each compressed batch. Unless a batch fails, AppendAll allocates nothing.
func (s *Store) AppendAll(ctx context.Context, list []Submission, o AppendOptions) (first error) {
	lo := o.forLog()
	var failed map[TopicPartition]bool
	var last *log.Log // that took batches
	for rest := list; len(rest) > 0; lo.Expect = 0 {
		tp, n := rest[0].Partition, 1
		l, err := s.writable(tp)
		if err == nil {
			err = s.leads()
		}
		switch b := rest[0].Batch; {
		case failed[tp]:
			if err = ErrSkipped; l != nil {
				log.Hold(l, owner.Store()).Skip(b)
			}
		case err != nil:
		case isTransactional(b):
			lo.Guard, err = s.enlist(ctx, l, tp, b.Producer(), b.BaseSequence(), &o)
		default:
			for lo.Guard = 0; n < len(rest) && rest[n].Partition == tp && !isTransactional(rest[n].Batch); {
				n++
			}
		}
		if err == nil {
			last, n = l, log.Hold(l, owner.Store()).Submit(ctx, rest[:n], &lo)
			err = rest[n-1].Err
		}
		if err != nil {
			if l != nil {
				err = s.appendErr(ctx, l, err, &o)
			}
			rest[n-1] = Submission{Partition: tp, Batch: rest[n-1].Batch, Err: err}
			if n < len(rest) && failed == nil {
				failed = map[TopicPartition]bool{}
			}
			if failed != nil {
				failed[tp] = true
			}
		}
		rest = rest[n:]
	}
	for i := range list {
		one := &list[i]
		if l := log.Hold(last, owner.Store()).Acknowledge(ctx, one, &lo); l != nil {
			one.Err = s.closedCause(one.Partition, l, one.Err)
		}
		if one.Err != nil && first == nil {
			first = fmt.Errorf("batch %d, for %s: %w", i, one.Partition, one.Err)
		}
	}
	return first
}
