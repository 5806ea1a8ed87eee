package store

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// TestPartition_LookUps checks what a handle returns of a partition with a finished and an
// ongoing transaction. The handle is older than the topic, which was deleted and created again.
func TestPartition_LookUps(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p, err := s.Find(partition(0))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteTopic(t.Context(), partition(0).Topic); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Producers(); !errors.Is(err, oncelog.ErrUnknownPartition) {
		t.Errorf("Producers of a deleted topic: %v", err)
	}
	if err := s.CreateTopic(t.Context(), partition(0).Topic, oncelog.TopicConfig{}); err != nil {
		t.Fatal(err)
	}

	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for _, ms := range []int64{5, 9, 9, 7} {
		w.Add(ms, nil, []byte("v"))
	}
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Append(t.Context(), b, oncelog.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	if got, err := p.MaxTimestamp(oncelog.ReadCommitted); err != nil || got != (log.TimeOffset{Timestamp: 9, Offset: 1}) {
		t.Errorf("MaxTimestamp = %+v, %v", got, err)
	}

	producer := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "x"})
	x, err := producer.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ack, err := x.SendTo(t.Context(), partition(0), message("", "v"))
	if err != nil {
		t.Fatal(err)
	}
	if offset, err := ack.Wait(t.Context()); err != nil || offset != 4 {
		t.Fatalf("sent to offset %d, %v", offset, err)
	}
	id := producer.ID()
	if got, err := p.Ongoing(); err != nil || len(got) != 1 || got[0].Producer != id || got[0].First != 4 {
		t.Errorf("Ongoing = %+v, %v", got, err)
	}
	if got, err := p.Producers(); err != nil || len(got) != 1 || got[0].Producer != id || got[0].TxnFirst != 4 {
		t.Errorf("Producers = %+v, %v", got, err)
	}
	if err := x.Abort(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, err := p.Ongoing(); err != nil || len(got) != 0 {
		t.Errorf("Ongoing after the abort = %+v, %v", got, err)
	}

	// The leader epoch 0 has all offsets, up to the marker at 5. As in Kafka, the end of an
	// epoch that has not begun is unknown.
	if got, err := p.EpochEnd(0); err != nil || got != (log.EpochEnd{Epoch: 0, EndOffset: 6}) {
		t.Errorf("EpochEnd(0) = %+v, %v", got, err)
	}
	if got, err := p.EpochEnd(1); err != nil || got != (log.EpochEnd{Epoch: -1, EndOffset: -1}) {
		t.Errorf("EpochEnd(1) = %+v, %v", got, err)
	}
	if got, err := p.EpochFor(3); err != nil || got != 0 {
		t.Errorf("EpochFor(3) = %d, %v", got, err)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := p.EpochFor(3); !errors.Is(err, oncelog.ErrClosed) {
		t.Errorf("EpochFor after Close: %v", err)
	}
}
