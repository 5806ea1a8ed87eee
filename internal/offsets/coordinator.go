package offsets

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/statetopic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// GroupRecord is a record of a group or of one of its members.
type GroupRecord = storage.GroupRecord

// PublishRecords appends records of a group and of its members in one batch: all of them or
// none. It does not wait until they are durable; see Commit with o.NoWait. Records are not
// returned before that.
//
// Errors: ErrInvalidGroup if a key is not one of the group; the others of Commit.
func (s *Store) PublishRecords(ctx context.Context, group string, records []GroupRecord) (Published, error) {
	nothing := Published{End: unknown}
	for i := range records {
		k, known, err := readKey(records[i].Key)
		if err != nil || !known || k.isOffset() || string(k.group) != group {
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
	return p.append(ctx, l, b, log.AppendOptions{})
}

// Records returns the current records of a group and of its members, in the order of the log. It
// waits until all that was published before is durable. The caller must not change them.
func (s *Store) Records(ctx context.Context, group string) ([]GroupRecord, error) {
	p, err := s.flushedGroup(ctx, group)
	if err != nil || p == nil {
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
		list = append(list, ordered{GroupRecord{Key: append(appendGroupKey(nil, id.version, group), id.rest...), Value: r.value}, r.record})
	}
	slices.SortFunc(list, func(a, b ordered) int { return cmp.Compare(a.record, b.record) })
	records := make([]GroupRecord, len(list))
	for i := range list {
		records[i] = list[i].GroupRecord
	}
	return records, nil
}
