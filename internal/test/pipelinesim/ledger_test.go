package pipelinesim

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/ledger"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// workloads is the number of workloads that take turns. The last one is that of package ledger.
const workloads = 4

func isLedger(seed uint64) bool { return seed%workloads == workloads-1 }

// hasRealClock reports whether a history is one of the ledgers whose disk fails. A commit that waits for the disk holds a
// mutex for which the timer of its producer waits, so a simulated clock would stand still.
func hasRealClock(seed uint64) bool { return isLedger(seed) && seed/workloads%2 == 1 }

// The events that only the ledger has.
const (
	failedTable event = "failed syncs of tables"
	longHold    event = "keys held for over a minute"
	nothing     event = "calm rounds"
)

func (h *history) pickLedgerEvent() event {
	if hasRealClock(h.seed) {
		return pick(h, crash, crash, failedSync, failedSync, failedTable, failedTable, failedTable, fullDisk, nothing)
	}
	return pick(h, crash, crash, crash, crash, crash, stop, stop, nothing, nothing, longHold)
}

func (h *history) playLedger() {
	h.count("ledgers", 1)
	for range 2 + h.rng.IntN(2) {
		h.live(func(l *life) {
			l.must(ledger.Create(l.ctx, l.store, l.seed))
			for rounds := 1 + h.rng.IntN(2); rounds > 0 && !l.isDamaged(); rounds-- {
				l.playLedgerRound(h.pickLedgerEvent())
			}
		})
	}
	h.live(func(l *life) {
		bank := (&round{life: l, event: nothing}).openBank()
		defer bank.Close()
		h.must(bank.Finish(l.ctx, func() []ledger.Promise { return l.promises().ledger }))
	})
}

// openBank checks the store.
func (r *round) openBank() *ledger.Bank {
	bank, err := ledger.Open(r.ctx, r.store, r.promises().ledger, r)
	r.must(err)
	return bank
}

// playLedgerRound runs the ledger for some steps. After a crash or a failed sync of the journal, it leaves it as it is.
func (l *life) playLedgerRound(e event) {
	r := &round{life: l, event: e}
	bank := r.openBank()
	load := ledger.Load{Callers: pick(l.history, 3, 8, 8, 24, 64), Workers: pick(l.history, 1, 2, 4, 4), Clerks: 1 + l.rng.IntN(6)}
	load.HasState = l.rng.IntN(6) == 0
	load.Steps = 4 + 48/load.Callers
	ctx, cancel := context.WithCancel(l.ctx)
	context.AfterFunc(l.ctx, cancel) // A crash must not stop the ledger before the clone is taken.
	struck, ended := make(chan struct{}), make(chan struct{})
	r.strike = func() { close(struck) }
	switch e {
	case crash:
		r.strike = l.die
	case failedSync:
		r.strike = l.failSync
	case stop:
		r.strike = cancel
	case longHold:
		load.Hold = 70 * time.Second
		r.strikeOnce()
	}
	r.operationsLeft.Store(1 + l.rng.Int64N(pick[int64](l.history, 30, 150, 400)))
	l.tracef("a round with %s begins: %+v", e, load)
	l.round.Store(r)
	defer l.round.Store(nil)

	l.goroutines.Go(func() {
		defer close(ended)
		defer bank.Close()
		bank.Run(ctx, load)
	})
	select {
	case <-struck:
		r.afflict(ended)
	case <-ended:
	case <-l.damaged:
	}
	select {
	case <-ended:
	case <-l.damaged:
	}
	hasStruck := r.hasStruck.Swap(true) // The event must not strike from now on.
	if hasStruck && (e == crash || e == failedSync) {
		<-l.damaged
	}
	if l.isDamaged() {
		yield(3000) // Calls that do not wait for their flush can still return.
	}
	l.must(nil)
}

// afflict plays the events that take time. ended is closed when the ledger has stopped.
func (r *round) afflict(ended <-chan struct{}) {
	switch r.event {
	case fullDisk:
		mem := r.mem
		mem.SetCapacity(mem.Used())
		time.Sleep(rand.N(100 * time.Millisecond))
		mem.SetCapacity(0)
		<-ended
		r.awaitSpace()
	case failedTable:
		r.failsTable.Store(true)
		for isOver := false; !isOver; {
			select {
			case <-ended:
				isOver = true
				r.failsTable.Store(false)
				time.Sleep(50 * time.Millisecond) // A sync in the background may just be failing.
			case <-time.After(time.Duration(1+rand.IntN(20)) * time.Millisecond):
			}
			r.reopenTables()
		}
	}
}

// awaitSpace waits until the store has noticed that the disk has space again.
func (r *round) awaitSpace() {
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		bank, err := ledger.Open(r.ctx, r.store, r.promises().ledger, r)
		if err == nil {
			bank.Close()
			return
		}
		if !errors.Is(err, oncelog.ErrNoSpace) || time.Now().After(end) {
			r.must(err)
		}
	}
}

func isOfTable(op faultfs.Op) bool {
	hasTable := slices.ContainsFunc(ledger.Tables, func(table string) bool { return strings.Contains(op.Name, "/"+table+"-") })
	return hasTable && strings.HasSuffix(op.Name, ".log")
}

// reopenTables reopens the partitions whose appends a failed sync has disabled.
func (r *round) reopenTables() {
	for _, table := range ledger.Tables {
		t, err := r.store.Topic(table)
		r.expect("Topic", err)
		for _, i := range t.Partitions {
			tp := oncelog.TopicPartition{Topic: table, Index: i}
			before, _ := owner.Inside(r.store).Log(tp) // Reopen has the error.
			r.expect("Reopen", r.store.Reopen(r.ctx, tp))
			if after, _ := owner.Inside(r.store).Log(tp); after != before {
				r.count("tables reopened", 1)
			}
		}
	}
}

// Note implements ledger.Observer.
func (r *round) Note(p ledger.Promise) { r.promise(func(m *model) { m.ledger = append(m.ledger, p) }) }

// Count implements ledger.Observer.
func (r *round) Count(what string, n int) { r.count(what, n) }

// Failed implements ledger.Observer. It checks that the event explains an error.
func (r *round) Failed(who string, err error) {
	hasStruck := r.hasStruck.Load()
	hasWaited := errors.Is(err, oncelog.ErrConflict) || errors.Is(err, txn.ErrConcurrent)
	switch {
	case errors.Is(err, ledger.ErrBroken):
		r.failf("%s: %v", who, err)
	case hasStruck && r.event == failedTable && !r.failsTable.Load():
		r.count("errors after "+string(r.event), 1)
	case hasStruck && r.event == longHold && hasWaited:
		r.count("requests that give up", 1)
	default:
		r.expect(who, err)
		r.count("errors after "+string(r.event), 1)
	}
}
