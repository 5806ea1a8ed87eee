package plant

// Bugs that show only with RunTimers.
const (
	// TimersFireByClock: timers fire up to the present time, although the input may have their cancellations.
	TimersFireByClock Bug = "timers fire by the clock"
	// TimersDeleteLater: a timer without an id is deleted in the transaction after its delivery.
	TimersDeleteLater Bug = "timers deleted after their delivery"
	// TimersReadUncommitted: the load of the timers takes the records of aborted transactions.
	TimersReadUncommitted Bug = "timers load uncommitted records"
	// TimersTrustOffsets: the timers continue at the offset of their group, and not at the position in their table.
	TimersTrustOffsets Bug = "timers trust the offsets of their group"
	// TimersIgnoreClockBack: a tick fires up to its time, although the clock has been set back since.
	TimersIgnoreClockBack Bug = "timers ignore a clock that is set back"
	// TimersForgetSerials: each call numbers its timers from one.
	TimersForgetSerials Bug = "serials of timers begin again"
	// TimersMakeNoRoom: at the limit, the timers that are due stay until the end of the backlog.
	TimersMakeNoRoom Bug = "timers make no room at their limit"
	// TimersTrustWriters: at the limit, timers fire up to a timestamp that a producer has set.
	TimersTrustWriters Bug = "timers trust the timestamps of producers"
)

// Timers lists these bugs.
var Timers = []Bug{TimersFireByClock, TimersDeleteLater, TimersReadUncommitted, TimersTrustOffsets, TimersIgnoreClockBack, TimersForgetSerials,
	TimersMakeNoRoom, TimersTrustWriters}
