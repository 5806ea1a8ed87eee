package journal

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/invariant"
)

// nextHeader returns the header of a run at j.pos, and records that the run is about to be written.
func (j *Journal) nextHeader(run []entry, size int64) runHeader {
	behind := len(j.flights.list)
	// Recovery takes batches that no run refers to for unacknowledged. A run of references is so small that
	// damage can remove it without a trace, so it needs a later run as its proof.
	refers := slices.ContainsFunc(run, func(e entry) bool { return e.frame.Kind == KindReference })
	j.flights.unproven.Store(behind > 0 || refers && j.delay != nil)
	j.erasure.reached[j.current] = max(j.erasure.reached[j.current], j.pos+padded(size))
	return runHeader{
		session: j.session, sequence: j.sequence, chain: j.chain,
		size: size, pos: j.pos, frames: uint32(len(run)), behind: uint32(behind),
	}
}

// encode gives a run to a writer, and returns its checksum. With whole set, the run is gathered in the
// writer's buffer, and nothing is written yet.
func (j *Journal) encode(w *runWriter, h *runHeader, run []entry, whole bool) (sum uint64, err error) {
	began := time.Now()
	err = w.begin(h, whole)
	for i := 0; i < len(run) && err == nil; i++ {
		err = w.frame(&run[i].frame)
	}
	for i := 0; i < len(run) && err == nil; i++ {
		if len(run[i].data) > 0 {
			err = w.add(run[i].data)
		}
	}
	if err == nil {
		sum, err = w.end(h)
	}
	j.encoded = time.Since(began)
	return sum, err
}

// write writes a run at j.pos and syncs it. No run is in flight.
func (j *Journal) write(run []entry, size int64) error {
	h := j.nextHeader(run, size)
	if j.filler != nil && j.filler.wait(j.pos+padded(size)) {
		j.filler = nil
	}
	// A direct write needs the file for itself. A page of the cache can be large enough for the bytes of
	// the filler too, and one that is dirty during a direct write keeps the old bytes, and fails the sync.
	direct := j.filler == nil && j.writer.direct != nil && padded(size) <= gatherBufferBytes
	sum, err := j.encode(j.writer, &h, run, direct)
	if err != nil {
		return err
	}
	writing := time.Now()
	if err := j.writer.send(); err != nil {
		return err
	}
	syncing := time.Now()
	if err := j.file.Datasync(); err != nil {
		return err
	}
	j.pace.Flushed(syncing.Add(-j.shares.took))
	j.sample(size, time.Since(writing), 0)
	if end := j.pos + padded(size); j.writer.pos != end {
		invariant.Check(false, "run of %d bytes at %d ends at %d", size, j.pos, j.writer.pos)
	}
	j.chain, j.pos = sum, j.writer.pos
	return nil
}

// sample reports the time of a run to the gate. A simulation must not depend on it.
func (j *Journal) sample(size int64, took time.Duration, inFlight int) {
	if !j.o.Manual {
		j.flights.gate.Took(took, size, inFlight)
	}
}
