package workload

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// schedule says when the records of a workload are due. They are numbered from its start, and belong to the producers in turn.
type schedule struct{ start, end time.Duration }

const (
	never = time.Duration(math.MaxInt64 / 2)
	// overtimeMax is how long after the end the producers may still send the records that were due before it.
	overtimeMax = time.Second

	// The producers are woken at most every tickMin, because each wake-up costs several system calls.
	tickMin = 200 * time.Microsecond
	tickMax = 10 * time.Millisecond

	// A producer reads the clock once for so many records or bytes.
	burstRecords = 256
	burstBytes   = 256 << 10
)

// dueCount returns how many records are due by a time.
func (l *load) dueCount(s *schedule, now time.Duration) int64 {
	if l.Rate == 0 {
		return math.MaxInt64
	}
	return int64(math.Floor((now-s.start).Seconds()*l.Rate)) + 1
}

// pace wakes each producer when its next record is due, until ctx ends.
func (l *load) pace(ctx context.Context) error {
	t, err := newTimer()
	if err != nil {
		return err
	}
	defer t.close()
	producers := int64(len(l.producers))
	var start time.Duration
	var woken int64
	for ctx.Err() == nil && err == nil {
		s, now := l.schedule.Load(), l.now()
		if s.start != start {
			start = s.start
			woken = 0
		}
		due := max(l.dueCount(s, now), 0)
		for i := max(woken, due-producers); i < due; i++ {
			wait.Notify(l.producers[i%producers].wake)
		}
		woken = due
		err = t.sleep(min(max(start+l.timeFor(float64(due))-now, tickMin), tickMax))
	}
	return err
}

// setSchedule makes the producers follow a schedule.
func (l *load) setSchedule(s schedule) {
	l.schedule.Store(&s)
	for _, p := range l.producers {
		wait.Notify(p.wake)
	}
}

// producer sends the records of one client.
type producer struct {
	load   *load
	number int // among those of the workload
	topic  *topic
	sender sender
	wake   chan struct{}

	// Only the goroutine of run uses these until it ends.
	sent, sum uint64 // the number of its records, and the sum of their hashes
	burst     []record
	open      []stamp // of the ongoing transaction
}

// run sends one record to connect, and then follows the schedule until its end.
func (p *producer) run(ctx context.Context) error {
	l := p.load
	now := l.now()
	p.add(now, now)
	if err := p.send(ctx); err != nil {
		return err
	}
	if err := p.commit(ctx); err != nil {
		return err
	}
	var start time.Duration
	var next int64 // the number of its next record in the schedule
	for ctx.Err() == nil {
		s, now := l.schedule.Load(), l.now()
		if s.start != start {
			start = s.start
			next = int64(p.number)
		}
		switch {
		case p.dueAt(s, next, now) >= s.end, now >= s.end+overtimeMax:
			return p.commit(ctx)
		case start == never, next >= l.dueCount(s, now):
			select {
			case <-p.wake:
			case <-ctx.Done():
			}
		case len(p.open) == 0 && l.backlogBytes() > l.lagMax(): // An ongoing transaction would hold the consumers back.
			time.Sleep(max(time.Millisecond, time.Duration(len(l.producers))*20*time.Microsecond))
		default:
			next = p.addDue(s, next, now)
			if err := p.send(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// dueAt returns the time at which a record is due. Without a rate, that is always now.
func (p *producer) dueAt(s *schedule, number int64, now time.Duration) time.Duration {
	if p.load.Rate == 0 || s.start == never {
		return now
	}
	return s.start + p.load.timeFor(float64(number))
}

// addDue fills the burst with records that are due, and returns the number of the first one that it leaves.
func (p *producer) addDue(s *schedule, next int64, now time.Duration) int64 {
	l := p.load
	room := burstRecords
	if l.Transaction > 0 {
		room = min(room, l.Transaction-len(p.open))
	}
	count := l.dueCount(s, now)
	for bytes := 0; next < count && len(p.burst) < room && bytes < burstBytes; next += int64(len(l.producers)) {
		due := p.dueAt(s, next, now)
		if due >= s.end {
			break
		}
		bytes += p.add(min(due, now), now)
	}
	return next
}

// add adds a record to the burst, and returns the size of its value.
func (p *producer) add(due, now time.Duration) int {
	n := p.sent + uint64(p.number)*997 // The producers do not all send the same key at once.
	r := record{key: p.load.contents.key(n), value: p.load.contents.value(n)}
	r.stamp = stamp{producer: uint64(p.number), sequence: p.sent, due: due, sent: now, bytes: len(r.value)}
	p.burst = append(p.burst, r)
	p.sent++
	p.sum += r.hash()
	return r.bytes
}

// send sends the burst, and commits a transaction that it completes.
func (p *producer) send(ctx context.Context) error {
	burst := p.burst
	p.burst = burst[:0]
	p.load.sent.Add(int64(len(burst)))
	if err := p.sender.send(ctx, burst); err != nil || p.load.Transaction == 0 {
		return err
	}
	for i := range burst {
		p.open = append(p.open, burst[i].stamp)
	}
	if len(p.open) < p.load.Transaction {
		return nil
	}
	return p.commit(ctx)
}

// commit commits the ongoing transaction, if there is one. That acknowledges its records.
func (p *producer) commit(ctx context.Context) error {
	if len(p.open) == 0 {
		return nil
	}
	if err := p.sender.commit(ctx); err != nil {
		return err
	}
	p.acknowledged(p.open)
	p.open = p.open[:0]
	return nil
}

// acknowledged counts records that are stored. Any goroutine may call it.
func (p *producer) acknowledged(stamps []stamp) {
	p.load.acked.add(p.number, stamps, p.load.now(), 0)
}

// transactionalID returns the producer's transactional id, or "" if the workload has no transactions.
func (p *producer) transactionalID() string {
	if p.load.Transaction == 0 {
		return ""
	}
	return fmt.Sprint(p.load.prefix, "-producer-", p.number+1)
}
