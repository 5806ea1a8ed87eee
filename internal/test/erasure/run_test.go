package erasure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	// marked is the value that must leave all files.
	marked = "the-value-that-must-be-erased"
	// unmarked is a value that nothing removes.
	unmarked = "the-value-that-must-stay"

	// step is the time between two looks at the nodes.
	step = 100 * time.Millisecond
	// patience limits the waits for a leader and for a removal.
	patience = 2 * time.Minute
)

// large is a value that makes its batch large enough to be written once.
var large = strings.Repeat("0123456789", portionBytes/10+1)

var (
	events = oncelog.TopicPartition{Topic: "events"} // has the marked value
	others = oncelog.TopicPartition{Topic: "others"} // has the unmarked value, and takes the load once events is deleted
	spare  = oncelog.TopicPartition{Topic: "spare"}  // has records for another removal
)

// run plays one combination. Only the test's goroutine uses it.
type run struct {
	*testing.T
	combination
	ctx      context.Context
	machines []*machine

	last       int64                      // the offset of the last record with the value
	eachSecond func(*oncelog.Store) error // is called with the store of the leader; may be nil

	steps     int
	isLoaded  bool      // batches arrive
	isWatched bool      // the removal has been requested
	removedAt time.Time // when the first node has stopped showing the value
	hasFault  bool      // the fault of the setting has happened
}

func (r *run) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// start starts the machines of a combination, and creates the topics.
func start(t *testing.T, c combination) *run {
	r := &run{T: t, combination: c, ctx: t.Context()}
	o := oncelog.Options{Durability: c.setting.durability, ErasureTime: c.setting.erasureTime,
		RetentionInterval: time.Second, Compaction: oncelog.CompactionOptions{Interval: time.Second},
		SegmentBytes: 8 << 20, MemoryBytes: 4 << 20, JournalBytes: 4 << 20}
	if c.setting.nodes == 0 {
		o.TailBytes = 2 << 20
	}
	if c.way.options != nil {
		c.way.options(&o)
	}
	r.machines = newMachines(c.setting.nodes, o)
	t.Cleanup(func() {
		for _, m := range r.running() {
			if err := m.close(context.Background()); err != nil {
				t.Errorf("close %s: %v", m, err)
			}
		}
	})
	r.startAll()
	r.await("all nodes are in sync", r.isInSync)
	s := r.leader()
	r.must(s.CreateTopic(r.ctx, events.Topic, c.way.topic))
	r.must(s.CreateTopic(r.ctx, others.Topic, oncelog.TopicConfig{}))
	r.must(s.CreateTopic(r.ctx, spare.Topic, oncelog.TopicConfig{}))
	r.put(others, record{"key", unmarked})
	r.put(spare, record{"key", "value"})
	return r
}

// play stores the value, removes it, and searches the files of each machine when the promised time has passed.
func (r *run) play() {
	time.Sleep(r.promised() + 10*time.Second) // The erasure that follows each startup is over, and so is its pause.
	r.isLoaded = true
	r.pass(time.Second)
	if r.past.hasJustBegun {
		r.deleteBelow(spare, -1)
		r.pass(4 * step) // The erasure of the Raft log begins, and misses the value.
	}

	write := r.way.write
	if write == nil {
		write = writeMarked
	}
	write(r)
	r.pass(2 * step)
	r.checkControls()

	if r.setting.before != nil {
		r.setting.before(r)
	}
	r.isWatched = true
	r.way.remove(r)
	r.await("the running nodes are searched", r.isSearched)
	r.startAll()
	r.await("the nodes that were down are searched", r.isSearched)
}

func (r *run) promised() time.Duration { return cmp.Or(r.setting.erasureTime, promised) }

// checkControls fails if the run would pass without any erasure, or without writing once.
func (r *run) checkControls() {
	for _, m := range r.machines {
		if len(r.search(m, marked)) == 0 || !r.shows(m.store()) {
			r.Fatalf("%s does not have the value before its removal", m)
		}
		writesOnce := r.load.value == large && r.setting.durability != oncelog.DurabilityOS
		if writesOnce && m.store().Metrics().WrittenOnceBytes == 0 {
			r.Fatalf("%s has not written the large batches once", m)
		}
	}
}

func (r *run) search(m *machine, text string) []string {
	names, err := filesWith(m.files, dir, text)
	r.must(err)
	return names
}

func (r *run) shows(s *oncelog.Store) bool {
	if r.way.shows != nil {
		return r.way.shows(r, s)
	}
	return showsMarked(r, s)
}

// showing returns the stores that still show the value.
func (r *run) showing() (stores []*oncelog.Store) {
	for _, m := range r.running() {
		if s := m.store(); s != nil && m.due.IsZero() && r.shows(s) {
			stores = append(stores, s)
		}
	}
	return stores
}

// pass lets some time pass, in which batches arrive, the fault happens, and the machines that are due are searched.
func (r *run) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		synctest.Sleep(step)
		r.steps++
		if r.isWatched {
			r.watch()
		}
		if i := slices.IndexFunc(r.machines, (*machine).leads); i >= 0 {
			r.must(r.use(r.machines[i].store()))
		}
		synctest.Wait()
	}
}

// await lets time pass until a condition is true.
func (r *run) await(what string, isTrue func() bool) {
	r.Helper()
	for end := time.Now().Add(patience + r.promised()); !isTrue(); r.pass(step) {
		if time.Now().After(end) {
			r.Fatalf("it is still not true that %s; %d nodes show the value", what, len(r.showing()))
		}
	}
}

// use does what the clients do in one step.
func (r *run) use(s *oncelog.Store) error {
	if r.eachSecond != nil && r.steps%10 == 0 {
		if err := r.eachSecond(s); err != nil {
			return err
		}
	}
	if !r.isLoaded || r.load.value == "" || r.steps%2 == 1 {
		return nil
	}
	next := record{fmt.Sprint("load ", r.steps), r.load.value}
	_, err := put(r.ctx, s, events, next)
	if errors.Is(err, oncelog.ErrUnknownPartition) {
		_, err = put(r.ctx, s, others, next)
	}
	return err
}

// watch notes the removal on each machine, searches those that are due, and causes the fault.
func (r *run) watch() {
	now := time.Now()
	for _, m := range r.running() {
		if s := m.store(); s != nil && m.due.IsZero() && !r.shows(s) {
			m.due = now.Add(r.promised())
			r.removedAt = cmp.Or(r.removedAt, now)
		}
		if !m.due.IsZero() && !now.Before(m.due) && !m.isSearched {
			r.checkErased(m)
		}
	}
	isFaultDue := !r.removedAt.IsZero() && now.Sub(r.removedAt) >= r.setting.after
	if r.setting.fault != nil && isFaultDue && !r.hasFault {
		r.hasFault = true
		r.setting.fault(r)
	}
}

func (r *run) checkErased(m *machine) {
	m.isSearched = true
	if names := r.search(m, marked); len(names) > 0 {
		r.Fatalf("after %v, %s still has the removed value in %v", r.promised(), m, names)
	}
	if len(r.search(m, unmarked)) == 0 {
		r.Fatalf("%s has lost a value that was not removed", m)
	}
}

// isSearched reports whether all running machines have been searched. If the value stays until a node that is down
// has returned, it does not wait for the others.
func (r *run) isSearched() bool {
	running := r.running()
	mayStay := r.way.needsAllNodes && len(running) < len(r.machines)
	return !slices.ContainsFunc(running, func(m *machine) bool { return !m.isSearched && !(mayStay && m.due.IsZero()) })
}

func (r *run) running() []*machine {
	return slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return !m.runs() })
}

func (r *run) isInSync() bool {
	return slices.ContainsFunc(r.machines, (*machine).leads) && !slices.ContainsFunc(r.machines, func(m *machine) bool { return !m.isInSync() })
}

// leader waits for the store that takes writes, and returns it.
func (r *run) leader() *oncelog.Store { return r.find((*machine).leads).store() }

func (r *run) find(fits func(*machine) bool) *machine {
	r.await("a node has the wanted role", func() bool { return slices.ContainsFunc(r.machines, fits) })
	return r.machines[slices.IndexFunc(r.machines, fits)]
}

func (r *run) killLeader() { r.find((*machine).leads).kill() }

func (r *run) killFollower() {
	r.find(func(m *machine) bool { return m.store() != nil && !m.leads() }).kill()
}

func (r *run) restartAll() {
	for _, m := range r.machines {
		m.kill()
	}
	r.startAll()
}

// startAll starts the machines that are down. If one had removed the value, its time counts from this startup.
func (r *run) startAll() {
	for _, m := range r.machines {
		if m.runs() {
			continue
		}
		r.must(m.start())
		if !m.due.IsZero() {
			m.due = time.Now().Add(r.promised())
			m.isSearched = false
		}
	}
}

// put appends one batch at the leader, and returns the offset of its first record.
func (r *run) put(tp oncelog.TopicPartition, records ...record) int64 {
	offset, err := put(r.ctx, r.leader(), tp, records...)
	r.must(err)
	return offset
}

func put(ctx context.Context, s *oncelog.Store, tp oncelog.TopicPartition, records ...record) (int64, error) {
	b, err := batchOf(records)
	if err != nil {
		return 0, err
	}
	appended, err := s.Append(ctx, tp, b, oncelog.AppendOptions{})
	return appended.BaseOffset, err
}

// deleteBelow deletes the records below an offset, or with -1 all records.
func (r *run) deleteBelow(tp oncelog.TopicPartition, offset int64) {
	r.must(deleteBelow(r.ctx, r.leader(), tp, offset))
}

func deleteBelow(ctx context.Context, s *oncelog.Store, tp oncelog.TopicPartition, offset int64) error {
	p, err := s.Find(tp)
	if err == nil {
		_, err = p.DeleteRecords(ctx, offset)
	}
	return err
}
