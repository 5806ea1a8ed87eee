package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// The load waits for the first transaction, and so it ends while the second one is ongoing.
func TestTimers_CountAfterLoadBesideTransaction(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		const count = 30_001 // With so many, the load only estimates their number until its end.
		var timers []oncelog.Message
		for i := range count {
			timers = append(timers, b.in(time.Hour, "", fmt.Sprint(i)))
		}
		b.start()
		b.send(timers...)
		b.pass(time.Second)
		b.stop()

		beginInTable := func(id string) *oncelog.Txn {
			p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: id})
			tx := must(p.Begin(t.Context()))
			must(tx.Send(t.Context(), pendingTP.Topic, message(id, "text")))
			check(p.Flush(t.Context()))
			return tx
		}
		first := beginInTable("first")
		b.start()
		second := beginInTable("second")
		check(first.Abort(t.Context()))
		b.pass(time.Second)
		b.wantCounts(count, 0, 0)
		check(second.Abort(t.Context()))
	})
}
