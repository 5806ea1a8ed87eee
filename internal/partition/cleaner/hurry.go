package cleaner

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"
)

// A store that closes gives the cleaner a few seconds. In a program that always runs briefly, they are all that it ever
// gets, so the work must go in steps that stay done:
//
//   - A run measures its rate, and gives up a step as soon as the rest of it cannot end in time.
//   - A round maps only as many segments as it can also rewrite, and merges only few of them into one.
//   - A round that is interrupted in the dirty part records how far it has got.
//   - If there is no time even to read the clean part, no round can end. A partial round then maps some dirty
//     segments, and removes what their records supersede from as many segments as it can. It chooses them at random,
//     because no file records where the last one has worked. It leaves the first dirty offset and the markers as they
//     are, and sets no horizon, since older records may remain in the segments that it has skipped.
//
// The smallest step is one segment, because a swap replaces whole files. A segment that takes too long stays.

// ErrNoTime reports that work was given up, because it cannot end before the deadline of Cleaner.Hurry.
var ErrNoTime = errors.New("too little time is left")

const (
	// sampleTime is how long a run must have worked before its rate counts.
	sampleTime = 200 * time.Millisecond
	// hurriedGroupBytes limits the segments that a run with a deadline merges into one.
	hurriedGroupBytes = 16 << 20
	// unlimited is the allowance of a run that has no deadline, or does not know its rate yet.
	unlimited = math.MaxInt64 / 16
)

// Hurry gives the deadline of ctx, if it has one, to all looks and erasures, including those in progress.
func (c *Cleaner) Hurry(ctx context.Context) {
	if deadline, isLimited := ctx.Deadline(); isLimited {
		c.deadline.Store(&deadline)
	}
}

// IsBehind reports whether a look has left a log unfinished for lack of time.
func (c *Cleaner) IsBehind() bool { return c.isBehind.Load() }

// CatchUp uses the time that a look has left. It cleans the logs that are still due, with partial rounds where no
// others fit. Their order is random, because the first may take all the time in every run of the program.
func (c *Cleaner) CatchUp(ctx context.Context) {
	defer c.offsets.flush(c.store)
	due := c.due(ctx, nil)
	rand.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	isBehind := false
	for _, p := range due {
		if t, still := c.store.Target(p); still {
			_, err := c.compact(ctx, t, Request{}, forCatchUp) // Other errors were reported.
			isBehind = isBehind || errors.Is(err, ErrNoTime)
		}
	}
	c.isBehind.Store(isBehind || ctx.Err() != nil)
}

// partialRound maps some dirty segments below limit, and rewrites them and then the earlier ones, until the time is
// over. It returns ErrNoTime even if it has ended, because the log is as dirty as before.
func (r *run) partialRound(secured State, limit int64) error {
	now, err := r.Log.State()
	if err != nil {
		return err
	}
	s := &secured
	s.Segments = now.Segments // The last round may have replaced some.
	from := r.cleaner.firstDirty(&r.Target, s)
	if from >= limit {
		return nil
	}
	lowest := s.below(from+1) - 1
	first := lowest + rand.IntN(s.below(limit)-lowest)
	from = max(from, s.Segments[first].Base)
	keys, err := r.newKeyMap(limit - from)
	if err != nil {
		return err
	}
	defer keys.close()
	end, err := r.mapKeys(s, keys, from, limit, true)
	if err != nil {
		return err
	}
	producers, err := r.prepare(s.endOf(s.below(end) - 1))
	if err != nil {
		return err
	}
	r.filter.begin(rules{keys: keys, from: from, end: end, last: newLastBatches(producers), isPartial: true})
	middle := rand.IntN(first + 1)
	for _, part := range [...][2]int{{first, s.below(end)}, {middle, first}, {0, middle}} {
		if _, err := r.rewrite(s, part[0], part[1]); err != nil {
			return err
		}
	}
	return ErrNoTime
}

// allowance returns how many more bytes the run can read and write before its deadline.
func (p *pace) allowance() int64 {
	if !p.isHurried() {
		return unlimited
	}
	rate := math.Inf(1)
	if took := time.Since(p.measured); took >= sampleTime && p.moved > 0 {
		rate = float64(p.moved) / took.Seconds()
	}
	if p.limit > 0 {
		rate = min(rate, float64(p.limit))
	}
	left := time.Until(*p.deadline.Load())
	if left <= 0 {
		return 0
	}
	return int64(min(rate*left.Seconds(), unlimited))
}

func (p *pace) isHurried() bool { return p.deadline != nil && p.deadline.Load() != nil }

// expect begins a step that is of no use until it has read and written at least so many bytes. It returns ErrNoTime if
// they do not fit into the time. Otherwise pace.step does so once that shows.
func (p *pace) expect(bytes int64) error {
	p.goal = p.moved + bytes
	return p.checkTime()
}

func (p *pace) checkTime() error {
	if p.goal-p.moved > p.allowance() {
		return ErrNoTime
	}
	return nil
}

// exclude keeps the time since began out of the rate, because it did not depend on the number of bytes.
func (p *pace) exclude(began time.Time) { p.measured = p.measured.Add(time.Since(began)) }
