package datadir

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// compactionPrefix begins the line in the field "extra" of a manifest that has the configuration of
// the cleaner, before the text of the program. Earlier releases refuse fields that they do not know.
const compactionPrefix = `{"oncelog.compaction":`

type compactionJSON struct {
	TombstoneAge  time.Duration `json:"tombstone_age_ns,omitempty"`
	LagMin        time.Duration `json:"lag_min_ns,omitempty"`
	LagMax        time.Duration `json:"lag_max_ns,omitempty"`
	DirtyRatioMin float64       `json:"dirty_ratio_min,omitempty"`
}

type compactionLine struct {
	Compaction compactionJSON `json:"oncelog.compaction"`
}

// extraWithCompaction returns Extra, after that line if it is needed.
func (t *TopicConfig) extraWithCompaction() string {
	c := compactionJSON{t.TombstoneAge, t.CompactionLagMin, t.CompactionLagMax, t.DirtyRatioMin}
	if c == (compactionJSON{}) && !strings.HasPrefix(t.Extra, compactionPrefix) {
		return t.Extra
	}
	line, _ := json.Marshal(compactionLine{c}) // Validate has refused a ratio that is no number
	return string(line) + "\n" + t.Extra
}

// takeCompaction is the inverse of extraWithCompaction.
func (t *TopicConfig) takeCompaction() {
	var l compactionLine
	line, extra, found := strings.Cut(t.Extra, "\n")
	if c := &l.Compaction; found && strings.HasPrefix(line, compactionPrefix) && json.Unmarshal([]byte(line), &l) == nil {
		t.TombstoneAge, t.CompactionLagMin, t.CompactionLagMax, t.DirtyRatioMin, t.Extra = c.TombstoneAge, c.LagMin, c.LagMax, c.DirtyRatioMin, extra
	}
}

// validateCompaction is the part of Validate for the fields of the cleaner.
func (t *TopicConfig) validateCompaction() error {
	switch {
	case t.TombstoneAge < 0 || t.CompactionLagMin < 0 || t.CompactionLagMax < 0:
		return fmt.Errorf("%w: a duration is negative (TombstoneAge %v, CompactionLagMin %v, CompactionLagMax %v)", ErrInvalidConfig, t.TombstoneAge, t.CompactionLagMin, t.CompactionLagMax)
	case t.CompactionLagMax != 0 && t.CompactionLagMin > t.CompactionLagMax:
		return fmt.Errorf("%w: CompactionLagMin is %v, want at most CompactionLagMax, %v", ErrInvalidConfig, t.CompactionLagMin, t.CompactionLagMax)
	case !(t.DirtyRatioMin >= 0 && t.DirtyRatioMin <= 1):
		return fmt.Errorf("%w: DirtyRatioMin is %v, want 0 (0.5) to 1", ErrInvalidConfig, t.DirtyRatioMin)
	}
	return nil
}
