package fsck

import "github.com/oncelog/oncelog/internal/store/datadir"

// keepRefused records how the damaged partitions were left, before the repair removes the clean mark or
// their part of the rescue file. A partition then stays refused if the repair is interrupted, or cannot
// repair it.
func (v *repairView) keepRefused() error {
	for i, m := range v.members {
		if p := &v.partitions[i]; p.Needed() || p.Err != nil {
			stop := v.Stop(m)
			// A log that is extended to the end of its uploads must not be cut where the journal ended.
			if v.tiered[m.Partition] && p.Needed() && p.LogEnd > max(stop.Point, stop.End) {
				stop.Clean, stop.End = false, p.LogEnd
			}
			v.Refused.Put(m, stop)
		}
	}
	return v.Refused.Write(v.FS, v.Path)
}

// replaceRefused makes up for a damaged datadir.RefusedFile. Any partition may have been closed at its
// recovery point, so each must reach it.
func (v *repairView) replaceRefused() {
	if !v.damaged(datadir.RefusedFile) {
		return
	}
	for _, m := range v.members {
		stop := v.Stop(m)
		stop.End, stop.Journaled = max(stop.End, stop.Point), false
		v.Refused.Put(m, stop)
	}
}
