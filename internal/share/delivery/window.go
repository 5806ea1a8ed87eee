// Package delivery is the state machine of a share partition: which records are available, who holds
// them, and how often they were delivered. Its rules are those of Kafka 4.4. It has no I/O, no lock and
// no clock.
//
//	                      ┌─ accept ───────────────────────────────▶ acknowledged
//	available ─▶ acquired ┼─ reject, or last delivery ─▶ archiving ─▶ archived
//	    ▲                 │
//	    └─ release, expiry┘
//
// A record is archiving only while it waits for its dead letter. A transaction pins acquired records,
// and then only its end accepts or releases them. The library's queues add delays, count crashes, and
// limit the window by its unfinished records instead of its length.
//
// A Window keeps runs of offsets with the same state, so its memory depends neither on the backlog nor
// on the size of gaps or acknowledgements.
package delivery

import (
	"math"
	"slices"
	"unsafe"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/store/staterecord"
)

// The states, under shorter names.
const (
	available    = staterecord.Available
	acquired     = staterecord.Acquired
	acknowledged = staterecord.Acknowledged
	archiving    = staterecord.Archiving
	archived     = staterecord.Archived
	delayed      = archived + 1 // released, and available from its deadline on; it is stored as available
)

// Owner holds the lock of a record. Owners with the same Member and different Serial numbers are different.
type Owner struct {
	Member string
	Serial uint64
}

// Rules is the configuration of a group, and the present time. All times are in ms.
type Rules struct {
	Now           int64
	LockDuration  int64
	DeliveryLimit int16
	LocksMax      int64 // no new records are acquired while the window has this many offsets
	UnfinishedMax int64 // a queue takes no new records while this many are held, delayed or waiting
	DeadLetters   bool  // rejected and exhausted records become archiving
	NoRenew       bool
}

// Tally counts what has happened to records.
type Tally struct {
	Acquired, Redelivered, Accepted, Released, Rejected, Expired, Exhausted int64
	// Missed counts the offsets that left the log before they were finished. Some may have had no record to deliver.
	Missed int64
}

// GivenUp returns the number of records that were rejected or have reached the delivery limit.
func (t *Tally) GivenUp() int64 { return t.Rejected + t.Exhausted }

// Add adds u to t.
func (t *Tally) Add(u Tally) {
	t.Acquired, t.Redelivered = t.Acquired+u.Acquired, t.Redelivered+u.Redelivered
	t.Accepted, t.Released, t.Rejected = t.Accepted+u.Accepted, t.Released+u.Released, t.Rejected+u.Rejected
	t.Expired, t.Exhausted, t.Missed = t.Expired+u.Expired, t.Exhausted+u.Exhausted, t.Missed+u.Missed
}

// Window is the state of a share partition. Records below its start are done, and those from its end on
// were never delivered. It is not safe for concurrent use.
type Window struct {
	Tally                   Tally
	LastGivenUp, LastMissed int64 // the offsets that Tally has counted last

	start int64 // −1: not set yet
	// Invariant: the runs are ascending, and cover the offsets from start to the end without a gap.
	runs      []run
	sums      sums
	compactAt int // the number of runs above which compact works

	// Lower bounds, which save searches.
	firstAvailable int64
	firstDeadline  int64

	changedFrom, changedTo int64 // no run outside these offsets is marked as changed

	startChanged bool // since the last call of Changes
	letters      bool // a run may be archiving
	crashedAlone bool // an available run may be marked as alone
}

// sums has numbers of offsets in a window.
type sums struct {
	done, running int64
	alone         int64 // running, and marked as alone
	crashed       int64 // available after a crash
}

// add adds a run to the sums, or with a sign of −1 subtracts it.
func (s *sums) add(r *run, sign int64) {
	switch {
	case r.state.Done():
		s.done += sign * r.size()
	case r.running:
		s.running += sign * r.size()
		if r.alone {
			s.alone += sign * r.size()
		}
	case r.state == available && r.crashes > 0:
		s.crashed += sign * r.size()
	}
}

// run is a range of offsets that have everything else in common.
type run struct {
	first, last int64
	status
}

type status struct {
	owner    Owner // if acquired
	deadline int64 // if locked or delayed; if pinned, the end of the delay after an abort, or 0
	unit     unit  // if available, delayed or acquired
	count    int16
	state    staterecord.State
	pinned   bool
	spared   bool // if pinned: an abort does not count as a delivery
	kept     bool // if pinned: see Held.Kept
	running  bool // see staterecord.Mark for these three
	alone    bool
	crashes  uint8
	cause    Cause // if archiving; if pinned, an abort rejects it
	changed  bool  // since the last call of Changes
}

// unit is a range of offsets that were first acquired together, and that are delivered again together.
// Kafka calls it an in-flight batch. It is zero for offsets that were never in one.
type unit struct {
	last int64
	size int64
}

func (r *run) size() int64 { return r.last - r.first + 1 }

// locked reports whether an owner holds the run.
func (r *run) locked() bool { return r.state == acquired && !r.pinned }

// timed reports whether the state of the run ends at its deadline.
func (r *run) timed() bool { return r.locked() || r.state == delayed }

// New returns a window without records. A start of −1 is not set yet.
func New(start int64) Window {
	return Window{start: start, firstDeadline: math.MaxInt64, changedFrom: math.MaxInt64, compactAt: runsKept}
}

// Clone returns a copy that shares no memory with w.
func (w *Window) Clone() Window {
	c := *w
	c.runs = slices.Clone(w.runs)
	return c
}

// Start returns the first offset that is not done, or −1 if the start is not set yet.
func (w *Window) Start() int64 { return w.start }

// End returns the offset after the window.
func (w *Window) End() int64 {
	if len(w.runs) == 0 {
		return w.start
	}
	return w.runs[len(w.runs)-1].last + 1
}

// Done reports whether the record at an offset is acknowledged or archived.
func (w *Window) Done(offset int64) bool {
	return offset < w.start || offset < w.End() && w.runs[w.find(offset)].state.Done()
}

// Counts has the numbers of offsets in a window.
type Counts struct {
	Held      int64 // acquired or pinned
	Waiting   int64 // delivered before, and available again or delayed
	Archiving int64
	Done      int64
}

// Counts counts the offsets in the window.
func (w *Window) Counts() (c Counts) {
	for i := range w.runs {
		switch r := &w.runs[i]; {
		case r.state == acquired:
			c.Held += r.size()
		case r.state == archiving:
			c.Archiving += r.size()
		case r.state.Done():
			c.Done += r.size()
		case r.count > 0:
			c.Waiting += r.size()
		}
	}
	return c
}

// Bytes returns the memory that the window takes beside its own fields.
func (w *Window) Bytes() int64 { return int64(cap(w.runs)) * int64(unsafe.Sizeof(run{})) }

// MoveStart gives up all records below an offset, because the log no longer has them, or sets the first
// start. Records that wait for their dead letters keep the start back.
func (w *Window) MoveStart(offset int64) {
	if w.start < 0 {
		w.start, w.startChanged = offset, true
		return
	}
	w.extend(offset, status{})
	w.update(w.start, offset-1, func(r *run) {
		if r.state != archiving && !r.state.Done() {
			if !r.pinned { // its job has run
				w.miss(r)
			}
			r.become(archived)
		}
	})
	w.advance()
}

// miss counts a run that the log no longer has.
func (w *Window) miss(r *run) { w.Tally.Missed, w.LastMissed = w.Tally.Missed+r.size(), r.last }

// Cut forgets everything about the offsets from end on, because other records will take them.
func (w *Window) Cut(end int64) {
	if end <= w.start {
		w.start, w.runs, w.sums = end, nil, sums{}
	} else if end < w.End() {
		i := w.split(end)
		w.remove(i, len(w.runs))
		for i := range w.runs {
			if u := &w.runs[i].unit; u.last >= end {
				u.last, u.size = end-1, u.size-(u.last-end+1)
			}
		}
	}
	w.firstAvailable = min(w.firstAvailable, end)
}

// become gives a run a state that has to be stored.
func (r *run) become(s staterecord.State) {
	unit := r.unit
	r.status = status{state: s, count: r.count, changed: true}
	if s == available {
		r.unit = unit
	}
}

// find returns the index of the first run that ends at or after offset.
func (w *Window) find(offset int64) int {
	low, high := 0, len(w.runs)
	for low < high {
		if middle := (low + high) / 2; w.runs[middle].last < offset {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// split makes offset the first of its run, and returns the index of that run. After the last run it
// returns their number.
func (w *Window) split(offset int64) int {
	i := w.find(offset)
	if i == len(w.runs) || w.runs[i].first >= offset {
		return i
	}
	w.runs = slices.Insert(w.runs, i, w.runs[i])
	w.runs[i].last, w.runs[i+1].first = offset-1, offset
	return i + 1
}

// update calls change for the parts of runs from first to last. It is the only way in which runs change.
func (w *Window) update(first, last int64, change func(*run)) {
	if last < first {
		return
	}
	from := w.split(first)
	to := w.split(last + 1)
	for i := from; i < to; i++ {
		w.sums.add(&w.runs[i], -1)
		change(&w.runs[i])
		w.note(&w.runs[i])
	}
	w.join(from-1, to+1)
}

// extend adds a run that makes end the end of the window, unless the window is that long already.
func (w *Window) extend(end int64, s status) {
	if first := w.End(); first < end {
		w.runs = append(w.runs, run{first, end - 1, s})
		w.note(&w.runs[len(w.runs)-1])
		w.join(len(w.runs)-2, len(w.runs))
	}
}

// remove removes the runs with the indexes [from, to), which are at one end of the window.
func (w *Window) remove(from, to int) {
	for i := from; i < to; i++ {
		w.sums.add(&w.runs[i], -1)
	}
	w.runs = slices.Delete(w.runs, from, to)
}

// note adds a run to the sums, and adjusts the bounds and flags of the window to it.
func (w *Window) note(r *run) {
	if w.sums.add(r, 1); r.changed {
		w.changedFrom, w.changedTo = min(w.changedFrom, r.first), max(w.changedTo, r.last+1)
	}
	switch {
	case r.state == available:
		w.firstAvailable, w.crashedAlone = min(w.firstAvailable, r.first), w.crashedAlone || r.alone
	case r.state == archiving:
		w.letters = true
	case r.timed():
		w.firstDeadline = min(w.firstDeadline, r.deadline)
	}
}

// join merges equal neighbors among the runs with the indexes [from, to).
func (w *Window) join(from, to int) {
	from, to = max(from, 0), min(to, len(w.runs))
	if to-from < 2 {
		return
	}
	kept := from
	for i := from + 1; i < to; i++ {
		if w.runs[i].status == w.runs[kept].status {
			w.runs[kept].last = w.runs[i].last
		} else if kept++; kept != i {
			w.runs[kept] = w.runs[i]
		}
	}
	w.runs = slices.Delete(w.runs, kept+1, to)
}

// runsKept is how many runs an empty window keeps memory for, and how many a window may have before it is compacted.
const runsKept = 256

// compact merges neighbors that are done, even if their states or counts differ. Otherwise the runs behind one slow
// record would grow without limit. The higher state and count are kept, which win when stored ranges overlap.
func (w *Window) compact() {
	if len(w.runs) > w.compactAt {
		kept := 0
		for _, r := range w.runs[1:] {
			if last := &w.runs[kept]; last.state.Done() && r.state.Done() {
				last.last, last.state, last.count, last.changed = r.last, max(last.state, r.state), max(last.count, r.count), last.changed || r.changed
			} else {
				kept++
				w.runs[kept] = r
			}
		}
		w.runs, w.compactAt = slices.Delete(w.runs, kept+1, len(w.runs)), math.MaxInt
	}
	w.compactAt = min(w.compactAt, len(w.runs)+max(runsKept, len(w.runs)/4))
}

// advance moves the start past the records that are done.
func (w *Window) advance() {
	n := 0
	for n < len(w.runs) && w.runs[n].state.Done() {
		n++
	}
	if n > 0 {
		w.start, w.startChanged = w.runs[n-1].last+1, true
		if w.remove(0, n); len(w.runs) == 0 && cap(w.runs) > runsKept {
			w.runs = nil
		}
	}
	if invariant.Enabled {
		w.check()
	}
}

func (w *Window) check() {
	next, total := w.start, sums{}
	for i := range w.runs {
		r := &w.runs[i]
		bounded := (r.state != available || r.first >= w.firstAvailable) && (!r.timed() || r.deadline >= w.firstDeadline)
		if r.first != next || r.last < r.first || !bounded {
			invariant.Check(false, "run %d of a share partition is %+v, after offset %d", i, *r, next-1)
		}
		next = r.last + 1
		total.add(r, 1)
	}
	if total != w.sums {
		invariant.Check(false, "the sums of a share partition are %+v, want %+v", w.sums, total)
	}
}
