package points

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/tier"
)

// cut is a cut of the store, with what tiered storage had uploaded by then.
type cut struct {
	*catalog.Cut
	time     time.Time
	manifest string
	sources  []source
	stateEnd int64
}

// uploaded is what the table has of a partition.
type uploaded struct {
	tier.Extent
	last string // the name of its last segment
}

// cut returns a cut, which the caller must release. A point leaves out the segments that the table has
// both before and after the cut, because the state topic of the cut then has their records.
func (w *Writer) cut(ctx context.Context, s tier.Session) (*cut, error) {
	before, err := uploads(w.o.Table)
	if err != nil {
		return nil, err
	}
	c := &cut{time: time.UnixMilli(w.o.Now().UnixMilli())}
	if c.Cut, err = w.o.Cut(ctx); err != nil {
		return nil, err
	}
	c.Manifest = c.Manifest.WithProperties(map[string]string{tier.Property: s.Identity.String()})
	text, err := c.Manifest.Encode(w.texts)
	if c.manifest = string(text); err == nil {
		err = c.addSources(w.o.Table, before)
	}
	if err != nil {
		c.Release()
		return nil, err
	}
	return c, nil
}

func uploads(t *tier.Table) (map[tier.Key]uploaded, error) {
	keys, err := t.Keys()
	if err != nil {
		return nil, err
	}
	all := make(map[tier.Key]uploaded, len(keys))
	for _, k := range keys {
		x, err := t.Extent(k)
		if err != nil {
			return nil, err
		}
		last, _, err := t.Find(k, x.End-1)
		if err != nil {
			return nil, err
		}
		all[k] = uploaded{Extent: x, last: last.Name}
	}
	return all, nil
}

func (c *cut) addSources(t *tier.Table, before map[tier.Key]uploaded) error {
	for _, p := range c.Partitions {
		src := source{CutPartition: p, key: tier.KeyOf(p.Log), tiered: tier.Extent{End: -1}}
		if u := before[src.key]; u.End > p.Start {
			last, _, err := t.Find(src.key, u.End-1)
			if err != nil {
				return err
			}
			if last.Name != u.last { // a damaged segment has lost its record, and so have those after it
				return fmt.Errorf("%s: %w", p.Partition, segment.ErrGone)
			}
			src.tiered = u.Extent
			if config := c.Manifest.StoredPartition(p.Partition).Topic.Config; config == nil || !config.Tiered {
				src.tiered.End = min(u.Released, u.End) // the restored store would delete what it lacks locally
			}
		}
		if c.sources = append(c.sources, src); p.Topic == storage.TierState {
			c.stateEnd = p.End
		}
	}
	return nil
}
