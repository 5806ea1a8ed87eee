package offline

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/points"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// This file has what backup and verify do for stores with tiered storage.

// withTiered calls use with the tiered partitions of a log directory, if it has any.
func withTiered(ctx context.Context, fsys vfs.FS, dir string, use func(*catalog.Catalog, *tier.Table, []points.Stored) error) error {
	manifest, err := datadir.ReadManifest(fsys, dir)
	if err != nil || manifest.Properties[tier.Property] == "" {
		return err
	}
	c, err := catalog.Open(catalog.Options{Dir: dir, ReadOnly: true, Log: log.Options{FS: fsys}, Files: segment.NewFiles(openSegmentsMax, openSegmentsMax)})
	if err != nil {
		return err
	}
	var stored []points.Stored
	table := tier.NewTable(func() (*log.Log, error) { return c.Partition(topic.Partition{Topic: storage.TierState}) })
	uploaded := func(l *log.Log) bool { // a manifest that was rebuilt does not show which topics are tiered
		x, _ := table.Extent(tier.KeyOf(l)) // the check of the directory reports a damaged table
		return x.Segments > 0
	}
	c.Each(func(tp topic.Partition, l *log.Log, _ error) {
		if l != nil && (manifest.StoredPartition(tp).Topic.Tiered || uploaded(l)) {
			stored = append(stored, points.Stored{Partition: tp, Key: tier.KeyOf(l), Start: l.Frontiers().LogStart, LocalStart: owner.Inside(l).LocalStart()})
		}
	})
	if len(stored) > 0 {
		err = use(c, table, stored)
	}
	return errors.Join(err, c.Close(context.WithoutCancel(ctx)))
}

// showTiered writes a row for each partition of the copy whose oldest records are only in the bucket.
func (b *backup) showTiered(ctx context.Context) {
	partitions := 0
	err := withTiered(ctx, b.fs, b.to, func(c *catalog.Catalog, t *tier.Table, stored []points.Stored) error {
		for _, p := range stored {
			if err := b.noteHole(ctx, c, t, p.Partition); err != nil {
				return err
			}
			if p.LocalStart > p.Start {
				partitions++
				b.Out.Begin("tiered")
				b.Out.String("partition", p.String())
				b.Out.Int("log_start", p.Start)
				b.Out.Int("local_start", p.LocalStart)
				b.Out.End()
			}
		}
		return nil
	})
	if err != nil {
		ui.Note(b.Stderr, "the copy is complete, but its tiered partitions cannot be listed: %v", err)
	} else if partitions > 0 {
		ui.Note(b.Stderr, "the copy does not contain the records below LOCAL_START of %d tiered partitions. It reads them from the bucket, "+
			"where they stay only as long as the original keeps them", partitions)
	}
}

// noteHole warns if the local segments of a partition of the copy lack records that are in the bucket.
func (b *backup) noteHole(ctx context.Context, c *catalog.Catalog, t *tier.Table, tp topic.Partition) error {
	l, err := c.Partition(tp)
	if err != nil { // the copy has reported that it is refused
		return nil
	}
	hole, err := t.FirstHole(ctx, l, false)
	if hole != nil {
		ui.Note(b.Stderr, "like the original, the copy lacks records of %s that only the bucket has, first at offset %d: "+
			"'oncelog repair' with --tier downloads them", tp, hole.Offset)
	}
	return err
}

func (v *verification) checkArguments(cmd *cobra.Command, args []string) error {
	var err error
	switch {
	case v.tier.URL == "" && v.tier.Endpoint != "":
		err = errors.New("--tier-endpoint needs --tier")
	case v.tier.URL == "":
		return ui.Usage(cobra.MinimumNArgs(1))(cmd, args)
	case v.topic != "":
		err = errors.New("--tier checks all topics, so it does not go with --topic")
	default:
		err = v.tier.Validate()
	}
	if err != nil {
		return ui.UsageError(cmd, err)
	}
	return nil
}

// bucket verifies the restore points of the bucket, and their tiered segments and those of dirs.
func (v *verification) bucket(ctx context.Context, dirs []string) error {
	b, err := v.tier.Open(ctx)
	if err != nil {
		return err
	}
	check := &points.Verifier{Bucket: points.Patient(b), Found: v.foundInBucket, Read: func(bytes int64) { v.Progress.Add(v.tier.URL, bytes) }}
	stores, err := points.Stores(ctx, check.Bucket, "")
	if err != nil {
		return err
	}
	if len(stores) == 0 {
		v.report(fmt.Errorf("%v has no store: use the URL, with its prefix, that the store was started with", b))
	}
	v.Progress.Total = 0 // the size of the objects is not known in advance
	for _, s := range stores {
		if err := check.Store(ctx, s); err != nil && ctx.Err() == nil {
			v.report(fmt.Errorf("store %s: %w", s.History, err))
		}
	}
	for _, dir := range dirs {
		err := withTiered(ctx, v.fs, holderOf(v.fs, dir), func(_ *catalog.Catalog, t *tier.Table, stored []points.Stored) error {
			return check.Tiered(ctx, t, stored)
		})
		if err != nil && ctx.Err() == nil {
			v.report(fmt.Errorf("the tiered segments of %s: %w", dir, err))
		}
	}
	v.directories++
	w := v.Out
	w.Begin("bucket")
	w.String("bucket", v.tier.URL)
	w.Int("stores", int64(len(stores)))
	w.Int("points", int64(check.Points))
	w.Int("packs", int64(check.Packs))
	w.Int("segments", int64(check.Segments))
	w.Size("bytes", check.Bytes)
	w.End()
	if ctx.Err() != nil {
		return errStopped
	}
	return nil
}

func (v *verification) foundInBucket(d points.Damage) {
	partition := ""
	if d.Partition.Topic != "" {
		partition = d.Partition.String()
	}
	v.found(partition, log.Finding{Severity: log.SeverityDamage, Kind: "bucket", File: d.Object, Pos: -1, Offset: d.Offset, Text: d.Err.Error()})
}
