package broker

import (
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/spool"
)

// A request or a response holds memory while it is on its way, and the client decides how long that takes. No way of
// sharing the memory helps against enough slow clients, because each needs its whole message before it gives anything
// back. So a transfer that is slow while memory is short moves to the spool, and continues from there without memory.
// See upload and outlet for the two directions.
//
// The cost is that the bytes of such a transfer pass through the page cache once more. The alternatives do not work for
// any number of clients. With a separate share of the memory, slow clients would wait for each other until their
// requests time out. Charging only the bytes that have arrived fills the memory with partial frames, none of which can
// finish. Closing slow connections makes their clients send the same request again.
//
// The spool must not take an overload. Requests that shared it equally would all time out, and their clients would send
// them again for ever. So the broker stops reading a request that only lacks memory. Large requests are written to the
// spool one at a time, beginning with the one nearest to its end, and pause while complete requests exceed the request
// memory. Every eighth turn goes to the oldest request, so that smaller ones cannot starve it.
//
// A fetch that waits for records gives its memory back, and reads again afterwards. Ending such waits when memory is
// short would not help, because their clients ask again at once.
//
// The goroutine of a transfer notices the delay itself, through the deadline of its socket. A fast transfer therefore
// costs no more than that deadline.

// A transfer is slow if paceBytes, or the rest of it, take longer than its grace.
const (
	paceBytes  = 1 << 20
	graceMost  = 100 * time.Millisecond
	graceLeast = 10 * time.Millisecond
	// turnsMax is the time within which all requests that wait for memory shall have had their grace.
	turnsMax = 250 * time.Millisecond
	// holdMax is the time after which a long transfer gets only graceLeast, while others wait.
	holdMax = time.Second
	// spoolPause is the time for which a transfer stays in memory after the spool has refused it.
	spoolPause = time.Second
)

// spoolBytesMax limits the spool on a disk.
const spoolBytesMax = 16 << 30

// newSpool returns the spool of a data directory. fsys is nil if nothing may be written there.
func (o *Options) newSpool(fsys oncelog.FS, dir string, inMemory bool) *spool.Spool {
	switch {
	case fsys == nil:
		return spool.New(nil, dir, 0)
	case inMemory:
		return spool.New(fsys, dir, int64(o.MemoryMax))
	}
	return spool.New(fsys, dir, spoolBytesMax)
}

// shortOfMemory reports whether slow transfers must give their memory back. They do so before the account is full, so
// that other requests usually find room at once.
func (b *Broker) shortOfMemory() bool { return b.account.Room() < b.account.Max()/2 }

// grace returns how long a transfer that holds memory may take for the next paceBytes. It is shorter when many requests
// wait, because each of them may be slow too, and a fast one must not wait in proportion to their number.
func (b *Broker) grace(t *transfer, now time.Time) time.Duration {
	lacking := b.account.Lacking()
	if lacking == 0 {
		return graceMost
	}
	if t.age(now) > holdMax {
		return graceLeast
	}
	turns := float64(lacking) / float64(b.account.Max())
	grace := min(float64(turnsMax)/turns, float64(graceMost))
	return max(time.Duration(grace), graceLeast)
}

// spoolFailed reports that a transfer has to stay in memory. It returns when the transfer may try the spool again.
func (c *conn) spoolFailed(err error) (retry time.Time) {
	now := time.Now()
	c.broker.spoolFailedAt.Store(now.UnixNano())
	c.broker.spoolLog.Warn(c.net.RemoteAddr(), err)
	return now.Add(spoolPause)
}
