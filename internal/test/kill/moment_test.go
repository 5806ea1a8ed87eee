package kill

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// moment says when a child is killed.
type moment int

// These are times.
const (
	whileAppending moment = iota
	whileDirect           // the same, with Options.Direct
	whileOpening
	whileBehind // before or while it syncs behind
	whileClosing
)

// These are goals: the child works until it has reached one, however slow the machine is, and
// reports that. So every situation that the tests count occurs in every life.
const (
	// afterTurns: the journal was written from start to end; a segment was rolled, a checkpoint
	// made, records deleted, and a large batch acknowledged if the workload has any.
	afterTurns moment = whileClosing + 1 + iota
	afterWaits        // an append has waited for memory
	// afterHang: the journal and the recovery points are not written any more. Since then a batch was
	// published at level fsync, and one was stored at level os without an answer. In a pipeline a
	// transaction was committed, one aborted, and a third has records and stays ongoing.
	afterHang
	afterPortions // a portion was written once; only with childOptions.Bulk
)

// drawMoments returns the moments of a life. The child after a hang finishes its opening, which
// syncs behind.
func drawMoments(random *rand.Rand) []moment {
	all := []moment{whileAppending, whileDirect, whileOpening, whileOpening, whileBehind, whileClosing, afterTurns, afterWaits, afterHang}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return slices.Insert(all, slices.Index(all, afterHang)+1, whileAppending)
}

// timing says after which line of the child it is killed, and how much later.
type timing struct {
	until      string
	after      time.Duration
	closeAfter time.Duration // see orders.CloseAfter
}

// draw returns a random timing for the moment. opened is how long the last opening took.
func (m moment) draw(random *rand.Rand, opened time.Duration) timing {
	const longest = 150 * time.Millisecond
	up := func(most time.Duration) time.Duration { return time.Duration(1 + random.Int64N(int64(most))) }
	switch m {
	case whileAppending, whileDirect:
		return timing{until: saysAppending, after: up(longest)}
	case whileOpening:
		return timing{until: saysOpening, after: up(opened*3/2 + time.Millisecond)}
	case whileBehind:
		return timing{until: saysOpening, after: opened + up(longest)}
	case whileClosing:
		return timing{until: saysClosing, after: up(15 * time.Millisecond), closeAfter: up(longest / 2)}
	}
	return timing{until: saysReached, after: up(longest / 3)}
}

// options returns random options with which the moment can come.
func (m moment) options(random *rand.Rand) childOptions {
	o := drawOptions(random)
	if m >= afterTurns { // A fixed window keeps appends from filling the memory, and from passing a journal that hangs.
		o.Tuning.WindowBytes = 0
	}
	switch m {
	case whileDirect:
		o.Direct, o.MemoryBytes, o.JournalBytes, o.TailBytes = true, 0, 0, 0
	case afterTurns:
		o.Direct, o.JournalBytes = false, 64<<10
	case afterWaits:
		o.Direct, o.MemoryBytes, o.JournalBytes = false, littleMemory, max(o.JournalBytes, 1<<20)
	case afterPortions: // from the default size on, unless the flag decides
		o.Direct, o.MemoryBytes, o.JournalBytes, o.Tuning.PortionBytes = false, 0, 0, rig.PortionBytes(0)
	case afterHang: // no append may wait for memory or a checkpoint
		o.Direct, o.MemoryBytes, o.JournalBytes, o.BacklogBytesMax = false, 0, 0, 0
	}
	return o
}

// progress is what a child has done for its goal.
type progress struct {
	journaled atomic.Int64 // bytes of acknowledged batches at level fsync that fit in any journal
	large     atomic.Bool  // a large batch was acknowledged, in a topic that keeps all records
	deleted   atomic.Bool  // a log start has moved

	begun     atomic.Int32 // writers that have appended to all their partitions
	hanging   atomic.Bool
	unwritten atomic.Bool // a batch was sent and published while hanging
	withheld  atomic.Bool // a batch was sent and stored while hanging, and its answer is not recorded
}

// hook makes the writes of the journal and of the recovery points hang.
func (p *progress) hook(op faultfs.Op) error {
	name := strings.TrimSuffix(filepath.Base(op.Name), ".tmp")
	if op.Kind == faultfs.Write && (name == wal.JournalFile || name == checkpoint.RecoveryPointFile) && p.hanging.Load() {
		select {} // until the process is killed
	}
	return nil
}

// count prints the counts repeatedly, and once that the goal is reached.
func (c *child) count() {
	for reached := false; ; {
		time.Sleep(5 * time.Millisecond)
		var rolls, checkpoints, waits int64
		for _, p := range places {
			l, err := owner.Inside(c.store).Log(p.TopicPartition)
			if err != nil {
				return // it closes
			}
			m := l.Metrics()
			rolls, checkpoints, waits = rolls+m.Rolls, checkpoints+m.Checkpoints, waits+m.MemoryWaits
		}
		var turns int64
		if size := c.Options.JournalBytes; size > 0 {
			turns = c.progress.journaled.Load() / size
		}
		fmt.Println(saysCounts, rolls, checkpoints, waits, turns)
		if !reached && c.hasReached(rolls, checkpoints, waits, turns) {
			reached = true
			fmt.Println(saysReached)
		}
	}
}

// hasReached reports whether the child has reached its goal. For afterHang it begins the hang.
func (c *child) hasReached(rolls, checkpoints, waits, turns int64) bool {
	p := &c.progress
	switch c.Moment {
	case afterTurns:
		return turns > 0 && rolls > 0 && checkpoints > 0 && p.deleted.Load() && (p.large.Load() || !c.workload.hasLarge())
	case afterWaits:
		return waits > 0
	case afterHang:
		p.hanging.Store(int(p.begun.Load()) == len(c.workload.writers)) // a first append may wait for the device
		return p.unwritten.Load() && p.withheld.Load()
	}
	return false
}

// killCounts counts how processes have ended.
type killCounts struct {
	kills, recovering, closing, direct int
	stops                              int // clean ones
}

func (c *killCounts) killed(m moment, o childOptions) {
	c.kills++
	switch m {
	case whileOpening:
		c.recovering++
	case whileClosing:
		c.closing++
	}
	if o.Direct {
		c.direct++
	}
}

func (c *killCounts) add(o killCounts) {
	c.kills += o.kills
	c.recovering += o.recovering
	c.closing += o.closing
	c.direct += o.direct
	c.stops += o.stops
}
