package store

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestManual_WaitsForAnotherCallersFlush appends while another goroutine is flushing. A Producer does that even in
// a program with one goroutine, and it is no sign of a full disk.
func TestManual_WaitsForAnotherCallersFlush(t *testing.T) {
	for name, c := range map[string]struct {
		flush, timeout time.Duration
		want           error
	}{
		"the flush ends":   {time.Second, time.Hour, nil},
		"the context ends": {2 * time.Second, time.Second, context.DeadlineExceeded},
		"the flush hangs":  {time.Minute, time.Hour, oncelog.ErrOutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var slow atomic.Bool
				fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: func(op faultfs.Op) error {
					if op.Kind == faultfs.Sync && slow.Swap(false) {
						time.Sleep(c.flush)
					}
					return nil
				}})
				s, err := oncelog.Open("d", oncelog.Options{FS: fsys, Manual: true})
				must(t, err)
				must(t, s.CreateTopic(t.Context(), "a", oncelog.TopicConfig{Partitions: 1}))
				var builder batch.Builder
				builder.Reset(nil, batch.Plain)
				builder.Add(1, nil, []byte("value"))
				b, err := builder.Finish()
				must(t, err)
				appendOne := func(ctx context.Context) error {
					_, err := s.Append(ctx, oncelog.TopicPartition{Topic: "a"}, b, oncelog.AppendOptions{})
					return err
				}
				must(t, appendOne(t.Context()))

				slow.Store(true)
				flushed := make(chan error)
				go func() { flushed <- appendOne(t.Context()) }()
				synctest.Wait()
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				if err := appendOne(ctx); !errors.Is(err, c.want) {
					t.Errorf("the append during the flush returned %v, want %v", err, c.want)
				}
				must(t, <-flushed)
				must(t, appendOne(t.Context()))
				must(t, s.Close(t.Context()))
			})
		})
	}
}
