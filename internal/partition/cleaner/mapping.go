package cleaner

import (
	"errors"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// mapping is the first pass of a round. It puts the keys of the committed records in [from, end)
// into a map.
type mapping struct {
	keys     *keyMap
	records  *recordReader
	outcomes *outcomes
	from     int64
	end      int64 // lowered when the map is full
}

// mapKeys fills the map from the offset from on, and returns where it stopped: at limit, at the
// first record that does not fit, or at the first segment that the round would have no time to rewrite.
func (r *run) mapKeys(s *State, keys *keyMap, from, limit int64, isPartial bool) (end int64, err error) {
	m := &mapping{keys: keys, records: &r.filter.records, outcomes: newOutcomes(r.Log), from: from, end: limit}
	c, more := r.newScan(s), from < limit
	first := max(s.below(from+1)-1, 0)
	clean, mapped := s.size(first), int64(0)
	if isPartial {
		clean = 0
	}
	if err := r.pace.expect(clean + 2*s.Segments[first].Size()); err != nil {
		return 0, err
	}
	for i := first; more && i < len(s.Segments); i++ {
		// The second pass reads the clean part, and may write all that was mapped. A partial round leaves half of its
		// time to the earlier segments.
		mapped += s.Segments[i].Size()
		rest := s.Segments[i].Size() + clean + 2*mapped
		if isPartial {
			rest *= 2
		}
		if i > first && rest > r.pace.allowance() {
			m.end = min(m.end, s.Segments[i].Base)
		}
		if c.next >= m.end && len(m.outcomes.open) == 0 {
			break
		}
		if more, err = c.segment(i, m.batch); err != nil {
			return 0, err
		}
	}
	// A read-only log shows transactions as ended whose markers recovery has yet to append.
	if first := m.outcomes.firstOpen(); first >= 0 && !r.DryRun {
		return 0, &storage.CorruptionError{File: s.Segments[s.below(first+1)-1].Path(segment.KindLog), Offset: first, ReadableFrom: -1, Err: errNoMarker}
	}
	return m.end, keys.seal()
}

var errNoMarker = errors.New("the transaction has ended, and its marker is missing")

// batch maps a batch. After the end it only looks for the markers of what was mapped.
func (m *mapping) batch(s *source, b batch.Batch) (more bool, err error) {
	switch {
	case b.BaseOffset() >= m.end && len(m.outcomes.open) == 0:
		return false, nil
	case b.IsControl():
		return true, m.outcomes.end(s, b)
	case b.BaseOffset() >= m.end || b.LastOffset() < m.from || b.RecordCount() == 0:
		return true, nil
	case b.IsTransactional():
		aborted, err := m.outcomes.isAborted(b)
		if err != nil || aborted {
			return true, err
		}
	}
	return true, m.put(b)
}

// put maps the records of a batch, as far as they fit.
func (m *mapping) put(b batch.Batch) error {
	if err := m.records.reset(b); err != nil {
		return err
	}
	for base := b.BaseOffset(); ; {
		records, err := m.records.next()
		if len(records) == 0 {
			return err
		}
		m.keys.hash(records, m.records.body)
		for i := range records {
			e := &records[i]
			offset := base + int64(e.offsetDelta)
			if e.keyStart < 0 || offset < m.from || offset >= m.end {
				continue
			}
			if fits, err := m.keys.put(e.digest, offset); err != nil {
				return err
			} else if !fits {
				m.end = offset
			}
		}
	}
}
