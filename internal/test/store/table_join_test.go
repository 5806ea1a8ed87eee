package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// pipelineKinds has a pipeline that replays, and one for each option that prevents that.
var pipelineKinds = map[string]oncelog.PipelineOptions{
	"replays": {},
	"Load":    {Load: func(context.Context) error { return nil }},
	"Flush":   {Flush: func(context.Context, int, *oncelog.Output) error { return nil }},
	"Tick":    {Tick: func(context.Context, int, time.Time, *oncelog.Output) error { return nil }},
}

func withTables(o oncelog.PipelineOptions, tables ...string) oncelog.PipelineOptions {
	o.Tables = tables
	return o
}

// meanwhile lets another goroutine do something, and waits for that for at most a second. It reports whether it was done.
func meanwhile(f func()) (isDone bool) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return true
	case <-time.After(time.Second):
		return false
	}
}

// putRows sets keys to values in one transaction. It takes them by turns.
func (b tableBed) putRows(table *oncelog.Table, pairs ...string) {
	wantIs(b.t, b.transact(b.t.Context(), table, func(tx rowTxn) error {
		for i := 0; i < len(pairs); i += 2 {
			tx.put(pairs[i], pairs[i+1])
		}
		return nil
	}), nil)
}

// drain runs a pipeline to the end of its input, and calls it once more after a conflict.
func (b tableBed) drain(o oncelog.PipelineOptions, handle recordHandler) error {
	o.StopAtEnd = true
	err := b.RunPipeline(b.t.Context(), o, handle)
	if errors.Is(err, oncelog.ErrConflict) {
		err = b.RunPipeline(b.t.Context(), o, handle)
	}
	return err
}

func numberIn(out *oncelog.Output, table, key string) int {
	n, _ := strconv.Atoi(string(must(out.Get(table, []byte(key)))))
	return n
}

func sendNumber(out *oncelog.Output, n int) error {
	return out.Send("out", oncelog.Message{Value: fmt.Append(nil, n)})
}

// A request moves money between the two reads of each run of the handler.
func TestRunPipeline_StatementIsNotTorn(t *testing.T) {
	for name, o := range pipelineKinds {
		t.Run(name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, []string{"ask"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
				o.Group, o.Topic = "g", "t"
				moved := 0
				wantIs(t, b.drain(withTables(o, "state"), func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
					sum := numberIn(out, "state", "a")
					moved += 10
					a, other := strconv.Itoa(1-moved), strconv.Itoa(1+moved)
					meanwhile(func() { b.putRows(table, "a", a, "b", other) })
					return sendNumber(out, sum+numberIn(out, "state", "b"))
				}), nil)
				b.wantOutput("2")
				time.Sleep(time.Second)
				wantEntries(t, table, "b", strconv.Itoa(1+moved))
			})
		})
	}
}

// One pipeline sells a ticket unless it is blocked, and another one blocks it unless it is sold.
func TestRunPipeline_WriteSkewOfTwoPipelines(t *testing.T) {
	for sellerName, seller := range pipelineKinds {
		for _, blockerName := range []string{"replays", "Load"} {
			t.Run(sellerName+"/"+blockerName, func(t *testing.T) {
				withTableBed(t, oncelog.Options{}, []string{"ticket"}, func(t *testing.T, b tableBed) {
					check(b.CreateTopic(t.Context(), "blocked", stateConfig))
					var pipelines sync.WaitGroup
					began := time.Now()
					start := func(o oncelog.PipelineOptions, own, other string) {
						o.Group, o.Topic = own, "t"
						pipelines.Go(func() {
							wantIs(t, b.drain(withTables(o, own, other), func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
								if numberIn(out, other, "ticket") == 1 {
									return nil
								}
								time.Sleep(100 * time.Millisecond)
								return errors.Join(out.Put(own, []byte("ticket"), []byte("1")), sendNumber(out, 1))
							}), nil)
						})
						time.Sleep(10 * time.Millisecond)
					}
					start(seller, "state", "blocked")
					start(pipelineKinds[blockerName], "blocked", "state")
					pipelines.Wait()
					b.wantOutput("1")
					if took := time.Since(began); took > time.Second {
						t.Errorf("the pipelines have waited for each other for %v", took)
					}
				})
			})
		}
	}
}

// feeds has the ways to set the price "a". Each returns the function that does it once, and returns after the commit.
var feeds = map[string]func(tableBed, *oncelog.Table) func(){
	"producer": func(b tableBed, _ *oncelog.Table) func() {
		return func() { b.set("a", "1") }
	},
	"transaction that sends": func(b tableBed, table *oncelog.Table) func() {
		return func() {
			wantIs(b.t, b.transact(b.t.Context(), table, func(tx rowTxn) error {
				_, err := tx.Send(tx.ctx, "state", entry("a", "1"))
				return err
			}), nil)
		}
	},
	"Store.Transact": func(b tableBed, table *oncelog.Table) func() {
		return func() { b.putRows(table, "a", "1") }
	},
	"Producer.Transact": func(b tableBed, table *oncelog.Table) func() {
		p := newProducer(b.t, b.Store, oncelog.ProducerOptions{TransactionalID: "feed"})
		return func() {
			wantIs(b.t, p.Transact(b.t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
				return rowTxn{tx, ctx, table}.add("a", 0)
			}), nil)
		}
	},
	"two-phase commit": func(b tableBed, table *oncelog.Table) func() {
		p := newProducer(b.t, b.Store, oncelog.ProducerOptions{TransactionalID: "feed", TwoPhase: true})
		check(p.Resolve(b.t.Context(), ""))
		return func() {
			tx := rowTxn{must(p.Begin(b.t.Context())), b.t.Context(), table}
			tx.put("a", "1")
			must(tx.Prepare(tx.ctx))
			time.Sleep(5 * time.Millisecond)
			wantIs(b.t, tx.commit(), nil)
		}
	},
	"pipeline":           feedByPipeline(pipelineKinds["replays"]),
	"pipeline with Load": feedByPipeline(pipelineKinds["Load"]),
}

func feedByPipeline(o oncelog.PipelineOptions) func(tableBed, *oncelog.Table) func() {
	o.Group, o.Topic, o.Tables, o.StopAtEnd = "feed", "quotes", []string{"state"}, true
	return func(b tableBed, _ *oncelog.Table) func() {
		check(b.CreateTopic(b.t.Context(), "quotes", oncelog.TopicConfig{}))
		return func() {
			must(b.writer.SendAndWait(b.t.Context(), "quotes", entry("a", "1")))
			wantIs(b.t, b.RunPipeline(b.t.Context(), o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
				return out.Put("state", r.Key, r.Value)
			}), nil)
		}
	}
}

// The price changes ten times as often as the handler runs. Neither side may fail or starve.
func TestRunPipeline_JoinKeepsUpWithFeed(t *testing.T) {
	const orders = 20
	for kind, o := range pipelineKinds {
		for name, newFeed := range feeds {
			t.Run(kind+"/"+name, func(t *testing.T) {
				withRows(t, oncelog.Options{}, jobNames(orders), func(t *testing.T, b tableBed, table *oncelog.Table) {
					check(b.CreateTopic(t.Context(), "totals", stateConfig))
					b.putRows(table, "b", "2")
					feed := newFeed(b, table)
					var isOver atomic.Bool
					var feeder sync.WaitGroup
					changes, calls := 0, 0
					feeder.Go(func() {
						for ; !isOver.Load(); changes++ {
							feed()
							time.Sleep(time.Millisecond)
						}
					})
					began := time.Now()
					err := b.runToEnd(withTables(o, "state", "totals"), func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
						calls++
						total := numberIn(out, "state", "a") + numberIn(out, "totals", "sum")
						time.Sleep(10 * time.Millisecond)
						return out.Put("totals", []byte("sum"), fmt.Append(nil, total))
					})
					took := time.Since(began)
					isOver.Store(true)
					feeder.Wait()
					wantIs(t, err, nil)
					totals := must(b.OpenTable(t.Context(), "totals"))
					defer totals.Close()
					wantEntries(t, totals, "sum", strconv.Itoa(orders))
					callsMax := orders
					if kind == "replays" && name != "producer" && name != "transaction that sends" {
						callsMax = 3 * orders
					}
					if calls > callsMax || changes < orders/2 || took > time.Second {
						t.Errorf("%d orders have taken %d calls and %v, beside %d changes of the price", orders, calls, took, changes)
					}
				})
			})
		}
	}
}

// A single row was there when it was read. So the handler runs once for each record, and no request waits for it.
func TestRunPipeline_JoinThatOnlySendsStaysApart(t *testing.T) {
	for name, o := range pipelineKinds {
		t.Run(name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, jobNames(3), func(t *testing.T, b tableBed, table *oncelog.Table) {
				check(b.runToEnd(withTables(o, "state"), func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
					n := numberIn(out, "state", "a")
					if !meanwhile(func() { b.putRows(table, "a", strconv.Itoa(n+1)) }) {
						t.Error("a request has waited for the handler")
					}
					return sendNumber(out, n)
				}))
				b.wantOutput("1", "2", "3")
			})
		})
	}
}

func TestRunPipeline_ReservationDelaysOnlyItsKeyAndEnds(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"order"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		check(b.CreateTopic(t.Context(), "totals", stateConfig))
		o := withTables(pipelineKinds["Load"], "state", "totals")
		wantIs(t, b.runToEnd(o, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			price := must(out.Get("state", []byte("a")))
			for _, c := range []struct {
				key  string
				want time.Duration
			}{{"b", 0}, {"a", 10 * time.Second}, {"a", 0}} {
				began := time.Now()
				b.putRows(table, c.key, "2")
				if waited := time.Since(began).Round(time.Second); waited != c.want {
					t.Errorf("a request for %q has waited %v for a handler that hangs, want %v", c.key, waited, c.want)
				}
			}
			return out.Put("totals", []byte("sum"), price)
		}), oncelog.ErrConflict)
	})
}

// The feed sets the price from the window's own total. It can run again, so it is the one that loses, but never for long.
func TestRunPipeline_WindowBesideFeedThatReadsIt(t *testing.T) {
	const orders = 50
	for _, isPipeline := range []bool{false, true} {
		withRows(t, oncelog.Options{}, jobNames(orders), func(t *testing.T, b tableBed, table *oncelog.Table) {
			check(errors.Join(b.CreateTopic(t.Context(), "totals", stateConfig), b.CreateTopic(t.Context(), "quotes", oncelog.TopicConfig{})))
			totals := must(b.OpenTable(t.Context(), "totals"))
			defer totals.Close()
			feed := func() error {
				return b.transact(t.Context(), table, func(tx rowTxn) error {
					rowTxn{tx.Txn, tx.ctx, totals}.get("sum")
					time.Sleep(3 * time.Millisecond)
					return tx.add("a", 0)
				})
			}
			if isPipeline {
				feed = func() error {
					must(b.writer.SendAndWait(t.Context(), "quotes", entry("a", "1")))
					o := oncelog.PipelineOptions{Group: "feed", Topic: "quotes", Tables: []string{"state", "totals"}, StopAtEnd: true}
					return b.RunPipeline(t.Context(), o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
						numberIn(out, "totals", "sum")
						time.Sleep(3 * time.Millisecond)
						return out.Put("state", r.Key, r.Value)
					})
				}
			}
			var isOver atomic.Bool
			var feeder sync.WaitGroup
			changes := 0
			feeder.Go(func() {
				for ; !isOver.Load(); changes++ {
					wantIs(t, feed(), nil)
				}
			})
			wantIs(t, b.runToEnd(withTables(pipelineKinds["Tick"], "state", "totals"), func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
				total := numberIn(out, "state", "a") + numberIn(out, "totals", "sum")
				time.Sleep(10 * time.Millisecond)
				return out.Put("totals", []byte("sum"), fmt.Append(nil, total))
			}), nil)
			isOver.Store(true)
			feeder.Wait()
			wantEntries(t, totals, "sum", strconv.Itoa(orders))
			if changes < orders/4 {
				t.Errorf("the feed has committed %d times beside %d orders", changes, orders)
			}
		})
	}
}

// The earlier records of the transaction have read a single price, which has changed since.
func TestRunPipeline_FirstRecordWithTwoReads(t *testing.T) {
	for name, o := range pipelineKinds {
		t.Run(name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, jobNames(15), func(t *testing.T, b tableBed, table *oncelog.Table) {
				calls := 0
				wantIs(t, b.runToEnd(withTables(o, "state"), func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
					calls++
					key := []string{"a", "b", "other"}[r.Offset%3]
					numberIn(out, "state", key)
					if r.Offset == 14 {
						numberIn(out, "state", "a")
					} else {
						b.putRows(table, key, "2")
					}
					return nil
				}), nil)
				if calls != 15 {
					t.Errorf("the handler has run %d times", calls)
				}
			})
		})
	}
}

// More callers wait for the pipeline than Transact has producers.
func TestRunPipeline_ReservedKeyDelaysOnlyItsCallers(t *testing.T) {
	const callers = 200
	withRows(t, oncelog.Options{}, jobNames(3), func(t *testing.T, b tableBed, table *oncelog.Table) {
		check(b.CreateTopic(t.Context(), "totals", stateConfig))
		stop := b.start(withTables(pipelineKinds["Load"], "state", "totals"), func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			price := must(out.Get("state", []byte("a")))
			time.Sleep(time.Second)
			return out.Put("totals", []byte("sum"), price)
		})
		var calls sync.WaitGroup
		began := time.Now()
		for range callers {
			calls.Go(func() {
				wantIs(t, b.transact(t.Context(), table, func(tx rowTxn) error { return tx.add("a", 1) }), nil)
			})
		}
		time.Sleep(100 * time.Millisecond)
		b.putRows(table, "b", "2")
		other := time.Since(began)
		calls.Wait()
		if all := time.Since(began); other > 200*time.Millisecond || all > 1500*time.Millisecond {
			t.Errorf("a request for another key has returned after %v, and the others after %v", other, all)
		}
		wantIs(t, stop(), nil)
		wantEntries(t, table, "a", strconv.Itoa(1+callers))
	})
}

func TestRunPipeline_HandlerDoesNotWaitForItsOwnReservation(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"order"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		check(b.CreateTopic(t.Context(), "totals", stateConfig))
		began := time.Now()
		check(b.runToEnd(withTables(pipelineKinds["Load"], "state", "totals"), func(ctx context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			n := numberIn(out, "state", "a")
			return errors.Join(b.transact(ctx, table, func(tx rowTxn) error { return tx.add("a", 1) }), sendNumber(out, n))
		}))
		if took := time.Since(began); took > time.Second {
			t.Errorf("the pipeline has taken %v", took)
		}
	})
}

// A transaction has passed its check when it is prepared, so a statement must not see only the part after its commit.
func TestRunPipeline_JoinLosesToPreparedTransaction(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"ask"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "prepared", TwoPhase: true})
		check(p.Resolve(t.Context(), ""))
		tx := rowTxn{must(p.Begin(t.Context())), t.Context(), table}
		tx.put("a", "0")
		tx.put("b", "2")
		must(tx.Prepare(t.Context()))
		commit := sync.OnceFunc(func() { check(tx.commit()) })
		check(b.runToEnd(withState, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			a := numberIn(out, "state", "a")
			commit()
			return sendNumber(out, a+numberIn(out, "state", "b"))
		}))
		b.wantOutput("2")
	})
}

func ignoreRecord(context.Context, *oncelog.Record, *oncelog.Output) error { return nil }

// Customers keep changing a cart that is not due. Once a tick has deleted a row, they do not wait for the sweep either.
func TestTick_SweepCommitsBesideWriters(t *testing.T) {
	for name, newFeed := range feeds {
		t.Run(name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
				change := newFeed(b, table)
				b.set("b", "due")
				ticks := 0
				o := withState
				o.Tick = func(_ context.Context, _ int, _ time.Time, out *oncelog.Output) error {
					var due []string
					err := out.Each("state", nil, func(key, value []byte) error {
						if string(value) == "due" {
							due = append(due, string(key))
						}
						return nil
					})
					for _, key := range due {
						err = errors.Join(err, out.Send("out", message("", key)), out.Put("state", []byte(key), nil))
					}
					ticks++
					if ticks == 3 {
						b.set("c", "due")
					}
					if ticks != 2 && ticks < 6 && !meanwhile(change) && ticks > 1 {
						t.Errorf("a customer has waited for tick %d", ticks)
					}
					return err
				}
				stop := b.start(o, ignoreRecord)
				time.Sleep(10 * time.Second)
				wantIs(t, stop(), nil)
				b.wantOutput("b", "c")
			})
		})
	}
}

// A request moves money while each tick adds the accounts up.
func TestTick_ReportIsNotTorn(t *testing.T) {
	for _, report := range []string{"each time", "in its own table", "after silent ticks", "in a listed row", "in Flush"} {
		t.Run(report, func(t *testing.T) {
			withRows(t, oncelog.Options{}, []string{"x"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
				b.set("total", "0")
				ticks := 0
				var unsent []int
				o := withState
				o.Tick = func(_ context.Context, _ int, _ time.Time, out *oncelog.Output) error {
					ticks++
					if ticks > 4 {
						return nil
					}
					sum := 0
					a, other := strconv.Itoa(1-ticks), strconv.Itoa(1+ticks)
					move := sync.OnceFunc(func() { meanwhile(func() { b.putRows(table, "a", a, "b", other) }) })
					check(out.Each("state", nil, func(key, value []byte) error {
						if string(key) == "a" || string(key) == "b" {
							sum += must(strconv.Atoi(string(value)))
							move()
						}
						return nil
					}))
					switch {
					case ticks <= 2 && report == "after silent ticks":
						return nil
					case report == "in Flush":
						unsent = append(unsent, sum)
						return nil
					case report == "in a listed row":
						check(out.Put("state", []byte("total"), fmt.Append(nil, sum)))
					}
					return sendNumber(out, sum)
				}
				if report == "in Flush" {
					o.Flush = func(_ context.Context, _ int, out *oncelog.Output) (err error) {
						for _, sum := range unsent {
							err = errors.Join(err, sendNumber(out, sum))
						}
						unsent = nil
						return err
					}
				}
				stop := b.start(o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
					if report == "in its own table" {
						return out.Put("state", r.Value, []byte("0"))
					}
					return nil
				})
				time.Sleep(20 * time.Second)
				wantIs(t, stop(), nil)
				want := []string{"2", "2", "2", "2"}
				if report == "after silent ticks" {
					want = want[2:]
				}
				b.wantOutput(want...)
			})
		})
	}
}

func TestTick_ListingWithSeveralWorkers(t *testing.T) {
	for _, c := range []struct {
		name             string
		isLookup, closes bool
		want             error
	}{
		{"Output.Each in its own table", false, true, oncelog.ErrInvalidOptions},
		{"Table.Each in its own table", true, true, oncelog.ErrInvalidOptions},
		{"Output.Each in a join", false, false, nil},
		{"Table.Each in a join", true, false, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
				o := withState
				o.Workers = 2
				o.Tick = func(ctx context.Context, _ int, _ time.Time, out *oncelog.Output) error {
					each := func(key, _ []byte) error {
						if c.closes {
							return out.Put("state", key, nil)
						}
						return nil
					}
					if c.isLookup {
						return table.Each(ctx, nil, each)
					}
					return out.Each("state", nil, each)
				}
				wantIs(t, b.runToEnd(o, ignoreRecord), c.want)
				wantEntries(t, table, "a", "1", "b", "1")
			})
		})
	}
}

func TestRunPool_LogsRepeatedLosses(t *testing.T) {
	log := &poolBed{t: t}
	withRows(t, oncelog.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}, []string{"job"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		pool := &poolBed{Store: b.Store, t: t, attempts: map[string][]attempt{}}
		check(b.CreateTopic(t.Context(), "dead", oncelog.TopicConfig{}))
		pool.runFor(5*time.Second, oncelog.PoolOptions{}, func(ctx context.Context, _ *oncelog.Delivery, tx *oncelog.Txn) error {
			rowTxn{tx, ctx, table}.get("a")
			b.set("a", "1")
			return nil
		})
		log.wantLogged(`\"a\" in table \"state\"`, "Table.Get")
		if n := strings.Count(log.log.String(), "keeps losing"); n != 1 {
			t.Errorf("the losses are logged %d times", n)
		}
	})
}
