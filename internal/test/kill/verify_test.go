package kill

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// verify checks that all files of a cleanly closed directory match each other, as
// `oncelog verify` does.
func (l *life) verify(ctx context.Context) error {
	seen := map[topic.Partition]*content{}
	for i, p := range places {
		if c := &l.known.seen[i]; !c.missing {
			seen[p.TopicPartition] = c
		}
	}
	return verifyFiles(ctx, l.data, maps.Keys(seen), func(tp topic.Partition, report log.VerifyReport) error {
		if c := seen[tp]; report.LogStart != c.start || report.LogEnd != c.end {
			return fmt.Errorf("offsets %d to %d, want %d to %d", report.LogStart, report.LogEnd, c.start, c.end)
		}
		return nil
	})
}

// verifyFiles verifies partitions of a cleanly closed directory, and calls check with
// each report.
func verifyFiles(ctx context.Context, data string, partitions iter.Seq[topic.Partition], check func(topic.Partition, log.VerifyReport) error) error {
	for _, name := range []string{"oncelog.journal", "oncelog.tail"} {
		if _, err := os.Stat(filepath.Join(data, name)); !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s is still there after a clean stop: %v", name, err)
		}
	}
	if _, err := os.Stat(filepath.Join(data, checkpoint.CleanShutdownFile)); err != nil {
		return err
	}
	points := map[string]map[topic.Partition]int64{}
	for _, name := range []string{checkpoint.RecoveryPointFile, checkpoint.LogStartFile, checkpoint.HighWatermarkFile} {
		b, err := os.ReadFile(filepath.Join(data, name))
		if name == checkpoint.LogStartFile && errors.Is(err, os.ErrNotExist) {
			continue // no log start ever moved
		}
		if err != nil {
			return err
		}
		entries, err := checkpoint.ReadOffsets(b)
		if err != nil {
			return err
		}
		points[name] = map[topic.Partition]int64{}
		for _, e := range entries {
			points[name][e.Partition] = e.Offset
		}
	}
	for tp := range partitions {
		report, err := log.Verify(ctx, owner.Inside(&log.Options{Dir: filepath.Join(data, tp.String()), Partition: tp, ReadOnly: true}).
			With(loghost.Options{Clean: true, OwnOnly: true, Points: log.Points{
				RecoveryPoint: points[checkpoint.RecoveryPointFile][tp],
				LogStart:      points[checkpoint.LogStartFile][tp],
				HighWatermark: points[checkpoint.HighWatermarkFile][tp],
			}}), log.VerifyOptions{})
		if err == nil && report.Damage+report.Warnings > 0 {
			err = fmt.Errorf("findings %+v", report.Findings)
		}
		if err == nil {
			err = check(tp, report)
		}
		if err != nil {
			return fmt.Errorf("verify %v: %w", tp, err)
		}
	}
	return nil
}
