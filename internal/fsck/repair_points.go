package fsck

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
)

// A repair takes no records from a restore point. Compaction may have removed them for good since, and after an
// earlier loss their offsets may have gone to other records. It names the point instead, which the store keeps.

// tierKeys returns what the bucket calls the partitions.
func (v *repairView) tierKeys() map[topic.Partition]tier.Key {
	keys := make(map[topic.Partition]tier.Key, len(v.members))
	for _, m := range v.members {
		keys[m.Partition] = tierKey(m)
	}
	return keys
}

// loss is some offsets that a repair gives up.
type loss struct {
	of *storage.PartitionRepair
	tier.Hold
}

// losses returns the lost offsets of the report. The table of segments is left out, since its objects restore it.
func (r *repairer) losses() (all []loss) {
	for i := range r.report.Partitions {
		p := &r.report.Partitions[i]
		for _, s := range p.Steps {
			first := max(s.First, p.LogStart)
			if first < s.Next && p.Partition != tier.StatePartition {
				all = append(all, loss{p, tier.Hold{Key: r.keys[p.Partition], From: first, To: s.Next}})
			}
		}
	}
	return all
}

// reportPoints adds a step to each partition that loses offsets which a restore point has, or may have.
func (r *repairer) reportPoints(ctx context.Context) {
	losses := r.losses()
	if len(losses) == 0 {
		return
	}
	for _, history := range r.uploads.store.Histories() {
		for i, reason := range r.findPoints(ctx, history, losses) {
			p := losses[i].of
			isNew := !slices.ContainsFunc(p.Steps, func(s storage.RepairStep) bool { return s.Reason == reason })
			if reason != "" && isNew {
				p.Steps = append(slices.Clip(p.Steps), storage.RepairStep{Kind: storage.RepairLeave, File: filepath.Join(r.o.Dir, p.Partition.String()),
					First: losses[i].From, Next: losses[i].From, Producer: batch.NoProducer, Reason: reason})
			}
		}
	}
}

// findPoints returns for each loss what the points of a history have of it, or "" if they have nothing.
func (r *repairer) findPoints(ctx context.Context, history tier.ID, losses []loss) []string {
	const unknown = "a restore point may have the lost offsets, and 'oncelog restore --list' shows the points"
	if r.o.Bucket == nil || r.o.FindPoints == nil {
		return slices.Repeat([]string{unknown}, len(losses))
	}
	wanted := make([]tier.Hold, len(losses))
	for i := range losses {
		wanted[i] = losses[i].Hold
	}
	found, err := r.o.FindPoints(ctx, history, wanted)
	reasons := make([]string, len(losses))
	for i, id := range found {
		if id != "" {
			reasons[i] = fmt.Sprintf("the restore point %s has offsets that this repair gives up, and stays in the bucket: "+
				"'oncelog restore' with '--store %s --point %s' writes it into another directory", id, history, id)
		} else if err != nil {
			reasons[i] = fmt.Sprintf("%s; the repair cannot read them all: %v", unknown, err)
		}
	}
	return reasons
}
