package points

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/log/storage"
)

// Tokens show that a disk was set back, and a repair records that it gives up records. Package manager then begins a
// new history, before this package sees the old one.
//
// Two things leave no such trace: files that vanish from a disk or are cut by recovery, and a snapshot from just before
// a point without a token. So a store also checks the newest point once, before it adds or deletes one. The check
// ignores every offset that compaction or a deletion may have touched, and so an ordinary store always passes it.

// markOf returns the part of a token that is in the name of its point.
func markOf(token tier.ID) uint32 { return uint32(token >> 32) }

// check returns tier.ErrBehind or tier.ErrKept if the store must leave the history that has some points.
func (w *Writer) check(ctx context.Context, names []Name) error {
	newest, base := w.memory.newest, w.memory.base
	owner, err := w.o.Table.Owner()
	if err != nil {
		return err
	}
	receipt := w.o.Receipt
	if err := checkKept(names, receipt.Keeps); err != nil {
		return err
	}
	isVouched := receipt.Covers(newest.History.String(), newest.ID()) ||
		slices.ContainsFunc(owner.Tokens, func(token tier.ID) bool { return markOf(token) == newest.random })
	isRead := base != nil && base.Name == newest.object()
	switch {
	case !isVouched && !isRead:
		return fmt.Errorf("%w: it has no record of a restore point that it cannot read", tier.ErrBehind)
	case !isVouched && base.Receipt:
		return fmt.Errorf("%w: %s shows that its disk was set back or repaired", tier.ErrBehind, datadir.ReceiptFile)
	case base == nil:
		return nil
	case !isVouched && w.o.Off: // the point stays anyway, and may be from long before an unrecorded deletion
		return checkKept(names, base.Keeps)
	}
	if err := w.compare(ctx, base, isVouched); err != nil {
		return err
	}
	return checkKept(names, base.Keeps)
}

// checkKept returns tier.ErrKept if one of the points is among the objects that release 0.6.0 has kept.
func checkKept(names []Name, keeps []string) error {
	for _, object := range keeps {
		if i := slices.IndexFunc(names, func(n Name) bool { return n.object() == object }); i >= 0 {
			return fmt.Errorf("%w: %s may have records that the store has lost", tier.ErrKept, names[i].ID())
		}
	}
	return nil
}

// compare returns tier.ErrBehind if the store lacks a partition or some files of a point. isVouched is set if the
// store has a record of the point.
func (w *Writer) compare(ctx context.Context, p *point, isVouched bool) error {
	c, err := w.o.Cut(ctx)
	if err != nil {
		return err
	}
	defer c.Release()
	deleted, err := w.o.Table.Deletions() // after the cut: a deletion is recorded before it takes effect
	if err != nil {
		return err
	}
	present := make(map[tier.Key]*catalog.CutPartition, len(c.Partitions))
	for _, local := range c.Partitions {
		present[tier.KeyOf(local.Log)] = local
	}
	for _, part := range p.Partitions {
		key := p.keyOf(part)
		local := present[key]
		if local == nil && deleted[key.Topic] == 0 {
			return fmt.Errorf("%w: it lacks %s, and has recorded no deletion", tier.ErrBehind, part.name())
		}
		if local == nil {
			continue
		}
		lost, err := w.lacks(local, part, isVouched)
		switch {
		case err != nil:
			return err
		case !lost:
		case local.Log.Failed() != nil: // a repair may still bring the records back
			return fmt.Errorf("%s: %w", part.name(), local.Log.Failed())
		case local.Log.Frontiers().LogStart != local.Start: // a deletion has overtaken the check
			return fmt.Errorf("%s: %w", part.name(), segment.ErrGone)
		default:
			return fmt.Errorf("%w: %s has lost records before offset %d", tier.ErrBehind, part.name(), part.End)
		}
	}
	return nil
}

// lacks reports whether a log has lost its end, its start or a part of a segment since a point. Offsets that cannot be
// read are not lost yet: the next point takes them from this one, or fails.
func (w *Writer) lacks(local *catalog.CutPartition, part *partition, isVouched bool) (bool, error) {
	l, key := local.Log, tier.KeyOf(local.Log)
	end, wasOpen := w.o.Ends[key]
	if !wasOpen {
		end = l.Frontiers().LogEnd
	}
	if end < part.End || hasOtherEnd(local, part) {
		return true, nil
	}
	// The repairs of earlier releases record nothing but a new leader epoch.
	mayBeRepaired := !isVouched && local.Epoch > part.Epoch
	if (local.Files.Gapless() || mayBeRepaired) && hasShorterSegment(local, part) {
		return true, nil
	}
	from, next := max(local.Start, part.Segments[0].Base), min(l.LocalStart(), part.End)
	uploaded, err := w.o.Table.Covers(key, from, next)
	if uploaded || err != nil {
		return false, err
	}
	return local.Files.Gapless() || checkGap(l, from, next) != nil, nil
}

// hasShorterSegment reports whether a log has fewer bytes than a point for a segment that is wholly on its disk.
func hasShorterSegment(local *catalog.CutPartition, part *partition) bool {
	return slices.ContainsFunc(part.Segments, func(s savedSegment) bool {
		if len(s.Runs) == 0 {
			return false
		}
		size, err := hook.Log(local.Log).Tier().Bytes(s.Base, s.Runs[len(s.Runs)-1].Next)
		for _, r := range s.Runs {
			size -= r.Size
		}
		return err == nil && size < 0 && s.Base >= max(local.Start, local.Log.LocalStart())
	})
}

// hasOtherEnd reports whether a log has another batch than a point at the point's last offset. Clients have then
// written again to offsets that the log had lost.
func hasOtherEnd(local *catalog.CutPartition, part *partition) bool {
	var last run
	for _, s := range part.Segments {
		if len(s.Runs) > 0 {
			last = s.Runs[len(s.Runs)-1]
		}
	}
	unchanged := local.Start // erasure rewrites the batch with the log start
	if !local.Files.Gapless() {
		unchanged = max(unchanged, local.Cleaned, local.Files.Rewritten(), part.Cleaned, part.Rewritten)
	}
	if last.Next <= unchanged {
		return false
	}
	f, err := local.Log.Read(last.Next-1, log.ReadOptions{BytesMax: -1})
	if err != nil {
		return false
	}
	defer f.Close()
	for b := range f.Batches() {
		return b.BaseOffset() >= unchanged && xxhash.Sum64(b[:batch.HeaderSize]) != last.LastSum
	}
	return false
}

// followsMax limits point.Follows.
const followsMax = 100

// predecessors returns point.Follows for the first point of a history. If in doubt it returns nothing, which only makes
// a restore ask for the store.
func (w *Writer) predecessors(ctx context.Context, b bucket.Bucket) []string {
	owner, _ := w.o.Table.Owner() // after an error it has no ancestors
	for _, history := range slices.Backward(owner.Ancestors) {
		if strings.HasSuffix(w.o.Property(datadir.BehindProperty), history.String()) {
			return nil
		}
		p, err := loadNewest(ctx, b, history)
		if err == nil && p == nil {
			continue
		}
		if err != nil || w.compare(ctx, p, false) != nil {
			return nil
		}
		return append([]string{p.Name}, p.Follows[:min(len(p.Follows), followsMax-1)]...)
	}
	return nil
}

// loadNewest returns the newest point of a history that can be read, or nil.
func loadNewest(ctx context.Context, b bucket.Bucket, history tier.ID) (*point, error) {
	names, err := list(ctx, b, history)
	for _, n := range slices.Backward(names) {
		if p, err := load(ctx, b, n); !unreadable(err) {
			return p, err
		}
	}
	return nil, err
}

// Newest implements tier.Points.
func (w *Writer) Newest(ctx context.Context, b bucket.Bucket, history tier.ID) string {
	names, _ := list(ctx, b, history) // the text is only a part of a warning
	if len(names) == 0 {
		return ""
	}
	n := names[len(names)-1]
	return n.ID() + " of " + n.Time.UTC().Format(time.RFC3339)
}

// Topics implements tier.Points.
func (w *Writer) Topics(ctx context.Context, s tier.Session) (map[storage.TopicID]bool, error) {
	p, err := loadNewest(ctx, s.Bucket, s.History)
	if p == nil {
		return nil, err
	}
	topics := map[storage.TopicID]bool{}
	for _, part := range p.Partitions {
		topics[p.keyOf(part).Topic] = true
	}
	return topics, nil
}
