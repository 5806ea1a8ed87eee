package journal

import "time"

// Run is the front of the queue, as Options.Commit gets it. It is valid until that returns.
type Run struct{ entries []entry }

// Reader is a Member of a journal without a file. Its large batches are in their segment, not
// synced, and are read from there when their run is committed.
type Reader interface {
	// ReadBack fills b with the batch at byte pos of a segment.
	ReadBack(segment, pos int64, b []byte) error
}

// Frames returns the number of frames.
func (r Run) Frames() int { return len(r.entries) }

// Frame returns the partition of the i-th frame, and the size of its batches.
func (r Run) Frame(i int) (key Key, length int) {
	f := &r.entries[i].frame
	return f.Key(), int(f.Length)
}

// Read fills b with the batches of the i-th frame.
func (r Run) Read(i int, b []byte) error {
	e := &r.entries[i]
	if e.frame.Kind == KindReference {
		return e.handle.member.(Reader).ReadBack(e.frame.Segment, e.frame.Pos, b)
	}
	copy(b, e.data)
	return nil
}

// HasFile reports whether the journal writes its runs itself; see Options.Commit.
func (j *Journal) HasFile() bool { return j.o.Commit == nil }

// A commit passes the leader's link, the followers' disks and the way back. With one bulk run at a time, each of them
// would idle while the others work. Full runs therefore overlap however fast small commits are, and on any number of
// cores. The comment of package raftlog has the reasons for the sizes.
const (
	// commitFullBytes is the size from which a run may start beside others.
	commitFullBytes = 512 << 10
	// commitFullRuns is the size of the largest run, in full runs.
	commitFullRuns = 4
	// commitDepth is the number of full runs that may be in flight, unless the gate allows more.
	commitDepth = 4
)

// nextCommit is nextRun for a journal without a file. The bytes of large batches count, so a run is within the limit
// or has a single frame.
func (j *Journal) nextCommit() ([]entry, int64) {
	left := j.pending[j.used:]
	limit := min(j.runMax, commitFullRuns*j.cutBytes)
	if j.splits() {
		limit = 0
	}
	size := int64(0)
	for i := range left {
		more := frameHeaderBytes + left[i].frame.Length
		if i > 0 && size+more > limit {
			return left[:i], size
		}
		size += more
	}
	return left, size
}

// commitOne is flushRun for a journal without a file, after refill.
func (j *Journal) commitOne() bool {
	run, size := j.nextCommit()
	if len(run) == 0 {
		return false
	}
	isBulk := size >= j.cutBytes || j.used+len(run) < len(j.pending)
	began, behind := time.Now(), len(j.flights.list)
	wait := j.o.Commit(Run{run})
	if behind > 0 || (wait != nil && (j.overlaps() || isBulk)) {
		f := j.nextFlight()
		f.header, f.wait = runHeader{size: size, behind: uint32(behind)}, wait
		j.launch(f, run, began)
		return true
	}
	if wait != nil {
		if err := wait(); err != nil {
			j.failRun(j.sequence, err)
			return false
		}
		j.sample(size, time.Since(began), 0)
	}
	j.take(run)
	j.markDurable(run, size, 0)
	return true
}
