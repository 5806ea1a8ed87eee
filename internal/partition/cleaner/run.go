package cleaner

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

// Request is how a run differs from one in the background. Package oncelog describes the fields.
type Request struct {
	DryRun   bool
	Active   bool
	Progress func(done, total int64)
}

// Result is what a run did. Package oncelog describes the fields.
type Result struct {
	From, To                int64
	Rounds                  int
	BytesBefore, BytesAfter int64
	BytesRead, BytesWritten int64
	RecordsRemoved          int64
	Finished                time.Time
	Took                    time.Duration
}

// run is one cleaning of a log.
type run struct {
	Target
	Request
	cleaner *Cleaner
	ctx     context.Context
	purpose purpose

	pace    pace
	filter  filter
	counted int64 // of a dry run: the end of its last round
	freed   int64
	result  Result
}

// purpose is the method of Cleaner that has begun a run.
type purpose int

const (
	forCompact purpose = iota
	forLook
	forCatchUp
)

// restartsMax is how often a run continues after retention or a deletion removed its segments.
const restartsMax = 8

// clean runs rounds until everything is clean that may be cleaned at its start. After an error the
// result has what was done until then.
func (c *Cleaner) clean(ctx context.Context, t Target, req Request, why purpose) (Result, error) {
	r := &run{Target: t, Request: req, cleaner: c, ctx: ctx, purpose: why}
	r.pace = pace{ctx: ctx, limit: c.options.BytesPerSecond, bandwidth: c.bandwidth, progress: req.Progress}
	if why != forCompact {
		r.pace.deadline = &c.deadline
		r.pace.lead = c.lead.Load()
	}
	defer r.filter.close()
	began := time.Now()
	err := r.rounds()
	for errors.Is(err, errKeepsMore) {
		err = r.rounds()
	}
	if err == nil && !req.DryRun {
		c.update(t.Log, func(h *history) { h.spent = r.filter.spent })
	}
	if err == nil && req.Progress != nil {
		req.Progress(r.pace.done, r.pace.done)
	}
	res := &r.result
	res.BytesAfter, res.BytesRead = res.BytesBefore-r.freed, r.pace.done
	res.Finished, res.Took = time.UnixMilli(c.clock.Now()), time.Since(began)
	return *res, err
}

func (r *run) rounds() error {
	s, err := r.begin()
	if err != nil {
		return err
	}
	v, err := r.cleaner.survey(&r.Target, &s, r.DryRun && r.Active)
	if err != nil {
		return err
	}
	from, limit := min(v.from, v.bound), max(v.limit, min(v.from, v.bound))
	if r.result.To = from; r.result.Rounds == 0 {
		r.result.From = from
	}
	r.result.BytesBefore = s.size(len(s.Segments)) + r.freed
	for restarts := 0; limit > s.Segments[0].Base; {
		end, err := r.round(&s, max(from, s.Segments[0].Base), limit)
		if errors.Is(err, ErrNoTime) && r.purpose == forCatchUp {
			return r.partialRound(s, limit)
		}
		if errors.Is(err, segment.ErrGone) && restarts < restartsMax {
			restarts, end = restarts+1, from
		} else if err != nil || end == limit {
			return err
		}
		now, err := r.Log.State()
		if err != nil {
			return err
		}
		from, s.Segments = end, now.Segments
	}
	return nil
}

// begin returns the state that bounds the run.
func (r *run) begin() (s State, err error) {
	if r.Active && !r.DryRun {
		if err := r.Log.Roll(); err != nil {
			return s, err
		}
	}
	if r.DryRun {
		s, err = r.Log.State()
	} else {
		s, err = r.Log.Secure(r.ctx)
	}
	r.pace.begin(r.Log)
	return s, err
}

// errKeepsMore makes a run begin again.
var errKeepsMore = errors.New("the configuration of the topic has changed")

// checkPolicy returns errKeepsMore if the topic keeps records longer than when the run began, and
// takes its policy. A run can last for hours, and what it removes is gone.
func (r *run) checkPolicy() error {
	t, still := r.cleaner.store.Target(r.Partition)
	if p := t.Policy.withDefaults(); still && (p.LagMin > r.Policy.LagMin || p.TombstoneAge > r.Policy.TombstoneAge) {
		r.Policy = p
		return errKeepsMore
	}
	return nil // Log.Replace refuses a log that is closed or not compacted any more
}

// round cleans the log with as many keys of [from, limit) as fit into the map. It returns the first
// offset that is dirty afterwards.
func (r *run) round(s *State, from, limit int64) (int64, error) {
	c := r.cleaner
	r.pace.total = max(r.pace.total, r.pace.done+s.bytes(from, limit)+s.size(s.below(limit)))
	keys, err := r.newKeyMap(limit - from)
	if err != nil {
		return 0, err
	}
	defer keys.close()
	end, err := r.mapKeys(s, keys, from, limit, false)
	if err != nil {
		return 0, err
	}
	producers, err := r.prepare(s.endOf(s.below(end) - 1))
	if err != nil {
		return 0, err
	}
	tombstones, commits, err := r.lifetimes(from)
	if err != nil {
		return 0, err
	}
	unread := c.store.FirstUnread(r.ctx, r.Target)
	r.filter.begin(rules{keys: keys, from: from, end: end, tombstones: tombstones, commits: commits, unread: unread, last: newLastBatches(producers)})
	if n, err := r.rewrite(s, 0, s.below(end)); err != nil {
		return 0, r.keepProgress(from, s.Segments[n].Base, err)
	}
	r.result.Rounds++
	if r.DryRun {
		r.result.To, r.counted = end, end
		return end, nil
	}
	if r.filter.unmapped {
		end = s.Segments[0].Base
		r.result.From = end
	}
	r.result.To = end
	if err := c.offsets.set(r, end); err != nil {
		return end, err
	}
	return end, c.noteCleaned(r.ctx, &r.Target)
}

// lifetimes returns the lifetimes for a round. The log is clean below from.
func (r *run) lifetimes(from int64) (tombstones, commits lifetime, err error) {
	of := func(forCommits bool) (lifetime, error) {
		removable, err := r.removable(from, forCommits)
		age, ages := r.Policy.age(forCommits), r.cleaner.clock
		return lifetime{horizon: ages.Now() + age.Milliseconds(), age: age.Milliseconds(), old: ages.Cutoff(age), removable: removable}, err
	}
	tombstones, err = of(false)
	if err != nil || r.Policy.TombstoneAge <= commitAgeMax {
		return tombstones, tombstones, err
	}
	commits, err = of(true)
	return tombstones, commits, err
}

// keepProgress records the offset that the second pass has reached, if err has only interrupted it. Below that
// offset, the log is as clean as after a round that ends there. It returns err, or its own error.
func (r *run) keepProgress(from, reached int64, err error) error {
	isInterrupted := errors.Is(err, ErrNoTime) || r.ctx.Err() != nil
	if !isInterrupted || reached <= from || r.DryRun || r.filter.unmapped {
		return err
	}
	if err := r.cleaner.offsets.set(r, reached); err != nil {
		return err
	}
	r.result.To = reached
	return err
}

func (r *run) newKeyMap(offsets int64) (*keyMap, error) {
	o := &r.cleaner.options
	return newKeyMap(max(o.MapBytes/int64(o.Parallelism), MapBytesMin), offsets)
}

// prepare allows the replacement of the segments below end. The commit journal must have nothing of
// them: after a crash, an earlier release would take the new batches for those of another program.
func (r *run) prepare(end int64) ([]storage.ProducerInfo, error) {
	defer r.pace.exclude(time.Now())
	c, journaled := r.cleaner, false
	if err := r.noteDropping(0); err != nil {
		return nil, err
	}
	if !r.DryRun {
		c.update(r.Log, func(h *history) { journaled = h.unjournaled < end })
	}
	if journaled {
		ends := map[Log]int64{} // emptying it serves all logs
		for _, t := range c.store.Targets() {
			if s, err := t.Log.State(); err == nil {
				ends[t.Log] = s.End
			}
		}
		if err := c.store.EmptyJournal(r.ctx); err != nil {
			return nil, err
		}
		for l, end := range ends {
			c.update(l, func(h *history) { h.unjournaled = max(h.unjournaled, end) })
		}
	}
	return r.Log.Prepare(r.ctx, end, r.DryRun)
}
