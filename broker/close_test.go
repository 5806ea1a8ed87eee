package broker_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// An operator who notices a mistyped retention stops the broker, perhaps with a context that a signal has ended.
func TestClose_RemovesNothing(t *testing.T) {
	t.Parallel()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	o := broker.Options{Store: oncelog.Options{FS: oncelog.NewMemFS()}}
	var reports atomic.Int32
	o.Store.Events = func(e oncelog.Event) {
		if e.Kind == oncelog.EventMaintenanceFailed && strings.Contains(e.File, "retention") {
			reports.Add(1)
		}
	}
	tp := oncelog.TopicPartition{Topic: "orders"}
	for run, closing := range []context.Context{t.Context(), t.Context(), ended, t.Context()} {
		b, err := broker.Start("data", o)
		if err != nil {
			t.Fatal(err)
		}
		ctx, s := t.Context(), b.Store()
		if run == 0 {
			err = s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 1, SegmentBytes: 2000})
		}
		p, refused := s.NewProducer(ctx, oncelog.ProducerOptions{})
		if err := errors.Join(err, refused); err != nil {
			t.Fatal(err)
		}
		if _, err := p.SendAndWait(ctx, tp.Topic, oncelog.Message{Value: make([]byte, 1500)}); err != nil {
			t.Fatal(err)
		}
		records := 0
		err = s.ReadTopic(ctx, tp.Topic, func(*oncelog.Record) error {
			records++
			return nil
		})
		if err := errors.Join(err, b.Close(closing)); err != nil || records != run+1 {
			t.Fatalf("run %d has %d records: %v", run+1, records, err)
		}
		if n := int(reports.Load()); n != run { // The first run has created the store.
			t.Fatalf("%d runs have reported the retention that they left, want %d", n, run)
		}
	}
}
