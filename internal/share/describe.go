package share

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/share/delivery"
	"github.com/oncelog/oncelog/internal/store/grouplag"
	"github.com/oncelog/oncelog/log"
)

// Progress describes a share partition.
type Progress struct {
	Key
	TopicName   string // "" if the topic is not in this directory
	Start       int64  // −1: not set yet
	LeaderEpoch int32  // as stored
	End         int64  // the high watermark; −1: unknown
	Unfinished  int64  // offsets from Start to End that are not done, which Kafka calls the lag; −1: unknown
	Backlog     int64  // Unfinished without deleted offsets
	InFlight    int64  // held by a consumer or a transaction; only the coordinator that writes knows the former
	Waiting     int64  // delivered before, and available again
	Redelivered int64  // since the state was read
}

// Stats has the totals of a coordinator since its store was opened.
type Stats struct {
	Partitions int // that have been read
	InFlight   int64
	delivery.Tally
	DeadLetters       int64
	DeadLettersFailed int64 // records that were archived without the letter that they should have had
}

// Stats returns the totals. It reads nothing.
func (c *Coordinator) Stats() Stats {
	c.mu.Lock()
	s := c.retired
	var list []*Partition
	for _, g := range c.groups {
		list = slices.AppendSeq(list, maps.Values(g))
	}
	c.mu.Unlock()
	for _, p := range list {
		p.mu.Lock()
		if s.Tally.Add(p.window.Tally); !p.stale {
			s.Partitions, s.InFlight = s.Partitions+1, s.InFlight+p.window.Counts().Held
		}
		p.mu.Unlock()
	}
	return s
}

func (c *Coordinator) count(change func(*Stats)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.retired)
}

// Describe returns the progress of a group, sorted by topic and partition. It returns nothing that a crash
// could take back. Errors: a *topic.StateError, those of appends.
func (c *Coordinator) Describe(ctx context.Context, group string) ([]Progress, error) {
	for {
		// A partition is stale if it was replaced or deleted during the call.
		if list, err := c.describe(ctx, group); !errors.Is(err, ErrStale) {
			return list, err
		} else if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
}

func (c *Coordinator) describe(ctx context.Context, group string) (list []Progress, err error) {
	var live []*Partition
	err = c.read(ctx, func() {
		live = c.partitionsOf(group)
		for _, v := range c.views {
			for k, e := range v.entries {
				if k.Group == group {
					s := e.state(v.next, false)
					list = append(list, s.progress(k))
				}
			}
		}
	})
	if err != nil {
		return nil, err
	}
	var tickets []Ticket
	for _, p := range live {
		progress, t, err := p.describe(ctx)
		if err != nil {
			return nil, err
		}
		list, tickets = append(list, progress), append(tickets, t)
	}
	if err := awaitAll(ctx, tickets); err != nil {
		return nil, err
	}
	for i := range list {
		c.addEnd(&list[i])
	}
	list = slices.DeleteFunc(list, func(p Progress) bool { return c.gone(p.Topic) })
	slices.SortFunc(list, func(a, b Progress) int {
		return cmp.Or(cmp.Compare(a.TopicName, b.TopicName), slices.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
	})
	return list, nil
}

// read brings the partitions up to date, or the views if the coordinator cannot write, and calls use with admin held.
func (c *Coordinator) read(ctx context.Context, use func()) error {
	if c.closed.Load() {
		return log.ErrClosed
	}
	if !c.exists() {
		return nil
	}
	if err := c.admin.Lock(ctx); err != nil {
		return err
	}
	defer c.admin.Unlock()
	err := c.logs.Complete()
	if c.writable() == nil {
		clear(c.views)
		err = errors.Join(err, c.loadAll(ctx))
	} else {
		err = errors.Join(err, c.followAll(ctx))
	}
	use()
	return err
}

// followAll reads what is new into the views. The caller holds admin.
func (c *Coordinator) followAll(ctx context.Context) (all error) {
	for n := 0; ; n++ {
		name, present := c.logs.Nth(n)
		if !present {
			return all
		}
		c.unload(name.Index)
		v := cmp.Or(c.views[name.Index], new(view))
		l, err := c.logs.Partition(name)
		if err == nil {
			err = v.follow(ctx, l, &c.o)
		}
		if c.views[name.Index] = v; err != nil {
			delete(c.views, name.Index)
			all = errors.Join(all, err)
		}
	}
}

// describe returns the progress, which is durable with the ticket.
func (p *Partition) describe(ctx context.Context) (Progress, Ticket, error) {
	if err := p.settle(); err != nil {
		return Progress{}, Ticket{}, err
	}
	if err := p.lock(); err != nil {
		return Progress{}, Ticket{}, err
	}
	progress := p.progress(p.key)
	p.unlock()
	t, err := p.save(ctx)
	return progress, t, err
}

// progress returns what the state knows. Until addEnd, Unfinished is minus the number of records that are done.
func (s *state) progress(k Key) Progress {
	n := s.window.Counts()
	return Progress{Key: k, Start: s.window.Start(), LeaderEpoch: s.leaderEpoch, Unfinished: -n.Done,
		InFlight: n.Held, Waiting: n.Waiting, Redelivered: s.window.Tally.Redelivered}
}

// addEnd completes a progress with what the log of the records knows.
func (c *Coordinator) addEnd(p *Progress) {
	p.TopicName, p.End = c.o.Catalog.TopicName(p.Topic), -1
	var f log.Frontiers
	if l, err := c.dataLog(p.Key); err == nil {
		f = l.Frontiers()
		p.End = f.HighWatermark
	}
	if p.Unfinished = max(p.End-p.Start+p.Unfinished, 0); p.End < 0 || p.Start < 0 {
		p.Unfinished = -1
	}
	p.Backlog = grouplag.Backlog(p.Unfinished, p.Start, f.LogStart, f.HighWatermark)
}
