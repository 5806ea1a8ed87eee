package journal

import (
	"cmp"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/vfs"
)

// On a fast disk, one flusher that copies, hashes, writes and syncs cannot keep the disk busy. With enough cores
// it therefore only cuts a backlog into runs, and flights do the rest in parallel. With few cores, that would only add
// system calls and switches of goroutines.

// cutBytesDefault is the size at which a run is full.
const cutBytesDefault = 128 << 10

// followCores sets manyCores and cutBytes. Writes through the page cache exclude each other, so only tests cut the
// backlog of a file without direct writes. The argument is vfs.Tuning.CutBytes.
func (j *Journal) followCores(forced int64) {
	j.manyCores = forced > 0 || (j.o.ManyCores && !j.o.Manual)
	switch {
	case !j.HasFile():
		j.cutBytes = cmp.Or(forced, min(commitFullBytes, j.runMax/commitFullRuns))
	case !j.manyCores || !vfs.SyncErrorsReachAll:
	case forced > 0:
		j.cutBytes, j.cutsCached = forced, true
	case j.writer.direct != nil:
		j.cutBytes = cutBytesDefault
	}
	j.queue.setLimits(j.batchMax, j.cutBytes, j.HasFile())
}

// cuts reports whether the flusher cuts a backlog now. A slow disk gains more from large runs, and the filler and
// a repeated write need the file for themselves. A journal without a file always cuts; see commitFullBytes.
func (j *Journal) cuts() bool {
	if !j.HasFile() {
		return true
	}
	if j.writer.direct == nil && !j.cutsCached { // The device may have refused a direct write meanwhile.
		return false
	}
	return j.cutBytes > 0 && !j.flights.gate.IsSlow() && j.filler == nil && !j.flights.repeats
}

// hasBacklog reports whether the flusher is in the middle of cutting its pending entries into runs.
func (j *Journal) hasBacklog() bool { return j.cuts() && 0 < j.used && j.used < len(j.pending) }

// nextRun returns the entries of the next run, and its size. A run has at least one entry, if one is pending.
func (j *Journal) nextRun() ([]entry, int64) {
	left := j.pending[j.used:]
	full, limit := j.runMax, j.runMax
	switch {
	case j.splits():
		full = 0
	case len(left) > 0 && j.cuts() && fitsBuffer(runFixedBytes+left[0].runBytes()):
		full, limit = j.cutBytes, min(limit, gatherBufferBytes)
	}
	size := int64(runFixedBytes)
	for i := range left {
		more := left[i].runBytes()
		if i > 0 && (size >= full || size+more > limit) {
			return left[:i], size
		}
		size += more
	}
	return left, size
}

// admission says which run may start while those in flight have not landed.
type admission int32

const (
	admitsAny     admission = iota
	admitsFullRun           // A smaller run would gain nothing from overlap.
	admitsNone
)

// admission returns which run may start now. The caller holds flushMu.
func (j *Journal) admission() admission {
	j.flushMu.AssertHeld()
	flying := len(j.flights.list)
	fullRunsMax := overlap.DepthMax
	if !j.HasFile() {
		fullRunsMax = commitDepth
	}
	switch {
	case flying < j.flights.gate.Depth():
		return admitsAny
	case flying >= fullRunsMax || !j.cuts():
		return admitsNone
	case j.hasBacklog():
		return admitsAny
	}
	return admitsFullRun
}

// admits reports whether the queued entries may start as a run. It takes no lock.
func (j *Journal) admits(a admission) bool {
	return a == admitsAny || a == admitsFullRun && j.queue.hasFullRun.Load()
}
