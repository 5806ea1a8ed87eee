package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
	"github.com/oncelog/oncelog/log/storage"
)

// This file has the rule that lets a point expire: within a history, each point has all topics and records of the
// one before it, except for deleted topics, records below a log start, and what compaction has removed.
//
// A running store keeps that rule by itself. A stopped one can break it, when its disk is set back to a snapshot
// or a repair gives up records. So each opening compares the store with the newest point, before it claims the
// bucket. A store that has less begins a new history, and nothing expires the points that it leaves behind.
//
// Some points leave nothing on the disk that separates a loss from compaction or a deletion, such as those of an earlier
// release. A store that differs from such a point has most likely lost nothing. It continues its history, and keeps
// only that point.

// errUnexplained reports a difference between the store and a point that may or may not be a loss.
var errUnexplained = errors.New("the store cannot show that it has all of a restore point")

// Compare implements tier.Points.
func (w *Writer) Compare(ctx context.Context, b bucket.Bucket, owner tier.Owner) error {
	w.lineage.inherit(owner.History, w.storedReceipt().Keeps)
	n, p, err := loadNewest(ctx, b, owner.History)
	if err != nil {
		return err
	}
	if p == nil {
		w.follows.Store(new(w.predecessors(ctx, b, owner.Ancestors)))
		w.uncompared.Store(nil)
		return nil
	}
	w.lineage.inherit(n.History, p.Keeps)
	r := w.readReceipt(n, p)
	if r == receiptNeedless && !owner.Cluster { // the point is from before the store has founded its cluster
		r = receiptNone
	}
	err = w.compareWith(ctx, n, p, r)
	if errors.Is(err, errUnexplained) {
		w.lineage.keep(n)
	} else if err != nil {
		w.uncompared.Store(&err)
		return err
	}
	w.lineage.reach(n)
	w.uncompared.Store(nil)
	return nil
}

// compareBase compares the store with the point that the next one will follow, if that is newer than all that it has
// written or was compared with. Such a point has arrived late, or Compare could not see it. The store has claimed
// its history by now, so it keeps a point of which it has less.
func (w *Writer) compareBase(ctx context.Context) error {
	m := w.memory
	if m.base == nil {
		return nil
	}
	w.lineage.inherit(m.history, m.base.Keeps)
	n, _ := parseName(m.history, m.base.Name) // the point was loaded by that name
	if n.Sequence <= w.lineage.reached(m.history).Sequence {
		return nil
	}
	r := w.readReceipt(n, m.base)
	if r == receiptKept && w.hasTriedReceipt { // this receipt was written without a look at the point
		r = receiptNone
	}
	err := w.compareWith(ctx, n, m.base, r)
	if errors.Is(err, errUnexplained) || errors.Is(err, tier.ErrBehind) {
		w.lineage.keep(n)
	} else if err != nil {
		return err
	}
	w.lineage.reach(n)
	return nil
}

// keepUnread keeps the points after the base that the store has not written, and cannot read. They may be readable
// later, or by a newer release, and then have more than the store.
func (w *Writer) keepUnread() {
	m := w.memory
	reached := w.lineage.reached(m.history)
	for _, n := range m.unread {
		isOwn := n.Sequence <= reached.Sequence || !w.hasTriedReceipt && w.hasReceipt(n)
		if !isOwn {
			w.lineage.keep(n)
		}
	}
	m.unread = nil
}

// followsMax limits point.Follows.
const followsMax = 100

// predecessors returns point.Follows for a history without points. If in doubt it returns nothing, which only makes
// a restore ask for the store.
func (w *Writer) predecessors(ctx context.Context, b bucket.Bucket, ancestors []tier.ID) []string {
	for _, history := range slices.Backward(ancestors) {
		n, p, err := loadNewest(ctx, b, history)
		if err == nil && p == nil {
			continue
		}
		if err != nil || w.compareWith(ctx, n, p, w.readReceipt(n, p)) != nil {
			return nil
		}
		return append([]string{p.Name}, p.Follows[:min(len(p.Follows), followsMax-1)]...)
	}
	return nil
}

// loadNewest returns the newest point of a history that can be read, or nil.
func loadNewest(ctx context.Context, b bucket.Bucket, history tier.ID) (Name, *point, error) {
	names, err := list(ctx, b, history)
	if err != nil {
		return Name{}, nil, err
	}
	for _, n := range slices.Backward(names) {
		if p, err := load(ctx, b, n); !unreadable(err) {
			return n, p, err
		}
	}
	return Name{}, nil, nil
}

// Topics implements tier.Points.
func (w *Writer) Topics(ctx context.Context, s tier.Session) (map[storage.TopicID]bool, error) {
	_, p, err := loadNewest(ctx, s.Bucket, s.History)
	if p == nil {
		return nil, err
	}
	topics := map[storage.TopicID]bool{}
	for _, part := range p.Partitions {
		topics[p.keyOf(part).Topic] = true
	}
	return topics, nil
}

// compareWith returns tier.ErrBehind if the store lacks something of a point, or has lost the receipt that would
// explain a difference. It returns tier.ErrNotCompared if a damaged partition hides the answer, and errUnexplained
// if only a record that the store never had would give it.
func (w *Writer) compareWith(ctx context.Context, n Name, p *point, r receipt) error {
	c, err := w.o.Cut(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", tier.ErrNotCompared, err)
	}
	defer c.Release()
	deleted, err := w.o.Table.Deletions() // after the cut: a deletion is recorded before it takes effect
	if err != nil {
		return err
	}
	present := make(map[tier.Key]*catalog.CutPartition, len(c.Partitions))
	topics := map[storage.TopicID]bool{}
	for _, local := range c.Partitions {
		key := tier.KeyOf(local.Log)
		present[key] = local
		topics[key.Topic] = true
	}
	var undecided, unexplained error
	for _, part := range p.Partitions {
		key := p.keyOf(part)
		local := present[key]
		lost, unsure := "", false
		switch {
		case local != nil:
			lost, unsure, err = w.comparePartition(local, part, r)
		case deleted[key.Topic] != 0:
			continue
		case !p.Receipt && !topics[key.Topic]: // earlier releases record no deletion of a topic that is not tiered
			unsure = true
		default:
			lost = "this partition"
		}
		verb := "has lost"
		if unsure && r == receiptLost {
			verb = "was set back or repaired, and may have lost"
			lost = fmt.Sprintf("records before offset %d", part.End)
		} else if unsure {
			unexplained = errUnexplained
		}
		switch {
		case err != nil:
			return err
		case lost == "":
		case local != nil && local.Log.Failed() != nil: // a repair may still bring the records back
			undecided = fmt.Errorf("%w: %s: %w", tier.ErrNotCompared, part.name(), local.Log.Failed())
		default:
			return fmt.Errorf("%w: %s: it %s %s, which the restore point %s of %s has. That point stays until you delete the store %v "+
				"with 'oncelog restore --forget'. To get its records, restore it into another directory",
				tier.ErrBehind, part.name(), verb, lost, n.ID(), n.Time.UTC().Format(time.RFC3339), n.History)
		}
	}
	return cmp.Or(undecided, unexplained)
}

// comparePartition describes the records that the store has lost of a partition. If it finds none, it reports whether
// some may be lost all the same.
func (w *Writer) comparePartition(local *catalog.CutPartition, part *partition, r receipt) (lost string, unsure bool, err error) {
	if r != receiptNone {
		lost, err = w.lostIn(local, part, r)
		return lost, lost == "" && r == receiptLost && mayHideLoss(local, part), err
	}
	// Only what a receipt would not explain either is certain.
	lost, err = w.lostIn(local, part, receiptKept)
	if lost != "" || err != nil {
		return lost, false, err
	}
	suspected, err := w.lostIn(local, part, receiptLost)
	return "", suspected != "" || mayHideLoss(local, part), err
}

// lostIn describes the first records that a point has of a partition and the store has not, or returns "". Offsets
// that cannot be read are not lost yet: the next point takes them from this one, or fails.
func (w *Writer) lostIn(local *catalog.CutPartition, part *partition, r receipt) (string, error) {
	l := local.Log
	if end := l.Frontiers().LogEnd; end < part.End {
		return fmt.Sprintf("the offsets from %d to %d", end, part.End-1), nil
	}
	for i, s := range part.Segments {
		next := part.segmentEnd(i)
		onDisk := l.LocalStart() // first: a segment leaves the disk after its upload, or after the log start has passed it
		uploaded, err := w.o.Table.Covers(tier.KeyOf(l), max(s.Base, l.Frontiers().LogStart), next)
		if err != nil {
			return "", err
		}
		// A cluster node is repaired from the others, which gives up no record but may leave empty batches.
		if uploaded || len(s.Runs) == 0 || r == receiptNeedless {
			continue
		}
		nowhere := next <= onDisk && (local.Files.Gapless() || checkGap(l, s.Base, next) != nil)
		if nowhere || hasGivenUp(local, part, s, next, r) {
			return fmt.Sprintf("records between the offsets %d and %d", s.Base, next-1), nil
		}
	}
	if offset, replaced := hasOtherEnd(local, part); replaced {
		return fmt.Sprintf("the records that ended at offset %d", offset), nil
	}
	return "", nil
}

// segmentEnd returns the offset at which the segment with an index ends.
func (p *partition) segmentEnd(i int) int64 {
	if i+1 < len(p.Segments) {
		return p.Segments[i+1].Base
	}
	return p.End
}

// bytes returns the size of the batches of a segment.
func (s *savedSegment) bytes() (size int64) {
	for _, r := range s.Runs {
		size += r.Size
	}
	return size
}

// hasGivenUp reports whether a repair has put empty batches in the place of records that a point has in a segment,
// which ends at next.
//
// Compaction and erasure also shrink a segment, and may leave empty batches in it. A cleaning that removes only
// tombstones, or is interrupted, moves no offset. So only the receipt shows that no repair has run instead.
func hasGivenUp(local *catalog.CutPartition, part *partition, s savedSegment, next int64, r receipt) bool {
	if size, err := hook.Log(local.Log).Tier().Bytes(s.Base, next); err != nil || size >= s.bytes() {
		return false
	}
	if r == receiptKept && s.Base < local.Start {
		return false
	}
	from := max(s.Base, local.Start)
	if !local.Files.Gapless() && (r == receiptKept || isCleanedFurther(local, part)) {
		from = max(from, local.Cleaned, local.Files.Rewritten())
	}
	return hasEmptyBatch(local.Log, from, next)
}

func isCleanedFurther(local *catalog.CutPartition, part *partition) bool {
	return local.Cleaned > part.Cleaned || local.Files.Rewritten() > part.Rewritten
}

// mayHideLoss reports whether compaction or a deletion may have removed the batches that would show a loss. That
// holds for every compacted partition that differs from the point, also if the point is the more compacted one.
func mayHideLoss(local *catalog.CutPartition, part *partition) bool {
	switch {
	case part.Start >= part.End:
		return false
	case local.Start >= part.End:
		return true
	case local.Files.Gapless():
		return false
	case local.Cleaned != part.Cleaned || local.Files.Rewritten() != part.Rewritten:
		return true
	}
	return hasOtherSizes(local, part)
}

// hasOtherSizes reports whether a log differs in size from a point, in a segment that the point has compacted.
func hasOtherSizes(local *catalog.CutPartition, part *partition) bool {
	for i := range part.Segments {
		s, next := &part.Segments[i], part.segmentEnd(i)
		if len(s.Runs) == 0 || next <= local.Start || s.Base >= max(part.Cleaned, part.Rewritten) {
			continue
		}
		if size, err := hook.Log(local.Log).Tier().Bytes(s.Base, next); err != nil || size != s.bytes() {
			return true
		}
	}
	return false
}

// checkGap returns the error that a reader gets for the offsets [from, next), which have no batch. It returns
// nil if compaction or a deletion has removed them.
func checkGap(l *log.Log, from, next int64) error {
	from = max(from, l.Frontiers().LogStart)
	if from >= next {
		return nil
	}
	f, err := l.Read(from, log.ReadOptions{BytesMax: -1})
	if err == nil {
		f.Close()
	}
	if _, deleted := errors.AsType[*log.OffsetError](err); deleted {
		return nil
	}
	return err
}

// hasEmptyBatch reports whether some of the offsets [from, next) are in a batch without records.
func hasEmptyBatch(l *log.Log, from, next int64) (found bool) {
	for from < next && !found {
		f, err := l.Read(from, log.ReadOptions{})
		if err != nil {
			return false
		}
		for b := range f.Batches() {
			found = found || (b.BaseOffset() < next && b.RecordCount() == 0)
		}
		before := from
		from = f.NextOffset()
		f.Close()
		if from <= before {
			break
		}
	}
	return found
}

// hasOtherEnd reports whether a log has another batch than a point at the point's last offset. Clients have then
// written again to offsets that the log had lost.
func hasOtherEnd(local *catalog.CutPartition, part *partition) (offset int64, replaced bool) {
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
	offset = last.Next - 1
	if offset < unchanged {
		return offset, false
	}
	f, err := local.Log.Read(offset, log.ReadOptions{BytesMax: -1})
	if err != nil {
		return offset, false
	}
	defer f.Close()
	for b := range f.Batches() {
		return offset, b.BaseOffset() >= unchanged && xxhash.Sum64(b[:batch.HeaderSize]) != last.LastSum
	}
	return offset, false
}

// hasRecordsOf reports whether the packs of a point have some records of tiered segments.
func (p *point) hasRecordsOf(segments []tier.Entry) bool {
	partitions := p.byKey()
	return slices.ContainsFunc(segments, func(e tier.Entry) bool {
		part := partitions[e.Key]
		return part != nil && max(e.Base, part.Segments[0].Base) < min(e.Next, part.End)
	})
}
