package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// rowTxn is a transaction on one table.
type rowTxn struct {
	*oncelog.Txn
	ctx   context.Context
	table *oncelog.Table
}

// beginRows begins a transaction that is never run again.
func (b tableBed) beginRows(id string, table *oncelog.Table) rowTxn {
	p := newProducer(b.t, b.Store, oncelog.ProducerOptions{TransactionalID: id})
	return rowTxn{must(p.Begin(b.t.Context())), b.t.Context(), table}
}

// transact is Store.Transact on one table.
func (b tableBed) transact(ctx context.Context, table *oncelog.Table, f func(rowTxn) error) error {
	return b.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error { return f(rowTxn{tx, ctx, table}) })
}

func (r rowTxn) get(key string) string { return shownValue(must(r.Get(r.ctx, r.table, []byte(key)))) }

func (r rowTxn) put(key, value string) {
	check(r.Put(r.ctx, r.table, []byte(key), entry(key, value).Value))
}

func (r rowTxn) add(key string, n int) error {
	before, _ := strconv.Atoi(r.get(key))
	r.put(key, strconv.Itoa(before+n))
	return nil
}

func (r rowTxn) commit() error { return r.Commit(r.ctx) }

// withRows opens the table, in which "a" and "b" have the value 1.
func withRows(t *testing.T, o oncelog.Options, input []string, test func(*testing.T, tableBed, *oncelog.Table)) {
	withTableBed(t, o, input, func(t *testing.T, b tableBed) {
		b.set("a", "1")
		b.set("b", "1")
		test(t, b, openState(t, b.Store))
	})
}

func TestTxn_GetSeesPutButNotSend(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		for _, commits := range []bool{false, true} {
			tx := b.beginRows("tx", table)
			tx.put("a", "2")
			tx.put("b", noValue)
			tx.put("", "")
			must(must(tx.Send(t.Context(), "state", entry("c", "1"))).Wait(t.Context()))
			got := []string{tx.get("a"), tx.get("b"), tx.get(""), tx.get("c")}
			if want := []string{"2", noValue, "", noValue}; !slices.Equal(got, want) {
				t.Errorf("the transaction sees %q, want %q", got, want)
			}
			wantEntries(t, table, "a", "1", "b", "1", "", noValue, "c", noValue)
			if commits {
				check(tx.commit())
			} else {
				check(tx.Abort(t.Context()))
			}
		}
		wantEntries(t, table, "a", "2", "b", noValue, "", "", "c", "1")
	})
}

// The transaction reads "a" and the absent "new", and puts "b" unless it only reads. Something happens before its commit.
func TestTxn_Conflicts(t *testing.T) {
	for _, c := range []struct {
		name    string
		happens func(tableBed)
		key     string // of the conflict; empty: there is none
	}{
		{"another key changes", func(b tableBed) { b.set("other", "2") }, ""},
		{"another key is held", func(b tableBed) { b.begin("other", "2") }, ""},
		{"a change is aborted", func(b tableBed) { check(b.begin("a", "2").Abort(b.t.Context())) }, ""},
		{"the put key has changed before", func(b tableBed) { b.set("b", "2") }, ""},
		{"the cleaner runs", func(b tableBed) { b.compact() }, ""},
		{"the absent key comes and goes", func(b tableBed) { b.set("new", "1"); b.set("new", noValue) }, ""},
		{"the read key expires", func(b tableBed) { must(must(b.Find(stateTP)).DeleteRecords(b.t.Context(), 1)) }, ""},
		{"the read key changes", func(b tableBed) { b.set("a", "2") }, "a"},
		{"the read key gets its value again", func(b tableBed) { b.set("a", "1") }, "a"},
		{"the read key is deleted", func(b tableBed) { b.set("a", noValue) }, "a"},
		{"the cleaner removes its tombstone", func(b tableBed) { b.set("a", noValue); b.compact() }, "a"},
		{"it is deleted, and then expires", func(b tableBed) { b.set("a", noValue); must(must(b.Find(stateTP)).DeleteRecords(b.t.Context(), 1)) }, "a"},
		{"the read key is held", func(b tableBed) { b.begin("a", "2") }, "a"},
		{"it changes behind a held key", func(b tableBed) { b.begin("other", "2"); b.set("a", "2") }, "a"},
		{"the absent key comes", func(b tableBed) { b.set("new", "1") }, "new"},
		{"it comes in a new partition", func(b tableBed) { check(b.AddPartitions(b.t.Context(), "state", 2)); b.setIn(1, "new", "1") }, "new"},
	} {
		for _, puts := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/puts=%t", c.name, puts), func(t *testing.T) {
				withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
					check(b.ChangeTopic(t.Context(), "state", func(c *oncelog.TopicConfig) error {
						c.Cleanup |= oncelog.CleanupDelete
						return nil
					}))
					tx := b.beginRows("tx", table)
					tx.get("a")
					tx.get("new")
					if puts {
						tx.put("b", "of the transaction")
					}
					c.happens(b)
					end := must(must(b.Find(stateTP)).Offsets()).LogEnd
					err := tx.commit()
					if c.key == "" {
						wantIs(t, err, nil)
						return
					}
					wantIs(t, err, oncelog.ErrConflict)
					wantMentions(t, err, `"`+c.key+`"`, `"state"`)
					wantIs(t, tx.commit(), oncelog.ErrConflict)
					check(tx.Abort(t.Context()))
					written := must(must(b.Find(stateTP)).Offsets()).LogEnd - end
					if n := b.Metrics().TableConflicts; n != 1 || written != 0 || oncelog.ClassOf(err) != oncelog.ClassAbortable {
						t.Errorf("%d conflicts are counted, the loser has written %d records, and its error has the class %v", n, written, oncelog.ClassOf(err))
					}
				})
			})
		}
	}
}

// Each transaction reads a key in one table, and puts one in the other.
func TestTxn_WriteSkewOverTwoTables(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		check(b.CreateTopic(t.Context(), "second", stateConfig))
		second := must(b.OpenTable(t.Context(), "second"))
		defer second.Close()
		x, y := b.beginRows("x", table), b.beginRows("y", second)
		x.get("k")
		y.get("k")
		x.table, y.table = second, table
		x.put("k", "x")
		y.put("k", "y")
		check(x.commit())
		wantIs(t, y.commit(), oncelog.ErrConflict)
	})
}

func TestTxn_PreparedKeepsItsKeys(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "prepared", TwoPhase: true})
		check(p.Resolve(t.Context(), ""))
		tx := rowTxn{must(p.Begin(t.Context())), t.Context(), table}
		check(tx.add("a", 1))
		b.set("a", "10")
		_, err := tx.Prepare(t.Context())
		wantIs(t, err, oncelog.ErrConflict)
		check(tx.Abort(t.Context()))

		tx.Txn = must(p.Begin(t.Context()))
		check(tx.add("a", 1))
		must(tx.Prepare(t.Context()))
		wantIs(t, tx.Put(t.Context(), table, []byte("b"), nil), oncelog.ErrPrepared)
		added := inBackground(t, nil, func() error { return b.transact(t.Context(), table, func(tx rowTxn) error { return tx.add("a", 100) }) })
		if added() {
			t.Error("a transaction has changed a key that a prepared one holds")
		}
		check(tx.commit())
		added()
		wantEntries(t, table, "a", "111", "b", "1")
	})
}

func TestTxn_MistakesWithTables(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		other := newStore(t, 1, oncelog.Options{Direct: true})
		check(other.CreateTopic(t.Context(), "state", stateConfig))
		closed := openState(t, b.Store)
		closed.Close()
		for _, c := range []struct {
			table      *oncelog.Table
			key, value []byte
			want       error
		}{
			{table, nil, nil, batch.ErrInvalidRecord},
			{table, []byte("a"), make([]byte, 2<<20), batch.ErrTooLarge},
			{openState(t, other), []byte("a"), nil, oncelog.ErrInvalidOptions},
			{closed, []byte("a"), nil, oncelog.ErrClosed},
		} {
			wantIs(t, b.transact(t.Context(), table, func(tx rowTxn) error {
				tx.put("b", "2")
				wantIs(t, tx.Put(tx.ctx, c.table, c.key, c.value), c.want)
				return nil // The error of Put must prevent the commit.
			}), c.want)
		}
		wantEntries(t, table, "b", "1")

		ended := b.beginRows("tx", table)
		check(ended.commit())
		_, err := ended.Get(t.Context(), table, []byte("a"))
		wantIs(t, err, oncelog.ErrTxnEnded)
	})
}

func TestTransact_RunsAgainOnlyOnOutdatedValues(t *testing.T) {
	failure := errors.New("the balance is too low")
	for name, end := range map[string]func(rowTxn) error{
		"commit": func(tx rowTxn) error { return tx.add("b", 1) },
		"error":  func(rowTxn) error { return failure },
		"panic":  func(rowTxn) error { panic(failure) },
	} {
		t.Run(name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
				var seen []string
				var err error
				func() {
					defer func() {
						if r := recover(); r != nil {
							err = r.(error)
						}
					}()
					err = b.transact(t.Context(), table, func(tx rowTxn) error {
						seen = append(seen, tx.get("a"))
						if len(seen) <= 5 {
							b.set("a", strconv.Itoa(len(seen)+1))
						}
						return end(tx)
					})
				}()
				if !slices.Equal(seen, []string{"1", "2", "3", "4", "5", "6"}) || (err == failure) == (name == "commit") {
					t.Errorf("the function has seen %q, and has ended with %v", seen, err)
				}
				began := time.Now()
				check(b.transact(t.Context(), table, func(tx rowTxn) error { return tx.add("a", 1) }))
				if waited := time.Since(began); waited > time.Second {
					t.Errorf("the claims of the call have held up the next one for %v", waited)
				}
			})
		})
	}
}

func TestTransact_WaitsForHeldKey(t *testing.T) {
	log := &poolBed{t: t}
	withRows(t, oncelog.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "client", TransactionTimeout: 10 * time.Minute})
		holder := must(p.Begin(t.Context()))
		must(must(holder.Send(t.Context(), "state", entry("a", "10"))).Wait(t.Context()))
		var runs atomic.Int32
		add := func(ctx context.Context, key string) error {
			return b.transact(ctx, table, func(tx rowTxn) error {
				runs.Add(1)
				return errors.Join(tx.add(key, 1), tx.add("b", 1))
			})
		}
		briefly, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := add(briefly, "a")
		wantIs(t, err, context.DeadlineExceeded)
		wantIs(t, err, oncelog.ErrConflict)
		wantMentions(t, add(t.Context(), "a"), "has tried for 1m0s")
		log.wantLogged("transactional_id=client")

		var waiting sync.WaitGroup
		for range 100 { // They are more than can run at once.
			waiting.Go(func() { wantIs(t, add(t.Context(), "a"), nil) })
		}
		time.Sleep(10 * time.Second)
		check(add(t.Context(), "free"))
		if n := runs.Load(); n != 103 {
			t.Errorf("the functions have run %d times, want once each", n)
		}
		check(holder.Commit(t.Context()))
		waiting.Wait()
		wantEntries(t, table, "a", "110", "b", "102")
	})
}

func TestTransact_ClaimsDoNotBlockForEver(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		addOne := func(tx rowTxn) error { return tx.add("a", 1) }
		began := time.Now()
		err := b.transact(t.Context(), table, func(tx rowTxn) error {
			return errors.Join(addOne(tx), b.transact(tx.ctx, table, addOne))
		})
		wantMentions(t, err, "would repeat the transaction inside it")
		check(b.transact(t.Context(), table, addOne))
		wantEntries(t, table, "a", "2")

		hangs := make(chan struct{})
		defer close(hangs)
		go b.transact(t.Context(), table, func(tx rowTxn) error {
			if tx.get("a") == "2" {
				b.set("a", "3")
			} else {
				<-hangs
			}
			return nil
		})
		time.Sleep(time.Second)
		check(b.transact(t.Context(), table, addOne))
		wantEntries(t, table, "a", "4")
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("the calls have taken %v", took)
		}
	})
}

func TestTransact_ConflictCostsDeliveryNoAttempt(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"job"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		q := newQueue(t, b.Store, oncelog.QueueOptions{})
		job := must(q.Receive(t.Context()))
		check(b.transact(t.Context(), table, func(tx rowTxn) error {
			if tx.get("a") == "1" {
				b.set("a", "10")
			}
			return errors.Join(tx.Accept(tx.ctx, job), tx.add("a", 1))
		}))
		wantEntries(t, table, "a", "11")
		time.Sleep(time.Minute)
		wantDeliveries(t, q)
	})
}

func TestRunPool_ConflictsCostNoAttempt(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"job"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		pool := &poolBed{Store: b.Store, t: t, attempts: map[string][]attempt{}}
		check(b.CreateTopic(t.Context(), "dead", oncelog.TopicConfig{}))
		pool.runFor(time.Minute, oncelog.PoolOptions{}, func(ctx context.Context, job *oncelog.Delivery, own *oncelog.Txn) error {
			tx := rowTxn{own, ctx, table}
			switch tx.get("a") {
			case "1":
				b.set("a", "2")
				return oncelog.GiveUp(errors.New("this failure is outdated"))
			case "2":
				b.set("a", "3")
			case "3":
				wantIs(t, b.Transact(ctx, func(ctx context.Context, other *oncelog.Txn) error { return other.Accept(ctx, job) }), oncelog.ErrInvalidOptions)
				b.set("a", "4")
			}
			return tx.add("a", 10)
		})
		pool.wantCounts("job", 1, 1, 1, 1)
		pool.wantDead()
		wantEntries(t, table, "a", "14")
	})
}

// The function calls a backend before it reads. Its second run must hold the key from the read on, and not before.
func TestRerun_ClaimsBeginAtFirstRead(t *testing.T) {
	for name, run := range map[string]func(tableBed, *oncelog.Table, func(rowTxn) error){
		"Transact": func(b tableBed, table *oncelog.Table, f func(rowTxn) error) {
			wantIs(b.t, b.transact(b.t.Context(), table, f), nil)
		},
		"RunPool": func(b tableBed, table *oncelog.Table, f func(rowTxn) error) {
			pool := &poolBed{Store: b.Store, t: b.t, attempts: map[string][]attempt{}}
			check(b.CreateTopic(b.t.Context(), "dead", oncelog.TopicConfig{}))
			pool.runFor(time.Minute, oncelog.PoolOptions{}, func(ctx context.Context, _ *oncelog.Delivery, tx *oncelog.Txn) error {
				return f(rowTxn{tx, ctx, table})
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, []string{"job"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
				var requests sync.WaitGroup
				request := func() {
					time.Sleep(100 * time.Millisecond)
					wantIs(t, b.transact(t.Context(), table, func(tx rowTxn) error { return tx.add("a", 1) }), nil)
				}
				var seen []string
				run(b, table, func(tx rowTxn) error {
					if len(seen) == 1 {
						requests.Go(request)
					}
					time.Sleep(time.Second)
					seen = append(seen, tx.get("a"))
					if len(seen) <= 2 {
						requests.Go(request)
					}
					time.Sleep(time.Second)
					return tx.add("a", 10)
				})
				requests.Wait()
				if want := []string{"1", "3"}; !slices.Equal(seen, want) {
					t.Errorf("the function has read %q, want %q", seen, want)
				}
				wantEntries(t, table, "a", "14")
			})
		})
	}
}

// The reruns have all turns of Transact when they wait for a key, so the call that has claimed it gets no turn.
func TestTransact_SlowRerunsBesideQuickOnes(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		holder := b.begin("a", "1")
		var calls sync.WaitGroup
		for n := range 200 {
			calls.Go(func() {
				wantIs(t, b.transact(t.Context(), table, func(tx rowTxn) error {
					time.Sleep(time.Duration(min(n%10, 1)) * 100 * time.Millisecond)
					return tx.add("a", 1)
				}), nil)
			})
		}
		time.Sleep(time.Second)
		check(holder.Commit(t.Context()))
		began := time.Now()
		calls.Wait()
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the reruns have taken %v", took)
		}
		wantEntries(t, table, "a", "201")
	})
}

// Whatever has read a commit returns only after its flush, and fails with it.
func TestTable_UnflushedCommit(t *testing.T) {
	for _, fails := range []bool{false, true} {
		var isHeld atomic.Bool
		var resume chan struct{}
		disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
			if !isHeld.Load() || !strings.Contains(op.Name, "journal") {
				return nil
			}
			if <-resume; fails {
				return syscall.EIO
			}
			return nil
		}})
		withRows(t, oncelog.Options{FS: disk}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
			reader, failer := b.beginRows("reader", table), newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "failer"})
			resume = make(chan struct{})
			isHeld.Store(true)
			must(b.writer.Send(t.Context(), "state", entry("a", "2")))
			time.Sleep(time.Second)
			if got := reader.get("a"); got != "2" {
				t.Errorf("a transaction reads %q", got)
			}
			wantEntries(t, table, "b", "1")
			failure := errors.New("the function fails")
			results := make(chan error, 3)
			go func() { results <- reader.commit() }()
			go func() {
				_, err := table.Get(t.Context(), []byte("a"))
				results <- err
			}()
			go func() {
				err := failer.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
					rowTxn{tx, ctx, table}.get("a")
					return failure
				})
				if errors.Is(err, failure) {
					err = nil
				}
				results <- err
			}()
			time.Sleep(time.Second)
			if len(results) > 0 {
				t.Errorf("%d calls have returned before the flush of what they have read", len(results))
			}
			close(resume)
			for range cap(results) {
				if err := <-results; (err != nil) != fails || errors.Is(err, oncelog.ErrOutcomeUnknown) {
					t.Errorf("the flush fails: %t, and a call has returned %v", fails, err)
				}
			}
			if fails {
				_ = b.Close(t.Context()) // It returns the failure of the journal.
			}
		})
	}
}

// A reader may get an event between the markers of its transaction. The lookup must then wait for the marker in the table.
func TestTable_ShowsCommitWhoseEventWasSeen(t *testing.T) {
	var isHeld atomic.Bool
	var resume chan struct{}
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if isHeld.Load() && op.Kind == faultfs.Write && strings.Contains(op.Name, "state-0") && !strings.Contains(op.Name, "__") {
			<-resume
		}
		return nil
	}})
	withRows(t, oncelog.Options{FS: disk, Direct: true, Durability: oncelog.DurabilityOS}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		tx := b.begin("a", "2")
		must(must(tx.Send(t.Context(), "out", message("", "event"))).Wait(t.Context()))
		time.Sleep(time.Second) // A linger timer that waits for the commit would stop the simulated clock.
		resume = make(chan struct{})
		isHeld.Store(true)
		committed := inBackground(t, nil, func() error { return tx.Commit(t.Context()) })
		committed()
		b.wantOutput("event")
		found := inBackground(t, nil, func() error {
			wantEntries(t, table, "a", "2")
			return nil
		})
		found()
		close(resume)
		if !committed() || !found() {
			t.Error("the commit or the lookup still waits")
		}
	})
}

func listRows(each func(f func(key, value []byte) error) error) string {
	var rows []string
	check(each(func(key, value []byte) error {
		rows = append(rows, string(key)+"="+string(value))
		return nil
	}))
	slices.Sort(rows)
	return strings.Join(rows, " ")
}

func TestTable_Each(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"a"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
		b.begin("a-ongoing", "1")
		b.set("a-hidden", "")
		b.set("a-deleted", "1")
		b.set("a-deleted", noValue)
		check(b.AddPartitions(t.Context(), "state", 2))
		b.setIn(1, "b", "2") // Only a call that would list this key fails.
		got := listRows(func(f func(key, value []byte) error) error { return table.Each(t.Context(), []byte("a"), f) })
		if want := "a-hidden= a=1"; got != want {
			t.Errorf("Each lists %q, want %q", got, want)
		}
		wantMentions(t, table.Each(t.Context(), nil, func(_, _ []byte) error { return nil }), "partitions 0 and 1")
		stop := errors.New("stop")
		if err := table.Each(t.Context(), []byte("a"), func(_, _ []byte) error { return stop }); err != stop {
			t.Errorf("Each has returned %v", err)
		}

		var runs []string
		check(b.runToEnd(withState, func(_ context.Context, _ *oncelog.Record, out *oncelog.Output) error {
			check(errors.Join(out.Put("state", []byte("a-new"), []byte("1")), out.Put("state", []byte("a"), nil)))
			runs = append(runs, listRows(func(f func(key, value []byte) error) error {
				return out.Each("state", []byte("a"), func(key, value []byte) error {
					return errors.Join(f(key, value), out.Send("out", oncelog.Message{Value: key}))
				})
			}))
			if len(runs) == 1 {
				b.set("a-hidden", "changed")
			} else {
				b.set("a-added", "1")
			}
			return nil
		}))
		if want := []string{"a-hidden= a-new=1", "a-hidden=changed a-new=1"}; !slices.Equal(runs, want) {
			t.Errorf("the handler has listed %q, want %q", runs, want)
		}
	})
}

func TestTable_EachWhileRowsChange(t *testing.T) {
	withTableBed(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed) {
		const keys = 300
		b.setAll(keys, "1")
		table := openState(t, b.Store)
		times := map[string]int{}
		check(table.Each(t.Context(), nil, func(key, _ []byte) error {
			times[string(key)]++
			if len(times)%100 == 0 {
				b.setAll(keys, "2")
				b.compact()
			}
			return b.transact(t.Context(), table, func(tx rowTxn) error { return tx.add(string(key), 1) })
		}))
		delete(times, "filler")
		if most := slices.Max(slices.Collect(maps.Values(times))); len(times) != keys || most != 1 {
			t.Errorf("Each has listed %d of %d keys, up to %d times", len(times), keys, most)
		}
	})
}

func TestRunPipeline_Conflicts(t *testing.T) {
	withLoad := withState
	withLoad.Load = func(context.Context) error { return nil }
	for name, c := range map[string]struct {
		o      oncelog.PipelineOptions
		isJoin bool // The handler puts nothing in the table that it reads.
		isPut  bool // The key changes by a Txn.Put, and not by a producer's record.
		output string
	}{
		"replay":               {o: withState, output: "5"},
		"state in memory":      {o: withLoad},
		"join":                 {o: withLoad, isJoin: true, output: "1"},
		"join that may replay": {o: withState, isJoin: true, output: "1"},
		"join with a Txn.Put":  {o: withState, isJoin: true, isPut: true, output: "5"},
	} {
		t.Run(name, func(t *testing.T) {
			withRows(t, oncelog.Options{}, []string{"a"}, func(t *testing.T, b tableBed, table *oncelog.Table) {
				check(b.CreateTopic(t.Context(), "own", stateConfig))
				c.o.Tables = []string{"state", "own"}
				b.putRows(table, "b", "2")
				err := b.runToEnd(c.o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
					value := must(out.Get("state", r.Value))
					switch {
					case string(value) != "1":
					case c.isPut:
						b.putRows(table, "a", "5")
					default:
						b.set("a", "5")
					}
					target := map[bool]string{false: "state", true: "own"}[c.isJoin]
					return errors.Join(out.Put(target, []byte("copy"), value), out.Send("out", oncelog.Message{Value: value}))
				})
				if c.output == "" {
					wantIs(t, err, oncelog.ErrConflict)
					wantMentions(t, err, "Load, Flush or Tick")
					b.wantOutput()
					b.wantNoneOngoing()
					return
				}
				wantIs(t, err, nil)
				b.wantOutput(c.output)
			})
		})
	}
}

func TestRunPipeline_FailureOnOutdatedValues(t *testing.T) {
	withRows(t, oncelog.Options{}, []string{"b", "a"}, func(t *testing.T, b tableBed, _ *oncelog.Table) {
		check(b.runToEnd(withState, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			if r.Offset == 1 && string(must(out.Get("state", r.Value))) == "1" {
				b.set("a", "5")
				panic("the value is outdated")
			}
			return countValues(ctx, r, out)
		}))
		b.wantOutput("2", "6")
	})
}

func TestRunPipeline_WorkersOnOneKey(t *testing.T) {
	const records = 30_000
	log := &poolBed{t: t}
	withRows(t, oncelog.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		for nth := range 2 {
			mustAppend(t, b.Store, partition(nth), slices.Repeat([]string{"sum"}, records/2)...)
		}
		o := withState
		o.Workers = 2
		var calls atomic.Int64
		check(b.runToEnd(o, func(ctx context.Context, r *oncelog.Record, out *oncelog.Output) error {
			calls.Add(1)
			time.Sleep(10 * time.Microsecond)
			return countValues(ctx, r, out)
		}))
		wantEntries(t, table, "sum", strconv.Itoa(records))
		warnings := strings.Count(log.log.String(), "handles most records twice")
		if n := calls.Load(); warnings != 1 || n > records*3/2 {
			t.Errorf("the handler has run %d times for %d records, with %d warnings", n, records, warnings)
		}
	})
}

// The keys of an ongoing transaction count while it lasts, and the commits behind it take what they would anyway.
func TestTable_MemoryOfOngoingTransaction(t *testing.T) {
	const keys = 200_000
	sample.Slow(t)
	withRows(t, oncelog.Options{Direct: true, Durability: oncelog.DurabilityOS}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		bytesPerKey := func() int64 {
			check(b.transact(t.Context(), table, func(tx rowTxn) error { return tx.add("a", 1) }))
			return b.Metrics().TableBytes / keys
		}
		tx := b.begin("first", "1")
		b.setAll(keys, "1")
		b.setAll(keys, "2")
		hidden := bytesPerKey()
		for n := range keys {
			must(tx.Send(t.Context(), "state", entry(fmt.Sprint(n), "3")))
		}
		must(must(tx.Send(t.Context(), "state", entry("last", "3"))).Wait(t.Context()))
		ongoing := bytesPerKey()
		check(tx.Abort(t.Context()))
		if after := bytesPerKey(); hidden > 32+(2<<20)/keys || ongoing < hidden+40 || ongoing > hidden+55 || after > hidden+3 {
			t.Errorf("a key takes %d bytes behind a transaction, %d while that has it too, and then %d", hidden, ongoing, after)
		}
	})
}

// A function may have read a commit that the stop of the store loses, so its error is no answer for the caller.
func TestTransact_ErrorAfterStopIsNoAnswer(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		errTaken := errors.New("the name is taken")
		p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "registry"})
		for _, c := range []struct {
			transact func(context.Context, func(context.Context, *oncelog.Txn) error) error
			close    func(context.Context) error
		}{{p.Transact, p.Close}, {b.Transact, b.Close}} {
			err := c.transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
				must(tx.Get(ctx, table, []byte("name")))
				_ = c.close(wait.Spent())
				return errTaken
			})
			if errors.Is(err, errTaken) || !errors.Is(err, oncelog.ErrClosed) {
				t.Errorf("Transact returns %v, want ErrClosed", err)
			}
		}
	})
}

// endsAtLook is a context that is cancelled right after one call of Err.
type endsAtLook struct {
	context.Context
	cancel context.CancelFunc
	looks  atomic.Int64 // before that one; negative: it never comes
}

func (c *endsAtLook) Err() error {
	err := c.Context.Err()
	if c.looks.Add(-1) == -1 {
		c.cancel()
		synctest.Wait()
	}
	return err
}

// Whenever the context ends, the error of a function is not returned without the check of what it has read.
func TestTransact_ErrorAtEndOfContextIsChecked(t *testing.T) {
	withRows(t, oncelog.Options{}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		errOutdated := errors.New("the value is outdated")
		for looks := range int64(5) {
			ctx := &endsAtLook{}
			ctx.Context, ctx.cancel = context.WithCancel(t.Context())
			ctx.looks.Store(-1)
			runs := 0
			err := b.Transact(ctx, func(inner context.Context, tx *oncelog.Txn) error {
				if runs++; runs > 1 {
					return nil
				}
				must(tx.Get(inner, table, []byte("a")))
				b.set("a", "2")
				ctx.looks.Store(looks)
				return errOutdated
			})
			ctx.cancel()
			if errors.Is(err, errOutdated) {
				t.Errorf("after %d looks at the context, Transact returns %v", looks, err)
			}
		}
	})
}

// With flushes of 10 ms, the 64 producers of Transact serve a queue of 3,000 requests in half a second.
func TestTransact_HotKeyDelaysOnlyItsCallers(t *testing.T) {
	sample.Slow(t)
	const callers, calls = 3000, 4
	var isSlow atomic.Bool
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if isSlow.Load() && op.Kind == faultfs.Sync && strings.Contains(op.Name, "journal") {
			time.Sleep(10 * time.Millisecond)
		}
		return nil
	}})
	withRows(t, oncelog.Options{FS: disk}, nil, func(t *testing.T, b tableBed, table *oncelog.Table) {
		addOne := func(key string) {
			wantIs(t, b.transact(t.Context(), table, func(tx rowTxn) error { return tx.add(key, 1) }), nil)
		}
		addOne("b")
		time.Sleep(time.Second) // A linger timer that waits for an append would stop the simulated clock.
		isSlow.Store(true)
		defer isSlow.Store(false)
		var requests sync.WaitGroup
		for range callers {
			requests.Go(func() {
				for range calls {
					addOne("hot")
				}
			})
		}
		running, end := context.WithCancel(t.Context())
		go func() {
			requests.Wait()
			end()
		}()
		var longest time.Duration
		for running.Err() == nil {
			called := time.Now()
			addOne("b")
			longest = max(longest, time.Since(called))
		}
		if longest > 1500*time.Millisecond {
			t.Errorf("a transaction on another key has waited %v", longest)
		}
		wantEntries(t, table, "hot", strconv.Itoa(callers*calls))
	})
}
