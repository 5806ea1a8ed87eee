package points

import (
	"cmp"
	"context"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log/bucket"
)

// Find returns for each range of offsets the id of the newest point of a history whose packs have some of them,
// or "". It ignores Hold.History, and reads only descriptions. With an error it returns what it has found.
func Find(ctx context.Context, b bucket.Bucket, history tier.ID, wanted []tier.Hold) (ids []string, err error) {
	ids = make([]string, len(wanted))
	names, err := list(ctx, b, history)
	for i := len(names) - 1; i >= 0 && slices.Contains(ids, ""); i-- {
		p, failure := load(ctx, b, names[i])
		if unreadable(failure) {
			err = cmp.Or(err, failure)
			continue
		}
		if failure != nil {
			return ids, failure
		}
		partitions := p.byKey()
		for j, w := range wanted {
			if part := partitions[w.Key]; ids[j] == "" && part != nil && part.hasSome(w.From, w.To) {
				ids[j] = names[i].ID()
			}
		}
	}
	return ids, err
}

// hasSome reports whether a run has some of the offsets [from, next), and is more than one empty batch.
func (p *partition) hasSome(from, next int64) bool {
	overlaps := func(r run) bool {
		return max(r.From, p.Start, from) < min(r.Next, next) && r.Size > batch.HeaderSize
	}
	return slices.ContainsFunc(p.Segments, func(s savedSegment) bool { return slices.ContainsFunc(s.Runs, overlaps) })
}
