package timers

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/share"
)

// refuse sends the dead letter for a record of the input.
func (t *Timers) refuse(ctx context.Context, r *batch.Record, reason error) error {
	return t.sendLetter(ctx, t.Topic, r.Offset, reason, sizeOfRecord(r), func() Message {
		return Message{Key: r.Key, Value: r.Value, Headers: r.Headers.Append(nil)}
	})
}

// sendLetter sends a dead letter in the form of a queue's. The record is that of a topic and offset, and has a size. It is
// left out if it is too large, so it is not copied before that is known.
func (t *Timers) sendLetter(ctx context.Context, from string, offset int64, reason error, size int, record func() Message) error {
	if err := t.createFailed(ctx); err != nil { // An operator may have deleted the topic to empty it.
		return err
	}
	c, err := t.rules(&t.failed)
	if err != nil {
		return err
	}
	origin := topic.Partition{Topic: from}
	finish := func(m Message, why string) (Message, bool) {
		m.Headers = slices.DeleteFunc(m.Headers, share.IsLetterHeader) // of an earlier letter that was sent again
		m.Headers = append(m.Headers, share.LetterHeaders(origin, offset, t.Group(), 1, why)...)
		if m.Key == nil && c.Compact {
			m.Key = fmt.Appendf(nil, "%s@%d", origin, offset)
		}
		return m, sizeOfMessage(&m) <= c.BatchMost()
	}
	var letter Message
	var fits bool
	if size <= c.BatchMost() {
		letter, fits = finish(record(), reason.Error())
	}
	if !fits {
		letter, fits = finish(Message{}, reason.Error()+"; the record is too large for this dead letter, which leaves it out")
	}
	t.counts.failed++
	if !fits {
		t.Logger.Error("a timer has failed, and its dead letter is lost, because the topic takes no record of that size; raise its max.message.bytes",
			"topic", t.failed.name, "offset", offset, "reason", reason)
		return nil
	}
	if isTimeToWarn(&t.warnedOfLetter) {
		t.Logger.Warn("a timer has failed, and is a dead letter now; this is logged once a minute", "topic", t.failed.name, "offset", offset, "reason", reason)
	}
	return t.Worker.Send(t.failed.name, letter)
}

// isTimeToWarn reports whether the last warning of a kind is a minute old, and then notes the next one.
func isTimeToWarn(last *time.Time) bool {
	if time.Since(*last) < time.Minute {
		return false
	}
	*last = time.Now()
	return true
}
