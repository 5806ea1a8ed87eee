package journal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/basics/latency"
	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/vfs"
)

// flight is a run that is encoded and becomes durable on a goroutine of its own, while later runs may start. Flights
// are reused. From launch until the token is in ended, the flusher uses only began.
type flight struct {
	entries []entry
	header  runHeader     // without a file, only size and behind are set
	encoded time.Duration // see Stats.Serial
	began   time.Time
	took    time.Duration
	err     error
	refused bool // The device takes no direct write of this kind.

	// Each flight has a descriptor of its own, because Linux reports a failed write-back only once for each
	// descriptor. The sync of a later run could otherwise take the error of this one.
	file   vfs.File
	plain  []byte       // the flight's own buffer
	buffer []byte       // in which the run is gathered; see runWriter.bufferFor
	wait   func() error // takes the place of the file in a journal without one

	ended chan struct{} // one token
	fly   func()        // the function of the goroutine, so that starting it allocates nothing
}

// flights has the runs in flight. flushMu guards it.
type flights struct {
	gate  overlap.Gate
	times latency.Average // of all runs; it needs no lock
	list  []*flight       // oldest first, all in the current half
	spare []*flight
	// afterBulk is set after a large run. On a slow disk, bulk data gains more from large runs than from overlap.
	afterBulk bool
	// repeats is set after a write that has to be repeated. The flusher does that itself, and deals with the error.
	repeats bool
	// unproven is set while the last run that was written does not prove all runs before it, or has
	// references. The journal's goroutine reads it without the lock.
	unproven atomic.Bool
	// landable is set by a flight that has ended, without the lock. The next release lands it. It changes only by
	// Swap, so that the flusher that clears it is ordered after every flight that has set it. After a Store, the
	// flusher could miss a token in ended, because the length of a channel is read without synchronization.
	landable atomic.Bool
	// proofDue lets the flusher write a run even if it has no entry for it.
	proofDue bool
}

// errRepeat is the error of a flight whose write has changed nothing that counts, and that the flusher
// can deal with if it writes the run itself.
var errRepeat = errors.New("the run must be written again")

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
	if !j.admits(j.admission()) {
		return true
	}
	if j.cuts() && !f.gate.IsSlow() {
		return false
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

// overlaps reports whether even single small runs should become flights, and lets the publishers know.
func (j *Journal) overlaps() bool {
	on := j.flights.gate.Depth() > 1 && !j.flights.afterBulk && !j.flights.repeats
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
			j.flights.landable.Swap(true)
			if j.flushMu.LockOrHandOver() {
				j.release()
			}
		}
		j.flights.spare = append(j.flights.spare, f)
	}
	return j.flights.spare[len(j.flights.spare)-1]
}

// mayLaunch reports whether a run should and can be written as a flight, and opens its descriptor.
// Larger runs and the filler write through the page cache, which a direct write must not meet.
func (j *Journal) mayLaunch(run []entry, size int64) bool {
	if !j.gainsFromFlight(run) || !vfs.SyncErrorsReachAll || j.filler != nil || !fitsBuffer(size) || !j.fitsHalf(padded(size)) {
		return false
	}
	f := j.nextFlight()
	if f.file != nil {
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
	f.file, f.plain = vfs.Overlap(file), newGatherBuffer()
	return true
}

// gainsFromFlight reports whether a run is better written by a flight than by the flusher.
func (j *Journal) gainsFromFlight(run []entry) bool {
	isOnlyRun := len(j.flights.list) == 0 && j.used+len(run) == len(j.pending)
	if j.cuts() && !isOnlyRun {
		return true
	}
	// Under bulk load, small runs in flight would only keep the next portions from growing.
	return !j.hasWrittenPortions() && j.overlaps()
}

// launchWrite gives a run its place at j.pos, and starts its flight. mayLaunch has allowed that.
func (j *Journal) launchWrite(run []entry, size int64) {
	f := j.nextFlight()
	f.header = j.nextHeader(run, size)
	f.buffer = j.writer.bufferFor(size, f.plain, f.header.sequence) // The runs in flight have consecutive numbers.
	j.pos += padded(size)
	j.launch(f, run, time.Now())
}

// launch starts the flight that nextFlight has returned.
func (j *Journal) launch(f *flight, run []entry, began time.Time) {
	f.entries, f.began, f.err = append(f.entries[:0], run...), began, nil
	j.flights.spare = j.flights.spare[:len(j.flights.spare)-1]
	j.flights.list = append(j.flights.list, f)
	j.take(run)
	j.advance()
	switch {
	case !j.o.Manual:
		j.workers.Add(1)
		go f.fly()
	case j.HasFile(): // the sync follows in land
		f.err = f.write(j.chain)
	}
}

// write encodes the run, and hands it to the file.
func (f *flight) write(c *chain) error {
	b := gather(f.buffer, f.entries, f.header.size)
	f.header.chain = c.await(f.header.sequence)
	began := time.Now()
	c.pass(f.header.sequence+1, seal(b, &f.header))
	f.encoded = time.Since(began)
	_, err := f.file.WriteAt(b, f.header.pos)
	f.refused = errors.Is(err, syscall.EINVAL)
	if vfs.IsFull(err) || f.refused {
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
			f.err = f.write(j.chain)
		}
		if f.err == nil {
			f.err = f.file.Datasync()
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
		j.flights.landable.Swap(false)
		for j.land(false) {
		}
	}
}

// landAll waits for all flights. The waiters of one do not have to wait for the next, nor for what the caller does.
func (j *Journal) landAll() {
	for j.land(true) {
		j.wakeNow()
	}
}

// rewind makes the entries of a flight that was not written pending again, with those of all later
// flights. The next run takes its place in the file. What the later flights have written is not valid
// after another run, and proves only runs before this one.
func (j *Journal) rewind(first *flight) {
	j.wakeNow()
	entries := slices.Clone(first.entries)
	for f := j.removeFlight(true); f != nil; f = j.removeFlight(true) {
		if f.err != nil && f.err != errRepeat {
			j.failRun(f.header.sequence, f.err)
			return
		}
		entries = append(entries, f.entries...)
		clear(f.entries)
	}
	err := j.flights.close() // the flusher may give up direct writes
	if first.refused {
		err = errors.Join(err, j.writer.closeDirect())
	}
	if err != nil {
		j.failRun(first.header.sequence, err)
		return
	}
	j.pending, j.used = append(entries, j.pending[j.used:]...), 0
	j.sequence, j.pos = first.header.sequence, first.header.pos
	j.chain.pass(first.header.sequence, first.header.chain)
	j.flights.repeats, j.progress = true, true
	j.flights.unproven.Store(true)
	j.advance()
}

// prove writes a run without entries if the journal has fallen idle after overlapping runs or
// references. Without a later run that proves them, recovery would take damage in the last of them for a
// torn write.
func (j *Journal) prove() {
	if !j.flushMu.LockOrHandOver() {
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
		if spare.file != nil {
			err = errors.Join(err, spare.file.Close())
			spare.file, spare.plain, spare.buffer = nil, nil, nil
		}
	}
	return err
}

// simulatedDepth is the number of runs in flight in a journal without a goroutine.
const simulatedDepth = 3

// splits reports whether each entry gets a run of its own, so that a simulation has runs to overlap.
func (j *Journal) splits() bool { return j.o.Manual && j.overlaps() }

// flushSimulated does the work of flushOne in a journal that has no goroutine and overlaps or cuts its runs. It
// writes some runs ahead of their syncs. A simulated crash thus finds
// what it can find after concurrent flights, and a seed still reproduces it.
func (j *Journal) flushSimulated() bool {
	depth := simulatedDepth
	if j.cuts() {
		depth = overlap.DepthMax
	}
	flushed := j.flushRun()
	for len(j.flights.list) > 0 {
		if len(j.flights.list) == depth || j.used == len(j.pending) || !j.flushRun() {
			j.land(true)
		}
	}
	return flushed
}
