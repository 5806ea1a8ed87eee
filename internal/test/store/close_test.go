package store

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestClose_TransactionsHang: background work of the coordinator may hang in a call of the file
// system. Close must still return when its context ends.
func TestClose_TransactionsHang(t *testing.T) {
	var armed atomic.Bool
	inside, release := make(chan struct{}), make(chan struct{})
	fs := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && strings.Contains(op.Name, "__transaction_state") && armed.Swap(false) {
			close(inside)
			<-release
		}
		return nil
	}})
	s := newStore(t, 1, oncelog.Options{FS: fs, Direct: true, Transactions: oncelog.TransactionOptions{AbortInterval: 10 * time.Millisecond}})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", TransactionTimeout: time.Second, Linger: -1})
	tx, err := p.Begin(t.Context())
	if err == nil {
		_, err = tx.Send(t.Context(), "t", message("", "x"))
	}
	if err != nil {
		t.Fatal(err)
	}
	armed.Store(true)
	<-inside // its timeout is over, and it is being aborted
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	closed := make(chan error, 1)
	go func() { closed <- s.Close(ctx) }()
	select {
	case err = <-closed:
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("close: %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Error("it hangs")
	}
	close(release)
	if err := s.Close(context.Background()); err != nil {
		t.Errorf("close again: %v", err)
	}
}
