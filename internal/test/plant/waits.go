package plant

// Bugs after which a wait does not end, or ends with the wrong result.
const (
	// SubscribedLate: an append that lacks memory subscribes to its signals after the attempt that decides.
	SubscribedLate Bug = "subscribed after the attempt"
	// JobDropped: the flush queue does not repeat a job after a shortage.
	JobDropped Bug = "failed job dropped"
	// ManualJobDropped: manual workers do not repeat a flush after a shortage.
	ManualJobDropped Bug = "failed flush of manual workers dropped"
	// ReclaimedOnce: memory is not reclaimed again while appends wait for it.
	ReclaimedOnce Bug = "memory reclaimed only once"
	// HeaderFullIgnored: appends keep waiting if the journal's header finds no space.
	HeaderFullIgnored Bug = "full disk under the journal's header ignored"
	// FlushLockSilent: unlocking the flush lock wakes no waiter.
	FlushLockSilent Bug = "flush not handed on"
	// StartSilent: a new log start wakes no waiter.
	StartSilent Bug = "log start moved silently"
	// TruncationUnseen: Await keeps waiting for the high watermark after its records were truncated.
	TruncationUnseen Bug = "truncation during Await ignored"
	// EarlierTruncationUnseen: Await waits for records that were truncated before the call.
	EarlierTruncationUnseen Bug = "truncation before Await ignored"
	// LateWakeLost: on many cores, the waiters of a run are not woken if later runs are in flight.
	LateWakeLost Bug = "wake-up after the unlock lost"
)

// Waits lists these bugs.
var Waits = []Bug{
	SubscribedLate, JobDropped, ManualJobDropped, ReclaimedOnce, HeaderFullIgnored, FlushLockSilent, StartSilent,
	TruncationUnseen, EarlierTruncationUnseen, LateWakeLost,
}
