package sim

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/log"
)

// appendAny appends a random batch to a partition. During another operation it never waits.
func (h *history) appendAny(p *partition, l *log.Log) {
	nested := h.disk.InSync
	o := log.AppendOptions{NoWait: nested || h.chance(0.4)}
	if h.chance(0.15) {
		o.Durability = log.DurabilityFsync
	}
	switch k := h.rng.IntN(20); {
	case k < 4:
		e, m := h.mark(p)
		m.NoWait, m.Durability = o.NoWait, o.Durability
		h.appendMarker(p, l, e, m)
	case k < 6 && p.replicated || k == 6:
		h.appendReplica(p, l, o.NoWait)
	default:
		h.append(p, l, h.data(p), o)
	}
}

// append appends one batch of a client or of the group coordinator.
func (h *history) append(p *partition, l *log.Log, e entry, o log.AppendOptions) {
	r := request{header: &e.header}
	id := e.header.Producer.ID
	if isCoordinator(id) {
		o.Origin, r.coordinator = log.OriginCoordinator, true
	}
	if e.header.IsTransactional() && !h.chance(0.03) {
		g, needed, err := l.Guard(e.header.Producer, e.header.BaseSequence, false)
		if err != nil {
			if !h.expected(err) {
				h.fail("%s: guard: %v", p.tp, err)
			}
			return
		}
		o.Guard, r.guarded = g, needed && g != 0
		p.verify(e.header.Producer.ID, e.header.Producer.Epoch, e.header.BaseSequence)
	}
	if v, ok := p.verified[id]; ok {
		r.lowest = &v
	}
	want := p.state.expect(r)
	want.mayBeForgotten = want.mayBeForgotten && p.mayLack(l, want.first, want.last)
	want.mayBeEarly = p.mayResend[id] && p.state.producers[id] == nil
	if want.refused == nil && !want.duplicate {
		p.inFlight = []entry{e}
		if id >= 0 && !r.coordinator {
			p.sent[id] = e
		}
	}
	waits := !r.coordinator && meetsClosedWindow(l, len(e.client))
	a, err := appendByAnyCall(l, e.client, o)
	if waits {
		h.count.Window.noteAppend(err)
	}
	h.tracef("%s append %d %+v seq %d+%d txn %v %+v: %+v, %v", p.tp, e.header.BaseOffset, e.header.Producer, e.header.BaseSequence, e.header.LastOffsetDelta+1, e.header.IsTransactional(), o, a, err)
	h.appended(p, l, want, a, err, o.Durability, o.NoWait)
}

// mayLack reports whether retention or compaction may have removed the batch with these offsets.
func (p *partition) mayLack(l *log.Log, first, last int64) bool {
	return last < l.Frontiers().LogStart || (first < p.foundTo && p.foundAt(first) == nil)
}

// appendByAnyCall does the same as Log.Append, by the call that rig.CallFor chooses.
func appendByAnyCall(l *log.Log, b batch.Batch, o log.AppendOptions) (a log.Appended, err error) {
	held := owner.Inside(l)
	switch call, d := rig.CallFor(b); call {
	case rig.CallAppendDraft:
		err = held.AppendDraft(ctx, &a, d, &o)
		return a, err
	case rig.CallAppendAll:
		list := []log.Submission{{Batch: b}}
		held.Submit(ctx, list, &o)
		held.Acknowledge(ctx, &list[0], &o)
		return list[0].Appended, list[0].Err
	}
	return l.Append(ctx, b, o)
}

// verify records the sequence with which a guard was taken.
func (p *partition) verify(id int64, epoch int16, sequence int32) {
	s := p.state.producers[id]
	if s != nil && (s.open >= 0 && s.epoch == epoch || epoch < s.epoch) {
		return
	}
	v, ok := p.verified[id]
	if !ok || v.epoch < epoch {
		v = verified{epoch: epoch, lowest: -1}
	}
	if v.epoch == epoch && s == nil && sequence >= 0 && (v.lowest < 0 || sequence < v.lowest) {
		v.lowest = sequence
	}
	p.verified[id] = v
}

func (h *history) appendMarker(p *partition, l *log.Log, e entry, o log.MarkerOptions) {
	want := p.state.expect(request{header: &e.header, marker: e.marker, tv2: o.TV2})
	if want.refused == nil && !want.repeated {
		p.inFlight = []entry{e}
	}
	a, err := l.AppendMarker(ctx, *e.marker, o)
	h.tracef("%s marker %+v %+v: %+v, %v", p.tp, *e.marker, o, a, err)
	if want.repeated && err == nil {
		if !a.Duplicate || a.LastOffset != -1 {
			h.fail("%s: a repeated marker %+v is answered with %+v", p.tp, *e.marker, a)
		}
		return
	}
	h.appended(p, l, want, a, err, o.Durability, o.NoWait)
}

func (h *history) appendReplica(p *partition, l *log.Log, noWait bool) {
	raw, entries := h.replicatedBatches(p)
	if len(entries) == 0 {
		return
	}
	p.inFlight = entries
	a, err := l.AppendReplica(ctx, raw, log.ReplicaOptions{NoWait: noWait})
	h.tracef("%s replica append of %d at %d: %+v, %v", p.tp, len(entries), entries[0].header.BaseOffset, a, err)
	h.appended(p, l, expectation{}, a, err, log.DurabilityDefault, noWait)
}

// appended compares the result of an append with the expectation.
func (h *history) appended(p *partition, l *log.Log, want expectation, a log.Appended, err error, level log.Durability, noWait bool) {
	flight := p.inFlight
	h.count.Appends++
	if h.dead() {
		// The caller gets no answer, but it is known whether the append was published.
		if n := len(flight); n > 0 && l.Frontiers().LogEnd == flight[n-1].next() {
			for i := range flight {
				h.notePublished(p, &flight[i])
			}
		}
		p.pending, p.inFlight = append(p.pending, flight...), nil
		return
	}
	alreadyNoted := len(flight) == 0 && want.refused == nil && !want.duplicate // during a sync
	switch {
	case err != nil && want.allows(err):
		h.count.Refused++
		p.inFlight = nil
		return
	case err != nil:
		if !h.expected(err) || h.disk.broken != "" && !h.isBroken(p) && !h.expectedElsewhere(err) {
			h.fail("%s refuses an append: %v; expected %+v", p.tp, err, want)
		}
		for _, e := range p.inFlight {
			p.mayResend[e.header.Producer.ID] = true
		}
		h.noteInFlight(p, l)
		if l.Failed() != nil {
			p.pending = append(p.pending, p.inFlight...)
		}
		p.inFlight = nil
		return
	case want.refused != nil:
		h.fail("%s accepts an append with %+v that should be refused: %v", p.tp, a, want.refused)
	case a.Duplicate != want.duplicate:
		h.fail("%s answers %+v, expected %+v", p.tp, a, want)
	case want.duplicate:
		h.count.Duplicates++
		if a.BaseOffset != want.first || a.LastOffset != want.last {
			h.fail("%s answers a duplicate with %+v, it was stored at %d to %d", p.tp, a, want.first, want.last)
		}
	case !alreadyNoted:
		h.count.Batches += int64(len(flight))
		if h.ordered(p) && int64(len(flight[0].bytes)) > wal.BatchMax(h.setup.journal) {
			h.count.Large++
		}
		if a.BaseOffset != flight[0].header.BaseOffset || a.LastOffset != flight[len(flight)-1].header.LastOffset() {
			h.fail("%s appends at %+v, expected %d", p.tp, a, flight[0].header.BaseOffset)
		}
		h.noteInFlight(p, l)
		if p.inFlight != nil {
			h.fail("%s answers %+v and ends at %d", p.tp, a, l.Frontiers().LogEnd)
		}
	}
	if noWait {
		return
	}
	p.killSafe = max(p.killSafe, a.LastOffset+1)
	if max(level, p.config.Durability) == log.DurabilityFsync {
		p.powerSafe = max(p.powerSafe, a.LastOffset+1)
	}
}
