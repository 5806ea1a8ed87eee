package stress

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
)

// slowView reads a partition in place from its start, and uses the batches after a pause in which
// their segment may be sealed, deleted, reopened or closed.
func slowView(store *oncelog.Store) error {
	tp := choose(steady, altered, mapped, cut)
	l, err := store.Partition(tp)
	if err != nil {
		return err
	}
	request := oncelog.FetchRequest{TopicPartition: tp, Offset: l.Frontiers().LogStart}
	results, err := store.Fetch(context.Background(), []oncelog.FetchRequest{request}, oncelog.FetchOptions{InPlace: true})
	if err != nil {
		return err
	}
	f := &results[0]
	defer f.Close()
	if f.Err != nil {
		return fmt.Errorf("fetch %s: %w", tp, f.Err)
	}
	time.Sleep(rand.N(10 * time.Millisecond))
	return f.View(func() error {
		sound := 0
		for b := range f.Batches() {
			if b.CheckCRC() == nil {
				sound += len(b)
			}
		}
		if sound == f.Len() {
			return nil
		}
		return fmt.Errorf("%s: the batches from offset %d have changed under a view", tp, request.Offset)
	})
}
