package journal

import "testing"

// TestRelease_WantedFlush checks that every method that takes flushMu wakes the
// journal's goroutine afterwards if a flush is wanted. A waiter whose TryFlush failed
// against the method has nothing else that makes the flush.
func TestRelease_WantedFlush(t *testing.T) {
	for name, use := range map[string]func(j *Journal, other *waitingLog){
		"Due":       func(j *Journal, _ *waitingLog) { j.Due() },
		"Free":      func(j *Journal, _ *waitingLog) { must(t, j.Free(0)) },
		"CloseHalf": func(j *Journal, _ *waitingLog) { j.CloseHalf() },
		"Block":     func(j *Journal, _ *waitingLog) { j.Block() },
		"Leave":     func(_ *Journal, other *waitingLog) { other.handle.Leave() },
	} {
		t.Run(name, func(t *testing.T) {
			j := started(t, Options{Manual: true})
			l, other := join(t, j, 1, 1), join(t, j, 2, 1)
			l.publish(0, nil)
			j.Waiting(1)
			defer j.Waiting(-1)
			use(j, other)
			select {
			case <-j.kicked:
			default:
				t.Error("nothing makes the flush that is wanted")
			}
		})
	}
}
