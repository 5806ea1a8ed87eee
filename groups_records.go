package oncelog

import (
	"context"

	"github.com/oncelog/oncelog/log/storage"
)

// GroupRecord is a record of a group or of one of its members, as Kafka's group coordinators
// write them: everything in __consumer_offsets that is no offset. Its fields:
//
//	Key   []byte // the type of the record, the group, and mostly the member
//	Value []byte // nil: the record is deleted
type GroupRecord = storage.GroupRecord

// PublishRecords stores records of a group and of its members beside its offsets, all or none.
// It is for group coordinators. A record replaces an earlier one with the same key.
//
// It does not wait until the records are safe: Store.Await does that, with the position that
// PublishRecords returns.
//
// Errors: ErrInvalidGroup if a key is not one of the group; the others of Commit.
func (g *Groups) PublishRecords(ctx context.Context, group string, records []GroupRecord) (Position, error) {
	if err := g.prepare(ctx, group, nil); err != nil {
		return Position{}, err
	}
	done, err := g.offsets.PublishRecords(ctx, group, records)
	return Position{TopicPartition: done.Partition, End: max(done.End, 0)}, err
}

// Records returns the records of a group and of its members that are current, in the order in
// which they were written. A coordinator reads them when it first needs the group. The call
// waits until those that were published before are safe. The caller must not change the records.
//
// Errors: ErrOffsetsDamaged, that of ctx, ErrClosed.
func (g *Groups) Records(ctx context.Context, group string) ([]GroupRecord, error) {
	if err := g.closed(); err != nil {
		return nil, err
	}
	return g.offsets.Records(ctx, group)
}
