package broker_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// start starts a broker that ends with the test.
func start(t *testing.T, dir string, o broker.Options) *broker.Broker {
	t.Helper()
	b, err := broker.Start(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, b) })
	return b
}

// stop closes a broker, which may be closed already.
func stop(t *testing.T, b *broker.Broker) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := b.Close(ctx); err != nil {
		t.Errorf("close the broker: %v", err)
	}
}

// connect returns a client that ends with the test.
func connect(t *testing.T, b *broker.Broker, o ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.Addr())}, o...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// admin returns a client for topics and configurations.
func admin(t *testing.T, b *broker.Broker) *kadm.Client {
	t.Helper()
	return kadm.NewClient(connect(t, b))
}

// TestStart_Ready: a broker in memory is ready at once, and its client finds it.
func TestStart_Ready(t *testing.T) {
	began := time.Now()
	b := start(t, "", broker.Options{})
	t.Logf("ready in %v", time.Since(began))
	a := admin(t, b)
	if _, err := a.CreateTopic(t.Context(), 3, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	topics, err := a.ListTopics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := len(topics["orders"].Partitions); got != 3 {
		t.Errorf("the topic has %d partitions, want 3", got)
	}
}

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
