package verdict

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
)

// findings is what verify reports.
type findings struct {
	damage []storage.Finding
	// cut has the partitions in which recovery cuts whole batches that follow a hole. Nothing shows whether
	// a power loss made the hole or the disk did, so repair offers to keep them.
	cut map[topic.Partition]bool
}

// verify checks the root and some partitions, as the command does.
func (d Directory) verify(partitions ...topic.Partition) (found findings, err error) {
	found.cut = map[topic.Partition]bool{}
	add := func(_ string, f storage.Finding) {
		if f.Severity == storage.SeverityDamage {
			found.damage = append(found.damage, f)
		}
	}
	v := fsck.Verifier{FS: d.Mem, Dir: d.Dir, Found: add, Unreadable: func(_ string, e error) { err = errors.Join(err, e) }}
	v.ReadRoot()
	for _, tp := range partitions {
		path := filepath.Join(d.Dir, tp.String())
		report, e := v.Partition(ctx, path, tp, nil)
		err = errors.Join(err, e)
		v.CheckID(path, tp)
		for _, f := range report.Findings {
			if add("", f); f.Severity == storage.SeverityWarning && (f.Kind == storage.FindingTail || f.Kind == storage.FindingOffsets) {
				found.cut[tp] = true
			}
		}
	}
	v.CheckMissing(func(topic.Partition) bool { return false })
	return found, err
}

// Sound returns an error if verify or the preview of a repair calls the directory damaged.
func (d Directory) Sound() error {
	d = d.clone()
	root, partitions, err := d.list()
	if err != nil {
		return err
	}
	found, err := d.verify(partitions...)
	if err != nil {
		return fmt.Errorf("verify fails on a healthy directory: %w", err)
	}
	if len(found.damage) > 0 {
		return fmt.Errorf("verify calls a healthy directory damaged: %+v", found.damage)
	}
	if root.Manifest.IsMember() { // only the other nodes repair it
		return nil
	}
	report, err := fsck.Repair(ctx, fsck.RepairOptions{FS: d.Mem, Dir: d.Dir, Now: time.Now})
	if err != nil {
		return fmt.Errorf("the preview of a repair fails on a healthy directory: %w", err)
	}
	if len(report.Files) > 0 {
		return fmt.Errorf("repair calls healthy files damaged: %+v", report.Files)
	}
	for _, p := range report.Partitions {
		if p.Err != nil || p.Needed() && !found.cut[p.Partition] {
			return fmt.Errorf("repair calls a healthy partition damaged: %+v", p)
		}
	}
	return nil
}

// Verified returns an error if verify fails, or calls the directory damaged.
func (d Directory) Verified() error {
	_, partitions, err := d.list()
	if err != nil {
		return err
	}
	found, err := d.verify(partitions...)
	if err == nil && len(found.damage) > 0 {
		return fmt.Errorf("verify finds damage: %+v", found.damage)
	}
	return err
}
