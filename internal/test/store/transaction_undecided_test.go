package store

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// TestCommit_ContextEndsBeforeDecision ends the context while the commit waits for another goroutine's flush. The outcome
// must be known, so that the transaction is aborted instead of holding its keys until its timeout.
func TestCommit_ContextEndsBeforeDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
		s := newStore(t, 1, oncelog.Options{FS: disk, Direct: true})
		plain := must(s.NewProducer(t.Context(), oncelog.ProducerOptions{Linger: time.Hour}))
		p := must(s.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "id", Linger: time.Hour}))
		check(p.Transact(t.Context(), sending("first", 0)))
		released := make(chan struct{})
		disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Sync && strings.Contains(op.Name, "/t-0/") {
				<-released
			}
			return nil
		}})
		var others sync.WaitGroup
		others.Go(func() { must(plain.SendAndWait(t.Context(), "t", message("", "plain"))) })
		synctest.Wait()

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var err error
		others.Go(func() { err = p.Transact(ctx, sending("second", 0)) })
		synctest.Wait()
		cancel()
		synctest.Wait()
		close(released)
		others.Wait()
		if !errors.Is(err, context.Canceled) || errors.Is(err, oncelog.ErrOutcomeUnknown) {
			t.Errorf("got %v, want context.Canceled with a known outcome", err)
		}
		check(p.Close(t.Context()))
		if ongoing := s.Transactions().List(txn.Filter{States: []txn.State{txn.Ongoing}}); len(ongoing) > 0 {
			t.Errorf("after Close, these transactions are ongoing: %+v", ongoing)
		}
	})
}
