package oncelog

import (
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/log"
)

// WaitsFor is what an operation waits for; see EventStalled.
type WaitsFor = log.WaitsFor

// Reasons of a wait.
const (
	WaitsForFlush  = log.WaitsForFlush  // a flush that the disk has not finished
	WaitsForRoom   = log.WaitsForRoom   // space in the commit journal
	WaitsForMemory = log.WaitsForMemory // memory of the write buffer
	WaitsForThaw   = log.WaitsForThaw   // a truncation, a change of level or an unbuffered append, which keep other appends out
	WaitsForSeal   = log.WaitsForSeal   // segments that are not sealed yet
	WaitsForMarker = log.WaitsForMarker // a partition that accepts no marker, so that a transaction cannot be completed
)

const (
	stallAfter    = 5 * time.Second // an operation that waits for longer is stalled
	stallInterval = stallAfter / 2  // time between two checks
)

// stallDetector returns the function that reports operations that have waited for too long. It checks the
// lists of waiting operations, so that these need not read the clock.
func (s *Store) stallDetector() func(context.Context) {
	reported := map[WaitsFor]bool{}
	return func(context.Context) { s.reportStalls(s.stallTime(), reported) }
}

// stallTime returns the time by which the logs measure their waits. It is above 0.
func (s *Store) stallTime() time.Duration {
	s.stallEpochOnce.Do(func() { s.stallEpoch = time.Now() })
	return time.Since(s.stallEpoch) + 1
}

// longestWait returns how long the oldest operation that waits for the disk is known to have waited.
func (s *Store) longestWait(now time.Duration) (longest time.Duration) {
	s.catalog.Each(func(_ TopicPartition, l *log.Log, _ error) {
		if l != nil {
			_, since := hook.Log(l).Stalled(now)
			longest = max(longest, now-since)
		}
	})
	return longest
}

// reportStalls reports each reason once, until no operation stalls for it any more.
func (s *Store) reportStalls(now time.Duration, reported map[WaitsFor]bool) {
	found := map[WaitsFor]Event{}
	add := func(on WaitsFor, n int, waited time.Duration, tp TopicPartition) {
		e := found[on]
		if e.Count += n; waited > e.Waited {
			e.Waited, e.Partition = waited, tp
		}
		found[on] = e
	}
	s.catalog.Each(func(tp TopicPartition, l *log.Log, _ error) {
		if l == nil {
			return
		}
		if on, since := hook.Log(l).Stalled(now); now-since > stallAfter {
			add(on, 1, now-since, tp)
		}
	})
	if n, waited, tp := s.transactions.Stalled(stallAfter); n > 0 {
		add(WaitsForMarker, n, waited, tp)
	}
	stalled := 0
	for on, e := range found {
		stalled += e.Count
		if !reported[on] {
			s.stalls.Add(1)
			e.Kind, e.WaitsFor = EventStalled, on
			e.Err = fmt.Errorf("waits for %s since %v", on, e.Waited.Round(time.Second))
			s.catalog.Report(e)
		}
	}
	clear(reported)
	for on := range found {
		reported[on] = true
	}
	s.stalled.Store(int64(stalled))
}
