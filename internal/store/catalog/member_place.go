package catalog

import (
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/log"
)

// placed is a portion and its place.
type placed struct {
	quorum.Portion
	log     *log.Log
	segment int64
}

// Portions returns the portions of at least so many bytes that some entries have. One goroutine calls it with the
// entries of each large write of the Raft log, in their order. It does no I/O.
func (m *Member) Portions(entries [][]byte, least int64) (portions []quorum.Portion) {
	var all []placed
	newest := map[*log.Log]int{} // index in all
	m.eachFrame(entries, func(l *log.Log, f quorum.Frame) {
		segment, pos, isKnown := owner.Inside(l).Foresee(f.Batches)
		if !isKnown {
			return
		}
		i, found := newest[l]
		if !found || all[i].segment != segment || all[i].Pos+all[i].Size != pos {
			i = len(all)
			newest[l] = i
			all = append(all, placed{quorum.Portion{Pos: pos}, l, segment})
		}
		all[i].Frames = append(all[i].Frames, f)
		all[i].Size += int64(len(f.Batches))
	})
	for _, p := range slices.DeleteFunc(all, func(p placed) bool { return p.Size < least }) {
		if m.awaitsErasure(p) {
			m.unplaced.add(p.log)
		} else if owner.Inside(p.log).PrepareStore(p.segment, &p.Portion) {
			portions = append(portions, m.counted(p.Portion))
		}
	}
	return portions
}

// awaitsErasure reports whether the segment of a portion has deleted records, so that the eraser will soon replace it.
// No new entry may refer to such a segment, because the Raft log would keep a link to it after its own erasure.
func (m *Member) awaitsErasure(p placed) bool {
	return p.segment < p.log.Frontiers().LogStart && !m.c.o.Compaction.Disabled
}

// unplaced has the logs whose portions were left out because of awaitsErasure. Only those are rolled, because rolling
// every segment with deleted records would cost several syncs for each partition of each removal.
type unplaced struct {
	mu   sync.Mutex
	logs map[*log.Log]bool
}

func (u *unplaced) add(l *log.Log) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.logs == nil {
		u.logs = map[*log.Log]bool{}
	}
	u.logs[l] = true
}

// take returns the logs, and forgets them.
func (u *unplaced) take() map[*log.Log]bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	logs := u.logs
	u.logs = nil
	return logs
}

// NeedsRolls reports whether Portions has left out a portion because its segment has deleted records.
func (m *Member) NeedsRolls() bool {
	m.unplaced.mu.Lock()
	defer m.unplaced.mu.Unlock()
	return len(m.unplaced.logs) > 0
}

// RollForPortions begins a new segment in each log whose deleted records keep its portions from being written once.
func (m *Member) RollForPortions() {
	logs := m.unplaced.take()
	var due []*log.Log
	for _, p := range m.c.all() {
		if logs[p.log] && owner.Inside(p.log).TakesAppendsBelow(p.log.Frontiers().LogStart) {
			due = append(due, p.log)
		}
	}
	m.c.o.each(len(due), func(i int) {
		_ = due[i].Roll() // The eraser rolls this segment too, and reports a failure that lasts.
	})
}

// counted returns a portion that counts as written once when its segment has taken it.
func (m *Member) counted(p quorum.Portion) quorum.Portion {
	store := p.Store
	p.Store = func(stored func()) {
		store(func() {
			m.placed.Add(p.Size)
			stored()
		})
	}
	return p
}

// eachFrame calls do for the frames of the entries whose partitions are open. It leaves malformed entries to Apply.
func (m *Member) eachFrame(entries [][]byte, do func(*log.Log, quorum.Frame)) {
	for i, entry := range entries {
		if len(entry) == 0 {
			continue
		}
		kind, body, err := quorum.Parse(entry)
		for err == nil && kind == quorum.KindRun && len(body) > 0 {
			key, batches, rest, err := quorum.NextFrame(body)
			if err != nil {
				break
			}
			if p := m.c.byKey(key); p != nil && p.log != nil {
				do(p.log, quorum.Frame{Entry: i, At: len(entry) - len(rest) - len(batches), Batches: batches})
			}
			body = rest
		}
	}
}

// EraseReplaced erases what the segments have taken of entries that were replaced. The member must have applied an
// entry of the term, so that no entry of an earlier one can follow.
func (m *Member) EraseReplaced(term int32) error {
	for _, p := range m.c.serving() {
		if err := owner.Inside(p.log).EraseAhead(term); err != nil {
			return m.fail(err)
		}
	}
	return nil
}
