package producerstate

import "github.com/oncelog/oncelog/batch"

// CompletedTxn is a transaction that a marker has ended. It has data in this partition; a
// marker without data completes nothing.
type CompletedTxn struct {
	ProducerID int64
	First      int64 // offset of its first batch
	Last       int64 // offset of its marker
	Commit     bool
	// LastStable is the last stable offset for the index of aborted transactions: the
	// first offset of the earliest other ongoing transaction, or Last+1 if there is none.
	LastStable int64
}

// Apply updates the table with a batch that is in the log and has its offsets. For
// appends, call it after Check and the write. When reading a log, call it without Check.
// m is the marker of a control batch, if it has one. Apply accepts every batch.
//
// now is the time in ms at which the producer was last seen, for expiration. It is of
// the clock that Expire uses, which need not show the time of day.
//
// Apply returns the transaction that the batch ended, if any. It allocates nothing in
// steady state.
func (t *Table) Apply(h *batch.Header, m *batch.Marker, now int64) (CompletedTxn, bool) {
	switch {
	case h.IsControl() && m == nil, h.Producer.ID < 0:
		return CompletedTxn{}, false
	case h.IsControl():
		var completed CompletedTxn
		ended := t.ApplyMarker(h, m, now, &completed)
		return completed, ended
	}
	t.ApplyData(h, now)
	return CompletedTxn{}, false
}

// enter creates the entry of a producer.
func (t *Table) enter(id int64) (uint32, *entry) {
	t.makeRoom()
	handle := t.add(id)
	t.link(handle)
	return handle, t.entries.at(handle)
}

// change returns the entry of a producer for a change, and creates it if necessary.
func (t *Table) change(id int64) (uint32, *entry) {
	e := t.lookup(id)
	if e == &absent {
		return t.enter(id)
	}
	if t.snapshot != nil {
		t.preserve(t.recentHandle)
	}
	return t.recentHandle, e
}

// ApplyData is Apply for a batch that has a producer id and is no control batch.
func (t *Table) ApplyData(h *batch.Header, now int64) {
	handle, e := t.recentHandle, t.recent // Check has usually just found it.
	if e == nil || e.id != h.Producer.ID || t.snapshot != nil {
		handle, e = t.change(h.Producer.ID)
	}
	if e.epoch != h.Producer.Epoch {
		t.forgetBatches(e)
		e.epoch = h.Producer.Epoch
	}
	if e.last.lastSequence == batch.None || !batch.FollowsSequence(e.last.lastSequence, h.BaseSequence) {
		e.past = 0
	}
	e.past = e.past.plus(h.LastOffsetDelta)
	t.age(handle, e)
	e.last.lastOffset, e.last.timestamp = h.LastOffset(), h.MaxTimestamp
	e.last.lastSequence, e.last.offsetDelta = h.LastSequence(), h.LastOffsetDelta
	e.time, e.seen = h.MaxTimestamp, now
	if h.IsTransactional() {
		t.guards.remove(h.Producer.ID)
		if !e.open() {
			t.unlinkEntry(handle, e)
			e.txnFirst = h.BaseOffset
			t.linkEntry(handle, e)
		}
	}
	if e.next != 0 { // otherwise it is the last of its list
		t.touch(handle)
	}
	t.checkLinks(handle)
}

// ApplyMarker is Apply for a marker. It reports whether that has ended a transaction, and then sets *completed.
func (t *Table) ApplyMarker(h *batch.Header, m *batch.Marker, now int64, completed *CompletedTxn) bool {
	p := h.Producer // also the producer of the marker
	handle, e := t.change(p.ID)
	if e.epoch != p.Epoch {
		t.forgetBatches(e)
		e.epoch = p.Epoch
	}
	t.guards.remove(p.ID)

	ended := e.open()
	if ended {
		*completed = CompletedTxn{
			ProducerID: p.ID,
			First:      e.txnFirst,
			Last:       h.BaseOffset,
			Commit:     m.Commit,
			LastStable: t.lastStable(handle, h.BaseOffset),
		}
	}
	t.unlinkEntry(handle, e)
	e.txnFirst = batch.None
	e.coordinatorEpoch = m.CoordinatorEpoch
	e.time, e.seen = m.Timestamp, now
	t.linkEntry(handle, e)
	return ended
}
