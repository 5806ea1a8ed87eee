package delivery

import (
	"math"

	"github.com/oncelog/oncelog/internal/store/staterecord"
)

// Changed reports whether Changes may return something new.
func (w *Window) Changed() bool { return w.startChanged || w.changedFrom < w.changedTo }

// Changes fills in the start, the number of completed records and the ranges of v, and the marks of q: all of
// them for a snapshot, and otherwise those that have changed since the last call. q.Open must be set already.
//
// Locks are not stored. In the ranges, a record that is held is as it was before it was acquired, and one that
// is delayed is available.
func (w *Window) Changes(v *staterecord.Value, q *staterecord.Queue, now int64, snapshot bool) {
	w.compact()
	v.Start, v.Ranges, q.Marks = w.start, v.Ranges[:0], q.Marks[:0]
	if v.Completed = int32(min(w.sums.done, math.MaxInt32)); w.start < 0 {
		v.Completed = -1
	}
	if snapshot {
		w.changedFrom, w.changedTo = 0, math.MaxInt64
	}
	from := w.find(w.changedFrom)
	to := from
	for ; to < len(w.runs) && w.runs[to].first < w.changedTo; to++ {
		r := &w.runs[to]
		if !r.changed && !snapshot {
			continue
		}
		r.changed = false
		stored := r.stored()
		if n := len(v.Ranges) - 1; n >= 0 && v.Ranges[n].Last+1 == r.first && v.Ranges[n].State == stored.State && v.Ranges[n].Count == stored.Count {
			v.Ranges[n].Last = r.last
		} else if stored.State != available || stored.Count > 0 {
			v.Ranges = append(v.Ranges, stored)
		}
		// In an update, an empty mark says that a record has stopped running.
		if m := r.mark(now); stored.State == available && (q.Open && !snapshot || m != staterecord.Mark{First: r.first, Last: r.last}) {
			q.Marks = append(q.Marks, m)
		}
	}
	w.join(from-1, to+1)
	w.startChanged, w.changedFrom, w.changedTo = false, math.MaxInt64, 0
}

// stored returns a run as Kafka stores it.
func (r *run) stored() staterecord.Range {
	s := staterecord.Range{First: r.first, Last: r.last, State: r.state, Count: r.count}
	switch r.state {
	case acquired:
		s.State, s.Count = available, r.count-1
	case delayed:
		s.State = available
	}
	return s
}

func (r *run) mark(now int64) staterecord.Mark {
	m := staterecord.Mark{First: r.first, Last: r.last, Running: r.running, Alone: r.alone, Crashes: r.crashes}
	if r.state == delayed {
		m.DelayMs = max(r.deadline-now, 0)
	}
	return m
}

// Load applies a stored update, or a snapshot to a new window. Where ranges overlap, the higher delivery
// count wins, and then the higher state, as in Kafka.
func (w *Window) Load(v *staterecord.Value) {
	if v.Start > w.start {
		if v.Start >= w.End() {
			w.remove(0, len(w.runs))
		} else {
			w.remove(0, w.split(v.Start))
		}
		w.start = v.Start
	}
	if w.start < 0 {
		return
	}
	for _, s := range v.Ranges {
		stored := status{state: s.State, count: s.Count}
		if s.State == acquired {
			stored.state = available
		}
		w.extend(s.Last+1, status{})
		w.update(s.First, s.Last, func(r *run) {
			if stored.count > r.count || stored.count == r.count && stored.state > r.state {
				r.status = stored
			}
		})
	}
	w.compact()
}

// LoadMarks applies the marks of the record that Load has just applied, which is age ms old.
func (w *Window) LoadMarks(q *staterecord.Queue, now, age int64) {
	if w.start < 0 {
		return
	}
	if !q.Open && w.sums.running > 0 {
		w.update(w.start, w.End()-1, (*run).forgetRunning)
	}
	for _, m := range q.Marks {
		w.extend(m.Last+1, status{})
		w.update(m.First, m.Last, func(r *run) {
			if r.state != available {
				return
			}
			if r.running, r.alone, r.crashes, r.deadline = m.Running, m.Alone, m.Crashes, 0; m.DelayMs > age {
				r.deadline = now + m.DelayMs - age // Loaded makes it delayed
			}
			if !q.Open {
				r.forgetRunning()
			}
		})
	}
}

func (r *run) forgetRunning() { r.running, r.alone = false, r.alone && !r.running }

// Loaded ends the loading. If crashed is set, the deliveries of running records count. Neighbors with the same
// delivery count are delivered again together.
func (w *Window) Loaded(crashed bool) {
	w.update(w.start, w.End()-1, func(r *run) {
		if r.running && crashed {
			r.count = r.nextCount()
			r.crash()
		}
		if r.forgetRunning(); r.deadline != 0 {
			r.state = delayed
		}
	})
	for i := range w.runs {
		if r := &w.runs[i]; (r.state == available || r.state == delayed) && r.count > 0 {
			r.unit = unit{r.last, r.size()}
		}
	}
	w.advance()
}

// LoadPin pins a record that a stored transaction accepts, unless it is done. Call it after Loaded. An abort
// does not count as a delivery, because the stop has ended that, and Loaded has counted it if it was a crash.
func (w *Window) LoadPin(offset int64) {
	if w.start < 0 {
		return
	}
	w.extend(offset+1, status{})
	w.update(offset, offset, func(r *run) {
		if r.state == available || r.state == delayed {
			r.state, r.pinned, r.spared, r.alone, r.deadline, r.count = acquired, true, true, false, 0, r.nextCount()
		}
	})
}
