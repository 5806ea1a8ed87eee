package cleaner

import (
	"cmp"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// Policy has the configurations of a topic that concern the cleaner.
type Policy struct {
	TombstoneAge   time.Duration // 0: 24 h
	LagMin, LagMax time.Duration // 0: none
	DirtyRatioMin  float64       // 0: 0.5
}

// DefaultTombstoneAge is the default of Policy.TombstoneAge.
const DefaultTombstoneAge = 24 * time.Hour

func (p Policy) withDefaults() Policy {
	p.TombstoneAge, p.DirtyRatioMin = cmp.Or(p.TombstoneAge, DefaultTombstoneAge), cmp.Or(p.DirtyRatioMin, 0.5)
	return p
}

// commitAgeMax is how long the marker of a commit stays after its batches, unless TombstoneAge is shorter. No consumer
// needs such a marker, and those of a day can be thousands of times as large as the table that they have changed.
const commitAgeMax = 10 * time.Minute

// age returns how long a tombstone or the marker of an abort stays, or with forCommits the marker of a commit.
func (p Policy) age(forCommits bool) time.Duration {
	if forCommits {
		return min(p.withDefaults().TombstoneAge, commitAgeMax)
	}
	return p.withDefaults().TombstoneAge
}

// Values of Status.State. Package oncelog describes them.
const (
	StateRunning     = "running"
	StateDue         = "due"
	StateClean       = "clean"
	StateRatio       = "ratio"
	StateLag         = "lag"
	StateTransaction = "transaction"
	StateDisabled    = "disabled"
	StateFailed      = "failed"
	StatePolicy      = "policy"
	StateUnknown     = "unknown"
)

// survey is what may be cleaned of a log.
type survey struct {
	from   int64 // the first dirty offset
	limit  int64 // [from, limit) may be cleaned; it can be below from
	bound  int64 // limit, if there were no least lag
	sealed int64 // bound, if there were no ongoing transaction

	cleanBytes, dirtyBytes int64 // below from; in [from, limit)
}

// firstDirty returns the offset below which a log is clean.
func (c *Cleaner) firstDirty(t *Target, s *State) int64 {
	if from := c.store.Cleaned(*t); from <= s.Known && from >= s.Segments[0].Base {
		return from
	}
	return s.Segments[0].Base
}

// survey applies the limits of cleaning to a log. With active it includes the active segment.
func (c *Cleaner) survey(t *Target, s *State, active bool) (v survey, err error) {
	v.from = c.firstDirty(t, s)
	if v.sealed = s.sealedEnd(); active {
		v.sealed = s.End
	}
	v.bound = min(v.sealed, s.Stable)
	v.limit = v.bound
	if lag := t.Policy.LagMin; lag > 0 {
		cutoff := c.clock.Cutoff(lag)
		t.Log.RenewStrayTimes(cutoff)
		for i := s.below(v.from+1) - 1; i < len(s.Segments) && s.Segments[i].Base < v.limit; i++ {
			isOld, err := c.isOld(t.Log, s.Segments[i], cutoff)
			if err != nil {
				return v, err
			}
			if !isOld {
				v.limit = s.Segments[i].Base
			}
		}
	}
	v.cleanBytes, v.dirtyBytes = s.bytes(0, v.from), s.bytes(v.from, v.limit)
	return v, nil
}

func (v *survey) ratio() float64 {
	return float64(v.dirtyBytes) / float64(max(v.cleanBytes+v.dirtyBytes, 1))
}

// state returns whether a log is due, or why not.
func (c *Cleaner) state(t *Target, s *State, v *survey) (string, error) {
	if v.dirtyBytes > 0 {
		if v.ratio() > t.Policy.DirtyRatioMin {
			return StateDue, nil
		}
		for _, seg := range s.Segments[s.below(v.from+1)-1 : s.below(v.limit)] {
			if late, err := c.isOverdue(t, seg); late || err != nil {
				return StateDue, err
			}
		}
	}
	switch {
	case c.hasSpentMarkers(t, v):
		return StateDue, nil
	case max(v.limit, v.from) < v.bound:
		return StateLag, nil
	case max(v.bound, v.from) < v.sealed:
		return StateTransaction, nil
	case v.dirtyBytes > 0:
		return StateRatio, nil
	}
	return StateClean, nil
}

// hasSpentMarkers reports whether the clean part of a log is mostly markers of commits that another cleaning would
// bring closer to their removal. Without that cleaning an idle log would keep them. In a busy log they would lower the
// dirty ratio, so that each cleaning would come later and leave more of them.
func (c *Cleaner) hasSpentMarkers(t *Target, v *survey) bool {
	c.mu.Lock()
	spent, cleaned := c.logs[t.Log].spent, c.logs[t.Log].last.Finished
	c.mu.Unlock()
	isMost := float64(min(spent, v.cleanBytes)) > max(t.Policy.DirtyRatioMin, 0.5)*float64(v.cleanBytes)
	return isMost && c.clock.Cutoff(commitAgeMax).IsOld(cleaned.UnixMilli())
}

// isOverdue reports whether the first batch of a segment is older than the greatest lag.
func (c *Cleaner) isOverdue(t *Target, s *segment.Segment) (bool, error) {
	if t.Policy.LagMax == 0 || s.Size() == 0 {
		return false, nil
	}
	first, err := firstTime(s)
	if err == nil {
		first, err = c.orModified(t.Log, s, first)
	}
	return err == nil && first < c.clock.Now()-t.Policy.LagMax.Milliseconds(), err
}

// firstTime returns the timestamp of the first batch of a segment. It reads it only if the segment
// was sealed before the log was opened, or was cleaned.
func firstTime(s *segment.Segment) (int64, error) {
	if times, err := s.Times(); err != nil || times.First >= 0 {
		return times.First, err
	}
	h, err := s.Acquire()
	if err != nil {
		return 0, err
	}
	defer h.Release() // it was only read
	return segment.FirstTimestamp(h.File, s.Size())
}

// isOld reports whether every record of a segment has reached an age.
func (c *Cleaner) isOld(l Log, s *segment.Segment, cutoff clock.Cutoff) (bool, error) {
	times, err := s.Times()
	if err != nil {
		return false, err
	}
	newest := times.Max.Timestamp
	if cutoff.IsDoubtful(newest) {
		newest = batch.None
	}
	newest, err = c.orModified(l, s, newest)
	return err == nil && cutoff.IsOld(newest), err
}

// orModified returns a timestamp of a segment or, if that is not credible, the time of its file.
func (c *Cleaner) orModified(l Log, s *segment.Segment, timestamp int64) (int64, error) {
	if segment.IsCredible(timestamp, c.clock.Now()) {
		return timestamp, nil
	}
	modified, err := l.Modified(s)
	return modified.Add(c.clock.Correction()).UnixMilli(), err
}
