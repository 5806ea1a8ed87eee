package hook

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// These functions of package log concern no single log. That package can export them only as methods of what
// log.Hold returns, because programs must not call them. The comments of those methods have the details.

// CheckDurability returns a log.ErrInvalidOptions for an unknown mode.
func CheckDurability(d log.Durability) error { return log.Hold(nil, owner.Store()).CheckDurability(d) }

// CheckIsolation returns a log.ErrInvalidOptions for an unknown level.
func CheckIsolation(i log.Isolation) error { return log.Hold(nil, owner.Store()).CheckIsolation(i) }

// Intact returns log.ErrFault if the bytes of f have changed.
func Intact(f *log.Fetched) error { return log.Hold(nil, owner.Store()).Intact(f) }

// IsCut reports whether the batches of f end before their segment does.
func IsCut(f *log.Fetched) bool { return log.Hold(nil, owner.Store()).IsCut(f) }

// AllowLate returns the options of a read that may leave the batches from a byte of its result on to VerifyTo.
func AllowLate(o log.ReadOptions, from int) log.ReadOptions {
	return log.Hold(nil, owner.Store()).AllowLate(o, from)
}

// Verified returns how many bytes at the start of f are verified.
func Verified(f *log.Fetched) int { return log.Hold(nil, owner.Store()).Verified(f) }

// VerifyTo verifies the batches of f that begin before the byte pos.
func VerifyTo(f *log.Fetched, pos int) error { return log.Hold(nil, owner.Store()).VerifyTo(f, pos) }

// GiveBack frees the space that the logs of w hold without using it, and reports whether there was any.
func GiveBack(w *log.Workers) bool { return Log(nil).GiveBack(w) }

// FreeRemoved frees the blocks of the removed segments of w at once.
func FreeRemoved(w *log.Workers) { Log(nil).FreeRemoved(w) }

// Relief returns a function like GiveBack for one operation, which is repeated while the function returns true.
func Relief(w *log.Workers) func() bool { return Log(nil).Relief(w) }

// DeferFreeing returns a file system that leaves the blocks of removed segments to w.
func DeferFreeing(w *log.Workers, fsys vfs.FS) vfs.FS { return Log(nil).DeferFreeing(w, fsys) }

// Pace returns the pace for background work that begins now beside the logs of w.
func Pace(w *log.Workers) work.Pace { return Log(nil).Pace(w) }

// OnRemoval makes the logs of w call removed whenever they have removed records.
func OnRemoval(w *log.Workers, removed func()) { Log(nil).OnRemoval(w, removed) }

// Throttle slows down the logs of w whose appends outrun the disk.
func Throttle(w *log.Workers, allowance, limit int64) { Log(nil).Throttle(w, allowance, limit) }

// Each calls do for 0 to n-1, and may do so in parallel.
type Each = func(n int, do func(i int))

// DeleteAll does the same as Log.DeleteRecords for logs of one store, with one offset for each.
func DeleteAll(ctx context.Context, logs []*log.Log, offsets []int64, each Each) []error {
	return Log(nil).DeleteAll(ctx, logs, offsets, each)
}

// RetainAll does the same as Log.Retain for logs of one store.
func RetainAll(ctx context.Context, logs []*log.Log, each Each) []error {
	return Log(nil).RetainAll(ctx, logs, each)
}

// SweepAll records the present starts of logs, and removes the segments below them.
func SweepAll(ctx context.Context, logs []*log.Log, secure bool, each Each) []error {
	return Log(nil).SweepAll(ctx, logs, secure, each)
}
