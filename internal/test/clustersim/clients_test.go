package clustersim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

var (
	events = [...]oncelog.TopicPartition{{Topic: "events"}, {Topic: "events", Index: 1}}
	latest = oncelog.TopicPartition{Topic: "latest"} // compacted
	short  = oncelog.TopicPartition{Topic: "short"}  // its records are deleted
)

const group = "readers"

// model is what the clients were promised.
type model struct {
	w        *world
	records  map[oncelog.TopicPartition][]entry // committed ones
	ends     map[oncelog.TopicPartition]int64   // of what was acknowledged
	offset   int64                              // of the group in events[0]
	topics   map[string]int                     // with their partitions
	property string
	start    int64 // of short

	credentials int // the last version that was acknowledged

	service *service // may be nil
}

// isRetriable reports whether a client repeats a request after an error, with the same sequence.
func isRetriable(err error) bool {
	return slices.ContainsFunc([]error{errNoAnswer, oncelog.ErrNotLeader, oncelog.ErrOutcomeUnknown, oncelog.ErrClosed, oncelog.ErrNoSpace,
		txn.ErrConcurrent, txn.ErrClosed}, func(known error) bool { return errors.Is(err, known) })
}

// confirms returns the check that the store of a role is up to date.
func (p *process) confirms(role *node.Role) func() error {
	return func() error { return errors.Join(p.node.Confirm(ctx), role.Context.Err()) }
}

// pickOther returns the node that a client tries after one has failed it, or nil if the list is empty. It returns
// the same node only if there is no other, because a broker without a lease sends its clients away.
func (w *world) pickOther(list []*process, failed *process) *process {
	if len(list) == 0 {
		return nil
	}
	if len(list) > 1 {
		list = slices.DeleteFunc(slices.Clone(list), func(p *process) bool { return p == failed })
	}
	return pick(w, list)
}

// insist repeats a request at any node that takes itself for the leader, until it succeeds or gets an
// error that is fine. A try that got no answer may still have its effect later.
func insist[T any](w *world, what string, f func(*oncelog.Store) (T, error), fine ...error) T {
	last := ""
	var silent *process // gave no answer to the last try
	for deadline := w.now.Add(3 * time.Minute); w.now.Before(deadline); w.sleep(w.duration(100 * time.Millisecond)) {
		if w.isSiteLost {
			panic(errSiteLost)
		}
		leaders := slices.DeleteFunc(w.processes(), func(p *process) bool { return !p.leads() })
		if len(leaders) == 0 {
			continue
		}
		var result T
		p, abandoned := w.pickOther(leaders, silent), false
		role := p.node.Role()
		err := p.use(role, 2*time.Second, func(s *oncelog.Store) (err error) {
			if abandoned { // the client has closed its connection
				return errNoAnswer
			}
			// A deposed leader that does not know it refuses by an old state, so a refusal is a read.
			if result, err = f(s); err != nil && !isRetriable(err) && p.run(2*time.Second, p.confirms(role)) != nil {
				return oncelog.ErrNotLeader
			}
			if slices.ContainsFunc(fine, func(e error) bool { return errors.Is(err, e) }) {
				return nil
			}
			return err
		})
		if abandoned = true; err == nil {
			w.counts.Acknowledged++
			return result
		}
		w.counts.Retries++
		silent = nil
		if errors.Is(err, errNoAnswer) {
			silent = p
		}
		if text := fmt.Sprintf("%s at node %d: %v", what, p.number, err); text != last {
			w.note("%s", text)
			last = text
		}
		if !isRetriable(err) && !p.rotten && !p.isTight() && !p.hasFailedWith(err) {
			w.fail("%s at node %d gets an error that is not retriable: %v", what, p.number, err)
		}
	}
	w.fail("%s never succeeds", what)
	panic("unreachable")
}

// do is insist without a result.
func (w *world) do(what string, f func(*oncelog.Store) error, fine ...error) {
	insist(w, what, func(s *oncelog.Store) (struct{}, error) { return struct{}{}, f(s) }, fine...)
}

// newModel creates the topics.
func newModel(w *world) *model {
	m := &model{w: w, records: map[oncelog.TopicPartition][]entry{}, ends: map[oncelog.TopicPartition]int64{}, offset: -1, topics: map[string]int{}}
	c := oncelog.TopicConfig{Partitions: len(events), Cleanup: oncelog.CleanupDelete, RetentionAge: 30 * time.Minute, SegmentBytes: 512 << 10}
	if w.storage != nil {
		c.Tiered, c.LocalRetentionBytes, c.SegmentAge = true, 1, time.Second
	}
	m.create("events", c)
	m.create("latest", oncelog.TopicConfig{Partitions: 1, Cleanup: oncelog.CleanupCompact, SegmentBytes: 1 << 10})
	m.create("short", oncelog.TopicConfig{Partitions: 1, SegmentBytes: 2 << 10})
	return m
}

func (m *model) create(name string, c oncelog.TopicConfig) {
	m.w.do("create "+name, func(s *oncelog.Store) error { return s.CreateTopic(ctx, name, c) }, oncelog.ErrTopicExists)
	m.topics[name] = c.Partitions
}

// producer is a client with sequences.
type producer struct {
	*model
	name      string // its transactional id, if it has transactions
	id        batch.Producer
	sequences map[oncelog.TopicPartition]int32
	sent      int
	last      map[oncelog.TopicPartition][]request // the last five that were acknowledged; nil with transactions
	pending   map[oncelog.TopicPartition][]entry   // of the ongoing transaction; nil without transactions
}

func (m *model) newProducer(name string) *producer {
	id := insist(m.w, "get a producer id", func(s *oncelog.Store) (batch.Producer, error) { return s.Transactions().NewProducerID(ctx) })
	return &producer{model: m, name: name, id: id, sequences: map[oncelog.TopicPartition]int32{}, last: map[oncelog.TopicPartition][]request{}}
}

func (m *model) newTransactor(name string) *producer {
	id := insist(m.w, "init "+name, func(s *oncelog.Store) (batch.Producer, error) {
		return s.Transactions().InitProducerID(ctx, name, txn.InitOptions{Timeout: 15 * time.Minute})
	})
	return &producer{model: m, name: name, id: id, sequences: map[oncelog.TopicPartition]int32{}, pending: map[oncelog.TopicPartition][]entry{}}
}

// request is an append that can be sent several times.
type request struct {
	tp      oncelog.TopicPartition
	batch   batch.Batch
	options oncelog.AppendOptions
	entry   entry
	offered *oncelog.Appended // what an earlier attempt has got, or the offset -1
}

func (r request) send(s *oncelog.Store) (oncelog.Appended, error) {
	a, err := s.Append(ctx, r.tp, r.batch, r.options)
	// A leader does not search the bucket for the original of a retry.
	if errors.Is(err, oncelog.ErrOutOfOrder) && r.offered != nil && isInBucket(s, r.tp, r.offered.BaseOffset) {
		return *r.offered, nil
	}
	return a, err
}

// isInBucket reports whether a store has a record only in its bucket.
func isInBucket(s *oncelog.Store, tp oncelog.TopicPartition, offset int64) bool {
	l, err := owner.Inside(s).Log(tp)
	if err != nil {
		return false
	}
	f, err := l.Read(offset, log.ReadOptions{Replica: true})
	f.Close()
	return errors.Is(err, log.ErrRemote)
}

// retryLast sends the last five appends to each partition of events again. They must get their original offsets.
func (p *producer) retryLast(send func(request) oncelog.Appended) {
	for _, tp := range events {
		for _, r := range p.last[tp] {
			if a := send(r); !a.Duplicate || a.BaseOffset != r.entry.offset {
				p.w.fail("the retry of offset %d of %s returns %+v", r.entry.offset, tp, a)
			}
		}
	}
}

// next returns the next append to a partition. With a negative size it is a tombstone.
func (p *producer) next(tp oncelog.TopicPartition, key string, size int) request {
	p.sent++
	r := request{tp: tp, entry: entry{key: key}}
	var value []byte
	if size >= 0 {
		r.entry.value = fmt.Sprintf("%*s", valueBytes, fmt.Sprint(p.name, "/", p.sent))
		value = append([]byte(r.entry.value), make([]byte, size)...)
	}
	var b batch.Builder
	b.Reset(nil, batch.BuilderOptions{Producer: p.id, BaseSequence: p.sequences[tp], Transactional: p.pending != nil})
	b.Add(p.w.now.UnixMilli(), []byte(key), value)
	raw, err := b.Finish()
	p.w.must(err)
	if r.batch = raw; p.pending != nil {
		r.options.TransactionalID = p.name
	}
	p.sequences[tp]++
	return r
}

// deliver sends an append until it is acknowledged.
func (p *producer) deliver(r request) oncelog.Appended {
	a := insist(p.w, fmt.Sprintf("append %s to %s", strings.TrimSpace(r.entry.value), r.tp), r.send)
	r.entry.offset, p.ends[r.tp] = a.BaseOffset, max(p.ends[r.tp], a.BaseOffset+1)
	if p.pending != nil {
		p.pending[r.tp] = append(p.pending[r.tp], r.entry)
	} else {
		p.records[r.tp] = append(p.records[r.tp], r.entry)
		r.offered = &oncelog.Appended{BaseOffset: a.BaseOffset, Duplicate: true}
		last := append(p.last[r.tp], r)
		p.last[r.tp] = last[max(len(last)-burstBatches, 0):]
	}
	return a
}

func (p *producer) write(tp oncelog.TopicPartition, key string, size int) {
	p.deliver(p.next(tp, key, size))
}

func (p *producer) sendOffset(offset int64) {
	c := oncelog.TransactionalCommit{Group: group, TransactionalID: p.name, Producer: p.id, Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(events[0], offset)}}
	p.w.do("send the offset of "+p.name, func(s *oncelog.Store) error { return s.Groups().CommitTransactional(ctx, c) })
}

// ending returns the request that ends the ongoing transaction.
func (p *producer) ending(commit bool) func(*oncelog.Store) (batch.Producer, error) {
	id := p.id
	return func(s *oncelog.Store) (batch.Producer, error) {
		return s.Transactions().End(ctx, p.name, id, txn.EndOptions{Commit: commit, TV2: true})
	}
}

func (p *producer) end(commit bool) {
	p.id = insist(p.w, "end the transaction of "+p.name, p.ending(commit))
	for tp, list := range p.pending {
		if commit {
			p.records[tp] = append(p.records[tp], list...)
		}
	}
	clear(p.pending)
	clear(p.sequences)
}

// transact runs a transaction over both partitions and the offset of the group.
func (p *producer) transact(commit bool) {
	offset := p.offset + 1
	p.write(events[0], "", 10)
	p.write(events[1], "", p.w.rng.IntN(2000))
	p.sendOffset(offset)
	if p.end(commit); commit {
		p.offset = offset
	}
}

// readAt reads at a node after Confirm, and reports whether it got an answer. It must have all that
// was acknowledged before.
func (m *model) readAt(p *process) bool {
	role, offset, ends, credentials := p.node.Role(), m.offset, maps.Clone(m.ends), m.credentials
	if role == nil {
		return false
	}
	return nil == p.run(10*time.Second, func() error {
		if err := p.node.Confirm(ctx); err != nil {
			return err
		}
		defer p.Alone()()
		if err := role.Context.Err(); err != nil || p.rotten || p.dead {
			return err
		}
		m.w.counts.Reads++
		if has := credentialsOf(m.w, role.Store); has < credentials {
			m.w.fail("node %d confirms the credentials %d, after %d were acknowledged", p.number, has, credentials)
		}
		got, err := role.Store.Groups().Fetch(ctx, nil, group, events[:1], true)
		if err == nil && got[0].Err == nil && got[0].Offset < offset {
			m.w.fail("node %d confirms the offset %d of the group, after %d was committed", p.number, got[0].Offset, offset)
		}
		for _, tp := range events {
			if part, err := role.Store.Find(tp); err != nil {
				m.w.fail("node %d confirms that it has no %s: %v", p.number, tp, err)
			} else if has, err := part.Offsets(); err == nil && has.HighWatermark < ends[tp] {
				m.w.fail("node %d confirms the end %d of %s, after %d was acknowledged", p.number, has.HighWatermark, tp, ends[tp])
			}
		}
		return err
	})
}

// administer makes one change of the catalog.
func (m *model) administer() {
	w, name := m.w, fmt.Sprint("topic", m.w.rng.IntN(2))
	switch partitions := m.topics[name]; w.rng.IntN(4) {
	case 0:
		value := fmt.Sprint(w.rng.Uint32())
		w.do("set a property", func(s *oncelog.Store) error { return s.SetProperty(ctx, "note", value) })
		m.property = value
	case 1:
		m.deleteRecords(m.ends[short])
	default:
		if partitions == 0 {
			m.create(name, oncelog.TopicConfig{Partitions: 1 + w.rng.IntN(2)})
			return
		}
		w.do("delete "+name, func(s *oncelog.Store) error { return s.DeleteTopic(ctx, name) }, oncelog.ErrUnknownPartition)
		delete(m.topics, name)
	}
}

func (m *model) deleteRecords(end int64) {
	m.w.do("delete records", func(s *oncelog.Store) error {
		p, err := s.Find(short)
		if err == nil {
			_, err = p.DeleteRecords(ctx, end)
		}
		return err
	})
	m.start = end
}

// check waits until all members are in sync, and compares each with the model.
func (m *model) check() {
	w := m.w
	w.awaitSync()
	for _, p := range w.processes() {
		var problem error
		var role *node.Role
		// A node that finds damage only now needs a moment to heal it.
		for try := 0; try == 0 || problem != nil && (p.rotten || role == nil || role.Context.Err() != nil) && try < 20; try++ {
			w.sleep(time.Duration(try) * 200 * time.Millisecond)
			problem = p.run(time.Minute, func() error { return p.node.Confirm(ctx) })
			if role = p.node.Role(); role == nil {
				problem = errors.New("it has no role")
			} else if problem == nil {
				problem = p.use(role, time.Minute, m.compare)
			}
		}
		if problem != nil {
			w.fail("node %d: %v", p.number, problem)
		}
	}
}

// compare returns how a store differs from the model, or nil.
func (m *model) compare(s *oncelog.Store) error {
	topics := map[string]int{}
	for _, t := range s.Topics() {
		if !strings.HasPrefix(t.Name, "__") {
			topics[t.Name] = len(t.Partitions)
		}
	}
	if !maps.Equal(topics, m.topics) {
		return fmt.Errorf("the topics are %v, want %v", topics, m.topics)
	}
	if got, err := s.Property("note"); err != nil || got != m.property {
		return fmt.Errorf("the property is %q, want %q: %v", got, m.property, err)
	}
	if got, err := s.Groups().Fetch(ctx, nil, group, events[:1], true); err != nil || got[0].Offset != m.offset {
		return fmt.Errorf("the offset of the group is %+v, want %d: %v", got, m.offset, err)
	}
	for _, tp := range []oncelog.TopicPartition{events[0], events[1], latest, short} {
		got, err := committed(s, tp)
		if err != nil {
			return err
		}
		want := slices.SortedFunc(slices.Values(m.records[tp]), func(a, b entry) int { return int(a.offset - b.offset) })
		switch tp {
		case short:
			want = slices.DeleteFunc(want, func(e entry) bool { return e.offset < m.start })
		case latest:
			got, want = compacted(got), compacted(want)
		}
		for i := range max(len(got), len(want)) {
			if i >= len(got) || i >= len(want) || got[i] != want[i] {
				return fmt.Errorf("%s has %d committed records, want %d; from number %d on %q, want %q",
					tp, len(got), len(want), i, fmt.Sprint(got[i:min(i+2, len(got))]), fmt.Sprint(want[i:min(i+2, len(want))]))
			}
		}
	}
	if m.service != nil {
		return m.service.compare(s)
	}
	return nil
}

// compacted returns the newest record of each key that is not deleted.
func compacted(list []entry) (left []entry) {
	for i, e := range list {
		if e.value != "" && !slices.ContainsFunc(list[i+1:], func(later entry) bool { return later.key == e.key }) {
			left = append(left, e)
		}
	}
	return left
}
