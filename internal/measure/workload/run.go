package workload

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// Target is what a workload runs on: a *Store or a *Broker.
type Target interface {
	// createTopics creates the topics of a workload, and removeTopics removes those of them that exist.
	createTopics(ctx context.Context, l *load) error
	removeTopics(ctx context.Context, l *load) error
	newSender(ctx context.Context, p *producer) (sender, error)
	// consume polls for a consumer until ctx ends.
	consume(ctx context.Context, c *consumer) error
	deleteRecords(ctx context.Context, deletions []oncelog.Deletion) error
	// probe returns an error unless all partitions of a workload answer.
	probe(ctx context.Context, l *load) error
}

// sender is the client of a producer.
type sender interface {
	// send does not keep the slice. Without transactions, it later calls producer.acknowledged for each record.
	send(ctx context.Context, records []record) error
	commit(ctx context.Context) error
	close()
}

// Options configures Run.
type Options struct {
	Timeout    time.Duration            // how long the target may make no progress
	Meter      *timeline.Meter          // gets the records that the consumers receive; may be nil
	Pauses     bool                     // measures Phase.Pauses
	Progress   func(text string)        // is called for each step; may be nil
	EachSecond func(s *Spec, r *Result) // is called after each new element of Result.Seconds; may be nil
}

// Run runs workloads together, each on topics of its own, and removes those afterwards. All are measured until the last
// one has had its length. After an error or the end of ctx, the results have what was measured until then. Run returns
// ErrViolation if a group has not got each record once.
func Run(ctx context.Context, target Target, specs []Spec, o Options) ([]Result, error) {
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	results := make([]Result, len(specs))
	var loads []*load
	for i := 0; i < len(specs) && running.Err() == nil; i++ {
		l := newLoad(running, &specs[i], target, o, fail)
		loads = append(loads, l)
		l.check(l.connect(running))
	}
	if running.Err() == nil {
		var measuring sync.WaitGroup
		ending := &ending{of: int64(len(loads))}
		for i, l := range loads {
			measuring.Go(func() { l.check(l.measure(running, &results[i], ending)) })
		}
		o.Meter.During(measuring.Wait)
	}
	err := context.Cause(running)
	fail(nil)
	for _, l := range loads {
		err = errors.Join(err, l.close())
	}
	return results, err
}

// load is a running workload.
type load struct {
	*Spec
	target    Target
	o         Options
	ctx       context.Context // of its tasks
	fail      context.CancelCauseFunc
	tasks     sync.WaitGroup
	origin    time.Time
	prefix    string // of its topics, groups and transactional ids
	contents  *contents
	topics    []*topic
	producers []*producer

	schedule  atomic.Pointer[schedule]
	resumed   atomic.Pointer[chan struct{}] // nil unless the consumers pause; it is closed when they go on
	timedFrom atomic.Int64                  // Records that were due before this time belong to the backlog, and their arrival is not timed.

	absent                  atomic.Int64 // consumers that lack their partitions
	sending                 atomic.Int64 // producers that have not reached the end of the schedule
	sent, repeats           atomic.Int64 // records
	acked, received, pauses *tally
}

func newLoad(ctx context.Context, s *Spec, target Target, o Options, fail context.CancelCauseFunc) *load {
	l := &load{Spec: s, target: target, o: o, ctx: ctx, fail: fail, origin: time.Now(), contents: newContents(s),
		prefix: "oncelog-bench-" + strings.ToLower(rand.Text()[:12]), acked: newTally(), received: newTally(), pauses: newTally()}
	l.schedule.Store(&schedule{start: never, end: never})
	for i := range s.Topics {
		t := &topic{name: fmt.Sprint(l.prefix, "-", i+1)}
		for range s.Producers {
			p := &producer{load: l, number: len(l.producers), topic: t, wake: make(chan struct{}, 1)}
			t.producers = append(t.producers, p)
			l.producers = append(l.producers, p)
		}
		for n := range s.Groups {
			name := fmt.Sprint(t.name, "-group-", n+1)
			t.groups = append(t.groups, &group{name: name, topic: t, isLive: n < s.LiveGroups, partitions: make([]position, s.Partitions)})
		}
		l.topics = append(l.topics, t)
	}
	return l
}

func (l *load) now() time.Duration { return time.Since(l.origin) }

// check ends the run if err is not nil.
func (l *load) check(err error) {
	if err != nil {
		l.fail(err)
	}
}

// start runs a task until the run ends, which an error of the task brings about.
func (l *load) start(task func(context.Context) error) {
	l.tasks.Go(func() { l.check(task(l.ctx)) })
}

// backlog returns how many acknowledged records the groups lack together.
func (l *load) backlog() int64 {
	return l.acked.records.Load()*int64(l.Groups) - l.received.records.Load()
}

func (l *load) backlogBytes() int64 {
	return l.acked.bytes.Load()*int64(l.Groups) - l.received.bytes.Load()
}

// outstanding returns how many acknowledgements and arrivals of the records that were sent are still to come.
func (l *load) outstanding() int64 {
	done := l.acked.records.Load() + l.received.records.Load()
	return l.sent.Load()*int64(1+l.Groups) - done
}

// connect creates the topics and the clients, and waits until the first record of each producer has arrived.
func (l *load) connect(ctx context.Context) error {
	l.o.Progress(l.Name + ": creating the topics")
	if err := l.target.createTopics(ctx, l); err != nil {
		return fmt.Errorf("create the topics: %w", err)
	}
	l.o.Progress(l.Name + ": starting the clients")
	number := 0
	for _, t := range l.topics {
		for _, g := range t.groups {
			for member := range l.Consumers {
				c := &consumer{load: l, group: g, number: number, member: member}
				number++
				l.absent.Add(1)
				l.start(func(ctx context.Context) error { return l.target.consume(ctx, c) })
			}
		}
	}
	w := &watcher{load: l}
	if err := w.await(ctx, "the consumers to join their groups", l.absent.Load); err != nil {
		return err
	}
	for _, p := range l.producers {
		var err error
		if p.sender, err = l.target.newSender(ctx, p); err != nil {
			return fmt.Errorf("create a producer: %w", err)
		}
		l.sending.Add(1)
		l.start(func(ctx context.Context) error {
			defer l.sending.Add(-1)
			return p.run(ctx)
		})
	}
	return w.await(ctx, "the first records", func() int64 {
		return int64(len(l.producers)*(1+l.Groups)) - l.acked.records.Load() - l.received.records.Load()
	})
}

// measure runs the phases from the warm-up on.
func (l *load) measure(ctx context.Context, r *Result, e *ending) error {
	if l.Rate > 0 {
		l.start(l.pace)
	}
	if l.o.Pauses {
		l.start(l.measurePauses)
	}
	l.start(l.trim)
	w := &watcher{load: l}
	if l.Warmup > 0 {
		l.o.Progress(l.Name + ": warm-up")
		l.setSchedule(schedule{start: l.now(), end: never})
		if err := w.awaitTime(ctx, l.now()+l.Warmup); err != nil {
			return err
		}
	}
	// A new schedule drops the records that the warm-up has left. It begins when pace is sure to have seen it.
	s := schedule{start: l.now(), end: never}
	if l.Rate > 0 {
		s.start += tickMax
	}
	w.begin(r, s.start)
	defer w.finish()
	began := s.start
	var slow error
	if l.Backlog > 0 {
		l.setSchedule(s)
		slow = l.catchUp(ctx, w)
		began = l.now()
	}
	end := began
	if slow == nil {
		end += l.Length
	}
	l.o.Progress(l.Name + ": measuring")
	w.enter(&r.Test, began)
	if err := e.await(ctx, w, s, end); err != nil {
		return err
	}
	return cmp.Or(l.settle(ctx, w), slow)
}

// ending lets workloads that run together end together.
type ending struct {
	of   int64
	done atomic.Int64 // so many have had their length
}

// await lets the producers follow a schedule until a time, or for as long as another workload needs.
func (e *ending) await(ctx context.Context, w *watcher, s schedule, end time.Duration) error {
	if e.of > 1 {
		w.setSchedule(s)
		err := w.awaitTime(ctx, end)
		for e.done.Add(1); err == nil && e.done.Load() < e.of; {
			err = w.awaitTime(ctx, w.now()+tickMax)
		}
		if err != nil {
			return err
		}
		end = w.now()
	}
	s.end = end
	w.setSchedule(s)
	return w.awaitTime(ctx, end)
}

// catchUp lets the consumers fall behind by the backlog, and waits until they have caught up.
func (l *load) catchUp(ctx context.Context, w *watcher) error {
	const rest = 1000 // records that count as no backlog
	sentBefore := l.sent.Load()
	l.timedFrom.Store(int64(never))
	defer func() { l.timedFrom.Store(int64(l.now())) }()
	l.o.Progress(l.Name + ": building the backlog")
	w.enter(&w.result.Filling, l.now())
	resumed := make(chan struct{})
	l.resumed.Store(&resumed)
	err := w.await(ctx, "the backlog to grow", func() int64 { return l.Backlog - l.backlogBytes() })
	l.o.Progress(l.Name + ": catching up")
	w.enter(&w.result.Drain, l.now())
	goal := max(int64((1-l.DrainShare)*float64(l.backlog())), rest)
	l.resumed.Store(nil)
	close(resumed)
	if err != nil {
		return err
	}
	err = w.await(ctx, "the consumers to catch up, which may need a lower rate", func() int64 { return l.backlog() - goal })
	end := l.now()
	w.result.CatchUp = end - w.phaseStart
	if err != nil {
		return err
	}
	// The rest of the backlog, and the records that the catch-up has delayed, belong to its phase if they come soon.
	due := sentBefore + l.dueCount(l.schedule.Load(), end)
	return w.await(ctx, "the rest of the backlog", func() int64 {
		return min(due*int64(l.Groups)-l.received.records.Load(), int64(end+overtimeMax-l.now()))
	})
}

// settle waits for the last records, and checks the ledgers. A record is lost if it does not come although it was
// acknowledged and the target answers.
func (l *load) settle(ctx context.Context, w *watcher) error {
	if err := w.await(ctx, "the producers to end", l.sending.Load); err != nil {
		return err
	}
	err := w.await(ctx, "the last records", l.outstanding)
	if errors.Is(err, ErrStalled) && l.acked.records.Load() == l.sent.Load() {
		err = l.target.probe(ctx, l)
	}
	for _, t := range l.topics {
		for _, g := range t.groups {
			if err == nil {
				err = g.verify()
			}
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}

// trim deletes the records that all groups have read, until ctx ends.
func (l *load) trim(ctx context.Context) error {
	var trimmed int64
	for ticks := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-ticks {
		if l.acked.bytes.Load()-trimmed < l.trimBytes() {
			continue
		}
		trimmed = l.acked.bytes.Load()
		var deletions []oncelog.Deletion
		for _, t := range l.topics {
			for index := range l.Partitions {
				d := oncelog.Deletion{Partition: oncelog.TopicPartition{Topic: t.name, Index: int32(index)}, Below: -1}
				for _, g := range t.groups {
					if next := g.partitions[index].next(); d.Below < 0 || next < d.Below {
						d.Below = next
					}
				}
				deletions = append(deletions, d)
			}
		}
		if err := l.target.deleteRecords(ctx, deletions); err != nil {
			return fmt.Errorf("delete the records that were read: %w", err)
		}
	}
	return nil
}

// measurePauses sleeps for a millisecond at a time until ctx ends, and counts by how much it oversleeps.
func (l *load) measurePauses(ctx context.Context) error {
	t, err := newTimer()
	if err != nil {
		return err
	}
	defer t.close()
	for ctx.Err() == nil && err == nil {
		due := l.now() + time.Millisecond
		err = t.sleep(time.Millisecond)
		l.pauses.add(0, []stamp{{due: due, sent: due}}, l.now(), 0)
	}
	return err
}

// close closes the clients and removes the topics. The context of the tasks must have ended.
func (l *load) close() error {
	l.o.Progress(l.Name + ": cleaning up")
	l.tasks.Wait()
	for _, p := range l.producers {
		if p.sender != nil {
			p.sender.close()
		}
	}
	return l.target.removeTopics(context.WithoutCancel(l.ctx), l)
}
