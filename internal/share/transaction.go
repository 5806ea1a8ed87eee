package share

import (
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// StateLog returns the partition of the state topic that a transaction has to add before it calls Stage.
func (p *Partition) StateLog() (topic.Partition, *log.Log) { return p.shard.name, p.shard.log }

// Stage makes records part of the ongoing transaction of a producer: they are accepted if it commits, and
// released if it aborts. Until then their locks do not expire. guard is that of the state log. Stage does not
// wait for the disk.
//
// Errors: ErrRecordState if a record is not held by its owner, and then nothing has changed; ErrStale; those
// of appends, which release the records. After any error the transaction must abort.
func (p *Partition) Stage(ctx context.Context, producer batch.Producer, guard producerstate.Guard, held []Held) error {
	if len(held) == 0 {
		return nil
	}
	err := p.stage(ctx, producer, guard, held)
	// An earlier transaction may have aborted, while the call of Settle that returns its records is still running.
	if errors.Is(err, ErrRecordState) && p.settle() == nil {
		err = p.stage(ctx, producer, guard, held)
	}
	return err
}

func (p *Partition) stage(ctx context.Context, producer batch.Producer, guard producerstate.Guard, held []Held) error {
	if err := p.writeTurn.Lock(ctx); err != nil {
		return err
	}
	defer p.writeTurn.Unlock()
	if err := p.lock(); err != nil {
		return err
	}
	if err := p.window.Pin(held); err != nil {
		p.unlock()
		return err
	}
	staged := pin{producer: producer.ID, offsets: p.offsetsLocked(held), epoch: p.stateEpoch}
	r := p.changesLocked() // they are true whatever becomes of the transaction
	p.unlock()
	defer records.Put(r)

	r.notes.Accept, r.notes.AcceptEpoch = staged.offsets, staged.epoch
	header := batch.Plain
	header.Producer, header.Transactional = producer, true
	at, err := p.write(ctx, r, header, guard)

	p.mu.Lock()
	defer p.unlock()
	if err != nil {
		if errors.Is(ctx.Err(), context.Canceled) { // a clean stop
			for _, h := range held {
				if !h.Kept { // otherwise its pool decides
					_ = p.window.GiveBack(h) // it fails only if the record was deleted
				}
			}
		}
		p.unpinLocked(&staged, false)
		return err
	}
	staged.at, staged.unread = at, at+1
	p.pins = append(p.pins, staged)
	return nil
}

// offsetsLocked returns the offsets of held, in the memory of an earlier pin if there is one.
func (p *Partition) offsetsLocked(held []Held) (offsets []int64) {
	if n := len(p.spare) - 1; n >= 0 {
		offsets, p.spare = p.spare[n][:0], p.spare[:n]
	}
	for _, h := range held {
		offsets = append(offsets, h.Offset)
	}
	return offsets
}

// spareMax limits the number and the size of the lists that a partition keeps for later pins.
const spareMax = 64

func (p *Partition) unpinLocked(n *pin, committed bool) {
	for _, offset := range n.offsets {
		p.window.Unpin(&p.rules, offset, committed)
	}
	if len(p.spare) < spareMax && cap(n.offsets) <= spareMax {
		p.spare = append(p.spare, n.offsets)
	}
}

// marker is the end of a transaction in the state log.
type marker struct {
	producer, at int64
	commit       bool
}

// Settle applies the ends of transactions that the state log shows. Call it after a commit or an abort, so
// that it takes effect at once. If it fails, the background work tries again and reports the error.
//
// The transactions of one flush all call it. Only the first call does the work, and the others do not wait.
func (p *Partition) Settle() {
	if end := p.shard.log.Frontiers().HighWatermark; p.settled.Swap(end) != end {
		_ = p.settle()
	}
}

func (p *Partition) settle() error {
	p.settleMu.Lock()
	defer p.settleMu.Unlock()
	end := p.shard.log.Frontiers().HighWatermark
	from := end
	p.mu.Lock()
	for i := range p.pins {
		from = min(from, p.pins[i].unread)
	}
	p.mu.Unlock()
	for from < end {
		next, err := p.readMarkers(from)
		if err != nil || next <= from {
			return err
		}
		if err := p.lock(); err != nil {
			return err
		}
		p.applyMarkersLocked(from, next)
		p.unlock()
		from = next
	}
	return nil
}

// readMarkers reads the state log once, sets markers, and returns the offset to continue at.
func (p *Partition) readMarkers(from int64) (next int64, err error) {
	p.markers = p.markers[:0]
	f, err := p.shard.log.Read(from, log.ReadOptions{BytesMax: 64 << 10})
	if err != nil {
		return from, statetopic.LogError(p.shard.name, err)
	}
	defer f.Close()
	for b := range f.Batches() {
		if !b.IsControl() {
			continue
		}
		m, ok, err := batch.ReadMarker(b)
		if err != nil {
			return from, statetopic.LogError(p.shard.name, err)
		}
		if ok {
			p.markers = append(p.markers, marker{m.Producer.ID, b.BaseOffset(), m.Commit})
		}
	}
	return f.NextOffset(), nil
}

// applyMarkersLocked ends the pins whose markers are among those of the offsets [from, next).
func (p *Partition) applyMarkersLocked(from, next int64) {
	kept := p.pins[:0]
	for _, n := range p.pins {
		if n.unread >= from { // otherwise it was added meanwhile, and its marker may be earlier
			i := slices.IndexFunc(p.markers, func(m marker) bool { return m.producer == n.producer && m.at > n.at })
			if i >= 0 {
				p.unpinLocked(&n, p.markers[i].commit)
				continue
			}
			n.unread = max(n.unread, next)
		}
		kept = append(kept, n)
	}
	clear(p.pins[len(kept):])
	p.pins = kept
}
