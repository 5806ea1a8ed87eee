package log

import "github.com/oncelog/oncelog/log/internal/frontier"

// This file has what a store's producer needs to know about a log without waiting.

// LiveConfig does the same as Log.Config without a copy. The result must not be modified.
func (h held) LiveConfig() *Config { return h.log.config.Load() }

// Reached reports whether the records before end are as visible and durable as Log.Await requires.
func (h held) Reached(end int64, level Durability) bool {
	now := h.log.front.Now()
	needsFlush := max(level, h.log.level()) == DurabilityFsync
	return now.HighWatermark >= end && (!needsFlush || now.Durable >= end)
}

// Generation returns the time since the last truncation, which knows what later truncations have removed.
func (h held) Generation() *frontier.Generation { return h.log.front.Generation() }
