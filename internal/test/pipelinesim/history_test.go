package pipelinesim

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/ledger"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/totals"
	"github.com/oncelog/oncelog/internal/vfs"
)

var (
	runner = rig.NewRunner(flag.CommandLine, "pipelinesim", run, (*counts).add)
	// running is the test that uses runner. Package synctest needs it.
	running *testing.T
	// reached has a key for each situation that a history has counted.
	reached sync.Map
)

// situations must each occur in a run, or else the histories are too tame.
var situations = []string{
	"overlaps", "functions run again", "records replayed by workers", "jobs repeated by the pool", "conflicts of Producer.Transact",
	"lookups before a flush", "lookups behind ongoing transactions", "transactions that only read", "errors of functions", "panics",
	"contexts that end", "foreign transactions", "partitions added to names", "deposits after lookups",
	"records replayed by joins",
}

func TestHistories(t *testing.T) {
	running = t
	n := sample.Size[int64](400, 20)
	runner.Test(t, n, n)
	isReplay := flag.Lookup("pipelinesim.seed").Value.String() != "0"
	for _, what := range situations {
		if _, isReached := reached.Load(what); !isReplay && !isReached {
			t.Errorf("the histories have had no %s", what)
		}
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

// history is one run of the simulator.
type history struct {
	seed uint64
	rng  *rand.Rand // only for the goroutine of play

	workload      workload
	options       oncelog.Options
	topics        totals.Topics
	survivesPower bool
	mem           *vfs.Mem // of the next or the present life

	mu        sync.Mutex // guards the rest
	trace     []string
	counts    counts
	violation *rig.Violation // the first one
	model     model
}

// model has what the store has promised.
type model struct {
	fed  int                            // input records whose commit was acknowledged
	done int                            // input records that a call with StopAtEnd has finished
	seen [totals.PartitionsMax][]string // output that the consumer has read

	lookedUp []string // the ends of the lines whose totals a table has returned

	ledger []ledger.Promise
}

func run(seed uint64, _ bool) (counts, *rig.Violation) {
	h := &history{seed: seed, rng: rand.New(rand.NewPCG(seed, 17)), counts: counts{"histories": 1}}
	// The outer guard has the real clock, and the inner one recovers the panics of play.
	var stopped *rig.Violation
	leaked := rig.Guard(seed, new([]string), func() {
		if hasRealClock(seed) {
			h.play()
			return
		}
		synctest.Test(running, func(*testing.T) { stopped = rig.Guard(seed, new([]string), h.play) })
	})
	for _, v := range []*rig.Violation{h.violation, stopped, leaked} {
		if v != nil {
			v.Trace = h.trace
			return h.counts, v
		}
	}
	return h.counts, nil
}

func (h *history) tracef(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trace = append(h.trace, fmt.Sprintf(format, args...))
}

func (h *history) count(what string, n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[what] += n
	reached.Store(what, nil)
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

func pick[T any](h *history, from ...T) T { return from[h.rng.IntN(len(from))] }

func (h *history) play() {
	h.configure()
	if isLedger(h.seed) {
		h.playLedger()
		return
	}
	for range 2 + h.rng.IntN(3) {
		h.live(func(l *life) {
			l.begin()
			for rounds := 1 + h.rng.IntN(3); rounds > 0 && !l.isDamaged(); rounds-- {
				l.playRound(pick(h, events...))
			}
		})
	}
	h.live(func(l *life) {
		l.begin()
		ctx := context.Background()
		h.must((&round{life: l}).call(ctx, oncelog.PipelineOptions{Workers: 1, StopAtEnd: true}))
		result, err := l.check(ctx)
		h.must(err)
		if result.Waiting > 0 {
			h.failf("%d records have no output in the end", result.Waiting)
		}
		h.count("records", result.Done)
	})
}

// configure chooses the store and its topics.
func (h *history) configure() {
	const fsync, os = oncelog.DurabilityFsync, oncelog.DurabilityOS
	h.workload = []workload{totalsWorkload, windowsWorkload, tablesWorkload, {}}[h.seed%workloads]
	h.mem = vfs.NewMem()
	h.mem.SetTuning(rig.Tuning(h.seed))
	h.options = oncelog.Options{
		Durability: pick(h, fsync, fsync, fsync, os), Direct: h.rng.IntN(3) == 0,
		SegmentBytes: pick[int64](h, 8<<10, 64<<10), Logger: slog.New(slog.DiscardHandler),
	}
	h.options.Compaction.MapBytes = 1 << 20
	if !h.options.Direct {
		h.options.MemoryBytes = 2 << 20
		h.options.JournalBytes = 1 << 20
		h.options.TailBytes = 256 << 10
	}
	h.topics.Partitions = 1 + h.rng.IntN(totals.PartitionsMax)
	if h.rng.IntN(3) == 0 && !isLedger(h.seed) {
		h.topics.Input = pick(h, fsync, fsync, os)
		h.topics.State = pick(h, fsync, os)
		h.topics.Output = pick(h, fsync, os)
	}
	h.survivesPower = h.options.Durability == fsync && h.topics.Input != os
	h.tracef("inputs %q, direct %t, %v, topics %+v", h.workload.inputs, h.options.Direct, h.options.Durability, h.topics)
}

// check compares the store with the naive model and with its promises.
func (l *life) check(ctx context.Context) (totals.Result, error) {
	promised := l.promises()
	result, err := l.workload.check(ctx, l.store)
	if err != nil {
		return result, err
	}
	l.count("checks", 1)
	if n := result.Done + result.Waiting; n < promised.fed {
		l.failf("the input has %d records, but %d were acknowledged", n, promised.fed)
	}
	if result.Done < promised.done {
		l.failf("%d records have their output, but a call with StopAtEnd has finished %d", result.Done, promised.done)
	}
	for partition, seen := range promised.seen {
		lines := result.Lines[partition]
		if len(lines) < len(seen) || !slices.Equal(lines[:len(seen)], seen) {
			l.failf("the output of partition %d is\n%q, but the consumer has seen\n%q", partition, lines, seen)
		}
	}
	output := strings.Join(slices.Concat(result.Lines[:]...), "\n") + "\n"
	for _, end := range promised.lookedUp {
		if !strings.Contains(output, end) {
			l.failf("a lookup has returned%q, which was never committed", end)
		}
	}
	return result, nil
}

func (h *history) promises() model {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.model
}
