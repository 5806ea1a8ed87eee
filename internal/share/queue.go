package share

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/share/delivery"
)

// This file has the methods that only the library's queues use.

// carefulOffsets is how many offsets beyond the stored window are delivered carefully after a crash. The record
// that caused it is nearly always among them, and otherwise among those of the next start.
const carefulOffsets = DefaultLocksMax

// Enter makes a queue a user of the partition until it calls Leave. Call SetStarts next, which stores that the
// partition is in use, so that the next start knows a crash from a clean stop.
func (p *Partition) Enter(member string) error {
	if err := p.lock(); err != nil {
		return err
	}
	defer p.unlock()
	if !slices.Contains(p.members, member) {
		p.members = append(p.members, member)
	}
	p.needsUpdate, p.open = p.needsUpdate || !p.open, true
	return nil
}

// Leave ends the deliveries of a queue, and returns when that is durable. They count only if crashed is set, which
// says that the process is ending with a panic.
func (c *Coordinator) Leave(ctx context.Context, group, member string, crashed bool) (all error) {
	var tickets []Ticket
	for _, p := range c.partitionsOf(group) {
		t, err := p.change(ctx, func() error {
			if !p.leaveLocked(member, crashed) {
				return ErrStale // the queue has no locks there either
			}
			return nil
		})
		if !errors.Is(err, ErrStale) {
			tickets, all = append(tickets, t), errors.Join(all, err)
		}
	}
	return errors.Join(all, awaitAll(ctx, tickets))
}

// leaveLocked reports whether the queue was a user of the partition.
func (p *Partition) leaveLocked(member string, crashed bool) bool {
	i := slices.Index(p.members, member)
	if i < 0 {
		return false
	}
	if p.members = slices.Delete(p.members, i, i+1); crashed {
		p.window.CrashMember(member)
	} else if p.window.GiveBackMember(member); len(p.members) == 0 {
		p.open, p.needsUpdate = false, true
	}
	return true
}

// Stop ends the work of a store that closes or hands its lead over. It is Leave for all queues, and appends
// what is not stored yet if that is possible before ctx ends. Afterwards all partitions return cause.
func (c *Coordinator) Stop(ctx context.Context, cause error, crashed bool) {
	if c.ended() == nil {
		for _, p := range c.worker.busyPartitions() {
			_ = p.tend(ctx) // whatever is lost here was not answered, or is in the log of its transaction
		}
		c.stopped.Store(&cause)
		for _, p := range c.partitions(nil) {
			p.mu.Lock()
			for len(p.members) > 0 {
				p.leaveLocked(p.members[0], crashed)
			}
			p.unlock()
			_, _ = p.save(ctx) // if this fails, the next start takes the stop for a crash
		}
	}
	c.wakeAll()
	c.reportLosses(true)
}

// Next returns the offset that AcquireOne would take. It returns false if nothing can be acquired now, because too
// many records are unfinished, a suspect runs alone, or the log has nothing more to show.
func (p *Partition) Next(ctx context.Context) (offset int64, ok bool, err error) {
	at, err := p.position(ctx, 0)
	return at.next, at.ok, err
}

// choice is the record that a queue takes next.
type choice struct {
	delivery.Suspect
	suspect bool
	room    bool // the window has the offset, or may take it
	gated   bool // the gate holds it back
	passes  bool // it passes suspects that wait for a final suspect
}

// chooseLocked returns the next record for a queue. The caller holds mu and the gate's lock.
func (p *Partition) chooseLocked() (c choice) {
	g := &p.c.gate
	g.changeLocked(&p.load, p.loadLocked())
	c.Suspect, c.suspect = p.window.Suspect(&p.rules)
	switch {
	case !c.suspect:
		c.Offset, c.room = p.window.NextForQueue(&p.rules)
	case g.final:
		c = choice{passes: true}
		c.Offset, c.room = p.window.NextPastSuspects(&p.rules)
	default:
		c.room = true
	}
	c.gated = !g.admitsLocked(p, c.suspect)
	return c
}

// nextForQueueLocked is Window.Next with the gate and the suspects.
func (p *Partition) nextForQueueLocked() (offset int64, ok bool) {
	p.c.gate.mu.Lock()
	defer p.c.gate.mu.Unlock()
	c := p.chooseLocked()
	return c.Offset, c.room && !c.gated
}

func (p *Partition) loadLocked() (l load) {
	l.running, l.alone = p.window.Running()
	if len(p.members) > 0 {
		if _, found := p.window.Suspect(&p.rules); found {
			l.suspects = 1
		}
	}
	return l
}

// setLoadLocked passes a load on to the gate.
func (p *Partition) setLoadLocked(l load) {
	if l != p.load {
		p.c.gate.mu.Lock()
		defer p.c.gate.mu.Unlock()
		p.c.gate.changeLocked(&p.load, l)
	}
}

// AcquireOne acquires the next record for a caller that has read the log itself. spans are ascending, and are all
// that the log has from the offset from to the end of the last one. It returns false if that record is not among
// them: call Next again. Call Begin before a worker gets the record.
func (p *Partition) AcquireOne(o Owner, from int64, spans []Span) (a Acquired, ok bool, err error) {
	data, err := p.dataLog()
	if err != nil {
		return a, false, cmp.Or(p.c.ended(), err)
	}
	from = max(from, data.Frontiers().LogStart) // the caller may still have records that were deleted
	if err := p.lock(); err != nil {
		return a, false, err
	}
	defer p.unlock()
	g := &p.c.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	for !ok && p.confirmed && len(spans) > 0 {
		c := p.chooseLocked()
		if !c.room || c.gated || c.Offset < from || c.Offset > spans[len(spans)-1].Last {
			break
		}
		blamed := g.blamesLocked(c, p.rules.Now)
		a, ok = p.window.AcquireOne(&p.rules, o, c.Offset, spans, blamed)
		if ok {
			g.beginLocked(p, c, blamed)
		}
	}
	g.changeLocked(&p.load, p.loadLocked())
	return a, ok, nil
}

// BeginWaits reports whether Begin may wait for a record.
func (p *Partition) BeginWaits(offset int64, count int) bool {
	return count > 1 || offset < p.careful || p.c.gate.unsaved.Load() != nil
}

// PauseLock keeps a lock from expiring until RestartLock is called or the record is given back.
func (p *Partition) PauseLock(h Held) {
	p.adjust(func() { p.window.LockUntil(h, math.MaxInt64-1) })
}

// RestartLock starts the timeout of a lock again, also in a group that allows no renewals.
func (p *Partition) RestartLock(h Held) {
	p.adjust(func() { p.window.LockUntil(h, p.rules.Now+p.rules.LockDuration) })
}

// adjust calls do with mu held, for a change that need not be appended at once.
func (p *Partition) adjust(do func()) {
	if p.lock() == nil { // otherwise the locks are gone
		do()
		p.unlock()
	}
}

// Begin returns when a worker may get a record that AcquireOne has returned. Usually that is at once, and the
// record is stored as running with the next change. If it was delivered before, or may have caused the last crash,
// Begin waits until that is durable. After an error the caller gives the record back.
func (p *Partition) Begin(ctx context.Context, offset int64, count int) error {
	if before := p.c.gate.unsaved.Load(); before != nil {
		for _, other := range *before {
			other.adjust(other.endAloneLocked)
			if err := other.saveDurably(ctx); err != nil && ctx.Err() != nil {
				return err
			}
		}
		p.c.gate.unsaved.CompareAndSwap(before, nil) // a partition that cannot be saved must not stop the others
	}
	if count == 1 && offset >= p.careful {
		return nil
	}
	if err := p.saveDurably(ctx); !errors.Is(err, ErrStale) {
		return err
	}
	return nil // the worker learns that the lock is lost when it answers
}

// endAloneLocked takes back the mark of a last delivery, unless the gate still lets it run alone.
func (p *Partition) endAloneLocked() {
	p.c.gate.mu.Lock()
	defer p.c.gate.mu.Unlock()
	if p.c.gate.last != p {
		p.window.EndAlone()
	}
}

// ReleaseAfter releases a record, which is delivered again after a delay. Errors: those of Acknowledge.
func (p *Partition) ReleaseAfter(ctx context.Context, h Held, delay time.Duration) (Ticket, error) {
	return p.change(ctx, func() error { return p.window.ReleaseAfter(&p.rules, h, p.dueLocked(delay)) })
}

// dueLocked returns the end of a delay. The clock and the delay are both rounded down, and no record may be early.
func (p *Partition) dueLocked(delay time.Duration) int64 {
	return p.rules.Now + delay.Milliseconds() + 2
}

// AfterAbort says what becomes of a kept record if a transaction still has it, and aborts: it is rejected, or
// released with a delay.
//
// An abort normally releases its records at once, which would bypass the backoff of a pool. It therefore returns the
// lock of a pool's job to the worker instead. That is not stored, because a restart ends the attempt anyway.
func (p *Partition) AfterAbort(h Held, delay time.Duration, reject bool) {
	p.adjust(func() { p.window.AfterAbort(h, p.dueLocked(delay), reject) })
}

// Postpone is GiveBack with a delay.
func (p *Partition) Postpone(ctx context.Context, h Held, delay time.Duration) (Ticket, error) {
	return p.change(ctx, func() error { return p.window.Postpone(h, p.dueLocked(delay)) })
}

// GiveBack ends a delivery without counting it, or if a transaction has the record, makes its abort do that.
// Errors: those of Acknowledge.
func (p *Partition) GiveBack(ctx context.Context, h Held) (Ticket, error) {
	return p.change(ctx, func() error { return p.window.GiveBack(h) })
}
