package catalog

import (
	"context"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// After a power loss, appends at DurabilityOS may be lost; after journal and mapped file were
// set aside, any append may be. Then ongoing transactions may have lost records, and groups
// may have read what is gone. The manifest lists these topics until ForgetLost, in case the
// next openings are killed before they have aborted the transactions.

// Lost returns the topics that may have lost records which readers had seen, since the last
// ForgetLost.
func (c *Catalog) Lost() (names []string) {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	for _, t := range c.manifest.Topics {
		if t.Lost {
			names = append(names, t.Name)
		}
	}
	return names
}

// TakeShortened reports, once, that a partition may have lost records which readers had seen when
// it was opened or reopened, and where it ended then. The loss may be older than Lost knows, if
// the partition was not available.
func (c *Catalog) TakeShortened(tp topic.Partition) (end int64, shortened bool) {
	found, shortened := c.epochs.shortened.LoadAndDelete(tp)
	end, _ = found.(int64)
	return end, shortened
}

// ForgetLost removes the named topics from Lost, or all if it gets no names. Call it when all
// transactions that may have lost records have ended, and the offsets of groups were corrected.
// Errors: log.ErrReadOnly, log.ErrClosed, those of the file system.
func (c *Catalog) ForgetLost(ctx context.Context, names ...string) error {
	return c.change(ctx, func() error { return c.forgetLostLocked(ctx, names) })
}

func (c *Catalog) forgetLostLocked(ctx context.Context, names []string) error {
	ch := &datadir.Change{}
	for _, t := range c.manifest.Topics {
		if t.Lost && (len(names) == 0 || slices.Contains(names, t.Name)) {
			t.Lost = false
			ch.Topics = append(ch.Topics, t)
		}
	}
	if len(ch.Topics) == 0 {
		return nil
	}
	if err := c.changeable(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return c.enact(ctx, ch)
}
