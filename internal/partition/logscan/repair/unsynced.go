package repair

import (
	"slices"

	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/storage"
)

// savesCut reports whether a repair should keep the batches that recovery would cut from a log without other damage.
//
// It should not if a power loss has taken a whole unsynced segment or the end of one, and has left a later segment.
// No file is damaged then. The log has only lost its end, as os durability allows, and a repair would turn that
// into a gap. Invalid bytes in a segment are different, because nothing shows whether the disk has damaged them.
func (o Partition) savesCut(report *storage.VerifyReport) (bool, error) {
	if cuts := cutsSound(&o.Source, report); !cuts || !o.LostPower || o.Gaps.Scope == logscan.GapsAnywhere {
		return cuts, nil
	}
	source, err := o.Overlay()
	if err != nil {
		return false, err
	}
	plan, err := logscan.NewPlan(&source, logscan.PlanOptions{IndexIntervalBytes: indexIntervalBytes})
	if err != nil {
		return false, err
	}
	invalid := func(c logscan.Cut) bool { return !c.Whole && !c.Zeros }
	return slices.ContainsFunc(plan.Cuts, invalid), nil
}

// indexIntervalBytes is for the indexes of a plan, which savesCut does not use.
const indexIntervalBytes = 1 << 20
