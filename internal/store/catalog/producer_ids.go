package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// ReserveIDs reserves n producer ids, durably, and returns the first of them. They are greater
// than all that were reserved before, and than all in the logs except huge ones. Call MayHaveID
// before you assign one. Errors: log.ErrReadOnly, log.ErrClosed, those of the file system.
func (c *Catalog) ReserveIDs(ctx context.Context, n int) (int64, error) {
	reserved := make(chan int64, 1) // buffered: the change may continue after this call has returned
	err := c.change(ctx, func() error {
		first, err := c.reserveIDsLocked(ctx, n)
		reserved <- first
		return err
	})
	if err != nil {
		return 0, err
	}
	return <-reserved, nil
}

func (c *Catalog) reserveIDsLocked(ctx context.Context, n int) (first int64, err error) {
	if err := errors.Join(c.changeable(), ctx.Err()); err != nil {
		return 0, err
	}
	ids := c.manifest.IDs
	first = max(ids.End, c.usedIDs.Greatest()+1)
	if ids == (datadir.IDRange{}) {
		switch _, err := c.fs.Stat(filepath.Join(c.dir, checkpoint.MetaFile)); {
		case err == nil:
			first = max(first, datadir.KafkaIDs)
		case !errors.Is(err, fs.ErrNotExist):
			return 0, err
		}
		ids.First = first
	}
	change := &datadir.Change{}
	if c.manifest.MustSkipIDs() {
		first = datadir.SkipIDs(first)
		change.Properties = map[string]string{datadir.SuccessorProperty: ""}
	}
	if first > math.MaxInt64-int64(n) {
		return 0, fmt.Errorf("producer ids end at %d, there are not %d above %d", int64(math.MaxInt64), n, first)
	}
	ids.End = first + int64(n)
	change.IDs = ids
	if err := c.enact(ctx, change); err != nil {
		return 0, err
	}
	c.usedIDs.BeginBlock(ids.End)
	if ids.End > producerstate.HugeID {
		for _, p := range c.all() {
			p.reportIDs(&c.usedIDs)
		}
	}
	return first, nil
}

// MayHaveID reports whether a log may have seen a producer id of the block that was reserved last.
// It takes no lock.
func (c *Catalog) MayHaveID(id int64) bool { return c.usedIDs.MayHave(id) }

// reportIDs adds the producer ids of the partition to used, also those that it gets later.
func (p *partition) reportIDs(used *producerstate.UsedIDs) {
	if l := cmp.Or(p.log, p.around); l != nil {
		owner.Inside(l).ReportIDs(used)
	}
}

// ReservedIDs returns the first id that was ever reserved, and the one after the last. They
// are equal if none was.
func (c *Catalog) ReservedIDs() (first, end int64) {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	return c.manifest.IDs.First, c.manifest.IDs.End
}
