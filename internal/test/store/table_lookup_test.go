package store

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// rowWriter is a Txn or an Output.
type rowWriter struct {
	put  func(key, value string) error
	send func(topic string, m oncelog.Message) error
}

type rowFunc = func(context.Context, rowWriter) error

func writerOf(ctx context.Context, tx *oncelog.Txn, table *oncelog.Table) rowWriter {
	return rowWriter{
		put: func(key, value string) error { return tx.Put(ctx, table, []byte(key), []byte(value)) },
		send: func(topic string, m oncelog.Message) error {
			_, err := tx.Send(ctx, topic, m)
			return err
		},
	}
}

func writerOfOutput(out *oncelog.Output) rowWriter {
	return rowWriter{func(key, value string) error { return out.Put("state", []byte(key), []byte(value)) }, out.Send}
}

// runners has the ways in which the library runs a function again. Each runs it for the only record of the input, and
// returns its last error.
var runners = map[string]func(tableBed, *oncelog.Table, rowFunc) error{
	"Store.Transact": func(b tableBed, table *oncelog.Table, f rowFunc) error {
		return b.Transact(b.t.Context(), func(ctx context.Context, tx *oncelog.Txn) error { return f(ctx, writerOf(ctx, tx, table)) })
	},
	"RunPool": func(b tableBed, table *oncelog.Table, f rowFunc) (err error) {
		pool := &poolBed{Store: b.Store, t: b.t, attempts: map[string][]attempt{}}
		check(b.CreateTopic(b.t.Context(), "dead", oncelog.TopicConfig{}))
		pool.runFor(time.Minute, oncelog.PoolOptions{}, func(ctx context.Context, _ *oncelog.Delivery, tx *oncelog.Txn) error {
			err = f(ctx, writerOf(ctx, tx, table))
			if err != nil {
				return oncelog.GiveUp(err)
			}
			return nil
		})
		return err
	},
	"RunPipeline": func(b tableBed, _ *oncelog.Table, f rowFunc) error {
		return b.runToEnd(withState, func(ctx context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			return f(ctx, writerOfOutput(out))
		})
	},
}

func withRunners(t *testing.T, test func(t *testing.T, b tableBed, table *oncelog.Table, run func(rowFunc) error)) {
	for name, run := range runners {
		t.Run(name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, []string{"job"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
				test(t, b, table, func(f rowFunc) error { return run(b, table, f) })
			})
		})
	}
}

func lookUpNumber(ctx context.Context, table *oncelog.Table, key string) int {
	n, _ := strconv.Atoi(string(must(table.Get(ctx, []byte(key)))))
	return n
}

// The function adds the price "b" to the total "a". The total changes during its first run, and the price during each.
func TestTableGet_ThenPutLosesNoUpdate(t *testing.T) {
	withRunners(t, func(t *testing.T, b tableBed, table *oncelog.Table, run func(rowFunc) error) {
		runs := 0
		check(run(func(ctx context.Context, w rowWriter) error {
			derived, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			total := lookUpNumber(derived, table, "a") + lookUpNumber(ctx, table, "b")
			runs++
			if runs == 1 {
				b.putRows(table, "a", "10")
			}
			b.set("b", "1")
			return w.put("a", strconv.Itoa(total))
		}))
		wantEntries(t, table, "a", "11")
		if runs != 2 {
			t.Errorf("the function has run %d times", runs)
		}
	})
}

func TestTableEach_ThenPutLosesNoUpdate(t *testing.T) {
	withRunners(t, func(t *testing.T, b tableBed, table *oncelog.Table, run func(rowFunc) error) {
		change := sync.OnceFunc(func() { b.set("a", "2") })
		check(run(func(ctx context.Context, w rowWriter) error {
			return table.Each(ctx, []byte("a"), func(key, value []byte) error {
				change()
				return w.put(string(key), string(value)+"0")
			})
		}))
		wantEntries(t, table, "a", "20")
	})
}

// Each caller takes longer from its lookup to its write than claims last unused.
func TestTableGet_ThenWriteOfManyCallers(t *testing.T) {
	const callers = 20
	for _, sends := range []bool{false, true} {
		withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
			var calls sync.WaitGroup
			for range callers {
				calls.Go(func() {
					wantIs(t, runners["Store.Transact"](b, table, func(ctx context.Context, w rowWriter) error {
						next := strconv.Itoa(lookUpNumber(ctx, table, "a") + 1)
						time.Sleep(10 * time.Millisecond)
						if sends {
							return w.send("state", entry("a", next))
						}
						return w.put("a", next)
					}), nil)
				})
			}
			calls.Wait()
			wantEntries(t, table, "a", strconv.Itoa(1+callers))
			if n := b.Metrics().TableConflicts; n > 3*callers {
				t.Errorf("%d callers have had %d conflicts", callers, n)
			}
		})
	}
}

func TestTableGet_ThenPutInProducerTransact(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "own"})
		var outlived context.Context
		add := func(happens func()) error {
			return p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
				outlived = ctx
				next := strconv.Itoa(lookUpNumber(ctx, table, "a") + 1)
				happens()
				return writerOf(ctx, tx, table).put("a", next)
			})
		}
		wantIs(t, add(func() { b.set("a", "10") }), oncelog.ErrConflict)
		wantIs(t, add(func() {}), nil)
		wantEntries(t, table, "a", "11")

		// The context of a transaction that has ended notes nothing for the next one.
		wantIs(t, p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			lookUpNumber(outlived, table, "a")
			b.set("a", "20")
			return writerOf(ctx, tx, table).put("a", "30")
		}), nil)
	})
}

// Such a function may charge a card.
func TestTableGet_OfPriceRunsOnce(t *testing.T) {
	withRunners(t, func(t *testing.T, b tableBed, table *oncelog.Table, run func(rowFunc) error) {
		check(run(func(ctx context.Context, w rowWriter) error {
			price := lookUpNumber(ctx, table, "a")
			b.putRows(table, "a", strconv.Itoa(price+1))
			return w.send("out", message("", strconv.Itoa(price)))
		}))
		b.wantOutput("1")
	})
}

// A lookup does not see the count of an earlier record in the same transaction, even if a handler between them has.
func TestTableGet_CountingInPipelineIsRightOrRefused(t *testing.T) {
	const records = 200
	for _, sends := range []bool{false, true} {
		withRows(t, oncelog.Options{}, jobNames(records), func(t *testing.T, b tableBed, table *oncelog.Table) {
			o := withState
			if sends {
				o.Tables = nil
			}
			count := func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
				if r.Offset%2 == 1 && !sends {
					numberIn(out, "state", "count")
				}
				if r.Offset%2 == 1 {
					return nil
				}
				next := entry("count", strconv.Itoa(lookUpNumber(ctx, table, "count")+1))
				if sends {
					return out.Send("state", next)
				}
				return out.Put("state", next.Key, next.Value)
			}
			err := b.runToEnd(o, count)
			wantIs(t, err, oncelog.ErrInvalidOptions)
			wantMentions(t, err, "Output.Get")
			for calls := 0; err != nil && calls < records; calls++ {
				err = b.runToEnd(o, count)
			}
			wantEntries(t, table, "count", strconv.Itoa(records/2))
		})
	}
}

func TestTableGet_BeyondLimit(t *testing.T) {
	sample.Slow(t)
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		for _, reads := range []bool{false, true} {
			err := b.transact(t.Context(), table, func(tx rowTxn) error {
				for n := range 100_000 {
					lookUpNumber(tx.ctx, table, fmt.Sprint(n))
				}
				lookUpNumber(tx.ctx, table, "a")
				if reads {
					tx.get("a")
				}
				return writerOf(tx.ctx, tx.Txn, table).put("a", "2")
			})
			if reads {
				wantIs(t, err, nil)
			} else {
				wantIs(t, err, oncelog.ErrInvalidOptions)
			}
		}
	})
}

func (b tableBed) sendReceipt(ctx context.Context) error {
	return b.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		return writerOf(ctx, tx, nil).send("out", message("", "receipt"))
	})
}

func TestTransact_InsideFunctionThatMayRunAgain(t *testing.T) {
	t.Run("after the use of a table", func(t *testing.T) {
		withRunners(t, func(t *testing.T, b tableBed, table *oncelog.Table, run func(rowFunc) error) {
			wantIs(t, run(func(ctx context.Context, w rowWriter) error {
				return errors.Join(w.put("a", "2"), b.sendReceipt(ctx))
			}), oncelog.ErrInvalidOptions)
			b.wantOutput()
			wantEntries(t, table, "a", "1")
		})
	})
	t.Run("before it", func(t *testing.T) {
		withRunners(t, func(t *testing.T, b tableBed, table *oncelog.Table, run func(rowFunc) error) {
			wantIs(t, run(func(ctx context.Context, w rowWriter) error {
				return errors.Join(b.sendReceipt(ctx), w.put("a", "2"))
			}), oncelog.ErrInvalidOptions)
			wantEntries(t, table, "a", "1")
		})
	})
	t.Run("reads, or has a context from outside", func(t *testing.T) {
		withRunners(t, func(t *testing.T, b tableBed, table *oncelog.Table, run func(rowFunc) error) {
			check(run(func(ctx context.Context, w rowWriter) error {
				read := func(tx rowTxn) error {
					tx.get("b")
					return nil
				}
				return errors.Join(w.put("a", "2"), b.transact(ctx, table, read), b.sendReceipt(t.Context()))
			}))
			b.wantOutput("receipt")
		})
	})
}

func TestTransact_InsideFunctionThatRunsOnce(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"job"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		check(b.Transact(t.Context(), func(ctx context.Context, _ *oncelog.Txn) error {
			lookUpNumber(ctx, table, "a")
			return b.sendReceipt(ctx)
		}))
		p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "own"})
		check(p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			return errors.Join(rowTxn{tx, ctx, table}.add("a", 1), b.sendReceipt(ctx))
		}))
		check(b.runToEnd(withTables(pipelineKinds["Load"], "state"), func(ctx context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			return errors.Join(writerOfOutput(out).put("b", "2"), b.sendReceipt(ctx))
		}))
		b.wantOutput("receipt", "receipt", "receipt")
	})
}
