package journal

import (
	"bytes"
	"cmp"
	"context"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// Member is a log, as the journal uses it. The calls come from the flusher, which may hold flushMu, so
// a member may only store values and wake waiters: it must not block or call the journal.
type Member interface {
	// Durable reports that the log is durable below offset next, which is byte pos of a
	// segment. The calls of one flush come in the order of publishing, over all members. So a
	// caller that sees one append as durable finds that everything published before it is known
	// to be durable, in any log.
	Durable(segment, pos, next int64)
	// Wake is called for each member of a run, after all calls of Durable for that run. A
	// run can have an entry for each waiter, so waking in Durable would take quadratic time. It may be
	// called without flushMu, and so at the same time as any other method, and even shortly after Leave.
	Wake()
	// OutOfSpace reports that the journal has run out of space; see Journal.IsOutOfSpace.
	OutOfSpace()
	// Fail reports that the journal has failed: nothing more becomes durable. It is called
	// once.
	Fail(err error)
}

// Handle is the membership of one log in the journal. Its methods are safe for concurrent use,
// with two exceptions: calls that publish must follow one another (the append lock of the log
// ensures it), and none may run during Truncate or Leave.
type Handle struct {
	// Set by Join.
	journal *Journal
	key     Key
	member  Member
	writer  RangeSyncer // the member, if it is one

	// Guarded by queue.mu.
	left bool
	// next is the offset after the last queued frame. It is kept only for its check.
	//
	// Invariant: only a truncation lowers it.
	next int64

	// Guarded by flushMu.
	in      [2]bool // whether it has frames in each half
	moved   bool    // it is in Journal.unwoken
	portion int     // in portions.group: 1 + the index of its last portion; otherwise 0
}

func compareHandles(a, b *Handle) int {
	return cmp.Or(bytes.Compare(a.key.Topic[:], b.key.Topic[:]), cmp.Compare(a.key.Partition, b.key.Partition))
}

// Publish queues data, which is at byte pos of a segment and has the offsets [first, next).
// The appender calls it before readers can see the data, so that what is published later, in
// this log or another, comes later in the journal. data has at most BatchMax bytes. The
// journal keeps it; it must not change until Durable or Fail is called for it, or Truncate or
// Leave has returned. Publish takes a leaf lock for nanoseconds and allocates nothing in
// steady state. It does nothing after the journal has failed.
func (h *Handle) Publish(data []byte, segment, pos, first, next int64) {
	h.publish(&Frame{
		Topic: h.key.Topic, Partition: h.key.Partition, Kind: KindBytes,
		Segment: segment, Pos: pos, Length: int64(len(data)), First: first, Next: next,
	}, data)
}

// PublishLarge queues a reference to a batch that is already in its segment, and synced there.
// The journal gets only its position and crc, which recovery compares.
func (h *Handle) PublishLarge(segment, pos, length, first, next int64, crc uint32) {
	h.publish(&Frame{
		Topic: h.key.Topic, Partition: h.key.Partition, Kind: KindReference,
		Segment: segment, Pos: pos, Length: length, First: first, Next: next, CRC: crc,
	}, nil)
}

func (h *Handle) publish(f *Frame, data []byte) {
	switch result, _ := h.journal.queue.put(h, f, data); result {
	case putFirst:
		h.journal.startDelay()
		h.journal.flushEarly()
	case putDue:
		wait.Notify(h.journal.kicked)
	}
}

// Truncate removes what the log has queued at or above an offset, which is at byte pos of the
// segment, and queues a frame that removes what the journal file has of it. It returns once
// that frame is durable, and flushes itself if necessary. If the journal is full it waits for
// Free, or returns ErrFull if the journal is out of space. The only other error is that of
// Err.
//
// Nothing at or above the offset that was not durable before the call becomes durable:
// Truncate waits for a flush under way, then removes queued and pending entries before another
// flush can begin.
func (h *Handle) Truncate(offset, segment, pos int64) error {
	j := h.journal
	j.lockIdle()
	j.removeLocked(func(e *entry) bool { return e.handle != h || e.cut(offset, segment, pos) })
	_, ticket := j.queue.put(h, &Frame{
		Topic: h.key.Topic, Partition: h.key.Partition, Kind: KindTruncation,
		Segment: segment, Pos: pos, First: offset, Next: offset,
	}, nil)
	j.release()
	return j.flushTo(context.Background(), ticket)
}

// cut removes what the entry has at or above the offset, and reports whether anything is left.
// An older truncation stays, because it removes what is already durable.
func (e *entry) cut(offset, segment, pos int64) bool {
	f := &e.frame
	if f.Kind == KindTruncation || f.Next <= offset {
		return true
	}
	if f.First >= offset {
		return false
	}
	shortened := f.shorten(offset, segment, pos)
	invariant.Check(shortened, "truncation at %d, position %d of segment %d, cuts %+v", offset, pos, segment, *f)
	e.data = e.data[:f.dataBytes()]
	return true
}

// Leave ends the membership. It drops what the log has queued and waits for a flush under way;
// afterwards the journal neither uses the log's memory nor calls the member, except for a late Wake.
// What the journal
// file has of the log stays, and Due still returns the partition: only the caller of Due knows
// whether the log was synced, was deleted, or must be recovered from there.
func (h *Handle) Leave() {
	j := h.journal
	j.lockIdle()
	j.removeLocked(func(e *entry) bool { return e.handle != h })
	j.queue.mu.Lock()
	h.left = true
	delete(j.members, h)
	j.queue.mu.Unlock()
	j.release()
}
