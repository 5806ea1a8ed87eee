package log

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/ordered"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
)

// Origin says who appends.
type Origin uint8

const (
	OriginClient      Origin = iota // a producer: validated completely, deduplicated, fenced
	OriginCoordinator               // a group's offsets: without sequences
)

// AppendOptions are the options of Append.
type AppendOptions struct {
	Origin Origin
	// Guard protects the first batch of a transaction in this partition; see Log.Guard.
	Guard producerstate.Guard
	// Durability strengthens the acknowledgement of this append beyond the
	// topic's. It does not change when readers see it.
	Durability Durability
	// NoWait returns once the batch is published. The caller can wait for FrontierDurable
	// or FrontierHighWatermark. With a journal, a batch that is too large for the write buffer
	// is synced before that.
	NoWait bool
	// Expect refuses the batch with an *UnexpectedEndError unless it gets the expected
	// offset. A batch that is in the log already is still a duplicate.
	Expect Expectation
	// Reserve allows the batch space that is kept for a full disk.
	Reserve Reserve
	// Budget is asked for the memory to decompress the batch; nil: none. It may wait.
	Budget batch.Budget
	// DecompressedMax refuses a batch whose records decompress to more bytes. The default and the maximum is
	// batch.DefaultDecompressedMax.
	DecompressedMax int
}

// Reserve says how much of the space that is kept for ends of transactions a batch may use.
// A batch that may use any also gets the space that the store keeps for what frees a full
// disk.
type Reserve uint8

const (
	ReserveNone    Reserve = iota
	ReserveQuarter         // a new producer of a transactional id
	ReserveHalf            // a decision: the markers that follow have the other half
	ReserveAll             // markers, and the record that completes them
)

// roomFor returns the room that a batch needs in its segment, with the part of that space that it must leave.
func (r Reserve) roomFor(size int) int64 { return int64(size) + reserveLeft[r] }

var reserveLeft = [...]int64{segment.MarkerReserve, segment.MarkerReserve * 3 / 4, segment.MarkerReserve / 2, 0}

// Expectation is an offset that a batch must get, or none. ExpectOffset returns one.
type Expectation int64

// ExpectOffset returns the expectation that the log ends at an offset. With it a writer that
// has read everything below appends only if no other writer has appended meanwhile. No log ends
// at a negative offset, so such an expectation is never met.
func ExpectOffset(offset int64) Expectation {
	if offset < 0 { // -1 must not become the zero value, which expects nothing
		return Expectation(offset)
	}
	return Expectation(offset + 1)
}

// offset returns the argument of ExpectOffset.
func (e Expectation) offset() int64 {
	if e < 0 {
		return int64(e)
	}
	return int64(e) - 1
}

// Appended is the place of a batch in its log.
type Appended struct {
	BaseOffset, LastOffset int64
	// Timestamp is the log's append time in ms where the topic stamps it, else -1. Of a
	// duplicate it is the greatest timestamp of the original.
	Timestamp int64
	LogStart  int64
	Duplicate bool // the batch was in the log already, and nothing was written
}

// Append gives b, exactly one batch as a producer built it, the next offsets and appends it.
// It neither modifies nor keeps b. It returns when the batch is safe at the level of the
// topic, or of o if that is stronger. It allocates nothing in steady state.
//
// A batch that the producer sent before is not written again: Append returns the place of
// the original once that is safe. A batch with the zero batch.BuilderOptions counts as sent before
// only if it has the same keys, values and headers, and otherwise gets batch.ErrInvalidRecord.
//
// Errors: ErrInvalidOptions; those of batch.Rules and of the producer checks; ErrNoSpace if nothing was written
// and a later call can succeed; ErrBatchTooLarge, ErrLatched, ErrClosed, ErrReadOnly;
// ErrTruncated if a truncation removed the batch before it was durable; ErrOutcomeUnknown,
// with the reason, if the write failed, or if ctx ended, appends were disabled or the log was
// closed before the batch was durable: it may be there when the log is opened again.
func (l *Log) Append(ctx context.Context, b batch.Batch, o AppendOptions) (a Appended, err error) {
	if err = l.checkNotInternalTopic(); err == nil {
		err = l.appendBatch(ctx, &a, b, &o, owner.Built{})
	}
	return a, err
}

// appendBatch is Append without the check for state topics. It sets *a if the batch is in the
// log. For built see held.AppendTo.
func (l *Log) appendBatch(ctx context.Context, a *Appended, b batch.Batch, o *AppendOptions, built owner.Built) error {
	var r request
	if err := r.take(ctx, l, b, o, built); err != nil {
		return err
	}
	return l.append(ctx, a, &r, nil)
}

// MarkerOptions of AppendMarker.
type MarkerOptions struct {
	// TV2 says that the producer's epoch rises with every transaction, so that
	// a marker must carry a newer epoch than the batches it ends.
	TV2        bool
	Durability Durability
	NoWait     bool
	// Try returns ErrBusy if the append would have to wait for memory, or until appends are
	// allowed again. A caller with markers for many logs appends to the others first.
	Try bool
}

// AppendMarker ends the ongoing transaction of a producer in this partition, if there is one,
// and fences writes of older epochs. Only the transaction coordinator appends markers. With
// TV2 a repeated marker is recognised and not written again: once the first one is safe,
// AppendMarker returns Duplicate and offsets of -1. With NoWait it may return before.
func (l *Log) AppendMarker(ctx context.Context, m batch.Marker, o MarkerOptions) (a Appended, err error) {
	if err := o.Durability.check(); err != nil {
		return a, err
	}
	if err := l.checkAccepting(ctx); err != nil {
		return a, err
	}
	buffer := markerBuffers.Get().(*markerBuffer)
	defer markerBuffers.Put(buffer)
	var r request
	r.batch, r.marker, r.isMarker = batch.AppendMarker(buffer[:0], m), m, true
	r.origin, r.reserve, r.tv2, r.level, r.noWait, r.try = producerstate.OriginCoordinator, ReserveAll, o.TV2, o.Durability, o.NoWait, o.Try
	r.header.Decode(r.batch)
	if r.appendTime = l.config.Load().Timestamps == batch.LogAppendTime; r.appendTime {
		r.now = l.o.Now().UnixMilli()
		r.marker.Timestamp = r.now // readers get it
	} else {
		r.now = l.coarse()
	}
	r.stamp(r.marker.Timestamp)
	err = l.append(ctx, &a, &r, nil)
	return a, err
}

// markerBuffer has room for the batch of a marker.
type markerBuffer [2 * batch.HeaderSize]byte

// markerBuffers are reused, because bytes that may be written to a file escape to the heap.
var markerBuffers = sync.Pool{New: func() any { return new(markerBuffer) }}

// checkAccepting returns an error if ctx has ended or the log takes no appends.
func (l *Log) checkAccepting(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return l.writable()
}

// append writes and publishes a batch, then waits until it is durable if that is asked for. d is the
// batch if r has no bytes. It is no field of r, because then it would escape to the heap with them.
func (l *Log) append(ctx context.Context, a *Appended, r *request, d *batch.Draft) error {
	if err := l.admit(ctx, new(r.demand()), func() error { return l.appendLocked(a, r, d) }); err != nil {
		return r.explainZeroOptions(l.rememberRejected(r, err))
	}
	if a.Duplicate && r.hasZeroOptions() {
		if err := l.confirmDuplicate(a, r.batch, d); err != nil {
			return err
		}
	}
	if max(r.level, l.level()) != DurabilityFsync {
		return nil
	}
	return r.acknowledge(ctx, l)
}

// appendLocked checks and writes a batch. Unless it fails, it sets *a and r.safe.
func (l *Log) appendLocked(a *Appended, r *request, d *batch.Draft) error {
	if l.o.role != nil {
		if err := l.admitOwn(r); err != nil {
			return err
		}
	}
	r.safe = l.front.EndTarget()
	end := r.safe.Offset
	verdict, err := l.table.Check(&producerstate.Request{
		Header: &r.header, Marker: r.markerOrNil(), Origin: r.origin, Guard: r.guard, Refused: &l.refusals, Now: r.now, TV2: r.tv2,
	})
	if err != nil {
		if err == producerstate.ErrTooManyProducers {
			l.rememberOverLimitLocked(r.header.Producer, r.header.BaseSequence, r.now)
		}
		return err
	}
	start := l.front.LogStart()
	switch verdict.Kind {
	case producerstate.Duplicate:
		l.metrics.duplicates.Add(1)
		l.table.Retried(r.header.Producer.ID, r.now)
		*a = Appended{BaseOffset: verdict.FirstOffset, LastOffset: verdict.LastOffset, Timestamp: verdict.Timestamp, LogStart: start, Duplicate: true}
		r.safe.Offset = a.LastOffset + 1
		return nil
	case producerstate.DoneMarker: // the marker is in the log; its offset is not remembered
		*a = Appended{BaseOffset: -1, LastOffset: -1, Timestamp: -1, LogStart: start, Duplicate: true}
		return nil
	}
	if r.expect != 0 && r.expect != ExpectOffset(end) {
		return &UnexpectedEndError{Expected: r.expect.offset(), End: end}
	}
	r.header.BaseOffset = end
	var at wal.Target
	if err = l.makeRoomLocked(&r.header, r.now, r.reserve); err == nil {
		at, err = l.reserveLocked(end, r.header.Size)
	}
	if err != nil {
		if isRetried(err) {
			l.rememberRejectedLocked(&r.header, r.now)
		}
		return err
	}
	r.header.LeaderEpoch = l.epochs.Next()
	data, err := l.storeLocked(at, &r.header, r.batch, d)
	if err == nil {
		err = l.applyLocked(&r.header, r.markerOrNil(), data, r.now)
	}
	if err != nil {
		if errors.Is(err, ErrFault) { // the bytes of the caller, so the log has not failed
			return fmt.Errorf("append to %s: read the records: %w", l.o.name(), err)
		}
		if isTemporary(err) {
			return err // a part of it may be in the file, after the published bytes
		}
		return wrapOutcomeUnknown(l.fail("append to", err)) // if it is completely in the file, recovery finds it there
	}
	a.BaseOffset, a.LastOffset, a.Timestamp, a.LogStart, a.Duplicate = end, r.header.LastOffset(), batch.None, start, false
	if r.appendTime {
		a.Timestamp = r.now
	}
	r.safe.Offset = r.header.NextOffset()
	if r.reserve != ReserveNone {
		l.reservedEnd.Store(r.safe.Offset)
	}
	l.appends++
	return nil
}

// applyLocked adds a stored batch to the indexes and the producer table, and publishes it. m is
// its marker, if it has one, and data the result of storeLocked.
func (l *Log) applyLocked(h *batch.Header, m *batch.Marker, data []byte, now int64) error {
	s := l.active
	if err := s.Index(segment.Entry{LastOffset: h.LastOffset(), MaxTimestamp: h.MaxTimestamp, Size: h.Size}); err != nil {
		return err
	}
	if h.Producer.ID >= 0 {
		l.usedIDs.Add(h.Producer.ID)
	}
	var completed *producerstate.CompletedTxn
	switch {
	case h.Producer.ID < 0:
	case !h.IsControl():
		l.refusals.Remove(h.Producer.ID)
		l.table.ApplyData(h, now)
	case m != nil:
		l.refusals.Remove(h.Producer.ID)
		if done, isDone := l.table.Apply(h, m, now); isDone {
			completed = &done
		}
	}
	if t := completed; t != nil && !t.Commit {
		if err := s.IndexAborted(index.AbortedTxn{ProducerID: t.ProducerID, First: t.First, Last: t.Last, LastStable: t.LastStable}); err != nil {
			return err
		}
	}
	l.epochs.Appended(h.LeaderEpoch, h.BaseOffset)
	pos, size := s.Size(), int64(h.Size)
	l.writer.Load().Publish(data, s.Base, pos, h.Size, h.BaseOffset, h.NextOffset(), h.CRC)
	s.Publish(size)
	l.front.Publish(h.NextOffset(), firstUndecided(l.table), completed)
	ordered.Int64(&l.metrics.appendedBytes, l.metrics.appendedBytes.Load()+size)
	if pieces := (pos+size)/writeBackBytes - pos/writeBackBytes; pieces > 0 && l.journal() == nil {
		l.jobs.writeBack.Schedule()
		l.throttle().Charge(throttled{l}, pieces*writeBackBytes, &l.gate)
	}
	return nil
}
