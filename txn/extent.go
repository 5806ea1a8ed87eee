package txn

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// No crash takes records from a prepared transaction, but damage can, and so can a copy of a directory
// that was made while it changed. Startup cannot distinguish that from a power loss, so the transaction
// records where its records are, and a commit that is not forced checks that they are still there.

// extent is the place of a prepared transaction in one partition.
type extent struct {
	topic uint32 // the start of the topic's id, which differs if the topic is created again
	first int64  // offset of its first record; -1: it has none
	last  int64  // offset of its last record; -1: not known, as for committed offsets
}

func topicOf(l *log.Log) uint32 {
	id := owner.Inside(l).TopicID()
	return binary.BigEndian.Uint32(id[:])
}

// extentIn returns the place of the transaction that a producer has ongoing in a log. ended is set
// if the log shows that a marker has ended the transaction.
func extentIn(l *log.Log, p batch.Producer) (e extent, ended bool) {
	e = extent{topicOf(l), batch.None, batch.None}
	switch info, known := l.Producer(p.ID); {
	case !known || info.Producer.Epoch < p.Epoch:
	case info.Producer.Epoch > p.Epoch:
		ended = true
	case info.TxnFirst < 0:
		ended = info.LastSequence != batch.None
	case info.LastSequence == batch.None:
		e.first = info.TxnFirst
	default:
		e.first, e.last = info.TxnFirst, info.LastOffset
	}
	return e, ended
}

// extentsOf returns the place of an ongoing transaction in each of its partitions.
func (c *Coordinator) extentsOf(t *Transaction) ([]extent, error) {
	var extents []extent
	for _, tp := range t.Partitions {
		e, ended := extent{0, batch.None, batch.None}, false
		switch l, err := c.p.Partition(tp); {
		case err == nil:
			e, ended = extentIn(l, t.Producer)
		case !errors.Is(err, ErrPartitionGone):
			return nil, fmt.Errorf("%w: %s: %w", ErrUnavailable, tp, err)
		}
		if ended {
			return nil, fmt.Errorf("%w: a marker has ended the transaction in %s", ErrNotInTransaction, tp)
		}
		extents = append(extents, e)
	}
	return extents, nil
}

// checkExtents returns ErrDiverged if a prepared transaction has lost records. Unless it is thorough, it
// reads nothing and skips partitions that are not available. That is enough for the producer that has
// prepared the transaction, because no repair or restore can have happened since.
func (c *Coordinator) checkExtents(ctx context.Context, t *Transaction, thorough bool) error {
	p := t.twoPhase
	for i, tp := range t.Partitions {
		l, err := c.p.Partition(tp)
		if errors.Is(err, ErrPartitionGone) || err != nil && !thorough {
			continue
		}
		intact := false
		if err == nil {
			intact, err = p.extents[i].intact(ctx, l, t.Producer, thorough)
		}
		if err != nil {
			return fmt.Errorf("%w: check the prepared records in %s: %w", ErrUnavailable, tp, err)
		}
		if !intact {
			return fmt.Errorf("%w: the database names the prepared transaction %s, which has lost records in %s or was ended there, "+
				"as after a repair or in a copy of a running store; "+
				"nothing has changed: restore another backup, or force the commit of the remaining records with `oncelog txn`", ErrDiverged, p.prepared, tp)
		}
	}
	return nil
}

// intact reports whether a log has all records of the extent, except those that were deleted on purpose.
func (e extent) intact(ctx context.Context, l *log.Log, writer batch.Producer, read bool) (bool, error) {
	f := l.Frontiers()
	if e.first < 0 || e.topic != topicOf(l) || max(e.first, e.last) < f.LogStart {
		return true, nil
	}
	now, _ := extentIn(l, writer)
	if now.first < 0 || max(now.first, f.LogStart) != max(e.first, f.LogStart) || now.last < e.last {
		return false, nil
	}
	if !read {
		return true, nil
	}
	end := e.last + 1
	if e.last < 0 {
		end = f.LogEnd
	}
	filled, err := hasFiller(ctx, l, max(e.first, f.LogStart), end, writer)
	return !filled, err
}

// hasFiller reports whether the offsets [from, end) have an empty batch that may stand for lost records
// of a producer. Only a repair writes empty batches above the last stable offset.
func hasFiller(ctx context.Context, l *log.Log, from, end int64, writer batch.Producer) (found bool, err error) {
	for from < end && !found {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		fetched, err := l.Read(from, log.ReadOptions{Replica: true})
		if err != nil {
			return false, err
		}
		before := from
		for b := range fetched.Batches() {
			h := b.Header()
			found = found || h.BaseOffset < end && h.RecordCount == 0 && (h.Producer.ID == writer.ID || h.Producer.ID == batch.None)
			from = max(from, b.NextOffset())
		}
		fetched.Close()
		found = found || from == before // the log ends too early
	}
	return found, nil
}
