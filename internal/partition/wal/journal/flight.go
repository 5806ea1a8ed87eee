package journal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/vfs"
)

// flight is a run that becomes durable on a goroutine of its own, while later runs may start. Flights
// are reused. From launch until the token is in ended, only that goroutine uses the flight.
type flight struct {
	entries []entry
	header  runHeader     // without a file, only size and behind are set
	encoded time.Duration // see Stats.Serial
	began   time.Time
	took    time.Duration
	err     error

	// writer has a descriptor of its own, because Linux reports a failed write-back only once for each
	// descriptor. The sync of a later run could otherwise take the error of this one.
	writer *runWriter
	wait   func() error // takes the place of the writer in a journal without a file

	ended chan struct{} // one token
	fly   func()        // the function of the goroutine, so that starting it allocates nothing
}

// flights has the runs in flight. flushMu guards it.
type flights struct {
	gate  overlap.Gate
	list  []*flight // oldest first, all in the current half
	spare []*flight
	// alone is set if the next run must be written by the flusher itself: after a large run, because bulk
	// data gains more from large runs than from overlap, and after a write that has to be repeated.
	alone bool
	// unproven is set while the last run that was written does not prove all runs before it, or has
	// references. The journal's goroutine reads it without the lock.
	unproven atomic.Bool
	// landable is set by a flight that has ended, without the lock. The next release lands it.
	landable atomic.Bool
	// proofDue lets the flusher write a run even if it has no entry for it.
	proofDue bool
}

// errRepeat is the error of a flight whose write has changed nothing that counts, and that the flusher
// can deal with if it writes the run itself.
var errRepeat = errors.New("journal: the run must be written again")

// lockIdle locks flushMu, and waits until no run is in flight.
func (j *Journal) lockIdle() {
	j.flushMu.Lock()
	j.landAll()
}

// isBusy reports whether the next run must wait for a run in flight to land, or for the gap after the
// previous start. In the second case it sets the timer that wakes the journal's goroutine.
func (j *Journal) isBusy() bool {
	f := &j.flights
	n := len(f.list)
	if n == 0 {
		return false
	}
	if n >= f.gate.Depth() {
		return true
	}
	gap := f.gate.Gap(n)
	if gap == 0 {
		return false
	}
	left := gap - time.Since(f.list[n-1].began)
	if left > 0 {
		j.paced.Reset(left)
	}
	return left > 0
}

// overlaps reports whether runs should become flights, and lets the publishers know.
func (j *Journal) overlaps() bool {
	on := j.flights.gate.Depth() > 1 && !j.flights.alone
	if j.eager.Load() != on {
		j.eager.Store(on)
	}
	return on
}

// nextFlight returns the flight that launch will use.
func (j *Journal) nextFlight() *flight {
	if len(j.flights.spare) == 0 {
		f := &flight{ended: make(chan struct{}, 1)}
		f.fly = func() {
			defer j.workers.Done()
			j.finish(f)
			j.flights.landable.Store(true)
			if j.flushMu.TryLock() {
				j.release()
			}
		}
		j.flights.spare = append(j.flights.spare, f)
	}
	return j.flights.spare[len(j.flights.spare)-1]
}

// mayLaunch reports whether a run of this size can be written as a flight, and opens its descriptor.
// Larger runs and the filler write through the page cache, which a direct write must not meet.
func (j *Journal) mayLaunch(size int64) bool {
	if !j.overlaps() || !vfs.SyncErrorsReachAll || j.filler != nil || padded(size) > gatherBufferBytes || !j.fitsHalf(padded(size)) {
		return false
	}
	f := j.nextFlight()
	if f.writer != nil {
		return true
	}
	var file vfs.File
	if name := filepath.Join(j.o.Dir, Name); j.writer.direct != nil {
		file = vfs.OpenDirect(j.o.FS, name)
	} else if plain, err := j.o.FS.OpenFile(name, os.O_WRONLY, 0); err == nil {
		file = plain
	}
	if file == nil { // no descriptor is free, and the flusher needs none
		return false
	}
	f.writer = newRunWriter(vfs.Overlap(file))
	return true
}

// launchWrite encodes a run at j.pos and starts its flight. mayLaunch has allowed that.
func (j *Journal) launchWrite(run []entry, size int64) bool {
	f := j.nextFlight()
	f.header = j.nextHeader(run, size)
	sum, err := j.encode(f.writer, &f.header, run, true)
	if err != nil {
		j.failRun(j.sequence, err)
		return false
	}
	j.chain, j.pos, f.encoded = sum, j.pos+padded(size), j.encoded
	j.launch(f, run, time.Now())
	return true
}

// launch starts the flight that nextFlight has returned.
func (j *Journal) launch(f *flight, run []entry, began time.Time) {
	f.entries, f.began, f.err = append(f.entries[:0], run...), began, nil
	j.flights.spare = j.flights.spare[:len(j.flights.spare)-1]
	j.flights.list = append(j.flights.list, f)
	j.take(run)
	j.queue.mu.Lock()
	j.advanceLocked()
	j.queue.mu.Unlock()
	switch {
	case !j.o.Manual:
		j.workers.Add(1)
		go f.fly()
	case j.HasFile(): // the sync follows in land
		f.err = f.write()
	}
}

// write hands the encoded run to the file.
func (f *flight) write() error {
	_, err := f.writer.file.WriteAt(f.writer.buffer, f.header.pos)
	if vfs.IsFull(err) || errors.Is(err, syscall.EINVAL) {
		return errRepeat
	}
	return err
}

// finish makes a flight durable, and marks it as ended.
func (j *Journal) finish(f *flight) {
	if f.wait != nil {
		f.err = f.wait()
	} else if j.HasFile() {
		if !j.o.Manual {
			f.err = f.write()
		}
		if f.err == nil {
			f.err = f.writer.file.Datasync()
			j.pace.Flushed(f.began)
		}
	}
	f.took = time.Since(f.began)
	f.ended <- struct{}{}
}

// removeFlight takes the oldest flight off the list if it has ended. With wait set, it waits for that.
// The result is valid until the next launch.
func (j *Journal) removeFlight(wait bool) *flight {
	list := j.flights.list
	if len(list) == 0 || !wait && len(list[0].ended) == 0 {
		return nil
	}
	f := list[0]
	if j.o.Manual {
		j.finish(f)
	}
	<-f.ended
	f.wait = nil
	j.flights.list, j.flights.spare = slices.Delete(list, 0, 1), append(j.flights.spare, f)
	return f
}

// land reports the oldest flight if it has ended, so that members learn of runs in the order in which
// they were started. With wait set, it waits for that. It returns false if it has done nothing.
func (j *Journal) land(wait bool) bool {
	f := j.removeFlight(wait)
	if f == nil {
		return false
	}
	switch {
	case j.Err() != nil: // an earlier run is missing
	case f.err == errRepeat:
		j.rewind(f)
	case f.err != nil:
		j.failRun(f.header.sequence, f.err)
	default:
		j.sample(f.header.size, f.took, int(f.header.behind))
		if j.HasFile() {
			j.erasure.overwritten(j.current, &j.halves[j.current], f.header.pos+padded(f.header.size))
		}
		j.markDurable(f.entries, f.header.size, f.encoded)
		if len(j.flights.list) == 0 && j.flights.unproven.Load() {
			j.startDelay() // see prove
		}
	}
	if clear(f.entries); cap(f.entries) > pendingKept {
		f.entries = nil
	}
	return true
}

// landEnded lands the flights that have ended since its last call, as far as their order allows.
func (j *Journal) landEnded() {
	if j.flights.landable.Load() {
		j.flights.landable.Store(false)
		for j.land(false) {
		}
	}
}

func (j *Journal) landAll() {
	for j.land(true) {
	}
}

// rewind makes the entries of a flight that was not written pending again, with those of all later
// flights. The next run takes its place in the file. What the later flights have written is not valid
// after another run, and proves only runs before this one.
func (j *Journal) rewind(first *flight) {
	entries := slices.Clone(first.entries)
	for f := j.removeFlight(true); f != nil; f = j.removeFlight(true) {
		if f.err != nil && f.err != errRepeat {
			j.failRun(f.header.sequence, f.err)
			return
		}
		entries = append(entries, f.entries...)
		clear(f.entries)
	}
	if err := j.flights.close(); err != nil { // the flusher may give up direct writes
		j.failRun(first.header.sequence, err)
		return
	}
	j.pending, j.used = append(entries, j.pending[j.used:]...), 0
	j.sequence, j.chain, j.pos = first.header.sequence, first.header.chain, first.header.pos
	j.flights.alone, j.progress = true, true
	j.flights.unproven.Store(true)
	j.queue.mu.Lock()
	defer j.queue.mu.Unlock()
	j.advanceLocked()
}

// prove writes a run without entries if the journal has fallen idle after overlapping runs or
// references. Without a later run that proves them, recovery would take damage in the last of them for a
// torn write.
func (j *Journal) prove() {
	if !j.flushMu.TryLock() {
		j.startDelay()
		return
	}
	defer j.release()
	f := &j.flights
	if f.unproven.Load() && len(f.list) == 0 && !j.LacksRoom() && (j.fitsHalf(blockBytes) || !j.halves[1-j.current].closed) {
		f.proofDue = true
		j.flushOne()
		f.proofDue = false
	}
}

// close closes the descriptors. No run is in flight.
func (f *flights) close() (err error) {
	for _, spare := range f.spare {
		if spare.writer != nil {
			err = errors.Join(err, spare.writer.file.Close())
			spare.writer = nil
		}
	}
	return err
}

// simulatedDepth is the number of runs in flight in a journal without a goroutine.
const simulatedDepth = 3

// splits reports whether each entry gets a run of its own; see flushSimulated.
func (j *Journal) splits() bool { return j.o.Manual && j.overlaps() }

// flushSimulated does the work of flushOne in a journal that has no goroutine and overlaps its runs. It
// makes a run of each entry, and writes some of them ahead of the syncs. A simulated crash thus finds
// what it can find after concurrent flights, and a seed still reproduces it.
func (j *Journal) flushSimulated() bool {
	flushed := j.flushRun()
	for len(j.flights.list) > 0 {
		if len(j.flights.list) == simulatedDepth || j.used == len(j.pending) || !j.flushRun() {
			j.land(true)
		}
	}
	return flushed
}
