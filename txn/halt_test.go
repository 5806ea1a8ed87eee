package txn

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// withJournal is a store whose journal can fail.
type withJournal struct {
	*bed
	err error
}

func (s *withJournal) JournalErr() error { return s.err }

// A commit waits for a partition that can still be repaired, but not after the journal has failed.
func TestEnd_JournalFailsBeforeMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, Options{})
		store := &withJournal{bed: b}
		b.c.p = store
		p := b.init("x")
		b.mustSend("x", p, part("t", 0), 0, 1)
		b.broken[part("t", 0)] = errors.New("the partition has failed")
		limited, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		ended := make(chan error, 1)
		go func() {
			_, err := b.c.End(limited, "x", p, EndOptions{Commit: true, TV2: true})
			ended <- err
		}()
		synctest.Wait()
		if len(ended) > 0 {
			t.Fatalf("End has not waited for the partition: %v", <-ended)
		}

		store.err = errors.New("the journal has failed")
		b.c.Work(t.Context())
		err := <-ended
		b.want(err, ErrOutcomeUnknown, "end")
		b.want(err, store.err, "end")
		_, err = b.c.InitProducerID(limited, "x", InitOptions{Wait: true})
		b.want(err, store.err, "init")
	})
}
