package liveness

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/pprof"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/test/sample"
)

var (
	histories = flag.Uint64("liveness.histories", sample.Size[uint64](2000, 900), "run so many histories")
	firstSeed = flag.Uint64("liveness.from", 1, "the seed of the first history; the others count up from it")
	onlySeed  = flag.Uint64("liveness.seed", 0, "use this seed for all histories")
	stuckTime = flag.Duration("liveness.watchdog", 2*time.Minute, "the real time after which a history is stuck")
)

func TestHistories(t *testing.T) {
	// The labels put the seed into the stack of a background goroutine that panics.
	t.Setenv("GODEBUG", os.Getenv("GODEBUG")+",tracebacklabels=1")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	reached := &tally{counts: map[string]int{}}
	for i := range *histories {
		seed := *firstSeed + i
		if *onlySeed != 0 {
			seed = *onlySeed
		}
		h := newHistory(seed, reached)
		// With one processor, a goroutine that yields lets all others run. More processors find the races
		// between two yields.
		runtime.GOMAXPROCS(pick(h.rng, 1, 1, 1, 2))
		done := make(chan struct{})
		go watchdog(h, done)
		pprof.Do(t.Context(), pprof.Labels("seed", strconv.FormatUint(seed, 10)), func(context.Context) {
			defer func() {
				if r := recover(); r != nil { // package synctest has found goroutines that never end
					h.fail("%v", r)
				}
			}()
			synctest.Test(t, func(*testing.T) { h.play() })
		})
		close(done)
	}
	t.Log(reached.counts)
	if *onlySeed == 0 && *histories >= 500 {
		for _, what := range mustReach {
			if reached.counts[what] == 0 {
				t.Errorf("no history has reached %q", what)
			}
		}
	}
}

// mustReach lists the situations and the successful calls without which the test would prove little.
var mustReach = []string{
	"wait for memory", "ErrNoSpace", "ErrTruncated", "ErrClosed", "cancellation", "remote records",
	"Append", "AppendAll", "Await", "Wait", "Truncate", "Reopen", "Transact", "Accept", "SyncTier",
}

// tally counts what the histories have reached.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) countIf(happened bool, what string) {
	if happened {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.counts[what]++
	}
}

// watchdog fails a history unless done is closed in time. It counts single seconds, so that a suspended
// process does not look stuck.
func watchdog(h *history, done <-chan struct{}) {
	for range *stuckTime / time.Second {
		select {
		case <-done:
			return
		case <-time.After(time.Second):
		}
	}
	h.fail("the history has not ended after %v of real time: a goroutine spins or waits for a mutex", *stuckTime)
}

// fail reports a broken rule and ends the process, because a bubble with a hanging goroutine cannot end.
func (h *history) fail(format string, args ...any) {
	stacks := make([]byte, 8<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	h.mu.Lock() // stays locked, so that there is only one report
	fmt.Printf("%s\n%s\n--- FAIL: seed %d: %s\n", stacks, h.trace, h.seed, fmt.Sprintf(format, args...))
	fmt.Printf("repeat with: go test -tags invariants ./internal/test/liveness -liveness.seed=%d\n", h.seed)
	os.Exit(1)
}

// dawdle sometimes lets other goroutines overtake the caller.
func dawdle() {
	if rand.IntN(4) == 0 {
		yield(1 << rand.IntN(3))
	}
}

// pause holds up a goroutine that is about to sleep, sometimes until all others have finished their work.
func (h *history) pause() {
	dawdle()
	if rand.IntN(4) > 0 || !h.pausing.CompareAndSwap(false, true) {
		return
	}
	defer h.pausing.Store(false)
	for seen, left := -1, 100; seen != h.disk.fs.Count() && left > 0; left-- {
		seen = h.disk.fs.Count()
		yield(16)
	}
}

func yield(times int) {
	for range times {
		runtime.Gosched()
	}
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func oneIn(rng *rand.Rand, n int) bool { return rng.IntN(n) == 0 }
