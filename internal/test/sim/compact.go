package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/test/cleanmodel"
	"github.com/oncelog/oncelog/log"
)

// compactingOneIn is the share of the histories with a store in which the cleaner runs.
const compactingOneIn = 4

// cleanerOptions returns the options of the cleaner. In half of the histories its map is so small
// that it may need several rounds.
func cleanerOptions(seed uint64) cleaner.Options {
	return cleaner.Options{Disabled: true, MapBytes: [...]int64{1 << 10, 16 << 10}[seed/compactingOneIn%2]}
}

// compactedConfig makes a topic compacted, with small segments and mostly without retention.
func (h *history) compactedConfig(c *catalog.TopicConfig) {
	c.Cleanup |= catalog.CleanupCompact
	c.Partitions, c.SegmentBytes = 1, min(c.SegmentBytes, 4000)
	c.TombstoneAge = [...]time.Duration{time.Millisecond, 5 * time.Second, time.Hour}[h.rng.IntN(3)]
	if h.chance(0.6) {
		c.RetentionAge, c.RetentionBytes = 0, 0
	}
}

// keyed draws the key of a record for a compacted topic, and sometimes makes it a tombstone. Some
// keys are frequent, and one is that of an abort marker. Only a replica accepts a record without a key.
func (h *history) keyed(value []byte) (key, _ []byte) {
	key = fmt.Appendf(nil, "%03d", h.rng.IntN([...]int{4, 12, 200}[h.rng.IntN(3)]))
	switch n := h.rng.IntN(20); {
	case n == 0:
		key = make([]byte, 4)
	case n == 1 && h.replicating:
		key = nil
	}
	if h.chance(0.15) {
		value = nil
	}
	return key, value
}

// compact runs the cleaner over a partition, with other operations between its steps.
func (h *history) compact(p *partition, l *log.Log) {
	if h.chance(0.6) {
		h.decideAll(p, l)
	}
	if h.dead() || l.Failed() != nil {
		return
	}
	switch n := h.rng.IntN(20); {
	case n < 2:
		h.armFailure(120)
	case h.last:
	case n < 4:
		h.disk.crashSoon(150)
	case n < 9:
		h.disk.swapSyncs = 1 + h.rng.IntN([...]int{3, 10}[h.rng.IntN(2)])
	}
	h.runCleaner(p, l, cleaner.Request{Active: h.chance(0.5), Progress: func(_, _ int64) { h.besideCleaner(p, l) }})
	if !h.dead() {
		h.disk.swapSyncs, h.disk.swapping = 0, false
	}
	if !h.dead() && h.chance(0.08) { // its policy changes
		h.alone(func() { h.alterTopic(h.find(p.tp.Topic)) })
	}
	h.crashSoon()
}

// decideAll ends the ongoing transactions of a partition, which hold the cleaner up.
func (h *history) decideAll(p *partition, l *log.Log) {
	for _, id := range h.ids() {
		if s := p.state.producers[id]; s != nil && s.open >= 0 && !h.dead() && l.Failed() == nil {
			e, o := h.marker(p, id, h.chance(0.6))
			o.NoWait = h.chance(0.5)
			h.appendMarker(p, l, e, o)
		}
	}
	if p.replicated && !h.dead() && l.Failed() == nil {
		h.advance(p, l)
	}
}

// runCleaner runs the cleaner, and checks what it left. It returns how far a whole pass came, or −1.
func (h *history) runCleaner(p *partition, l *log.Log, r cleaner.Request) int64 {
	t := h.find(p.tp.Topic)
	if t.pending != nil {
		return -1
	}
	if t.config.Cleanup&catalog.CleanupCompact == 0 {
		if _, err := h.sys.(*store).c.Compact(ctx, p.tp, r); !errors.Is(err, cleaner.ErrNotCompacted) {
			h.fail("%s is not a compacted topic, and the cleaner answers: %v", p.tp, err)
		}
		return -1
	}
	p.passes = append(p.passes, cleanmodel.Pass{
		Begin: h.now, End: h.now, SetBack: h.clockSteps.back, Late: true, IsOncelog: true,
		Retention: t.config.TombstoneAge.Milliseconds(), Last: cleanmodel.LastBatches(h.written(p)),
	})
	p.cleaning = true
	p.removedWhenFull = p.removedWhenFull || h.full
	result, err := h.sys.(*store).c.Compact(ctx, p.tp, r)
	h.tracef("%s compact, active %v: %+v, %v", p.tp, r.Active, result, err)
	h.notePass(p, l)
	p.cleaning = false
	if h.dead() {
		h.count.InCleaner++
		return -1
	}
	if errors.Is(err, log.ErrCorrupt) {
		h.fail("%s: the cleaner finds damage: %v", p.tp, err)
	}
	whole := h.allow(p, "compact", err)
	if l.Failed() != nil || !h.refresh(p, l) || !whole {
		return -1
	}
	h.count.Compactions++
	h.count.Removed += result.RecordsRemoved
	past := h.past(p, l)
	past.Passes = slices.Clone(past.Passes)
	last := &past.Passes[len(past.Passes)-1]
	if result.Rounds > 0 && result.To > max(min(last.Below, owner.Inside(l).Points().RecoveryPoint), past.Start) {
		h.fail("%s is compacted up to %d, and only what is below %d is sealed, stable and checkpointed", p.tp, result.To, last.Below)
	}
	last.Below = min(last.Below, result.To)
	if err := past.CheckComplete(p.found); err != nil {
		h.fail("%s is compacted up to %d: %v", p.tp, result.To, err)
	}
	h.checkState(p, l)
	return result.To
}

// besideCleaner sometimes performs an operation between two steps of the cleaner.
func (h *history) besideCleaner(p *partition, l *log.Log) {
	if h.dead() || l.Failed() != nil || h.disk.InSync || !h.chance(0.15) {
		return
	}
	h.notePass(p, l)
	h.observe(p, l)
	h.tracef("%s beside the cleaner", p.tp)
	switch h.rng.IntN(8) {
	case 0:
		h.retain(p, l)
	case 1:
		h.deleteRecords(p, l)
	case 2:
		h.copyStore()
	case 3:
		h.checkpoint()
	case 4, 5:
		h.readSomewhere(p, l)
	default:
		h.appendAny(p, l)
	}
}

// notePass brings the running pass up to date: it may take what is sealed, stable and durable,
// and a batch that is not the last of its producer any more.
func (h *history) notePass(p *partition, l *log.Log) {
	f, active := l.Frontiers(), int64(0)
	for s := range l.Segments() {
		active = s.Base
	}
	pass := &p.passes[len(p.passes)-1]
	pass.Below = max(pass.Below, min(active, p.lastStable(f.LogStart, f.HighWatermark), f.Durable))
	last := cleanmodel.LastBatches(h.written(p))
	for offset := range pass.Last {
		pass.Last[offset] = pass.Last[offset] && last[offset]
	}
	p.known = false
}

// compactAll checks that nothing holds the cleaner up once all transactions have ended.
func (h *history) compactAll() {
	for _, p := range h.partitions() {
		l := h.log(p)
		if h.dead() || l == nil {
			return
		}
		end := p.end()
		if to := h.runCleaner(p, l, cleaner.Request{Active: true}); to >= 0 && to < end && l.Frontiers().LogStart < end {
			h.fail("%s is compacted up to %d only, and is stable up to its end %d", p.tp, to, end)
		}
	}
}

// codec draws the codec of a batch for a compacted topic.
func (h *history) codec() batch.Codec {
	return [...]batch.Codec{batch.CodecNone, batch.CodecNone, batch.CodecSnappy, batch.CodecLZ4}[h.rng.IntN(4)]
}
