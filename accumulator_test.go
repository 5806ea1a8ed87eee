package oncelog

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// After an append with an unknown outcome, the duplicate that the log reports may be the batch of
// another producer. storedAt must distinguish them, also if the log has changed the header.
func TestAccumulator_StoredAt(t *testing.T) {
	succeed := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	build := func(timestamp int64, value string) batch.Batch {
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(timestamp, nil, []byte(value))
		b, err := w.Finish()
		succeed(err)
		return b
	}
	s, err := Open("data", Options{FS: NewMemFS()})
	succeed(err)
	defer s.Close(t.Context())
	succeed(s.CreateTopic(t.Context(), "t", TopicConfig{Timestamps: batch.LogAppendTime}))
	at, err := s.Find(TopicPartition{Topic: "t"})
	succeed(err)
	own := build(1, "own")
	for _, b := range []batch.Batch{build(1, "not"), own, build(2, "own")} {
		_, err := at.Append(t.Context(), b, AppendOptions{NoWait: true})
		succeed(err)
	}
	l := accumulator{at: at, bytes: own}
	for offset, want := range []bool{false, true, false, false, false} {
		if got := l.storedAt(int64(offset)); got != want {
			t.Errorf("offset %d: got %t, want %t", offset, got, want)
		}
	}
}
