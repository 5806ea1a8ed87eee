package share

import (
	"context"
	"maps"
	"slices"
)

// Groups returns the groups that have state or an open queue, sorted. If a part of the state cannot be read,
// it returns the error beside the groups of the rest.
func (c *Coordinator) Groups(ctx context.Context) ([]string, error) {
	names := slices.Collect(maps.Keys(c.attachments()))
	err := c.read(ctx, func() {
		names = slices.AppendSeq(names, maps.Keys(c.groups))
		for _, v := range c.views {
			for k := range v.entries {
				names = append(names, k.Group)
			}
		}
	})
	slices.Sort(names)
	return slices.Compact(names), err
}
