package log

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
)

// advanceSet has the logs that may hold space in advance, so that it can be taken back when any of them finds the
// disk full. All logs with the same Workers share one.
type advanceSet struct {
	room *Room // nil for a log without Workers

	// withheld counts the appends that are repeated after giveBack. No log allocates in advance meanwhile.
	withheld atomic.Int32
	given    atomic.Int64 // how often giveBack has freed space

	// givingMu is held during giveBack. Only advance.fileMu, growth.mu, the keeper's lock and leaves are taken under it.
	givingMu sync.Mutex

	mu   sync.Mutex // only leaves are taken under it
	logs list.List  // of *advance, in a reproducible order
}

// begin adds a log that is about to get space, and keeps it in the set until done.
func (s *advanceSet) begin(a *advance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.allocating++
	if a.entry == nil {
		a.entry = s.logs.PushBack(a)
	}
}

// done ends what begin has begun.
func (s *advanceSet) done(a *advance) {
	s.mu.Lock()
	a.allocating--
	s.mu.Unlock()
	s.removeIfIdle(a)
	a.watch()
}

// removeIfIdle removes a log that has no space to give back.
func (s *advanceSet) removeIfIdle(a *advance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.entry != nil && a.allocating == 0 && a.held() == 0 {
		s.logs.Remove(a.entry)
		a.entry = nil
	}
}

func (s *advanceSet) all() (logs []*advance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.logs.Front(); e != nil; e = e.Next() {
		logs = append(logs, e.Value.(*advance))
	}
	return logs
}

// held returns how many bytes giveBack would free.
func (s *advanceSet) held() (bytes int64) {
	for _, a := range s.all() {
		bytes += a.held()
	}
	return bytes
}

// giveBack frees the space of all logs, and ends a shortage if that is enough. It reports whether it, or a call
// that ran at the same time, has freed any.
func (s *advanceSet) giveBack() bool {
	before := s.given.Load()
	s.givingMu.Lock()
	defer s.givingMu.Unlock()
	freed := false
	for _, a := range s.all() {
		freed = a.giveBack() || freed
		s.removeIfIdle(a)
	}
	if freed {
		s.given.Add(1)
	}
	if freed && s.room != nil && s.room.IsShort() {
		s.room.keeper.Regain()
	}
	return s.given.Load() != before
}

// relief returns the function that one operation calls whenever it has found the disk full. The function gives
// space back, and reports whether to repeat the operation. The first call also counts the space that was freed
// earlier, because another goroutine may have done so right after the operation failed.
func (s *advanceSet) relief() func() bool {
	calls := 0
	return func() bool {
		calls++
		return calls <= reliefsMax && (s.giveBack() || (calls == 1 && s.given.Load() > 0))
	}
}

// reliefsMax limits how often one operation is repeated while other logs keep allocating.
const reliefsMax = 16

// shrinkQuiet does the work of the logs' timers for manual workers.
func (s *advanceSet) shrinkQuiet() {
	for _, a := range s.all() {
		a.shrinkIfQuiet()
	}
}

// GiveBack frees the space that the logs of w have allocated in advance, and reports whether there was any.
func (held) GiveBack(w *Workers) bool { return w.advances.giveBack() }

// Relief returns a function like GiveBack for one operation, which is repeated while the function returns true.
func (held) Relief(w *Workers) func() bool { return w.advances.relief() }

// relieve gives space back for an append that has found the disk full, and reports whether to repeat the append.
// If ctx ends first, that continues in the background.
func (l *Log) relieve(ctx context.Context, relief func() bool, try bool) bool {
	result := new(bool)                  // written by the operation, which may outlive this call
	done, _ := l.run(ctx, func() error { // Only ctx can fail it.
		before := l.advance.set.given.Load()
		*result = relief()
		if l.advance.set.given.Load() != before && !try && l.isJournalOutOfSpace() {
			_ = l.drainMemory() // The append is repeated, and returns the cause if it fails.
		}
		return nil
	})
	return done && *result
}
