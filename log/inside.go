package log

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/changes"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/leaderepoch"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// These types have the operations that only this module may call. owner.Inside returns them.
type (
	inside        struct{ Of *Log }
	optionsInside struct{ Of *Options }
	workersInside struct{ Of *Workers }
	fetchedInside struct{ Of *Fetched }

	access        = owner.Access[inside]
	optionsAccess = owner.Access[optionsInside]
	workersAccess = owner.Access[workersInside]
	fetchedAccess = owner.Access[fetchedInside]
)

// AppendTo does the same as Log.Append, and stores the result in *a. With built the caller promises
// that it made b with a batch.Builder, as a producer or coordinator may send it, and that the
// records have at most batch.DefaultDecompressedMax bytes. Checksum and structure are not
// checked then; the rules of the topic are, except as owner.BuiltOfAnySize and owner.Accepted describe.
func (in inside) AppendTo(ctx context.Context, a *Appended, b batch.Batch, options *AppendOptions, built owner.Built) error {
	return in.Of.appendBatch(ctx, a, b, options, built)
}

// DeleteSuperseded does the same as Log.DeleteRecords for a state topic, which is compacted. The caller must first
// have durably rewritten the current records below offset.
func (in inside) DeleteSuperseded(ctx context.Context, offset int64) (int64, error) {
	return finished(ctx, in.Of, func() (int64, error) { return in.Of.removal.deleteBelow(ctx, offset, true) })
}

// Close does the same as Log.Close, but on the caller's goroutine and with no extra time after ctx has ended.
func (in inside) Close(ctx context.Context) (Points, error) { return in.Of.shut(ctx) }

// Unseat writes the write buffer to the segment as far as possible, and releases its memory if it is empty then.
func (in inside) Unseat() error { return in.Of.releaseBuffer() }

// StopAppends makes new appends fail with ErrClosed. Call Close next.
func (in inside) StopAppends() { _ = in.Of.refuseAppends(context.Background()) } // fails with its context only

// Fail disables appends and emits an event, because the whole store has failed.
func (in inside) Fail(cause error) { _ = in.Of.failAndReport("append to", cause) } // The waiters get the error.

// SetConfig does the same as Log.SetConfig for a configuration that the store has checked or recorded.
func (in inside) SetConfig(c Config) { in.Of.setConfig(c) }

// Freeze makes appends wait until Thaw. It waits for another Freeze to end, unless ctx ends
// first.
func (in inside) Freeze(ctx context.Context) error { return in.Of.freeze(ctx) }

// Thaw ends a Freeze.
func (in inside) Thaw() { in.Of.thaw() }

// Ended reports whether the log is closed, or refuses appends because it will be.
func (in inside) Ended() bool { return in.Of.life.ended() }

// CountIn makes c count every move of a frontier, and the end of Close. All calls must pass the same c.
func (in inside) CountIn(c *changes.Count) { in.Of.front.CountIn(c) }

// Frozen reports whether a Freeze keeps appends out. The configuration may have changed
// when it ends.
func (in inside) Frozen() bool { return in.Of.appendMu.IsFrozen() }

// BeginCopy begins a copy; see loghost.Copy. Until Copy.End the log removes no segments and no producer
// snapshots, unless the disk is full.
func (in inside) BeginCopy() loghost.Copy { return in.Of.beginCopy() }

// Refusals returns the refused batches that the log expects to be sent again, for the log that
// replaces it.
func (in inside) Refusals() producerstate.Refusals { return in.Of.refusalsNow() }

// ReportIDs adds the producer ids that the log knows to used, and from now on those of all appends.
func (in inside) ReportIDs(used *producerstate.UsedIDs) {
	l := in.Of
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.usedIDs = used
	for info := range l.table.All() {
		used.Add(info.Producer.ID)
	}
}

// Stalled returns what the longest waiting operation waits for, and since when. now is the
// time since a fixed moment, and above 0. A wait counts from the first call that saw it.
func (in inside) Stalled(now time.Duration) (on storage.WaitsFor, since time.Duration) {
	return in.Of.stalledOn(now)
}

// ShowEnded makes a read-only log show a decided transaction as ended, as the marker will
// that recovery appends. It changes nothing on disk. Errors: ErrClosed, ErrNotReadOnly.
func (in inside) ShowEnded(m batch.Marker) error { return in.Of.showEnded(m) }

// ShownEnds returns the markers of ShowEnded for transactions that were ongoing here.
func (in inside) ShownEnds() []batch.Marker { return in.Of.shownEnds() }

// Found describes the end of a log between Load and Recover.
func (in inside) Found() leaderepoch.Found {
	l := in.Of
	f := leaderepoch.Found{End: l.front.LogEnd(), Latest: batch.None}
	if e, ok := l.epochs.Latest(); ok {
		f.Latest = e.Epoch
	}
	f.Greatest, f.Cut = f.Latest, f.End < max(l.o.host.Points.RecoveryPoint, l.o.host.Points.HighWatermark)
	if p := l.loader; p != nil {
		for _, e := range p.plan.Epochs.Entries {
			f.Greatest = max(f.Greatest, e.Epoch)
		}
		if slices.ContainsFunc(p.plan.Cuts, logscan.Cut.HasBytes) {
			f.Unseen, f.Cut = !f.Cut && p.cutsUnacknowledged(), true
		}
	}
	return f
}

// AwaitEpoch begins a leader epoch at the log end without writing it: the next batch does that.
// The store must call it again at each opening until then, before the log is used.
func (in inside) AwaitEpoch(epoch int32) { in.Of.epochs.Await(epoch) }

// StoredEpochs returns the leader epochs without one that awaits its first batch.
func (in inside) StoredEpochs() []checkpoint.EpochEntry { return in.Of.epochs.Stored() }

// The next methods return what a store's producer needs to know about a log without waiting.

// LiveConfig does the same as Log.Config without a copy. The result must not be modified.
func (in inside) LiveConfig() *Config { return in.Of.config.Load() }

// Reached reports whether the records before end are as visible and durable as Log.Await requires.
func (in inside) Reached(end int64, level Durability) bool {
	needsFlush := max(level, in.Of.level()) == DurabilityFsync
	return in.Of.front.HasReached(end, needsFlush)
}

// Unmet returns the error that an append with this expectation would get now, or nil.
func (in inside) Unmet(e Expectation) *UnexpectedEndError { return e.unmetAt(in.Of.front.LogEnd()) }

// VoidGuards makes the log refuse the guards that it has given out.
func (in inside) VoidGuards() {
	in.Of.appendMu.Lock()
	defer in.Of.appendMu.Unlock()
	in.Of.table.VoidGuards()
}

// EndsAt reports whether the log takes appends, was never truncated, and has this end.
func (in inside) EndsAt(end int64) bool {
	l := in.Of
	return l.front.LogEnd() == end && !l.front.WasTruncated() && l.writable() == nil
}

// EndsAtOneInstant appends the ends that some logs have had at one instant to dst.
func (inside) EndsAtOneInstant(dst []int64, logs []*Log) []int64 {
	if len(logs) == 1 {
		return append(dst, logs[0].front.LogEnd())
	}
	all := make([]*frontier.Frontiers, 0, 8)
	for _, l := range logs {
		all = append(all, &l.front)
	}
	frontier.AtOneInstant(all, func() {
		for _, f := range all {
			dst = append(dst, f.LogEnd())
		}
	})
	return dst
}

// IsOngoingFrom reports whether the producer has an ongoing transaction with this epoch that includes an offset, or the
// log start if that is later.
func (in inside) IsOngoingFrom(p batch.Producer, offset int64) bool {
	l := in.Of
	l.appendMu.Lock()
	first := l.table.OngoingSince(p)
	l.appendMu.Unlock()
	return first >= 0 && first <= max(offset, l.front.LogStart())
}

// Generation returns the time since the last truncation, which knows what later truncations have removed.
func (in inside) Generation() loghost.Generation { return in.Of.front.Generation() }

// AppendedBytes returns the number of bytes appended since the log was opened. It takes no lock.
func (in inside) AppendedBytes() int64 { return in.Of.appendedBytes() }

// LocalStart returns the first offset that is on this disk.
func (in inside) LocalStart() int64 { return in.Of.localStart() }

// Lease returns the value for CloseLease.
func (in fetchedInside) Lease() uint64 { return in.Of.currentLease() }

// CloseLease closes the result, unless that with this lease was closed before.
func (in fetchedInside) CloseLease(lease uint64) { in.Of.closeLease(lease) }
