package oncelog

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// No call follows the Send, whether the timer or Send itself appends the batch.
func TestProducer_IdleReleasesStoredBatches(t *testing.T) {
	for _, manual := range []bool{false, true} {
		for _, o := range []ProducerOptions{{}, {Linger: -1}, {Linger: time.Hour, BatchBytes: 1}} {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				s, err := Open("data", Options{FS: NewMemFS(), Manual: manual, JournalBytes: 1 << 20})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close(ctx)
				p, err := s.NewProducer(ctx, o)
				if err := errors.Join(err, s.CreateTopic(ctx, "t", TopicConfig{})); err != nil {
					t.Fatal(err)
				}
				if _, err := p.Send(ctx, "t", Message{Value: []byte("a")}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				if manual {
					s.Work(ctx)
				}
				if kept := p.keptBytes.Load(); kept != 0 || p.releasing.Load() {
					t.Errorf("with Manual %t and %+v, the producer keeps %d bytes, and its timer runs: %t", manual, o, kept, p.releasing.Load())
				}
			})
		}
	}
}
