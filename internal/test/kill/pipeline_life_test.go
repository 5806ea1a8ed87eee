package kill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/test/pipeline"
	"github.com/oncelog/oncelog/log"
)

// levels lists combinations of durability levels. The seed selects one.
var levels = []struct {
	name              string
	input, outA, outB oncelog.Durability
	store             oncelog.Durability // also of offsets and transactions, unless a topic has a higher level
}{
	{"fsync", oncelog.DurabilityFsync, oncelog.DurabilityFsync, oncelog.DurabilityFsync, oncelog.DurabilityFsync},
	{"os", oncelog.DurabilityOS, oncelog.DurabilityOS, oncelog.DurabilityOS, oncelog.DurabilityOS},
	{"outputs at both", oncelog.DurabilityFsync, oncelog.DurabilityOS, oncelog.DurabilityFsync, oncelog.DurabilityFsync},
	{"os, offsets at fsync", oncelog.DurabilityOS, oncelog.DurabilityOS, oncelog.DurabilityOS, oncelog.DurabilityFsync},
}

// levelOf returns the index in levels for a seed.
func levelOf(seed uint64) int { return int(seed % uint64(len(levels))) }

// newPlan returns a random plan with the matching options of the store.
func newPlan(seed uint64) (*pipeline.Plan, oncelog.Options) {
	random := rand.New(rand.NewPCG(seed, 1))
	level := &levels[levelOf(seed)]
	segmentBytes := []int64{64 << 10, 256 << 10, 2 << 20}[random.IntN(3)]
	p := &pipeline.Plan{
		Seed:         seed,
		Input:        pipeline.Topic{Name: "in", Partitions: 2 + random.IntN(5), Level: level.input},
		Outputs:      []pipeline.Topic{{Name: "out-a", Partitions: 1 + random.IntN(3), Level: level.outA}, {Name: "out-b", Partitions: 1 + random.IntN(3), Level: level.outB}},
		Workers:      1 + random.IntN(4),
		SegmentBytes: segmentBytes, ValueBytes: 600, LargeBytes: int(segmentBytes / 4),
	}
	p.Workers = min(p.Workers, p.Input.Partitions)
	return p, oncelog.Options{Durability: level.store, SegmentBytes: segmentBytes}
}

// pipelineLife is the history of a directory in which a pipeline works, from its creation
// to its final verification.
type pipelineLife struct {
	home, data, notes string
	plan              *pipeline.Plan
	options           oncelog.Options
	random            *rand.Rand
	round             int
	seen              *pipeline.State // last
	opened            time.Duration   // how long the last opening took
	counts            pipelineCounts
	power             power
}

// pipelineCounts counts the events.
type pipelineCounts struct {
	killCounts
	level     [4]int // kills at each
	undecided int    // kills that left ongoing transactions in an output
	figures   pipeline.Counts
}

func newPipelineLife(parent string, seed uint64) (*pipelineLife, error) {
	home, err := os.MkdirTemp(parent, fmt.Sprintf("pipeline-%d-", seed))
	if err != nil {
		return nil, err
	}
	l := &pipelineLife{home: home, data: filepath.Join(home, "data"), notes: filepath.Join(home, "notes"), random: rand.New(rand.NewPCG(seed, 2))}
	l.plan, l.options = newPlan(seed)
	return l, os.Mkdir(l.data, 0o755)
}

// live kills that many children, one after the other. Then it processes the rest of the
// input, and checks that every record was processed exactly once.
func (l *pipelineLife) live(ctx context.Context, kills int) error {
	for n, m := range l.power.drawMoments(l.random)[:kills] {
		if err := l.kill(ctx, m); err != nil {
			return fmt.Errorf("kill %d: %w", n, err)
		}
		if l.random.IntN(6) == 0 {
			if err := l.finish(ctx); err != nil {
				return fmt.Errorf("after kill %d: %w", n, err)
			}
		}
	}
	return l.finish(ctx)
}

// kill starts a child, kills it, and checks the directory.
func (l *pipelineLife) kill(ctx context.Context, m moment) error {
	o := pipelineOrders{Seed: l.plan.Seed, Round: l.round, Dir: l.data, Notes: l.notes, Options: l.power.options(m, l.random)}
	l.round++
	if m == afterTurns || m == afterWaits { // a pipeline has no such goals
		m = whileAppending
	}
	at := m.draw(l.random, l.opened)
	o.CloseAfter, o.Moment = at.closeAfter, m
	v, err := start(ctx, pipelines, o)
	if err != nil {
		return err
	}
	if err := v.await(at.until); err != nil {
		return err
	}
	time.Sleep(at.after)
	if err := l.power.end(v); err != nil {
		return err
	}
	l.counts.killed(m, o.Options)
	l.counts.level[levelOf(l.plan.Seed)]++
	if v.opened > 0 {
		l.opened = v.opened
	}
	state, err := l.look(ctx, false)
	if err != nil {
		return fmt.Errorf("%+v, killed %v after %q: %w", o.Options, at.after, at.until, err)
	}
	if slices.ContainsFunc(state.Outputs, func(o pipeline.Output) bool { return o.LastStable < o.HighWatermark }) {
		l.counts.undecided++
	}
	return l.power.checkCuts(l.data)
}

// look reads the directory with a read-only store, and checks it.
func (l *pipelineLife) look(ctx context.Context, ended bool) (state *pipeline.State, err error) {
	store, err := oncelog.Open(l.data, oncelog.Options{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close(ctx)) }()
	return l.check(ctx, store, ended)
}

// check checks the content of a store.
func (l *pipelineLife) check(ctx context.Context, store *oncelog.Store, ended bool) (*pipeline.State, error) {
	notes, err := pipeline.ReadNotes(l.notes)
	if err != nil {
		return nil, err
	}
	state, err := l.plan.ReadState(ctx, store)
	if err != nil {
		return nil, err
	}
	if err := l.plan.Check(state, notes, ended); err != nil {
		return nil, err
	}
	if l.seen != nil {
		if err := state.CheckSince(l.seen); err != nil {
			return nil, err
		}
	}
	l.seen, l.counts.figures = state, state.Count(notes)
	return state, nil
}

// finish processes the remaining input in this process, closes the directory, and
// verifies it.
func (l *pipelineLife) finish(ctx context.Context) error {
	notes, err := pipeline.OpenNotes(l.notes)
	if err != nil {
		return err
	}
	store, err := oncelog.Open(l.data, drawOptions(l.random).over(l.options))
	if err != nil {
		return errors.Join(err, notes.Close())
	}
	run := newRun(l.plan, store, notes, l.round)
	run.Drain = true
	l.round++
	err = func() error {
		if err := takeOver(ctx, run, l.notes); err != nil {
			return err
		}
		if err := run.Work(ctx); err != nil {
			return err
		}
		if err := run.Close(ctx); err != nil {
			return err
		}
		return l.finished(ctx, store)
	}()
	topics := store.Topics()
	if err := errors.Join(err, store.Close(ctx), notes.Close()); err != nil {
		return fmt.Errorf("finish: %w", err)
	}
	l.counts.stops++
	if _, err := l.look(ctx, true); err != nil {
		return fmt.Errorf("after a clean stop: %w", err)
	}
	return verifyFiles(ctx, l.data, func(yield func(topic.Partition) bool) {
		for _, t := range topics {
			for _, n := range t.Partitions {
				if !yield(topic.Partition{Topic: t.Name, Index: n}) {
					return
				}
			}
		}
	}, func(topic.Partition, log.VerifyReport) error { return nil })
}

// finished checks that each input record has one output record, and that all offsets are
// committed.
func (l *pipelineLife) finished(ctx context.Context, store *oncelog.Store) error {
	state, err := l.check(ctx, store, true)
	if err != nil {
		return err
	}
	if c := l.counts.figures; c.Lost > 0 || c.Doubled > 0 || c.Committed != c.In || c.Offsets != c.In {
		return fmt.Errorf("all input is processed, but the totals are %+v", c)
	}
	if !slices.Equal(state.Offsets, state.Input) {
		return fmt.Errorf("of %v records offsets %v are committed", state.Input, state.Offsets)
	}
	return nil
}
