package fsck

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/logscan/verify"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/salvage"
)

// This file reports holes, which are empty local batches at offsets whose records only the bucket has. A
// partition with a hole works, but it is not sound: its files look complete to every program that copies them.

// ErrHole is the error of a partition that needs no other repair than one with the bucket.
var ErrHole = errors.New("consumers get them from the bucket, and a repair with --tier (RepairOptions.Bucket) downloads them")

func describeHole(g salvage.Gap) string {
	return fmt.Sprintf("the disk has only empty batches for the uploaded offsets %d to %d", g.First, g.Next-1)
}

// findHoles reads a partition that begins at start, and returns its holes. It makes no request unless the table
// has a bucket.
func findHoles(ctx context.Context, table *salvage.Store, k tier.Key, s logscan.Source, start int64) ([]salvage.Gap, error) {
	h, err := table.Recorded(k, salvage.Local{Start: start})
	if err != nil || h.Empty() {
		return nil, err
	}
	if _, err := verify.Watch(ctx, s, storage.VerifyOptions{}, h.Survey()); err != nil {
		return nil, err
	}
	return h.Holes(ctx)
}

// checkHoles adds the holes of a partition to its report.
func (v *Verifier) checkHoles(ctx context.Context, s logscan.Source, r *storage.VerifyReport) error {
	if v.root == nil || s.Partition.Internal() || v.gone(filepath.Join(v.Dir, tier.StatePartition.String())) {
		return nil
	}
	m := v.root.Manifest.StoredPartition(s.Partition)
	if m.Topic.Compacted { // such a topic is never tiered
		return nil
	}
	if err := v.readTable(ctx); err != nil {
		return err
	}
	holes, err := findHoles(ctx, v.table, tierKey(m), s, r.LogStart)
	for _, g := range holes {
		r.Damage++
		if len(r.Findings) < storage.DefaultFindingsMax {
			f := damage(storage.FindingOffsets, s.Dir, "%s; %v", describeHole(g), ErrHole)
			f.Offset = g.First
			r.Findings = append(r.Findings, f)
		}
	}
	return err
}

// readTable reads the whole batches of the table of uploaded segments, once. The check of its partition reports
// the others.
func (v *Verifier) readTable(ctx context.Context) error {
	if v.table != nil {
		return nil
	}
	w := &tableWatch{store: salvage.New(nil, "")}
	s := v.root.Source(v.root.Manifest.StoredPartition(tier.StatePartition))
	_, err := verify.Watch(ctx, s, storage.VerifyOptions{}, w.Kept)
	if err = errors.Join(err, w.err); err != nil {
		return fmt.Errorf("read the table of uploaded segments: %w", err)
	}
	v.table = w.store
	return nil
}

// noteHoles notes the first hole of a partition in which a repair has nothing else to do.
func (u *uploads) noteHoles(ctx context.Context, tp topic.Partition, h *salvage.History) error {
	delete(u.holes, tp)
	holes, err := h.Holes(ctx)
	if len(holes) == 0 {
		return err
	}
	advice := ErrHole
	if h.Readable() {
		advice = errors.New("their objects are missing or damaged, so consumers get an error: put the objects back and repair again, or delete the records up to there")
	}
	u.holes[tp] = fmt.Errorf("%w: %s; %w", storage.ErrCorrupt, describeHole(holes[0]), advice)
	return nil
}

// reportHoles adds the holes that are left to the report.
func (r *repairer) reportHoles() {
	for i := range r.report.Partitions {
		if p := &r.report.Partitions[i]; p.Err == nil {
			p.Err = r.uploads.holes[p.Partition]
		}
	}
}
