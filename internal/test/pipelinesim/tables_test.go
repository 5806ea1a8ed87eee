package pipelinesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/totals"
)

// tablesWorkload computes the totals in a table. Its handler also sets and deletes a flag for its key by turns, and joins
// with a table of rates, which another producer keeps rewriting.
var tablesWorkload = workload{
	inputs: []string{totals.InputTopic}, quietTime: 200 * time.Millisecond,
	create: createTables,
	feed:   totals.Feed,
	newHandler: func(o *oncelog.PipelineOptions) handler {
		o.Tables = tableTopics
		return tablesHandler{}
	},
	check:  checkTables,
	beside: []func(context.Context, *round) error{compactTables, rewriteRates, lookUpRates, lookUpTotals},
}

const (
	flagsTopic = "flags"
	ratesTopic = "rates"
	tableKeys  = 12 // in the input of package totals
	rateKeys   = 3
	// sideSteps is how often each goroutine beside the pipeline acts in a round.
	sideSteps = 10
)

var tableTopics = []string{totals.StateTopic, flagsTopic, ratesTopic}

func broken(format string, args ...any) error {
	return fmt.Errorf("%w: %s", totals.ErrBroken, fmt.Sprintf(format, args...))
}

func createTables(ctx context.Context, s *oncelog.Store, t totals.Topics) error {
	err := t.Create(ctx, s)
	for _, name := range []string{flagsTopic, ratesTopic} {
		c := oncelog.TopicConfig{Durability: t.State, Cleanup: oncelog.CleanupCompact, TombstoneAge: time.Millisecond}
		err = errors.Join(err, s.EnsureTopic(ctx, name, c))
	}
	if err != nil {
		return err
	}
	return writeRates(ctx, s, true)
}

// hasOngoing reports whether readers of the totals stop at an ongoing transaction. It takes no lock.
func hasOngoing(s *oncelog.Store) bool {
	for i := range int32(2) {
		l, err := owner.Inside(s).Log(oncelog.TopicPartition{Topic: totals.StateTopic, Index: i})
		if err == nil && l.Frontiers().LastStable < l.Frontiers().HighWatermark {
			return true
		}
	}
	return false
}

// aimAtTable lets a crash strike early if it would leave an ongoing transaction in a table. A worker writes its tables
// just before its commit, so a random crash rarely does.
func (r *round) aimAtTable() {
	if r.event == crash && r.workload.beside != nil && r.recordsLeft.Load() > 0 && hasOngoing(r.store) {
		r.strikeOnce()
	}
}

func rateKey(n int) []byte { return fmt.Append(nil, "rate", n%rateKeys) }

// writeRates writes all rates in a transaction that stays ongoing for a moment.
func writeRates(ctx context.Context, s *oncelog.Store, commits bool) error {
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "rates"})
	if err != nil {
		return err
	}
	defer p.Close(ctx) // After an error, the next producer ends the transaction.
	tx, err := p.Begin(ctx)
	for n := 0; n < rateKeys && err == nil; n++ {
		_, err = tx.Send(ctx, ratesTopic, oncelog.Message{Key: rateKey(n), Value: fmt.Append(nil, commits)})
	}
	if err == nil {
		err = p.Flush(ctx)
	}
	if err != nil {
		return err
	}
	time.Sleep(rand.N(2 * time.Millisecond))
	if commits {
		return tx.Commit(ctx)
	}
	return tx.Abort(ctx)
}

func checkRate(key, rate []byte) error {
	switch {
	case rate == nil:
		return broken("%s has no value, although it was never deleted", key)
	case string(rate) != "true":
		return broken("%s has a value that was never committed", key)
	}
	return nil
}

type tablesHandler struct{}

func (tablesHandler) Load(context.Context, *oncelog.Store) error { return nil }

func (tablesHandler) Handle(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
	amount, _ := strconv.Atoi(string(r.Value)) // The check finds a wrong one.
	key := fmt.Appendf(nil, "%d/%s", r.Index, r.Key)
	before, errTotal := out.Get(totals.StateTopic, key)
	flag, errFlag := out.Get(flagsTopic, key)
	rate, errRate := out.Get(ratesTopic, rateKey(amount))
	if err := errors.Join(errTotal, errFlag, errRate); err != nil {
		return err
	}
	if err := checkRate(rateKey(amount), rate); err != nil {
		return err
	}
	total, _ := strconv.Atoi(string(before))
	total += amount
	if flag == nil {
		flag = []byte{}
	} else {
		flag = nil
	}
	line := fmt.Appendf(nil, "%d: %s=%d", r.Offset, key, total)
	return errors.Join(
		out.Put(totals.StateTopic, key, fmt.Appendf(nil, "%0200d", total)), // A few of them fill a batch.
		out.Put(flagsTopic, key, flag),
		out.Send(totals.OutputTopic(r.Index), oncelog.Message{Value: line}),
	)
}

// checkTables checks the totals as package totals does. A key must have its flag if it has had an odd number of records.
func checkTables(ctx context.Context, s *oncelog.Store) (totals.Result, error) {
	result, err := totals.Check(ctx, s)
	if err != nil {
		return result, err
	}
	flags, err := s.OpenTable(ctx, flagsTopic)
	if err != nil {
		return result, err
	}
	defer flags.Close()
	for partition, lines := range result.Lines {
		for n := range tableKeys {
			key := fmt.Sprintf("%d/key%d", partition, n)
			records := strings.Count(strings.Join(lines, "\n"), " "+key+"=")
			flag, err := flags.Get(ctx, []byte(key))
			if err != nil {
				return result, err
			}
			if hasFlag := flag != nil; hasFlag != (records%2 == 1) {
				return result, broken("%s has had %d records, but whether it has its flag is %t", key, records, hasFlag)
			}
		}
	}
	return result, nil
}

// repeatedly calls step sideSteps times, a few milliseconds apart.
func repeatedly(ctx context.Context, step func() error) error {
	for i := 0; i < sideSteps && ctx.Err() == nil; i++ {
		if err := step(); err != nil {
			return err
		}
		time.Sleep(rand.N(3 * time.Millisecond))
	}
	return nil
}

func compactTables(ctx context.Context, r *round) error {
	partitions := []oncelog.TopicPartition{{Topic: ratesTopic}, {Topic: flagsTopic}, {Topic: totals.StateTopic, Index: rand.Int32N(2)}}
	return repeatedly(ctx, func() error {
		_, err := r.store.Compact(ctx, partitions[rand.IntN(len(partitions))], oncelog.CompactOptions{Active: true})
		r.count("compactions of tables", 1)
		return err
	})
}

func rewriteRates(ctx context.Context, r *round) error {
	return repeatedly(ctx, func() error { return writeRates(r.ctx, r.store, rand.IntN(3) > 0) })
}

// slowContext delays a lookup between its look at the index and its read, so that the cleaner gets in between.
type slowContext struct{ context.Context }

func (c slowContext) Err() error {
	time.Sleep(rand.N(4 * time.Millisecond))
	return c.Context.Err()
}

func lookUpRates(ctx context.Context, r *round) error {
	rates, err := r.store.OpenTable(ctx, ratesTopic)
	if err != nil {
		return err
	}
	defer rates.Close()
	return repeatedly(ctx, func() error {
		key := rateKey(rand.IntN(rateKeys))
		rate, err := rates.Get(slowContext{ctx}, key)
		if err != nil {
			return err
		}
		return checkRate(key, rate)
	})
}

// lookUpTotals reads totals as a request would. Each is a promise that the output has its line for good.
func lookUpTotals(ctx context.Context, r *round) error {
	table, err := r.store.OpenTable(ctx, totals.StateTopic)
	if err != nil {
		return err
	}
	defer table.Close()
	last := map[string]int{}
	return repeatedly(ctx, func() error {
		for n := range tableKeys {
			key := fmt.Sprintf("%d/key%d", n%r.topics.Partitions, n)
			value, err := table.Get(ctx, []byte(key))
			if err != nil {
				return err
			}
			total, _ := strconv.Atoi(string(value))
			if total < last[key] {
				return broken("a lookup of %s has returned %d, and then %d", key, last[key], total)
			}
			if total > last[key] {
				last[key] = total
				r.promise(func(m *model) { m.lookedUp = append(m.lookedUp, fmt.Sprintf(" %s=%d\n", key, total)) })
				r.count("totals looked up", 1)
			}
		}
		return nil
	})
}
