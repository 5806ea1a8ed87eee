package oncelog

import (
	"context"
	"time"
)

// A producer keeps the bytes of a batch until it finds that the batch is stored. The next append to the partition, a
// wait and Flush find that out. The functions of this file do it for a producer that has gone idle.

// The pause before a release doubles while nothing is stored, as in a partition that has failed.
const (
	releasePauseMin = 20 * time.Millisecond
	releasePauseMax = time.Minute
)

// releaseLater makes sure that the bytes of a batch that was just appended are released once it is stored. With
// Options.Manual, Store.Work does that.
func (p *Producer) releaseLater() {
	if !p.releasing.Load() && !p.store.options.Manual {
		p.releaseAfter(releasePauseMin)
	}
}

// releaseAfter starts the timer that releases stored batches, unless it runs. The timer ends when the producer keeps
// nothing, so an idle producer costs no time and can be collected.
func (p *Producer) releaseAfter(pause time.Duration) {
	if p.releasing.Swap(true) {
		return
	}
	before := p.keptBytes.Load()
	time.AfterFunc(pause, func() {
		p.releaseStored()
		p.releasing.Store(false) // It is cleared first, so that a batch is either counted below or starts the timer.
		switch kept := p.keptBytes.Load(); {
		case kept == 0 || p.store.producers.stopped.Load():
		case kept == before:
			p.releaseAfter(min(2*pause, releasePauseMax))
		default:
			p.releaseAfter(releasePauseMin)
		}
	})
}

// releaseStored releases the batches that are stored, except in accumulators that are in use.
func (p *Producer) releaseStored() {
	if p.keptBytes.Load() == 0 {
		return
	}
	for _, l := range p.all() {
		l.trySettle()
	}
}

// releaseStored calls releaseStored of all producers.
func (o *openProducers) releaseStored(context.Context) {
	for _, p := range o.list() {
		p.releaseStored()
	}
}
