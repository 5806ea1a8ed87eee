package oncelog

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/log"
)

// tickInterval is how often a worker that keeps up with its input calls PipelineOptions.Tick.
const tickInterval = time.Second

// ticks decides when a worker calls PipelineOptions.Tick, and with which time.
//
// The worker reads the clock, and then the log ends of its partitions. Once it has passed all those ends, it calls Tick
// with that time. A log end includes the records of ongoing transactions, so the time is never ahead of them. The ends
// stay fixed, so the worker passes them even under a constant load. A plain timer would close windows ahead of a backlog,
// and a wait for a moment without input could last for ever.
type ticks struct {
	interval context.Context // ends when the next tick is due; nil before the first one
	cancel   context.CancelFunc

	isPending bool
	at        time.Time // of the pending tick
	ends      []tickEnd // which the worker must still pass for it
}

// tickEnd is where a partition ended at the time of a tick.
type tickEnd struct {
	source *source
	offset int64
}

// tick calls Tick if that is due, and the worker has caught up. The worker must be between two fetches.
func (w *pipelineWorker) tick() error {
	if w.o.Tick == nil {
		return nil
	}
	t := &w.ticks
	if t.interval == nil || (t.interval.Err() != nil && !w.o.StopAtEnd) {
		if err := w.beginInterval(); err != nil {
			return err
		}
	}
	for len(t.ends) > 0 && w.hasPassed(t.ends[len(t.ends)-1]) {
		t.ends = t.ends[:len(t.ends)-1]
	}
	if !t.isPending || len(t.ends) > 0 {
		return nil
	}
	t.isPending = false
	if err := w.begin(); err != nil {
		return err
	}
	return w.call("Tick", func(ctx context.Context, worker int, out *Output) error { return w.o.Tick(ctx, worker, t.at, out) })
}

// beginInterval notes the time and the ends for the next tick, unless the last one is still pending.
func (w *pipelineWorker) beginInterval() error {
	t := &w.ticks
	if t.cancel != nil {
		t.cancel()
	}
	t.interval, t.cancel = context.WithTimeout(w.working, tickInterval)
	if t.isPending {
		return nil
	}
	t.isPending = true
	t.at = w.store.now().Truncate(time.Millisecond) // A later record may have the timestamp of this millisecond.
	if err := w.reader.followTopic(w.working); err != nil {
		return err
	}
	for _, s := range w.reader.sources {
		l, err := w.store.readable(s.TopicPartition)
		if err != nil {
			return err
		}
		end := l.Frontiers().LogEnd
		t.ends = append(t.ends, tickEnd{source: s, offset: end})
		if w.o.StopAtEnd { // The worker stops at the last stable offset, which is always behind under a constant load.
			_ = l.Wait(t.interval, log.FrontierLastStable, end) // The next fetch returns the error of a failed partition.
		}
	}
	return nil
}

// hasPassed reports whether the worker has handled all records before an end that still exist. The partition may have
// been replaced since, or have lost records. A position that the next fetch will reset has passed nothing.
func (w *pipelineWorker) hasPassed(end tickEnd) bool {
	s := end.source
	if w.reader.find(s.TopicPartition) != s {
		return true
	}
	l, _ := w.store.checkPosition(s) // The next fetch reports the error.
	if l == nil {
		return false
	}
	logEnd := l.Frontiers().LogEnd
	return min(end.offset, logEnd) <= s.view.Position && s.view.Position <= logEnd
}
