package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/offsets"
	"github.com/oncelog/oncelog/log"
)

// published is what a commit has appended.
type published = offsets.Published

// Publish commits offsets of a group without waiting until they are safe: Store.Await does
// that, with the position that Publish returns. So a caller can hold a lock over Publish and
// not over the wait.
//
// Unlike Commit it commits the offsets that can be committed, if others cannot. The errors are
// those of the offsets, in their order, and nil if all are committed. They are those of Commit.
func (g *Groups) Publish(ctx context.Context, group string, offsets []OffsetCommit) (Position, []error) {
	return g.publish(offsets, func(offsets []OffsetCommit) (published, error) {
		if err := g.prepare(ctx, group, offsets); err != nil {
			return published{}, err
		}
		return g.offsets.Commit(ctx, group, offsets, log.AppendOptions{NoWait: true})
	})
}

// PublishTransactional is Publish for offsets in a transaction. The errors are those of
// CommitTransactional; NoWait of c has no effect.
func (g *Groups) PublishTransactional(ctx context.Context, c TransactionalCommit) (Position, []error) {
	c.NoWait = true
	return g.publish(c.Offsets, func(offsets []OffsetCommit) (published, error) {
		c.Offsets = offsets
		return g.commitTransactional(ctx, c)
	})
}

// publish calls commit with the offsets that can be committed.
func (g *Groups) publish(offsets []OffsetCommit, commit func([]OffsetCommit) (published, error)) (Position, []error) {
	errs := make([]error, len(offsets))
	var possible []OffsetCommit
	for i := range offsets {
		if errs[i] = g.check(&offsets[i]); errs[i] == nil {
			possible = append(possible, offsets[i])
		}
	}
	if len(possible) == 0 {
		return Position{}, errs
	}
	done, err := commit(possible)
	at := Position{TopicPartition: done.Partition, End: max(done.End, 0)}
	if err == nil && len(possible) == len(offsets) {
		return at, nil
	}
	for i := range errs {
		errs[i] = cmp.Or(errs[i], err)
	}
	return at, errs
}

// check returns why an offset cannot be committed, or nil.
func (g *Groups) check(c *OffsetCommit) error {
	if _, err := g.store.catalog.Partition(c.Partition); errors.Is(err, ErrUnknownPartition) {
		return fmt.Errorf("commit an offset: %w", err)
	}
	return g.offsets.Check(c)
}
