package txn

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// Participants that a program implements do not need to know which ids the logs have.
func TestNewProducerID_SkipsIDsInLogs(t *testing.T) {
	b := newBed(t, Options{})
	first, err := b.c.NewProducerID(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for i := range int32(3) {
		var w batch.Builder
		w.Reset(nil, batch.BuilderOptions{Producer: batch.Producer{ID: first.ID + 1 + int64(i)}})
		w.Add(at0, nil, []byte("mirrored"))
		raw, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		l, err := b.Partition(part("t", i))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.Append(ctx, raw, log.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if p, err := b.c.NewProducerID(ctx); err != nil || p.ID != first.ID+4 {
		t.Errorf("got the id %d and %v, want %d", p.ID, err, first.ID+4)
	}
}
