package sim

import (
	"bytes"
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/log"
)

// reconcileAll compares a store that was just opened with the model, and adopts how unfinished
// operations ended. If an operation failed while the store opened, partitions may be
// unavailable. They are opened again.
func (h *history) reconcileAll(failed bool) {
	h.order.startOpening()
	names := h.sys.topics()
	for _, name := range names {
		if h.find(name) != nil {
			continue
		}
		if !failed {
			h.fail("topic %q exists and should not", name)
		}
		panic(inconclusive{})
	}
	doubt := map[*topicModel]bool{}
	h.topics = slices.DeleteFunc(h.topics, func(t *topicModel) bool {
		there := h.bare || slices.Contains(names, t.name)
		if !there && !t.uncertain {
			h.fail("topic %q is gone", t.name)
		}
		doubt[t], t.uncertain = t.uncertain, false
		return !there
	})
	for _, t := range h.topics {
		for _, p := range t.parts {
			if h.reconcilePartition(t, p, failed, doubt[t]); !h.dead() {
				continue
			}
			t.uncertain = doubt[t]
			return
		}
		t.settlePending()
	}
	h.loss = lossNone
	h.checkPublishOrder()
	h.order.crashLosses = h.order.losses
}

// reconcilePartition is reconcileAll for one partition. uncertain says that the creation or
// deletion of its topic was unfinished.
func (h *history) reconcilePartition(t *topicModel, p *partition, failed, doubt bool) {
	l, err := h.sys.partition(p.tp)
	if err != nil && failed {
		h.tracef("%s reopen, refused with: %v", p.tp, err)
		h.count.Reopened++
		if err = h.sys.reopen(p.tp); h.dead() {
			return
		}
		if err == nil {
			l, err = h.sys.partition(p.tp)
		}
	}
	switch {
	case err == nil:
	case h.disk.broken != "":
		h.tracef("%s refuses: %v", p.tp, err)
		if p.unopened == lossNone {
			p.unopenedAt = h.order.opened
		}
		p.unopened = max(p.unopened, h.loss)
		return
	case failed && doubt:
		panic(inconclusive{})
	default:
		h.fail("%s does not open after %s: %v", p.tp, h.loss, err)
	}
	if !h.bare {
		h.reconcileLevel(t, p, l)
	}
	h.reconcile(p, l, max(h.loss, p.unopened))
	p.unopened = lossNone
}

// settlePending forgets the unfinished change of a topic once all its partitions are open.
func (t *topicModel) settlePending() {
	if !slices.ContainsFunc(t.parts, func(p *partition) bool { return p.unopened != lossNone }) {
		t.pending = nil
	}
}

// reconcileLevel finds out which durability level a topic has after an unfinished change.
func (h *history) reconcileLevel(t *topicModel, p *partition, l *log.Log) {
	level := l.Config().Durability
	if t.pending != nil && level == t.pending.Durability {
		t.config, t.pending = *t.pending, nil
	}
	if level != t.config.Durability {
		h.fail("%s opens with durability %s, which it never had", p.tp, level)
	}
	p.config = h.logConfig(t.config)
}

// reconcile compares a partition that was just opened with the model.
func (h *history) reconcile(p *partition, l *log.Log, lost loss) {
	h.count.Checks++
	p.refusedAlone = false
	f := l.Frontiers()
	safe := p.killSafe
	if lost == lossPower {
		safe = p.powerSafe
	}
	if p.truncateTo >= 0 {
		safe = min(safe, p.truncateTo)
	}
	h.tracef("%s opened after %s: %+v; it ended at %d, %d must survive, pending %d", p.tp, lost, f, p.end(), safe, len(p.pending))
	if f.LogEnd < safe {
		h.fail("%s ends at %d after %s, and %d had to survive", p.tp, f.LogEnd, lost, safe)
	}
	for _, e := range p.pending {
		if e.next() <= f.LogEnd && e.header.BaseOffset == p.end() {
			p.push(e)
		}
	}
	if f.LogEnd > p.end() || !p.boundary(f.LogEnd) {
		h.fail("%s ends at %d, which was never its end: it had batches up to %d", p.tp, f.LogEnd, p.end())
	}
	h.noteLosses(p, p.log[p.index(f.LogEnd):])
	h.noteLosses(p, slices.DeleteFunc(p.pending, func(e entry) bool { return e.next() <= f.LogEnd }))
	p.log = slices.Clone(p.log[:p.index(f.LogEnd)])
	p.refold()
	p.pending, p.inFlight = nil, nil
	if f.LogStart < p.start || f.LogStart > max(p.start, p.startMax) {
		h.fail("%s starts at %d, it was set to %d (or %d)", p.tp, f.LogStart, p.start, p.startMax)
	}
	p.start, p.startMax = f.LogStart, 0
	if f.Durable != f.LogEnd && !owner.Inside(l).Postponed() || !p.replicated && f.HighWatermark != f.LogEnd {
		h.fail("%s was opened with %+v", p.tp, f)
	}
	// What was on the device before the opening still is, also while the log does not know it.
	p.killSafe, p.powerSafe = f.LogEnd, max(f.Durable, min(p.powerSafe, f.LogEnd))
	again := p.end() < p.maxVisible
	p.maxVisible, p.highWatermark = min(p.maxVisible, p.end()), f.HighWatermark
	clear(p.verified)
	if !p.reconcileEpochs(storedEpochs(l), p.start, func() int64 { return h.firstLeft(p, l) }) {
		h.fail("%s has leader epochs %+v, the model %+v", p.tp, storedEpochs(l), p.epochs)
	}
	h.checkNewEpoch(p, l, again)
	p.truncateTo = -1
	h.observe(p, l)
	h.scan(p, l)
	h.checkState(p, l)
}

// observe compares the frontiers with the model, and records what they guarantee from now on.
func (h *history) observe(p *partition, l *log.Log) {
	f := l.Frontiers()
	if h.dead() || l.Failed() != nil {
		return
	}
	h.noteInFlight(p, l)
	if f.LogEnd != p.end() {
		h.fail("%s ends at %d, the model at %d", p.tp, f.LogEnd, p.end())
	}
	if f.LogStart < p.start || f.LogStart > max(p.start, p.startMax) {
		h.fail("%s starts at %d, it was set to %d (or %d)", p.tp, f.LogStart, p.start, p.startMax)
	}
	if f.HighWatermark < p.highWatermark || p.replicated && f.HighWatermark != p.highWatermark || f.HighWatermark > f.LogEnd || f.Durable > f.LogEnd || f.LogStart > f.HighWatermark && !p.replicated {
		h.fail("%s has frontiers %+v; the high watermark was %d", p.tp, f, p.highWatermark)
	}
	if stable := p.lastStable(f.LogStart, f.HighWatermark); f.LastStable != stable {
		h.fail("%s has frontiers %+v, and the last stable offset should be %d", p.tp, f, stable)
	}
	p.highWatermark = f.HighWatermark
	p.powerSafe = max(p.powerSafe, f.Durable)
	if !p.replicated {
		p.maxVisible = max(p.maxVisible, f.HighWatermark)
		if p.config.Durability == log.DurabilityFsync {
			p.powerSafe = max(p.powerSafe, f.HighWatermark)
		}
	}
	p.killSafe = max(p.killSafe, p.powerSafe, f.HighWatermark)
}

// noteInFlight records that the append in progress is in the log, if it is.
func (h *history) noteInFlight(p *partition, l *log.Log) {
	if len(p.inFlight) == 0 || l.Frontiers().LogEnd != p.inFlight[len(p.inFlight)-1].next() {
		return
	}
	for _, e := range p.inFlight {
		h.notePublished(p, &e)
		p.push(e)
	}
	p.inFlight = nil
}

// noteAllInFlight is noteInFlight for all partitions. It is called before another operation may
// run.
func (h *history) noteAllInFlight() {
	for _, p := range h.partitions() {
		if len(p.inFlight) == 0 {
			continue
		}
		if l, err := h.sys.partition(p.tp); err == nil {
			h.noteInFlight(p, l)
		}
	}
}

// reconcileReopened compares a partition that was opened again with the model.
func (h *history) reconcileReopened(p *partition, l *log.Log) {
	h.order.startOpening()
	lost := p.unopened
	if !h.bare {
		h.reconcileLevel(h.find(p.tp.Topic), p, l)
	}
	h.reconcile(p, l, lost)
	p.unopened = lossNone
	if !h.bare {
		h.find(p.tp.Topic).settlePending()
	}
	h.checkPublishOrder()
}

// scan reads the whole log as a replica does, and compares it.
func (h *history) scan(p *partition, l *log.Log) {
	if len(p.passes) > 0 {
		h.judge(p, l)
		return
	}
	at := max(p.start, l.Frontiers().LogStart)
	for at < p.end() {
		next, ok := h.read(p, l, at, log.ReadOptions{Replica: true})
		if !ok {
			return
		}
		if next == at {
			h.fail("%s returns nothing at %d, and it ends at %d", p.tp, at, p.end())
		}
		at = next
	}
}

// read reads once and compares. It returns false if a simulated failure prevented that.
func (h *history) read(p *partition, l *log.Log, from int64, o log.ReadOptions) (next int64, ok bool) {
	if !h.refresh(p, l) {
		return from, false
	}
	f, err := l.Read(from, o)
	if err != nil {
		if !h.expected(err) {
			h.fail("%s cannot be read from %d: %v", p.tp, from, err)
		}
		return from, false
	}
	defer f.Close()
	bound := f.HighWatermark
	switch {
	case o.Replica:
		bound = f.LogEnd
	case o.Isolation == log.ReadCommitted:
		bound = f.LastStable
	}
	i := p.nextLeft(p.index(from))
	if f.NextOffset() == from && i < len(p.log) && p.log[i].next() <= bound && from >= f.LogStart {
		h.fail("%s returns nothing at %d, up to %d", p.tp, from, bound)
	}
	upper := from
	for b := range f.Batches() {
		if i == len(p.log) || !bytes.Equal(b, p.left(&p.log[i])) {
			h.fail("%s returns another batch at %d than was appended: %+v", p.tp, b.BaseOffset(), b.Header())
		}
		if b.NextOffset() > bound {
			h.fail("%s returns offset %d, its bound is %d", p.tp, b.LastOffset(), bound)
		}
		upper, i = b.NextOffset(), p.nextLeft(i+1)
	}
	if o.Isolation == log.ReadCommitted && !o.Replica && upper > from {
		if !p.equalAborted(f.Aborted, from, upper, f.LogStart) {
			h.fail("%s names aborted transactions %+v in [%d, %d), and they are %+v", p.tp, f.Aborted, from, upper, p.state.aborted(from, upper))
		}
	}
	if !o.Replica && upper > from {
		h.checkView(p, l, from, o, f)
	}
	return f.NextOffset(), true
}

// checkState compares producers, aborted transactions and lookups by time with the model.
func (h *history) checkState(p *partition, l *log.Log) {
	if h.checkProducers(p, l.Producers(), ""); !h.refresh(p, l) {
		return
	}
	if found, err := l.Aborted(p.start, p.end()); err != nil {
		if !h.expected(err) {
			h.fail("%s: aborted transactions: %v", p.tp, err)
		}
	} else if start := l.Frontiers().LogStart; start < p.end() && !p.equalAborted(found, p.start, p.end(), start) {
		h.fail("%s has aborted transactions %+v, the model %+v", p.tp, found, p.state.aborted(p.start, p.end()))
	}
	h.checkTimes(p, l)
	h.retryAll(p, l)
}

// checkProducers compares the producer state with the model.
func (h *history) checkProducers(p *partition, found []producerstate.Info, how string) {
	slices.SortFunc(found, func(a, b producerstate.Info) int { return cmp.Compare(a.Producer.ID, b.Producer.ID) })
	known := len(p.state.producers)
	if len(p.passes) > 0 && how == rebuilt { // as in Kafka, a marker that lost its record names no producer
		for id, s := range p.state.producers {
			if len(s.batches) == 0 {
				known, found = known-1, slices.DeleteFunc(found, func(i producerstate.Info) bool { return i.Producer.ID == id })
			}
		}
	}
	if len(found) != known {
		h.fail("%s%s knows %d producers, the model %d", p.tp, how, len(found), known)
	}
	for _, i := range found {
		s := p.state.producers[i.Producer.ID]
		if s == nil {
			h.fail("%s%s knows producer %d, the model does not", p.tp, how, i.Producer.ID)
		}
		want := producerstate.Info{
			Producer: batch.Producer{ID: i.Producer.ID, Epoch: s.epoch}, LastSequence: batch.None, LastOffset: batch.None,
			CoordinatorEpoch: s.coordinator, LastTimestamp: s.time, TxnFirst: batch.None, Batches: i.Batches,
		}
		if n := len(s.batches); n > 0 {
			b := s.batches[n-1]
			want.LastSequence, want.LastOffset, want.OffsetDelta = b.last, b.end, int32(b.end-b.base)
		}
		if s.open >= 0 {
			want.TxnFirst = p.state.transactions[s.open].first
		}
		sure := 0
		for _, b := range s.batches {
			if b.remembered {
				sure++
			}
		}
		if len(p.passes) > 0 && how == rebuilt { // the cleaner keeps one batch of a producer, which has the rest
			want.CoordinatorEpoch, want.LastTimestamp = i.CoordinatorEpoch, i.LastTimestamp
			sure = min(sure, 1)
		}
		if i != want || i.Batches > len(s.batches) || i.Batches < sure {
			h.fail("%s%s knows of producer %d: %+v, the model: %+v, %d to %d batches", p.tp, how, i.Producer.ID, i, want, sure, len(s.batches))
		}
	}
}

// checkTimes compares lookups by timestamp with the model.
func (h *history) checkTimes(p *partition, l *log.Log) {
	if !h.refresh(p, l) {
		return
	}
	f := l.Frontiers()
	for _, isolation := range []log.Isolation{log.ReadUncommitted, log.ReadCommitted} {
		bound := f.HighWatermark
		if isolation == log.ReadCommitted {
			bound = f.LastStable
		}
		ms := h.now + int64(h.rng.IntN(20000)) - 15000
		got, err := l.OffsetForTime(ms, isolation)
		if want := p.atTime(ms, f.LogStart, bound); err == nil && got != want {
			h.fail("%s finds %+v for time %d (%s), the model %+v", p.tp, got, ms, isolation, want)
		}
		last, e := l.MaxTimestamp(isolation)
		if want := p.youngest(f.LogStart, bound); e == nil && last != want {
			h.fail("%s finds %+v as youngest (%s), the model %+v", p.tp, last, isolation, want)
		}
		if err := errors.Join(err, e); err != nil && !h.expected(err) {
			h.fail("%s: lookup by time: %v", p.tp, err)
		}
	}
}

// retryAll sends the last five batches of every producer again.
func (h *history) retryAll(p *partition, l *log.Log) {
	for _, id := range h.ids() {
		s := p.state.producers[id]
		if s == nil || len(s.batches) == 0 || isCoordinator(id) {
			continue
		}
		for _, b := range slices.Clone(s.batches) {
			if e := h.producerBatch(p, batch.Producer{ID: id, Epoch: s.epoch}, b.first, int(b.end-b.base)+1, isTransactional(id)); !h.dead() {
				h.append(p, l, e, log.AppendOptions{NoWait: h.disk.InSync})
			}
		}
	}
}

// checkLeftovers checks that a clean close left no files of unfinished work.
func (h *history) checkLeftovers() {
	for _, p := range h.partitions() {
		path := filepath.Join(dir, p.tp.String())
		entries, err := h.disk.Mem.ReadDir(path)
		if err != nil {
			h.fail("%s: %v", p.tp, err)
		}
		for _, e := range entries {
			for _, suffix := range []string{".deleted", ".cleaned", ".swap", ".tmp", "oncelog.next"} {
				if strings.HasSuffix(e.Name(), suffix) {
					h.fail("%s: a clean close leaves %s", p.tp, e.Name())
				}
			}
		}
	}
}
