package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// GroupRecord is a record of a group or of one of its members.
type GroupRecord = storage.GroupRecord

// PublishRecords appends records of a group and of its members in one batch: all of them or
// none. It does not wait until they are durable; see Commit with o.NoWait. Records are not
// returned before that. On a full disk they may use a part of the reserve, so that groups still rebalance.
//
// Errors: ErrInvalidGroup if a key is not one of the group; the others of Commit.
func (s *Store) PublishRecords(ctx context.Context, group string, records []GroupRecord) (Published, error) {
	nothing := Published{End: unknown}
	for i := range records {
		k, known, err := grouprecord.ReadKey(records[i].Key)
		if err != nil || !known || k.Type.IsOffset() || string(k.Group) != group {
			return nothing, fmt.Errorf("%w: the key of record %d is none of group %q", ErrInvalidGroup, i, group)
		}
	}
	p, l, err := s.followGroup(ctx, group)
	if err != nil {
		return nothing, err
	}
	p.mu.Unlock()
	if nothing.Partition = p.Partition; len(records) == 0 {
		return nothing, nil
	}
	w := statetopic.NewWriter()
	defer w.Release()
	w.Reset(batch.Plain)
	for i, at := 0, s.o.Now().UnixMilli(); i < len(records); i++ {
		w.Add(at, records[i].Key, records[i].Value)
	}
	b, err := w.Finish()
	if err != nil {
		return nothing, err
	}
	if err := p.lockTurn(ctx); err != nil {
		return nothing, err
	}
	defer p.unlockTurn()
	done, err := p.append(ctx, l, b, log.AppendOptions{})
	refused := errors.Is(err, log.ErrNoSpace) && !errors.Is(err, log.ErrOutcomeUnknown)
	if refused && s.o.MayUseReserve != nil && s.o.MayUseReserve() {
		done, err = p.append(ctx, l, b, log.AppendOptions{Reserve: log.ReserveQuarter})
	}
	p.recordsEnd(group).Store(l.Frontiers().LogEnd) // also if the outcome is not known
	return done, err
}

// recordsSeed is the seed for partition.recordsEnds.
var recordsSeed = maphash.MakeSeed()

func (p *partition) recordsEnd(group string) *atomic.Int64 {
	return &p.recordsEnds[maphash.String(recordsSeed, group)%uint64(len(p.recordsEnds))]
}

// awaitRecords returns once the records that were published for a group are below the high
// watermark.
func (s *Store) awaitRecords(ctx context.Context, group string) error {
	_, p, l, err := s.group(ctx, group)
	if err != nil || p == nil {
		return err
	}
	p.mu.Unlock()
	f := l.Frontiers()
	if end := min(p.recordsEnd(group).Load(), f.LogEnd); end > f.HighWatermark { // a log that was opened again can be shorter
		return l.Await(ctx, end, log.DurabilityDefault)
	}
	return nil
}

// Records returns the current records of a group and of its members, in the order of the log. It
// waits until those that were published before are durable. The caller must not change them.
func (s *Store) Records(ctx context.Context, group string) ([]GroupRecord, error) {
	if err := checkGroup(group); err != nil {
		return nil, err
	}
	if err := s.awaitRecords(ctx, group); err != nil {
		return nil, err
	}
	g, p, _, err := s.group(ctx, group)
	if err != nil || p == nil {
		return nil, err
	}
	defer p.mu.Unlock()
	if g == nil {
		return nil, nil
	}
	type ordered struct {
		GroupRecord
		record int64
	}
	var list []ordered
	for id, r := range g.records.current {
		list = append(list, ordered{GroupRecord{Key: append(grouprecord.AppendKey(nil, id.typ, group), id.rest...), Value: r.value}, r.record})
	}
	slices.SortFunc(list, func(a, b ordered) int { return cmp.Compare(a.record, b.record) })
	records := make([]GroupRecord, len(list))
	for i := range list {
		records[i] = list[i].GroupRecord
	}
	return records, nil
}
