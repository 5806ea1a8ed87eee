package txnsim

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

// Events of a broker's life besides crashes: the clock is set, and the transaction log is
// missing for a while. Neither may end a transaction.

// stepClock sets the wall clock forward or back, by days or minutes.
func (h *history) stepClock() {
	h.count.Steps++
	step := [...]time.Duration{-8 * 24 * time.Hour, -10 * time.Minute, 10 * time.Minute, 8 * 24 * time.Hour}[h.rng.IntN(4)]
	h.now += step.Milliseconds()
	h.setBack += max(-step.Milliseconds(), 0)
	h.tracef("the clock is set by %v", step)
}

// passTime advances the clock in small steps while the store runs.
func (h *history) passTime(d time.Duration) {
	const step = 100 * time.Second
	for ; d > 0; d -= step {
		h.now += min(d, step).Milliseconds()
		h.store.Work(h.ctx)
	}
}

// withoutLog opens the store while the transaction log is missing. Every request for a
// transactional id must be refused, and the state must be unchanged once the log is back.
func (h *history) withoutLog() {
	const state, away = "data/__transaction_state-0", "data/away"
	if h.disk.Mem.Rename(state, away) != nil {
		return // it does not exist yet
	}
	h.count.WithoutLog++
	h.tracef("without the transaction log")
	o := h.options
	o.FS = h.disk.FS
	s, err := oncelog.Open("data", o)
	if err != nil {
		h.fail("open without the transaction log: %v", err)
	}
	for _, c := range h.clients {
		_, err := s.Transactions().InitProducerID(h.ctx, c.id, txn.InitOptions{Timeout: timeout})
		if !errors.Is(err, oncelog.ErrStateUnavailable) {
			h.fail("%s: init without the transaction log: %v", c.id, err)
		}
		if _, err := s.Transactions().End(h.ctx, c.id, c.identity, txn.EndOptions{TV2: c.tv2}); !errors.Is(err, oncelog.ErrStateUnavailable) {
			h.fail("%s: end without the transaction log: %v", c.id, err)
		}
	}
	s.Work(h.ctx)
	if err := s.Close(context.Background()); err != nil {
		h.fail("close without the transaction log: %v", err)
	}
	if err := errors.Join(h.disk.Mem.Rename(away, state), h.disk.Mem.SyncDir("data")); err != nil {
		h.fail("put the transaction log back: %v", err)
	}
}
