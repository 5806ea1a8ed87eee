package journal

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// heldQuorum commits a run when the test says so.
type heldQuorum struct {
	t   *testing.T
	j   *Journal
	log *waitingLog
	pos int64 // of the next batch

	mu       sync.Mutex // guards all below
	sizes    []int      // of the runs, in KiB
	outcomes []chan error
}

// committing runs a test on a journal without a file whose commits have been fast.
func committing(t *testing.T, test func(*heldQuorum)) {
	synctest.Test(t, func(t *testing.T) {
		q := &heldQuorum{t: t}
		q.j = started(t, Options{Commit: q.commit, Bytes: BytesDefault, Delay: never})
		q.log = join(t, q.j, 1, 0)
		t.Cleanup(q.commitAll)
		test(q)
	})
}

func (q *heldQuorum) commit(r Run) func() error {
	size := 0
	for i := range r.Frames() {
		_, length := r.Frame(i)
		size += length
	}
	outcome := make(chan error, 1)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sizes = append(q.sizes, size>>10)
	q.outcomes = append(q.outcomes, outcome)
	return func() error { return <-outcome }
}

// publish queues batches of some KiB one after the other. No caller waits for them.
func (q *heldQuorum) publish(batches int, kib int64) {
	for range batches {
		l, size := q.log, kib<<10
		if size > q.j.BatchMax() {
			l.handle.PublishLarge(0, q.pos, size, l.next, l.next+1, 0)
		} else {
			l.handle.Publish(make([]byte, size), 0, q.pos, l.next, l.next+1)
		}
		l.next++
		q.pos += size
		synctest.Wait()
	}
}

// flush lets a waiter ask for a flush.
func (q *heldQuorum) flush() {
	go func() {
		q.j.Waiting(1)
		defer q.j.Waiting(-1)
		q.j.StartFlush(q.t.Context())
	}()
	synctest.Wait()
}

// end ends the commit of a run, and reports whether that has begun.
func (q *heldQuorum) end(run int, err error) bool {
	q.mu.Lock()
	outcomes := q.outcomes
	q.mu.Unlock()
	if run >= len(outcomes) {
		return false
	}
	select {
	case outcomes[run] <- err:
	default: // It was ended before.
	}
	synctest.Wait()
	return true
}

func (q *heldQuorum) commitAll() {
	for run := 0; q.end(run, nil); run++ {
	}
}

func (q *heldQuorum) want(when string, durable int64, sizes ...int) {
	q.t.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.log.mu.Lock()
	defer q.log.mu.Unlock()
	if !slices.Equal(q.sizes, sizes) || q.log.durable != durable {
		q.t.Fatalf("%s, the runs have %v KiB and %d batches are durable, want %v and %d", when, q.sizes, q.log.durable, sizes, durable)
	}
}

func TestCommit_FullRunsOverlap(t *testing.T) {
	committing(t, func(q *heldQuorum) {
		q.publish(4*8, 64)
		q.want("with four full runs", 0, 512, 512, 512, 512)
		q.publish(10, 300)
		q.want("with a backlog", 0, 512, 512, 512, 512)
		q.end(1, nil)
		q.want("after the second commit", 0, 512, 512, 512, 512)
		q.end(0, nil)
		q.want("after the first commit", 16, 512, 512, 512, 512, 1800, 1200)
		q.commitAll()
		q.want("at the end", 42, 512, 512, 512, 512, 1800, 1200)
	})
}

func TestCommit_SmallRunWaitsForFullOnes(t *testing.T) {
	committing(t, func(q *heldQuorum) {
		q.publish(1, 600)
		q.publish(1, 10)
		q.flush()
		q.want("before the commit", 0, 600)
		q.end(0, nil)
		q.want("after the commit", 1, 600, 10)
	})
}

// A batch that is in its segment is read back for its run, so its bytes count.
func TestCommit_LargeBatchesOverlap(t *testing.T) {
	committing(t, func(q *heldQuorum) {
		q.publish(5, 3000)
		q.want("before a commit", 0, 3000, 3000, 3000, 3000)
	})
}

func TestCommit_FailureHidesLaterRuns(t *testing.T) {
	committing(t, func(q *heldQuorum) {
		deposed := errors.New("deposed")
		q.publish(3, 600)
		q.end(2, nil)
		q.end(1, deposed)
		q.end(0, nil)
		q.publish(1, 600)
		q.want("after the failure", 1, 600, 600, 600)
		if err := q.j.Err(); !errors.Is(err, deposed) {
			q.t.Errorf("the journal has the error %v", err)
		}
	})
}
