package liveness

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// load limits what one writer appends in a round.
type load struct{ batches, bytes int }

func (l load) count(rng *rand.Rand) int { return 1 + rng.IntN(l.batches) }
func (l load) size(rng *rand.Rand) int  { return rng.IntN(l.bytes) >> pick(rng, 0, 0, 0, 6) }

var truncated = []error{log.ErrTruncated}

func appendOptions(rng *rand.Rand) oncelog.AppendOptions {
	o := oncelog.AppendOptions{NoWait: oneIn(rng, 2)}
	if oneIn(rng, 4) {
		o.Durability = log.DurabilityFsync
	}
	return o
}

// writer returns a client that appends until it is refused, and may then await its last record.
func (p *partition) writer(l load) func(*rand.Rand) {
	return func(rng *rand.Rand) {
		ctx, o := p.h.context(rng), appendOptions(rng)
		if oneIn(rng, 4) {
			delay(rng)
		}
		var b batch.Batch
		var last *record
		for range l.count(rng) {
			b = p.h.newBatch(b, l.size(rng))
			r := p.append(ctx, b, o)
			if r == nil {
				break
			}
			last = r
			dawdle()
		}
		if last != nil && !p.reopens && oneIn(rng, 3) {
			delay(rng)
			p.await(ctx, last, o.Durability)
		}
	}
}

// append returns nil if the append has failed.
func (p *partition) append(ctx context.Context, b batch.Batch, o oncelog.AppendOptions) (r *record) {
	sent := time.Now()
	due := func() bool { return p.prompt && !p.h.disk.failed.Load() }
	p.h.do(ctx, call{name: "Append", allowed: truncated, due: due}, func(ctx context.Context) error {
		a, err := p.api.Append(ctx, b, o)
		if err == nil {
			r = p.accept(b, o, a, sent)
		}
		return err
	})
	return r
}

func (p *partition) await(ctx context.Context, r *record, level log.Durability) {
	began := time.Now()
	if p.h.do(ctx, call{name: "Await", ends: endsAfterShortage, allowed: truncated}, func(ctx context.Context) error {
		return p.api.Await(ctx, r.offset+1, level)
	}) {
		p.mu.Lock()
		defer p.mu.Unlock()
		r.awaited, r.acknowledged = began, r.acknowledged || p.flushes(level)
	}
}

// startBystanders starts some of the clients that do not append.
func (p *partition) startBystanders() {
	for _, f := range []log.Frontier{log.FrontierLogStart, log.FrontierLastStable, log.FrontierHighWatermark, log.FrontierLogEnd, log.FrontierDurable} {
		p.h.startSometimes(2, func(*rand.Rand) { p.follow(f) })
	}
	p.h.startSometimes(3, p.deleteRecords)
	p.startTruncating(2)
}

// startTruncating truncates in one of n rounds.
func (p *partition) startTruncating(n int) {
	// A truncation that lacks a descriptor sleeps with a mutex held, which would stop the clock.
	if !p.h.disk.shortage.mayBlock {
		p.h.startSometimes(n, p.truncate)
	}
}

// follow waits for each move of a frontier.
func (p *partition) follow(f log.Frontier) {
	for moved := true; moved; {
		offset := p.state().Of(f) + 1
		c := call{name: "Wait", ends: endsWithClose, due: func() bool {
			m := p.state()
			return m.Of(f) >= offset || m.Failed != nil && f != log.FrontierLogStart
		}}
		moved = p.h.do(p.h.round, c, func(ctx context.Context) error { return p.api.Wait(ctx, f, offset) }) && p.state().Failed == nil
	}
}

func (p *partition) truncate(rng *rand.Rand) {
	ctx := p.h.context(rng)
	for range 1 + rng.IntN(3) {
		if yield(rng.IntN(8)); oneIn(rng, 2) {
			delay(rng)
		}
		m := p.state()
		t := truncation{offset: max(m.HighWatermark, m.LogEnd-1-rng.Int64N(8)), began: time.Now()}
		c := call{name: "Truncate", allowed: []error{log.ErrBelowHighWatermark, log.ErrOffsetOutOfRange}}
		p.h.do(ctx, c, func(ctx context.Context) error {
			err := p.api.Truncate(ctx, t.offset)
			if t.ended = time.Now(); errors.Is(err, log.ErrOutcomeUnknown) { // the truncation continues
				t.ended = t.ended.Add(2 * patience)
			}
			if !errors.Is(err, log.ErrBelowHighWatermark) {
				p.mu.Lock()
				defer p.mu.Unlock()
				p.truncations = append(p.truncations, t)
			}
			return err
		})
	}
}

func (p *partition) deleteRecords(rng *rand.Rand) {
	delay(rng)
	m := p.state()
	offset := min(m.LogStart+1+rng.Int64N(4), m.HighWatermark)
	p.mu.Lock()
	p.deletedTo = max(p.deletedTo, offset)
	p.mu.Unlock()
	p.h.do(p.h.context(rng), call{name: "DeleteRecords"}, func(ctx context.Context) error {
		_, err := p.api.DeleteRecords(ctx, offset)
		return err
	})
}
