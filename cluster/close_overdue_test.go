package cluster_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/test/replace"
)

func TestClose_ReportsOverdueWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isReported atomic.Bool
		l := &quietListener{closed: make(chan struct{})}
		o := cluster.Options{Peers: map[int32]string{0: l.Addr().String()}, Listener: l, Store: oncelog.Options{FS: shop(t.Context(), "first")}}
		o.Store.Events = func(e oncelog.Event) {
			if e.Kind == oncelog.EventMaintenanceFailed && strings.Contains(e.File, "retention") {
				isReported.Store(true)
			}
		}
		node := open(t, o)
		check(node.Lead(t.Context(), func(ctx context.Context, store *oncelog.Store) error {
			check(store.ChangeTopic(ctx, "orders", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: time.Hour})))
			_, err := must(store.NewProducer(ctx, oncelog.ProducerOptions{})).SendAndWait(ctx, "orders", oncelog.Message{Value: []byte("second")})
			return err
		}))
		check(node.Close(t.Context()))
		if !isReported.Load() {
			t.Error("the node has skipped retention without an event")
		}
	})
}
