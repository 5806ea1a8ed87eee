package schedulesim

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

var (
	runner = rig.NewRunner(flag.CommandLine, "schedulesim", run, (*counts).add)
	// running is the test that uses runner. Package synctest needs it.
	running *testing.T
	// tornStarts and backlogs are the sums of the next two counts over all histories.
	tornStarts, backlogs atomic.Int64
)

const (
	torn      = "starts with an ongoing transaction in the table"
	overLimit = "backlogs above PendingMax"
)

func TestHistories(t *testing.T) {
	sample.Slow(t)
	running = t
	n := sample.Size[int64](200, 10)
	runner.Test(t, n, n)
	isReplay := flag.Lookup("schedulesim.seed").Value.String() != "0"
	if !isReplay && tornStarts.Load() == 0 {
		t.Error("no crash has left an ongoing transaction in the table")
	}
	if !isReplay && backlogs.Load() == 0 {
		t.Error("no backlog was above PendingMax")
	}
}

// counts shows what the histories have tested.
type counts map[string]int

func (c *counts) add(more counts) {
	if *c == nil {
		*c = counts{}
	}
	for what, n := range more {
		(*c)[what] += n
	}
}

const destinationWidth = 2

// history is one run of the simulator.
type history struct {
	seed    uint64
	rng     *rand.Rand // only for the goroutine of play
	options oncelog.Options
	timers  oncelog.TimerOptions
	mem     *vfs.Mem // of the next or the present life

	mu        sync.Mutex // guards the rest
	trace     []string
	counts    counts
	violation *rig.Violation // the first one
	requests  []*request
	seen      [destinationWidth][]string // values that the consumer has read
	step      time.Duration              // by which the store's clock is ahead
	highest   int64                      // that the clock has shown before its last step, in ms
}

func run(seed uint64, _ bool) (counts, *rig.Violation) {
	h := &history{seed: seed, rng: rand.New(rand.NewPCG(seed, 19)), counts: counts{"histories": 1}}
	// The outer guard has the real clock, and the inner one recovers the panics of play.
	var stopped *rig.Violation
	leaked := rig.Guard(seed, new([]string), func() {
		synctest.Test(running, func(*testing.T) { stopped = rig.Guard(seed, new([]string), h.play) })
	})
	tornStarts.Add(int64(h.counts[torn]))
	backlogs.Add(int64(h.counts[overLimit]))
	for _, v := range []*rig.Violation{h.violation, stopped, leaked} {
		if v != nil {
			v.Trace = h.trace
			return h.counts, v
		}
	}
	return h.counts, nil
}

// count counts an event.
func (h *history) count(what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[what]++
}

// note counts an event, and adds it to the trace.
func (h *history) note(what string) {
	at := h.now().UnixMilli()
	h.count(what)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trace = append(h.trace, fmt.Sprint(at, ": ", what))
}

// failf records a violation. Any goroutine may call it.
func (h *history) failf(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.violation == nil {
		h.violation = &rig.Violation{Seed: h.seed, What: fmt.Sprintf(format, args...)}
	}
}

// must ends the history after an error or an earlier violation. Only the goroutine of play may call it.
func (h *history) must(err error) {
	if err != nil {
		h.failf("%v", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.violation != nil {
		panic(h.violation)
	}
}

// now returns the time of the store's clock.
func (h *history) now() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Now().Add(h.step)
}

// highestLocked returns the highest time that the clock has shown.
func (h *history) highestLocked() int64 { return max(h.highest, time.Now().Add(h.step).UnixMilli()) }

func (h *history) stepClock(by time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.highest = h.highestLocked()
	h.step += by
}

func (h *history) play() {
	h.mem = vfs.NewMem()
	h.mem.SetTuning(rig.Tuning(h.seed))
	h.options = oncelog.Options{Direct: h.rng.IntN(3) == 0, SegmentBytes: 64 << 10, Logger: slog.New(slog.DiscardHandler)}
	h.options.Compaction.MapBytes = 1 << 20
	if h.rng.IntN(5) == 0 {
		h.options.Durability = oncelog.DurabilityOS
	}
	if !h.options.Direct {
		h.options.MemoryBytes = 2 << 20
		h.options.JournalBytes = 1 << 20
		h.options.TailBytes = 256 << 10
	}
	h.timers = oncelog.TimerOptions{Topic: "later", To: "due"}
	if h.seed%2 == 0 { // Without a stop, about 25 timers are pending.
		h.timers.PendingMax = 3 + h.rng.IntN(30)
	}
	for range 2 + h.rng.IntN(3) {
		h.live((*life).work)
	}
	h.live((*life).drain)
}

// drain fires all timers, and checks the result.
func (l *life) drain() {
	for _, id := range writerIDs { // That ends their last transactions.
		producer, err := l.store.NewProducer(l.ctx, oncelog.ProducerOptions{TransactionalID: id})
		l.must(err)
		l.must(producer.Close(l.ctx))
	}
	l.stepClock(24 * time.Hour)
	ctx, cancel := context.WithTimeout(l.ctx, 1500*time.Millisecond)
	defer cancel()
	l.must(l.store.RunTimers(ctx, l.timers))
	l.check()
}
