package timers

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/log"
)

// PendingSuffix follows the name of an input in that of its table.
const PendingSuffix = ".pending"

// Topics returns the names of an input, its table and its dead letters.
func Topics(input string) []string { return []string{input, input + PendingSuffix, input + ".failed"} }

// Check returns an error if timers can never run with these options.
func Check(input, to string, pendingMax int) error {
	switch {
	case input == "" || to == "":
		return errors.New("timers need an input and a destination")
	case pendingMax < 0:
		return fmt.Errorf("PendingMax is %d, want 0 (default) or more", pendingMax)
	case slices.Contains(Topics(input), to):
		return fmt.Errorf("the destination %q is a topic of the timers themselves, so choose another", to)
	}
	for _, name := range append(Topics(input), to) {
		if (topic.Partition{Topic: name}).Internal() {
			return fmt.Errorf("%w: %s", catalog.ErrInternalTopic, name)
		}
		if err := topic.CheckName(name); err != nil {
			return err
		}
	}
	return nil
}

// target is a topic whose rules are needed for each record.
type target struct {
	name string
	log  *log.Log // of its first partition; nil until the first use
}

// rules returns the present configuration of a topic.
func (t *Timers) rules(of *target) (*log.Config, error) {
	if of.log == nil || owner.Inside(of.log).Ended() {
		first, found := t.Catalog.Nth(of.name, 0)
		if !found {
			return nil, fmt.Errorf("%w: there is no topic %q; create it", catalog.ErrUnknownPartition, of.name)
		}
		l, err := t.Catalog.Partition(first)
		if l == nil {
			return nil, fmt.Errorf("topic %q: %w", of.name, err)
		}
		of.log = l
	}
	return owner.Inside(of.log).LiveConfig(), nil
}

// check returns an error if the topics cannot keep the promises of timers. They can change at any time.
func (t *Timers) check() error {
	if err := t.checkOwn(); err != nil {
		return err
	}
	_, err := t.rules(&t.to)
	return err
}

// checkOwn is check without the destination.
func (t *Timers) checkOwn() error {
	input, err := t.rules(&t.input)
	if err != nil {
		return err
	}
	if n := t.Catalog.Total(t.Topic); n > 1 {
		return fmt.Errorf("%w: the input has %d partitions, but a cancellation must follow its timer in one; "+
			"its records from the offsets of group %q on are the only copy of their timers, so copy them to another topic first; "+
			"then replace the input by one with one partition, which keeps the pending timers, and send the copies to it",
			catalog.ErrInvalidConfig, n, Group(t.Topic))
	}
	if input.Compact {
		return fmt.Errorf("%w: the input is compacted, which would remove timers with equal keys; turn that off (cleanup.policy=delete)",
			catalog.ErrInvalidConfig)
	}
	if c, found := t.Catalog.TopicConfig(t.pendingName); found && c.Cleanup != storage.CleanupCompact {
		return fmt.Errorf("%w: topic %q has the pending timers, so it must be compacted and have no retention (cleanup.policy=compact)",
			catalog.ErrInvalidConfig, t.pendingName)
	}
	return nil
}

const (
	segmentBytes  = 128 << 20
	timerBytesMax = 64 << 20 // the largest batch that a cluster replicates
	letterRoom    = 4 << 10  // more than the headers of a dead letter add to a record
)

// Prepare checks the input and the destination, and creates the other two topics if they are missing. The input gets
// LogAppendTime even while the destination is missing, because a backlog grows then.
func (t *Timers) Prepare() error {
	if err := t.checkOwn(); err != nil {
		return err
	}
	if owner.Inside(t.input.log).LiveConfig().Timestamps != batch.LogAppendTime {
		if err := t.Stamp(); err != nil {
			return fmt.Errorf("set LogAppendTime for the input: %w", err)
		}
	}
	if _, err := t.rules(&t.to); err != nil {
		return err
	}
	// A load reads the tombstones too, so they go soon. After a cleaning, a lookup reads from an index entry on.
	return cmp.Or(t.createFailed(), t.create(t.pendingName, catalog.TopicConfig{Cleanup: storage.CleanupCompact,
		CompactionLagMax: time.Hour, TombstoneAge: 10 * time.Minute, BatchBytesMax: timerBytesMax, IndexIntervalBytes: 1024}))
}

func (t *Timers) createFailed() error {
	room := min(owner.Inside(t.input.log).LiveConfig().BatchMost()+letterRoom, timerBytesMax)
	return t.create(t.failed.name, catalog.TopicConfig{BatchBytesMax: room})
}

// create creates a topic unless it exists. It is durable if the input or the destination is.
func (t *Timers) create(name string, c catalog.TopicConfig) error {
	c.SegmentBytes = segmentBytes
	for _, other := range []string{t.Topic, t.To} {
		if config, _ := t.Catalog.TopicConfig(other); config.Durability == log.DurabilityFsync {
			c.Durability = log.DurabilityFsync
		}
	}
	return t.Ensure(name, c)
}

// refusal returns why a destination with these rules does not take a record, or nil. size is that of its batch.
func (t *Timers) refusal(c *log.Config, key []byte, size int) error {
	switch {
	case size > c.BatchMost():
		return fmt.Errorf("the record takes %d bytes without compression, but topic %q takes only %d (max.message.bytes)", size, t.To, c.BatchMost())
	case c.Compact && key == nil:
		return fmt.Errorf("the record has no key, but topic %q is compacted", t.To)
	}
	return nil
}

// refuse sends the dead letter for a record of the input.
func (t *Timers) refuse(r *batch.Record, reason error) error {
	return t.sendLetter(t.Topic, r.Offset, reason, sizeOfRecord(r), func() Message {
		return Message{Key: r.Key, Value: r.Value, Headers: r.Headers.Append(nil)}
	})
}

// sendLetter sends a dead letter in the form of a queue's. The record is that of a topic and offset, and has a size. It is
// left out if it is too large, so it is not copied before that is known.
func (t *Timers) sendLetter(from string, offset int64, reason error, size int, record func() Message) error {
	if err := t.createFailed(); err != nil { // An operator may have deleted the topic to empty it.
		return err
	}
	c, err := t.rules(&t.failed)
	if err != nil {
		return err
	}
	origin := topic.Partition{Topic: from}
	finish := func(m Message, why string) (Message, bool) {
		m.Headers = slices.DeleteFunc(m.Headers, share.IsLetterHeader) // of an earlier letter that was sent again
		m.Headers = append(m.Headers, share.LetterHeaders(origin, offset, Group(t.Topic), 1, why)...)
		if m.Key == nil && c.Compact {
			m.Key = fmt.Appendf(nil, "%s@%d", origin, offset)
		}
		return m, sizeOfMessage(&m) <= c.BatchMost()
	}
	letter, fits := Message{}, size <= c.BatchMost()
	if fits {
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
