// Package transfers measures durable transactions that read and change two of 100,000 accounts, in a table of oncelog and in
// bbolt. It also measures pipelines that change a table.
//
//	go test ./transfers -run '^$' -bench . -benchtime 5x -dir /mnt/nvme
//
// Each iteration is one round, in which the sides take turns. The results are the medians of the rounds.
package transfers

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/oncelog/oncelog"
)

var parent = flag.String("dir", "", "the directory on the drive to measure; empty: that for temporary files")

// rows is a transaction of either side.
type rows struct {
	get func(key []byte) ([]byte, error)
	put func(key, value []byte) error
}

// transactor runs a function in a durable transaction.
type transactor func(func(rows) error) error

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func encode(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// add changes the balance of an account. A missing one has none.
func (r rows) add(key []byte, amount int64) error {
	value, err := r.get(key)
	if err != nil {
		return err
	}
	var balance [8]byte
	copy(balance[:], value)
	return r.put(key, encode(int64(binary.BigEndian.Uint64(balance[:]))+amount))
}

func openStore(dir string) (*oncelog.Store, *oncelog.Table) {
	ctx := context.Background()
	store := must(oncelog.Open(dir, oncelog.Options{}))
	check(store.EnsureTopic(ctx, "accounts", oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	return store, must(store.OpenTable(ctx, "accounts"))
}

func transactorOf(store *oncelog.Store, table *oncelog.Table) transactor {
	return func(f func(rows) error) error {
		return store.Transact(context.Background(), func(ctx context.Context, tx *oncelog.Txn) error {
			return f(rows{
				get: func(key []byte) ([]byte, error) { return tx.Get(ctx, table, key) },
				put: func(key, value []byte) error { return tx.Put(ctx, table, key, value) },
			})
		})
	}
}

func openOncelog(dir string, _ int) (transactor, func() error) {
	store, table := openStore(dir)
	return transactorOf(store, table), func() error { return store.Close(context.Background()) }
}

// openBbolt lets concurrent callers share their commits. A batch starts as soon as all are in it, which is six times as
// fast as the default.
func openBbolt(dir string, callers int) (transactor, func() error) {
	db := must(bbolt.Open(filepath.Join(dir, "db"), 0o600, nil))
	db.MaxBatchSize = callers
	run := db.Update
	if callers > 1 {
		run = db.Batch
	}
	return func(f func(rows) error) error {
		return run(func(tx *bbolt.Tx) error {
			bucket := must(tx.CreateBucketIfNotExists([]byte("accounts")))
			return f(rows{get: func(key []byte) ([]byte, error) { return bucket.Get(key), nil }, put: bucket.Put})
		})
	}, db.Close
}

// ledger has the balances that the accounts must have.
type ledger []atomic.Int64

func (l ledger) fill(transact transactor) {
	check(transact(func(r rows) error {
		for n := range l {
			check(r.put(encode(int64(n)), encode(0)))
		}
		return nil
	}))
}

func (l ledger) compare(transact transactor) error {
	return transact(func(r rows) error {
		for n := range l {
			if got, want := must(r.get(encode(int64(n)))), encode(l[n].Load()); string(got) != string(want) {
				return fmt.Errorf("account %d has %x, want %x", n, got, want)
			}
		}
		return nil
	})
}

// load is a kind of transfers.
type load struct {
	accounts, payees, callers int
	length                    time.Duration
}

// transfersPerSecond runs one round of one side, and checks all balances.
func (o load) transfersPerSecond(tb testing.TB, open func(dir string, callers int) (transactor, func() error)) float64 {
	dir := must(os.MkdirTemp(*parent, "transfers"))
	defer os.RemoveAll(dir)
	transact, closeSide := open(dir, o.callers)
	balances := make(ledger, o.accounts)
	balances.fill(transact)
	var done atomic.Int64
	var callers sync.WaitGroup
	began := time.Now()
	for range o.callers {
		callers.Go(func() {
			for time.Since(began) < o.length {
				to := rand.IntN(o.payees)
				from := (to + 1 + rand.IntN(o.accounts-1)) % o.accounts
				check(transact(func(r rows) error {
					return errors.Join(r.add(encode(int64(from)), -1), r.add(encode(int64(to)), 1))
				}))
				balances[from].Add(-1)
				balances[to].Add(1)
				done.Add(1)
			}
		})
	}
	callers.Wait()
	rate := float64(done.Load()) / time.Since(began).Seconds()
	if err := errors.Join(balances.compare(transact), closeSide()); err != nil {
		tb.Fatal(err)
	}
	return rate
}

// recordsPerSecond runs a pipeline in which each record is a transfer between two random accounts, and checks all
// balances. With ownKeys, a record only pays into the account of its key, so the workers share none.
func recordsPerSecond(tb testing.TB, accounts, records, workers int, ownKeys bool) float64 {
	ctx, dir := context.Background(), must(os.MkdirTemp(*parent, "transfers"))
	defer os.RemoveAll(dir)
	store, table := openStore(dir)
	balances := make(ledger, accounts)
	balances.fill(transactorOf(store, table))
	check(store.EnsureTopic(ctx, "payments", oncelog.TopicConfig{Partitions: 4}))
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
	for range records {
		to, from := rand.IntN(accounts), rand.IntN(accounts)
		m := oncelog.Message{Key: encode(int64(to))}
		balances[to].Add(1)
		if !ownKeys {
			m.Value = encode(int64(from))
			balances[from].Add(-1)
		}
		must(producer.Send(ctx, "payments", m))
	}
	check(producer.Close(ctx))
	o := oncelog.PipelineOptions{Group: "paying", Topic: "payments", Tables: []string{"accounts"}, Workers: workers, StopAtEnd: true}
	began := time.Now()
	check(store.RunPipeline(ctx, o, func(_ context.Context, payment *oncelog.Record, out *oncelog.Output) error {
		r := rows{
			get: func(key []byte) ([]byte, error) { return out.Get("accounts", key) },
			put: func(key, value []byte) error { return out.Put("accounts", key, value) },
		}
		if err := r.add(payment.Key, 1); err != nil || ownKeys {
			return err
		}
		return r.add(payment.Value, -1)
	}))
	rate := float64(records) / time.Since(began).Seconds()
	if err := errors.Join(balances.compare(transactorOf(store, table)), store.Close(ctx)); err != nil {
		tb.Fatal(err)
	}
	return rate
}

// side is one of two things that a benchmark compares.
type side struct {
	unit  string
	round func() float64
}

// compare reports the rates of two sides, and their ratio.
func compare(b *testing.B, first, second side) {
	var firsts, seconds, ratios []float64
	for b.Loop() {
		x, y := first.round(), second.round()
		firsts, seconds, ratios = append(firsts, x), append(seconds, y), append(ratios, x/y)
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(firsts), first.unit)
	b.ReportMetric(median(seconds), second.unit)
	b.ReportMetric(median(ratios), "ratio")
}

// BenchmarkTransfers names its metrics by figure, side and unit, as "make bench-publish" reads them.
func BenchmarkTransfers(b *testing.B) {
	for _, o := range []load{{callers: 1, payees: 100_000}, {callers: 64, payees: 100_000}, {callers: 64, payees: 1}} {
		o.accounts, o.length = 100_000, time.Second
		b.Run(fmt.Sprintf("callers=%d/payees=%d", o.callers, o.payees), func(b *testing.B) {
			compare(b, side{"rate-oncelog-ops/s", func() float64 { return o.transfersPerSecond(b, openOncelog) }},
				side{"rate-bbolt-ops/s", func() float64 { return o.transfersPerSecond(b, openBbolt) }})
		})
	}
}

func BenchmarkWorkers(b *testing.B) {
	for _, keys := range []string{"own", "random"} {
		b.Run("keys="+keys, func(b *testing.B) {
			compare(b, side{"four-workers/s", func() float64 { return recordsPerSecond(b, 100_000, 300_000, 4, keys == "own") }},
				side{"one-worker/s", func() float64 { return recordsPerSecond(b, 100_000, 300_000, 1, keys == "own") }})
		})
	}
}

// Each round compares all balances with a ledger.
func TestRounds_KeepAllBalances(t *testing.T) {
	o := load{accounts: 20, payees: 3, callers: 8, length: 100 * time.Millisecond}
	o.transfersPerSecond(t, openOncelog)
	o.transfersPerSecond(t, openBbolt)
	recordsPerSecond(t, 50, 2000, 4, false)
}
