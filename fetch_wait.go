package oncelog

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// poller is the state of a fetch that waits. A store reuses them, so that a wait allocates nothing.
type poller struct {
	timer   *time.Timer
	changed chan int // one for all partitions
	waits   []awaited
	watches []log.Watch // one for each of waits
}

// awaited is a partition during a wait.
type awaited struct {
	next  int64 // offset after the counted batches
	shown int64 // end of what was visible then
}

// newPoller returns a poller for n partitions whose timer runs. Pass it to endPoller.
func (s *Store) newPoller(n int, wait time.Duration) *poller {
	p, ok := s.pollers.Get().(*poller)
	if ok {
		p.timer.Reset(wait)
	} else {
		p = &poller{timer: time.NewTimer(wait), changed: make(chan int, 1)}
	}
	p.waits, p.watches = slices.Grow(p.waits[:0], n)[:n], slices.Grow(p.watches[:0], n)[:n]
	return p
}

func (s *Store) endPoller(p *poller) {
	p.timer.Stop()
	p.stopWatches()
	s.pollers.Put(p)
}

// startWatches requests a signal when a partition shows something else than was seen.
func (p *poller) startWatches(s *Store, requests []FetchRequest, i Isolation) {
	for k := range p.waits {
		l, err := s.readable(requests[k].TopicPartition)
		if err == nil {
			p.watches[k].Start(l, frontierOf(i), p.waits[k].shown, p.changed, k)
			continue
		}
		select {
		case p.changed <- k: // the next read returns the error
		default:
		}
	}
}

// stopWatches stops the watches, and discards their signal.
func (p *poller) stopWatches() {
	stopAll(p.watches)
	select {
	case <-p.changed:
	default:
	}
}

// poll waits until enough is available and reads again, or until the time is over, and then
// returns what there is. While it waits, it counts new batches without reading them.
func (s *Store) poll(ctx context.Context, results []FetchResult, requests []FetchRequest, o *FetchOptions) ([]FetchResult, error) {
	s.waits.Add(1)
	p := s.newPoller(len(results), o.WaitMax)
	defer s.endPoller(p)
	waits := p.waits
	lacked := await(waits, results, o)
	for missing := lacked; ; {
		p.startWatches(s, requests, o.Isolation)
		over := false
		select {
		case <-p.changed:
		case <-p.timer.C:
			over = true
		case <-ctx.Done():
			closeAll(results)
			return nil, ctx.Err()
		}
		p.stopWatches()
		if over || missing > batch.HeaderSize { // otherwise any batch is enough
			missing = s.count(waits, requests, o.Isolation, missing)
			if over && missing == lacked {
				return results, nil // nothing was added
			}
			if !over && missing > 0 {
				continue
			}
		}
		closeAll(results)
		if s.read(results, requests, o) || over {
			return results, nil
		}
		lacked = await(waits, results, o)
		missing = lacked
	}
}

// await prepares a wait for more than these results. It returns how many bytes they lack.
func await(waits []awaited, results []FetchResult, o *FetchOptions) (missing int64) {
	missing = int64(min(o.BytesMin, o.BytesMax))
	for i := range results {
		f := results[i].Fetched
		waits[i] = awaited{next: f.NextOffset(), shown: shown(f, o.Isolation)}
		missing -= int64(f.Len())
	}
	return missing
}

// count subtracts the size of new batches from missing. It returns 0 if a partition has an
// error, which the next read returns.
func (s *Store) count(waits []awaited, requests []FetchRequest, i Isolation, missing int64) int64 {
	for k := range waits {
		w := &waits[k]
		l, err := s.readable(requests[k].TopicPartition)
		if err != nil {
			return 0
		}
		m, err := l.Measure(w.next, i)
		if err != nil {
			return 0
		}
		w.next, w.shown = m.Next, m.Bound
		missing -= m.Bytes
	}
	return missing
}

// frontierOf returns the frontier up to which an isolation level shows records.
func frontierOf(i Isolation) log.Frontier {
	if i == ReadCommitted {
		return log.FrontierLastStable
	}
	return log.FrontierHighWatermark
}
