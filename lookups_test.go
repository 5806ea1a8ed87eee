package oncelog

import (
	"context"
	"testing"

	"github.com/oncelog/oncelog/internal/invariant"
)

// TestTransaction_Lookups checks that the producer keeps its partitions, and only the
// coordinator looks them up by name: for the markers, and for what must be durable before them.
func TestTransaction_Lookups(t *testing.T) {
	if !invariant.Enabled {
		t.Skip("look-ups are counted with the build tag invariants only")
	}
	s, err := Open("data", Options{FS: NewMemFS(), Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(t.Context())
	const n = 10
	if err := s.CreateTopic(t.Context(), "t", TopicConfig{Partitions: n}); err != nil {
		t.Fatal(err)
	}
	p, err := s.NewProducer(t.Context(), ProducerOptions{TransactionalID: "p"})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close(t.Context())
	transact := func() int64 {
		before := s.catalog.Lookups()
		err := p.Transact(t.Context(), func(ctx context.Context, x *Txn) error {
			for i := range int32(n) {
				if _, err := x.SendTo(ctx, TopicPartition{Topic: "t", Index: i}, Message{Value: []byte("v")}); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return s.catalog.Lookups() - before
	}
	transact() // creates the state topics
	if got, most := transact(), int64(6*n+7); got > most {
		t.Errorf("a transaction over %d partitions looks up %d, want at most %d", n, got, most)
	} else {
		t.Logf("%d look-ups for %d partitions", got, n)
	}
}
