package catalog

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/internal/partition/quorum"
)

// This file has the steps that startup and Close add on a cluster node.

// start is the last step of startup. m may be nil.
func (m *Member) start() error {
	if m == nil {
		return nil
	}
	c := m.c
	m.cluster = c.manifest.Membership.Cluster
	m.applier.resume()
	if err := m.resumeTransit(); err != nil {
		return err
	}
	return c.backing.StartJournal([16]byte{}, func() error { return nil })
}

// drained takes the result of the last flush, and returns the error that Close reports of it. If the
// flush has failed, the logs have batches that may not be committed. m may be nil.
func (m *Member) drained(ctx context.Context, err error) error {
	if m != nil && err == nil {
		err = m.awaitStarts(ctx)
	}
	if m == nil || err == nil {
		return err
	}
	_ = m.fail(err)
	return ctx.Err()
}

// closed records the applied index, if all logs were closed without an error. m may be nil.
func (m *Member) closed(err error) {
	if m != nil && err == nil && !m.isBroken() {
		m.c.checkpoints.SetApplied(m.Applied(), false)
	}
}

// SetReplayEnd gives the index up to which the member may have had entries before it was opened.
func (m *Member) SetReplayEnd(index uint64) { m.replayEnd.Store(index) }

// isReplaying reports whether the member has not yet recovered from an unclean stop. Startup has cut each partition
// at its own last checkpoint, so they lack records and may have parts of transactions. It is false for nil.
func (m *Member) isReplaying() bool {
	return m != nil && !m.c.found.Clean && m.Applied() < m.replayEnd.Load()
}

// checkBatchSize returns an error for a limit of batches that no entry could hold.
func (o *Options) checkBatchSize(t TopicConfig) error {
	if o.Node.Lock != nil && t.BatchBytesMax > quorum.BatchBytesMax {
		return fmt.Errorf("%w: BatchBytesMax (max.message.bytes) is %d, and at most %d in a cluster", ErrInvalidConfig, t.BatchBytesMax, quorum.BatchBytesMax)
	}
	return nil
}
