package points

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
)

// Tokens show that a disk was set back, and a repair records that it gives up records. Package manager then begins a
// new history, before this package sees the old one.
//
// Two things leave no such trace: files that vanish from a disk or are cut by recovery, and a snapshot from just before
// a point without a token. So a store also checks the newest point once, before it adds or deletes one. The check
// ignores every offset that compaction or a deletion may have touched, and so an ordinary store always passes it.
//
// If these have removed the very end of a point without a token, a cluster compares the leader epochs, which outlast
// compaction. In a single store nothing shows whether the disk ever had that end. The store has most likely lost
// nothing, so it stays in its history, and keeps only that point. It does the same if a compacted log has shrunk and
// begun a new leader epoch, because that is all that a repair by an earlier release leaves, but a power loss can too.
//
// The check uses the ends that the logs had before clients could append. A doubt does not begin a new history, because
// an ordinary upgrade can raise it.
//
// Three kinds of points have no token: those of earlier releases, those of a disk that refuses even its reserve, and
// the last one of a leader. The latter two are written anyway, because they matter most. Only this check protects
// their records since the last token, which are those of one interval.
//
// The check can miss a loss in a cluster whose disks were set back by less than that interval. That happens if clients
// write beyond the lost offsets and delete them, and the leader changes, all before the cluster reaches its bucket.
// The newest point may then expire with the last copy of the lost records.

// errDoubt reports that the store cannot show whether it has had all of a point.
var errDoubt = errors.New("the store may have lost records of a restore point")

// markOf returns the part of a token that is in the name of its point.
// The claim with the token is put before the point, so a point that arrives late or cannot be read needs no rule of
// its own.
func markOf(token tier.ID) uint32 { return uint32(token >> 32) }

// check returns tier.ErrBehind if the store must leave its history.
func (w *Writer) check(ctx context.Context, b bucket.Bucket) error {
	newest, base := w.memory.newest, w.memory.base
	owner, err := w.o.Table.Owner()
	if err != nil {
		return err
	}
	vouches := func(n Name) bool {
		return w.o.Receipt.Covers(n.History.String(), n.ID()) ||
			slices.ContainsFunc(owner.Tokens, func(token tier.ID) bool { return markOf(token) == n.random })
	}
	w.sweeper.keep(w.o.Receipt.Keeps...)
	isVouched := vouches(newest)
	isRead := base != nil && base.Name == newest.object()
	switch {
	case !isVouched && !isRead:
		return fmt.Errorf("%w: it has no record of a restore point that it cannot read", tier.ErrBehind)
	case !isVouched && base.Receipt:
		return fmt.Errorf("%w: %s shows that its disk was set back or repaired", tier.ErrBehind, datadir.ReceiptFile)
	case base == nil, !isVouched && w.o.Off: // the point stays anyway, and may be from long before an unrecorded deletion
		return nil
	}
	w.sweeper.keep(base.Keeps...)
	n, _ := parseName(newest.History, base.Name) // the point was loaded by that name
	err = w.compare(ctx, &packReader{bucket: b, history: n.History}, base, isVouched, !vouches(n))
	if errors.Is(err, errDoubt) {
		w.sweeper.keep(base.Name)
		return nil
	}
	return err
}

// compare returns tier.ErrBehind if the store lacks a partition or some files of a point. isVouched is set if the
// store has a record of the point or of a later one, and mayDoubt if it has none of the point itself. Only then does it
// read packs. It can also return errDoubt.
func (w *Writer) compare(ctx context.Context, packs *packReader, p *point, isVouched, mayDoubt bool) (doubt error) {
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
		switch {
		case local == nil && deleted[key.Topic] != 0:
			continue
		case local == nil && mayDoubt: // release 0.5.0 records no deletion of a topic that is not tiered
			doubt = errDoubt
			continue
		case local == nil:
			return fmt.Errorf("%w: it lacks %s, and has recorded no deletion", tier.ErrBehind, part.name())
		}
		lost, err := w.lacks(local, part, isVouched)
		isHidden := !lost && err == nil && mayDoubt && endOf(local, part) == endGone
		if isHidden && w.o.WasCluster {
			lost, err = hasLaterEpoch(ctx, packs, p, part, local.Log)
			isHidden = unreadable(err)
		}
		switch {
		case isHidden:
			doubt = errDoubt
		case err != nil:
			return err
		case !lost && mayBeRepaired(local, part):
			doubt = errDoubt
		case !lost:
		case local.Log.Failed() != nil: // a repair may still bring the records back
			return fmt.Errorf("%s: %w", part.name(), local.Log.Failed())
		case local.Log.Frontiers().LogStart != local.Start: // a deletion has overtaken the check
			return fmt.Errorf("%s: %w", part.name(), segment.ErrGone)
		default:
			return fmt.Errorf("%w: %s has lost records before offset %d", tier.ErrBehind, part.name(), part.End)
		}
	}
	return doubt
}

// lacks reports whether a log has lost its end, its start or a part of a segment since a point. Offsets that cannot be
// read are not lost yet: the next point takes them from this one, or fails.
func (w *Writer) lacks(local *catalog.CutPartition, part *partition, isVouched bool) (bool, error) {
	l, key := local.Log, tier.KeyOf(local.Log)
	end, wasOpen := w.o.Ends[key]
	if !wasOpen {
		end = l.Frontiers().LogEnd
	}
	if end < part.End || endOf(local, part) == endOther {
		return true, nil
	}
	if hasShorterSegment(local, part) && (local.Files.Gapless() || !isVouched && local.Epoch > part.Epoch) {
		return true, nil
	}
	from, next := max(local.Start, part.Segments[0].Base), min(owner.Inside(l).LocalStart(), part.End)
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
		size, err := owner.Inside(local.Log).Tier().Bytes(s.Base, s.Runs[len(s.Runs)-1].Next)
		for _, r := range s.Runs {
			size -= r.Size
		}
		return err == nil && size < 0 && s.Base >= max(local.Start, owner.Inside(local.Log).LocalStart())
	})
}

// mayBeRepaired reports whether a compacted log has what a repair by an earlier release leaves.
func mayBeRepaired(local *catalog.CutPartition, part *partition) bool {
	return local.Epoch > part.Epoch && hasShorterSegment(local, part)
}

// hasLaterEpoch reports whether the last offset of a point was written again by a leader that the point does not know.
func hasLaterEpoch(ctx context.Context, packs *packReader, p *point, part *partition, l *log.Log) (bool, error) {
	if err := packs.read(ctx, p.Packs[part.Epochs.Pack], []extent{part.Epochs}); err != nil {
		return false, err
	}
	known, err := checkpoint.ReadEpochs(packs.bytes(part.Epochs))
	return len(known) > 0 && l.EpochFor(part.End-1) > known[len(known)-1].Epoch, err
}

// ending is what a log has in the place of the last batch of a point.
type ending int

const (
	endSame  ending = iota // or the point has no batch, or the log cannot be read
	endOther               // clients have written again to offsets that the log had lost
	endGone                // compaction or a deletion may have removed or changed the batch
)

func endOf(local *catalog.CutPartition, part *partition) ending {
	var last run
	for _, s := range part.Segments {
		if len(s.Runs) > 0 {
			last = s.Runs[len(s.Runs)-1]
		}
	}
	if last.Next <= part.Start {
		return endSame
	}
	if last.Next <= local.Start {
		return endGone
	}
	unchanged := local.Start // erasure rewrites the batch with the log start
	if !local.Files.Gapless() {
		unchanged = max(unchanged, local.Cleaned, local.Files.Rewritten(), part.Cleaned, part.Rewritten)
	}
	f, err := local.Log.Read(last.Next-1, log.ReadOptions{BytesMax: -1})
	if err != nil {
		return endSame
	}
	defer f.Close()
	for b := range f.Batches() {
		if xxhash.Sum64(b[:batch.HeaderSize]) == last.LastSum {
			return endSame
		}
		if min(b.BaseOffset(), last.Next-1) >= unchanged {
			return endOther
		}
		break
	}
	return endGone
}

// followsMax limits point.Follows.
const followsMax = 100

// predecessors returns point.Follows for the first point of a history. If in doubt it returns nothing, which only makes
// a restore ask for the store.
//
// It recognizes a predecessor by comparing the store with that history's newest point, unless the new history began
// with a loss. A note from the restore would not be enough, because a moved directory, a backup and a detached node
// continue a store too.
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
		if err != nil || w.compare(ctx, nil, p, false, false) != nil {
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
