package log

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
)

// lackOriginal is the lack of a retry whose original the producer table does not know, because the table was loaded from
// a snapshot. Each request reads one more step of the local segments, backwards, and gives its batches to the table.
// The table keeps the position, so all retries together pass over the log at most once.
//
// Kafka's snapshots have only the last batch of each producer, and a client may retry five. The search begins again
// each time that the log is opened or truncated. A real retry is near the end of the log. A batch that was never stored
// can cost the whole pass, and only its own request waits for that.
//
// A file with all five batches would not help after an upgrade or on Kafka's directories. Answering by the sequence
// numbers alone would acknowledge batches that were never stored, because a partition accepts any first sequence of a
// new producer.
//
// A retry that is older than the last five batches matches producerstate.ErrDuplicateSequence only if it is certainly
// stored. After a restart, the search can show that only if the local segments have the batch and all later ones of its
// producer. Like a success, that error waits until the batch is durable, unless the append has NoWait.
var lackOriginal = &lack{
	what:    "its producer's batches from before the last snapshot",
	request: func(ctx context.Context, l *Log, _ demand) error { return l.searchStep(ctx) },
}

const (
	// searchStepBytes is about how much of the log one step covers, and searchReadBytes how much it reads at once.
	searchStepBytes = 1 << 20
	searchReadBytes = 256 << 10
	// searchPiece is the number of batches that the table gets while appends wait.
	searchPiece = 256
)

// searchStep moves the search one step towards the log start. It reads without the append lock.
func (l *Log) searchStep(ctx context.Context) error {
	table, end := l.unsearched()
	if err := wait.Lock(ctx, &l.searchMu); err != nil {
		return err
	}
	defer l.searchMu.Unlock()
	if current, at := l.unsearched(); current != table || at != end {
		return nil // Another retry has taken the step, which may be enough for this one too.
	}
	headers, from, err := l.headersBefore(end)
	if err != nil {
		return fmt.Errorf("search %s for the original of a retried batch: %w", l.o.name(), err)
	}
	// If the log was truncated meanwhile, it has another table, and no append sees this one again.
	slices.Reverse(headers)
	for piece := range slices.Chunk(headers, searchPiece) {
		l.appendMu.Lock()
		for i := range piece {
			table.Backfill(&piece[i])
		}
		l.appendMu.Unlock()
	}
	l.appendMu.Lock()
	table.SearchedFrom(from)
	l.appendMu.Unlock()
	return nil
}

// unsearched returns the producer table, and the offset that its search has reached.
func (l *Log) unsearched() (*producerstate.Table, int64) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.table, l.table.Unsearched()
}

// headersBefore returns the headers of the producers' data batches in the step [from, end), in the order of the log.
// It leaves out the batches that are damaged or no longer on this disk.
func (l *Log) headersBefore(end int64) (headers []batch.Header, from int64, err error) {
	from, err = l.stepBefore(end)
	if err != nil || from >= end {
		return nil, 0, err
	}
	for at := from; at < end; {
		f, err := l.Read(at, ReadOptions{Replica: true, BytesMax: searchReadBytes})
		next := at
		if err == nil {
			for b := range f.Batches() {
				from = min(from, b.BaseOffset())
				if b.BaseOffset() < end && b.ProducerID() >= 0 && !b.IsControl() {
					headers = append(headers, b.Header())
				}
			}
			next = f.next
			f.Close()
		} else if damage := l.lasting(err); damage != nil {
			next = damage.ReadableFrom
		} else if errors.Is(err, ErrOffsetOutOfRange) || errors.Is(err, ErrRemote) {
			next = l.front.LogStart()
		} else {
			return nil, 0, err
		}
		if next <= at {
			break
		}
		at = next
	}
	return headers, from, nil
}

// stepBefore returns the offset at which the step that ends at end begins. A step lies in one segment. The result is at
// least end if this disk has no earlier record.
func (l *Log) stepBefore(end int64) (from int64, err error) {
	err = l.withView(func(v *view) error {
		from = end
		i := v.find(end - 1)
		if i < 0 {
			return nil
		}
		s := v.segments[i]
		from = s.Base
		h, err := s.Acquire()
		if err != nil {
			return err
		}
		pos := h.Lookup(end-1).Pos - searchStepBytes
		from += int64(sort.Search(int(end-1-s.Base), func(n int) bool { return h.Lookup(s.Base+int64(n)).Pos >= pos }))
		return h.Release()
	})
	err = l.readFailed(from, err)
	if l.lasting(err) != nil {
		err = nil // The step covers the whole segment, and its read skips what is lost.
	}
	return max(from, l.front.LogStart()), err
}

// lasting returns the damage that an error reports if the search should go on without those batches, and otherwise nil.
// A node of a cluster repairs its damage from a peer, so there the retry fails until it can get the right answer.
func (l *Log) lasting(err error) *CorruptionError {
	if l.o.role != nil {
		return nil
	}
	damage, _ := errors.AsType[*CorruptionError](err)
	return damage
}
