package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bandwidth"
)

const (
	// pieceBytes is the most of a copy that is sent between two pauses.
	pieceBytes = 256 << 10
	// piecesPerSecond keeps the pauses short at a low limit, because the backlog grows during the last one.
	piecesPerSecond = 16
	// roundGap is the longest time between two copies that belong to one attempt of a node to catch up.
	roundGap = 10 * time.Second
)

// pacer limits the copies that a node sends. The limit applies to the backlog, on top of the current writes.
//
// A copy has the store as of one instant. If the others have trimmed the entries after that instant when it ends,
// the target needs another round. With a fixed rate below that of the writes, each round would be longer than the
// last. Each target therefore gets as many bytes outside the limit as the cluster has written since its first round
// began, so its backlog shrinks at the rate of the limit. Keeping all entries for any time instead could fill the disks.
type pacer struct {
	// Set by newPacer.
	now      func() time.Time
	limiter  *bandwidth.Limiter
	stepSize int // of a piece that counts against the limit

	written atomic.Int64 // bytes of the entries that were committed since startup

	mu sync.Mutex // leaf
	// Guarded by mu.
	between map[int32]allowance // of the targets whose last round has ended
}

// allowance is what one target may get outside the limit. A nil allowance has nothing.
type allowance struct {
	spent   int64 // the value of pacer.written up to which the target has got it
	endedAt time.Time
}

func newPacer(bytesPerSecond int64, now func() time.Time) *pacer {
	return &pacer{now: now, limiter: bandwidth.New(bytesPerSecond, now),
		stepSize: int(min(bytesPerSecond/piecesPerSecond, pieceBytes)), between: map[int32]allowance{}}
}

// begin returns the allowance for a round of a target. The caller passes it to end.
func (p *pacer) begin(target int32) *allowance {
	p.mu.Lock()
	defer p.mu.Unlock()
	a, found := p.between[target]
	delete(p.between, target)
	if !found || p.now().Sub(a.endedAt) > roundGap {
		a.spent = p.written.Load()
	}
	return &a
}

// end keeps the rest of an allowance for the next round.
func (p *pacer) end(target int32, a *allowance) {
	a.endedAt = p.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.between[target] = *a
}

// next returns how many of the remaining bytes to send next, and the pause before them.
func (p *pacer) next(a *allowance, remaining int) (size int, pause time.Duration) {
	size = min(remaining, pieceBytes)
	free := 0
	if a != nil {
		free = int(min(p.written.Load()-a.spent, int64(size)))
		a.spent += int64(free)
	}
	limited := min(size-free, p.stepSize)
	if limited == 0 {
		return size, 0
	}
	// A little credit makes up for pauses that took too long.
	return free + limited, p.limiter.Reserve(limited, tickInterval)
}
