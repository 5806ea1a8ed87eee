package repair

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// misnamed removes a segment that has the name of another one: its batches are consecutive, but
// their offsets do not belong here. They must not get other offsets.
//
// Recovery would cut such a segment without reporting what it is. It is left to recovery only
// if no other segment has a wrong name. If two were exchanged, both are reported with their
// offsets.
func (s *scan) misnamed() (bool, error) {
	scan := segment.NewScanner(s.file, 0, s.from.Size, false)
	defer scan.Close()
	first, next, n := int64(0), int64(0), 0
	for ; scan.Next(); n++ {
		base := scan.Batch().BaseOffset()
		// A segment that begins with the expected offset belongs here, even if an old recovery point ends the log there.
		if n == 0 && base == s.next {
			return false, nil
		}
		if base >= s.next && base < s.limit() || n > 0 && (base < next || base > next && !s.compacted) {
			return false, nil
		}
		if n == 0 {
			first = base
		}
		next = scan.Batch().NextOffset()
	}
	// If there is only one batch, its base offset may be wrong, unless a segment begins with
	// that offset.
	named := func(f segment.SegmentFiles) bool { return f.Base == first }
	if n == 0 || n == 1 && !slices.ContainsFunc(s.segments, named) || s.next >= s.point && !s.exchanged {
		return false, nil
	}
	after := s.limit()
	if after == math.MaxInt64 {
		after = s.next
	}
	held, batches, end, err := s.heldOffsets()
	if err != nil {
		return false, err
	}
	s.end, s.exchanged = max(s.end, next, end), true // their offsets must not be assigned again
	s.removeBytes(0, nil, s.from.Size, after, fmt.Sprintf("it holds offsets %s: if it only has the wrong name, rename it instead", held))
	s.plan.Steps[len(s.plan.Steps)-1].Batches += batches
	return true, nil
}

// heldMax is how many ranges of offsets are reported.
const heldMax = 16

// heldOffsets returns the offsets of the valid batches in the segment, including those after damage,
// the number of these batches, and the offset after the highest.
func (s *scan) heldOffsets() (offsets string, batches, last int64, err error) {
	var ranges []string
	first, next, more := int64(-1), int64(-1), 0
	end := func() {
		if first >= 0 && len(ranges) < heldMax {
			ranges = append(ranges, fmt.Sprintf("%d to %d", first, next-1))
		} else if first >= 0 {
			more++
		}
	}
	err = s.eachSoundIn(s.from, func(b batch.Batch, _ int64) bool {
		base := b.BaseOffset()
		if base < next || base > next && !s.compacted || first < 0 {
			end()
			first = base
		}
		next = b.NextOffset()
		batches, last = batches+1, max(last, next)
		return true
	})
	end()
	if more > 0 {
		ranges = append(ranges, fmt.Sprintf("and %d more ranges", more))
	}
	return strings.Join(ranges, ", "), batches, last, err
}
