package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// Every transaction adds three records to the transaction log, but only the newest record
// of each id is current. Trimming writes the current records of the oldest part again and
// moves the log start. Otherwise opening would take longer with every transaction.

// declareTasks returns the background work that is separate from loop. It waits for the disk, which
// would delay timeouts there.
func (c *Coordinator) declareTasks() work.Tasks {
	always := func() bool { return true }
	expire := &work.Task{Name: "remove unused ids", Interval: min(expiryInterval, max(c.o.Expiration, time.Second)), OnlyIfDue: true,
		IsOverdue: always, Run: work.Infallible(c.forgetExpired)}
	trim := &work.Task{Name: "trim the transaction log", Interval: c.o.AbortInterval, IsOverdue: always, Run: c.trimAll}
	isEnd := func(err error) bool { return errors.Is(err, log.ErrClosed) || errors.Is(err, quorum.ErrNotLeader) }
	report := func(_ string, err error) {
		if err != nil {
			c.o.Events(Event{Kind: EventPruningFailed, Err: err})
		}
	}
	return work.Owner{Now: c.o.Now, IsEnd: isEnd, Report: report}.Own(expire, trim)
}

// trimAll trims the partitions of the transaction log that have grown too long. It continues after an error,
// and returns the first one.
func (c *Coordinator) trimAll(ctx context.Context) (first error) {
	var live []statetopic.Live // by partition
	for n := range c.states {
		l := c.states[n].log.Load()
		if l == nil || c.states[n].foreign.Load() {
			continue
		}
		end := l.Frontiers().HighWatermark
		if _, due := statetopic.TrimPoint(l, end, statetopic.Live{}, c.o.StateRecords); !due {
			continue
		}
		if live == nil {
			live = c.live()
		}
		if until, due := statetopic.TrimPoint(l, end, live[n], c.o.StateRecords); due {
			err := c.trim(ctx, n, l, until)
			if err != nil && first == nil {
				first = fmt.Errorf("prune %s: %w", l.Partition(), err)
			}
		}
	}
	return first
}

// live returns about what the current records take in each partition.
func (c *Coordinator) live() []statetopic.Live {
	const recordBytes, topicBytes, partitionBytes = 80, 8, 4
	live := make([]statetopic.Live, len(c.states))
	c.each(func(e *entry) {
		bytes := recordBytes + len(e.id) + partitionBytes*len(e.t.Partitions)
		for i, p := range e.t.Partitions {
			if i == 0 || p.Topic != e.t.Partitions[i-1].Topic {
				bytes += topicBytes + len(p.Topic)
			}
		}
		of := &live[c.statePartitionOf(e.id)]
		of.Records, of.Bytes = of.Records+1, of.Bytes+int64(bytes)
	})
	return live
}

// trim writes the current records below until again, and moves the log start to until. If
// a current record remains below, such as that of a transaction that is not complete, the
// log starts there.
func (c *Coordinator) trim(ctx context.Context, n int, l *log.Log, until int64) error {
	p := &c.states[n]
	p.mu.Lock() // keeps others from reading the partition again meanwhile
	defer p.mu.Unlock()
	if p.log.Load() != l {
		return nil
	}
	if err := statetopic.Begin(l, until); err != nil {
		return err
	}
	var ids []string
	below := func(e *entry) bool { return e.at < until && c.statePartitionOf(e.id) == n }
	c.each(func(e *entry) {
		if below(e) {
			ids = append(ids, e.id)
		}
	})
	for len(ids) > 0 {
		dealt, err := c.writeMany(ctx, n, l, ids, many{
			pending: Ongoing, // calls that add partitions wait for the end of this change
			value: func(w *statetopic.Writer, e *entry) ([]byte, bool) {
				if e.at >= until || e.t.Producer.Epoch < 0 {
					return nil, false
				}
				e.t.V0 = e.t.V0 && c.writesV0()
				w.Value = AppendValue(w.Value[:0], &e.t)
				return w.Value, true
			},
			apply: func(e *entry, at int64) { e.apply(&e.t, at) },
		})
		if err != nil {
			return err
		}
		ids = ids[dealt:]
	}
	c.each(func(e *entry) {
		if below(e) {
			until = e.at
		}
	})
	if until <= l.Frontiers().LogStart {
		return nil
	}
	return statetopic.Trim(ctx, l, until)
}
