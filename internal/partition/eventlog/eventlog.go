// Package eventlog writes the events of logs and stores to a logger, each as one sentence.
package eventlog

import (
	"context"
	"errors"
	"log/slog"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/storage"
)

// levels has the events that are no warnings. After a kill every partition is recovered, so that
// needs no line for each.
var levels = map[storage.EventKind]slog.Level{
	storage.EventProgress:         slog.LevelDebug,
	storage.EventRecovered:        slog.LevelDebug,
	storage.EventProducersExpired: slog.LevelDebug,
	storage.EventSegmentsDeleted:  slog.LevelInfo,
	storage.EventCompacted:        slog.LevelInfo,
	storage.EventTierUploaded:     slog.LevelInfo,
	storage.EventTierReleased:     slog.LevelInfo,
	storage.EventTierRecovered:    slog.LevelInfo,
}

// Write writes an event. Its kind is the attribute "event", for programs.
func Write(logger *slog.Logger, e storage.Event) {
	level, routine := levels[e.Kind]
	if !routine {
		level = slog.LevelWarn
	}
	if e.Unacknowledged { // a normal result of a crash, whose sentence has the reason
		level, e.Err = slog.LevelInfo, nil
	}
	if errors.Is(e.Err, work.ErrSkipped) { // Every short run of a server ends so.
		level = slog.LevelInfo
	}
	if !logger.Enabled(context.Background(), level) {
		return
	}
	attributes := []slog.Attr{slog.String("event", e.Kind.String())}
	if e.Partition != (storage.TopicPartition{}) {
		attributes = append(attributes, slog.String("partition", e.Partition.String()))
	}
	isLeft := errors.Is(e.Err, work.ErrSkipped) || errors.Is(e.Err, work.ErrNotBegun) // Without the error, it reads as a failure.
	if e.Err != nil && e.Kind != storage.EventStalled && !isLeft {                    // The sentence of a stall has the error already.
		attributes, e.Err = append(attributes, slog.String("error", text.Plain(e.Err))), nil
	}
	logger.LogAttrs(context.Background(), level, e.String(), attributes...)
}
