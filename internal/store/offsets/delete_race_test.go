package offsets

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// TestDeleteTopic_DuringCommit deletes a topic after a commit has found it, and before the commit has appended.
func TestDeleteTopic_DuringCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 1, log.Options{})
		var deleting sync.WaitGroup
		b.checked = func(*Commit) error {
			deleting.Go(func() {
				if _, err := b.s.DeleteTopic(ctx, "t"); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
			return nil
		}
		if _, err := b.s.Commit(ctx, "g", []Commit{at(0, 100)}, log.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
		deleting.Wait()
		if left := must(b.s.FetchAll(ctx, nil, "g", FetchOptions{})); len(left) > 0 {
			t.Errorf("the deleted topic has the offsets %+v", left)
		}

		b.checked = func(*Commit) error { return topic.ErrUnknownPartition }
		_, err := b.s.Commit(ctx, "g", []Commit{at(0, 100)}, log.AppendOptions{})
		if left := must(b.s.FetchAll(ctx, nil, "g", FetchOptions{})); !errors.Is(err, topic.ErrUnknownPartition) || len(left) > 0 {
			t.Errorf("a commit after the deletion returns %v, and leaves %+v", err, left)
		}
	})
}
