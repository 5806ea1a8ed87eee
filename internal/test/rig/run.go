package rig

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/test/chance"
)

// Violation is a broken guarantee.
type Violation struct {
	Seed  uint64
	What  string
	Trace []string // what happened, if it was recorded
}

func (v *Violation) Error() string { return fmt.Sprintf("seed %d: %s", v.Seed, v.What) }

// stuckTime limits a history, which normally takes milliseconds, to find operations that wait
// forever. It is long because a busy machine can suspend a process for a while.
const stuckTime = 5 * time.Minute

// Guard runs a history, and returns the violation that it panics with. Any other panic is a
// violation too. If the history is stuck, the program ends with the stacks of all goroutines.
func Guard(seed uint64, trace *[]string, history func()) (v *Violation) {
	defer time.AfterFunc(stuckTime, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("seed %d is stuck", seed))
	}).Stop()
	defer invariant.AllowRecover()()
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Violation:
			v = r
		default:
			v = &Violation{Seed: seed, What: fmt.Sprintf("panic: %v\n%s", r, debug.Stack()), Trace: *trace}
		}
	}()
	history()
	return nil
}

// Runner runs the histories of a simulator. C counts what they have tested.
type Runner[C any] struct {
	name string
	run  func(seed uint64, trace bool) (C, *Violation)
	add  func(*C, C)

	seed      *uint64
	duration  *time.Duration
	histories *int64
}

// NewRunner returns the runner of the simulator in a package, and declares its flags. run runs the
// history of a seed. A second runner of a package has a name such as PACKAGE.WORD.
func NewRunner[C any](flags *flag.FlagSet, name string, run func(seed uint64, trace bool) (C, *Violation), add func(*C, C)) *Runner[C] {
	return &Runner[C]{
		name: name, run: run, add: add,
		seed:      flags.Uint64(name+".seed", 0, "run the history of this seed alone, with its trace"),
		duration:  flags.Duration(name+".duration", 0, "run random histories for so long, and at least the fixed ones"),
		histories: flags.Int64(name+".histories", 0, "run so many random histories"),
	}
}

// Replay runs a seed and keeps its trace.
func (r *Runner[C]) Replay(seed uint64) *Violation {
	_, v := r.run(seed, true)
	return v
}

// RunAll runs the seeds that next returns, on all processors, until there are no more or one
// fails with a text that contains harm.
func (r *Runner[C]) RunAll(next func() (seed uint64, ok bool), harm string) (total C, failed *Violation) {
	var group sync.WaitGroup
	var mu sync.Mutex
	for range runtime.GOMAXPROCS(0) {
		group.Go(func() { // ends when there are no more seeds
			mu.Lock()
			defer mu.Unlock()
			for failed == nil {
				seed, ok := next()
				if !ok {
					return
				}
				mu.Unlock()
				counts, v := r.run(seed, false)
				mu.Lock()
				r.add(&total, counts)
				if v != nil && failed == nil && strings.Contains(v.What, harm) {
					failed = v
				}
			}
		})
	}
	group.Wait()
	return total, failed
}

// Test runs the seeds 1 to fixed and then random ones, unless the flags ask for something else.
func (r *Runner[C]) Test(t *testing.T, fixed, random int64) {
	t.Helper()
	if *r.seed != 0 {
		if v := r.Replay(*r.seed); v != nil {
			t.Fatalf("%s\n%s", strings.Join(v.Trace, "\n"), v.What)
		}
		return
	}
	if *r.histories != 0 {
		random = *r.histories
	}
	seeds := chance.Source(t)
	begin, n := time.Now(), int64(0)
	counts, v := r.RunAll(func() (uint64, bool) {
		n++
		switch {
		case n <= fixed:
			return uint64(n), true
		case *r.duration > 0:
			return seeds.Uint64(), time.Since(begin) < *r.duration
		}
		return seeds.Uint64(), n <= fixed+random
	}, "")
	t.Logf("%s: %+v", time.Since(begin).Round(time.Millisecond), counts)
	if v == nil {
		return
	}
	if again := r.Replay(v.Seed); again != nil {
		if again.What != v.What {
			t.Logf("seed %d does not replay exactly", v.Seed)
		}
		v = again
	}
	folder, _, _ := strings.Cut(r.name, ".")
	t.Fatalf("%[1]s\nreplay with: go test -tags invariants ./internal/test/%[6]s -run TestHistories -%[2]s.seed=%[3]d%[5]s\nlast of what happened:\n%[4]s\n%[1]s",
		v.What, r.name, v.Seed, strings.Join(v.Trace[max(len(v.Trace)-60, 0):], "\n"), portionArgument()+overlapArgument(), folder)
}
