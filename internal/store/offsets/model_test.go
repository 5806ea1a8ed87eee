package offsets

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/log"
)

// event is one record of the log in the model.
type event struct {
	record   int64 // log offset
	producer int64 // 0: none
	end      byte  // 'c' or 'a': a marker; 0: a record
	name     entryName
	offset   int64 // -1: a tombstone
}

// model computes what is committed and pending from all events, each time.
type model []event

type said struct{ offset, record int64 }

func (m model) state(highWatermark int64) (committed map[entryName]said, pending map[entryName]map[int64]said) {
	committed, pending = map[entryName]said{}, map[entryName]map[int64]said{}
	for _, e := range m {
		switch {
		case e.record >= highWatermark:
		case e.end != 0:
			for name, by := range pending {
				s, there := by[e.producer]
				if delete(by, e.producer); there && e.end == 'c' && (committed[name] == said{} || committed[name].record < s.record) {
					committed[name] = s
				}
			}
		case e.offset < 0:
			delete(committed, e.name)
			delete(pending, e.name)
		case e.producer != 0:
			if pending[e.name] == nil {
				pending[e.name] = map[int64]said{}
			}
			pending[e.name][e.producer] = said{e.offset, e.record}
		default:
			committed[e.name] = said{e.offset, e.record}
		}
	}
	return committed, pending
}

// staged reports whether a transaction has an offset above the high watermark.
func (m model) staged(name entryName, highWatermark int64) bool {
	return slices.ContainsFunc(m, func(e event) bool {
		return e.record >= highWatermark && e.end == 0 && e.producer != 0 && e.name == name
	})
}

// life is a random history of one partition.
type life struct {
	*bed
	random *rand.Rand
	m      model
	open   map[int64]bool
	names  []entryName
}

func newLife(t *testing.T, seed uint64) *life {
	l := &life{bed: newBed(t, 1, log.Options{Replicated: true}), random: rand.New(rand.NewPCG(seed, 0)), open: map[int64]bool{}}
	l.o.StateRecords = 1
	l.s = l.store()
	for _, g := range []string{"g", "h"} {
		for _, tp := range []topic.Partition{{Topic: "t"}, {Topic: "t", Index: 1}, {Topic: "u"}} {
			l.names = append(l.names, entryName{g, tp})
		}
	}
	return l
}

func (l *life) log() *log.Log { return l.logs[0] }

// some returns offsets of one group.
func (l *life) some() (group string, commits []Commit) {
	group = []string{"g", "h"}[l.random.IntN(2)]
	for range 1 + l.random.IntN(3) {
		tp := l.names[l.random.IntN(3)].partition
		commits = append(commits, Commit{Partition: tp, Offset: l.random.Int64N(100), LeaderEpoch: -1})
	}
	return group, commits
}

// step does one random operation in the store and in the model.
func (l *life) step() {
	id := 1 + l.random.Int64N(3)
	switch n := l.random.IntN(20); {
	case n < 5:
		l.publish(0)
	case n < 11:
		l.publish(id)
	case n < 14:
		commit := l.random.IntN(2) == 0
		m := batch.Marker{Producer: producer(id), Commit: commit, Timestamp: at0}
		if _, err := l.log().AppendMarker(ctx, m, log.MarkerOptions{NoWait: true}); err != nil {
			l.t.Fatal(err)
		}
		l.open[id] = false
		l.m = append(l.m, event{record: l.log().Frontiers().LogEnd - 1, producer: id, end: map[bool]byte{true: 'c', false: 'a'}[commit]})
	case n < 17:
		f := l.log().Frontiers()
		l.log().AdvanceHighWatermark(f.HighWatermark + l.random.Int64N(f.LogEnd-f.HighWatermark+1))
	case n < 18:
		if l.random.IntN(2) == 0 {
			l.remove()
		} else {
			l.trim()
		}
	case n < 19:
		l.seen()
		l.mu.Lock()
		old := l.logs[0]
		l.mu.Unlock()
		p, err := old.Close(ctx)
		if err != nil {
			l.t.Fatal(err)
		}
		owner.Inside(&l.lo).Host().Points, owner.Inside(&l.lo).Host().Clean = p, true
		l.reopen(0)
		owner.Inside(&l.lo).Host().Points, owner.Inside(&l.lo).Host().Clean = log.Points{}, false
	default:
		if l.cut(); l.random.IntN(2) == 0 {
			l.s = l.store()
		}
	}
}

func (l *life) seen() { l.log().AdvanceHighWatermark(l.log().Frontiers().LogEnd) }

// publish commits offsets, in the transaction of a producer or without one.
func (l *life) publish(id int64) {
	group, commits := l.some()
	o := log.AppendOptions{NoWait: true}
	var p Published
	var err error
	if id == 0 {
		p, err = l.s.Commit(ctx, group, commits, o)
	} else {
		if o.Guard, _, err = l.log().Guard(producer(id), batch.None, false); err != nil {
			l.t.Fatal(err)
		}
		p, err = l.s.CommitTransactional(ctx, group, producer(id), commits, o)
		l.open[id] = true
	}
	if err != nil {
		l.t.Fatal(err)
	}
	for i, c := range commits {
		l.m = append(l.m, event{record: p.End - int64(len(commits)-i), producer: id, name: entryName{group, c.Partition}, offset: c.Offset})
	}
}

// remove deletes offsets.
func (l *life) remove() {
	l.seen()
	from := l.log().Frontiers().LogEnd
	name := l.names[l.random.IntN(len(l.names))]
	l.advanced(func() {
		var err error
		switch l.random.IntN(4) {
		case 0:
			_, err = l.s.Delete(ctx, name.group, []topic.Partition{name.partition})
		case 1:
			if err = l.s.DeleteGroup(ctx, name.group); errors.Is(err, ErrUnknownGroup) {
				err = nil
			}
		case 2:
			_, err = l.s.DeleteTopic(ctx, name.partition.Topic)
		default:
			l.expire(from)
		}
		if err != nil {
			l.t.Error(err)
		}
	})
	l.note(from)
}

// trim moves the log start, which changes no answer.
func (l *life) trim() {
	if l.random.IntN(2) == 0 {
		l.seen()
	}
	from := l.log().Frontiers().LogEnd
	l.advanced(func() {
		if err := l.s.Trim(ctx); err != nil {
			l.t.Error(err)
		}
	})
	l.note(from)
}

// expire compares what expires with the model: every committed offset without a pending one
// beside it.
func (l *life) expire(from int64) {
	committed, pending := l.m.state(from)
	want := 0
	for name := range committed {
		if len(pending[name]) == 0 {
			want++
		}
	}
	l.pass(KafkaRetention + time.Hour)
	if n, err := l.s.Expire(ctx, ExpireOptions{}); n != want || err != nil {
		l.t.Errorf("%d expired, %v, want %d", n, err, want)
	}
}

// note adds the records from an offset on to the model.
func (l *life) note(from int64) {
	var records batch.Records
	defer records.Close()
	for at := from; at < l.log().Frontiers().LogEnd; {
		f := must(l.log().Read(at, log.ReadOptions{Replica: true}))
		for v := range f.Batches() {
			for records.Reset(v); records.Next(); {
				k, known, err := grouprecord.ReadKey(records.Record().Key)
				if !known || err != nil || !k.Type.IsOffset() {
					l.t.Fatalf("record %+v, want one about an offset", records.Record())
				}
				e := event{record: records.Record().Offset, name: entryName{string(k.Group), topic.Partition{Topic: string(k.Topic), Index: k.Partition}}, offset: -1}
				if v := records.Record().Value; v != nil {
					e.offset = must(grouprecord.ReadOffset(v)).Offset
				}
				l.m = append(l.m, e)
			}
		}
		at = f.NextOffset()
		f.Close()
	}
}

// cut truncates the log to the high watermark, as another leader would.
func (l *life) cut() {
	high := l.log().Frontiers().HighWatermark
	// A high watermark inside of a batch bounds no reader there.
	if err := l.log().Truncate(ctx, high); err != nil {
		return
	}
	l.m = slices.DeleteFunc(l.m, func(e event) bool { return e.record >= high })
	clear(l.open)
}

// held compares the answers of the store with the model.
func (l *life) held() error {
	high := l.s.at(0).next
	committed, pending := l.m.state(high)
	for _, stable := range []bool{false, true} {
		for _, name := range l.names {
			got := must(l.s.Fetch(ctx, nil, name.group, []topic.Partition{name.partition}, FetchOptions{RequireStable: stable}))
			want := int64(-1)
			if s, there := committed[name]; there {
				want = s.offset
			}
			if stable && (len(pending[name]) > 0 || l.m.staged(name, high)) {
				want = unstableNumber
			}
			if n := number(l.t, got[0]); n != want {
				return fmt.Errorf("%v, stable %v, at %d: got %d, want %d", name, stable, high, n, want)
			}
		}
	}
	return nil
}

// TestHistories does random operations. After each one, it compares the store with the
// model and with a new store.
func TestHistories(t *testing.T) {
	lives, steps := uint64(60), 150
	if testing.Short() || sample.IsRace {
		lives = 8
	}
	for seed := range lives {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			l := newLife(t, seed)
			for i := range steps {
				l.step()
				l.same()
				if err := l.held(); err != nil {
					t.Fatalf("step %d: %v", i, err)
				}
			}
		})
	}
}

// TestCompacted: the tables of a random history are equal before and after compaction.
func TestCompacted(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 1))
		var m model
		for at := range int64(40) {
			e := event{record: at, producer: random.Int64N(3), name: entryName{"g", part(int32(random.IntN(3)))}, offset: random.Int64N(100)}
			switch n := random.IntN(10); {
			case n < 2:
				e.end, e.producer = "ca"[random.IntN(2)], 1+random.Int64N(2)
			case n < 3:
				e.offset, e.producer = -1, 0
			}
			m = append(m, e)
		}
		m = append(m, event{record: 40, producer: 1, end: 'c'}, event{record: 41, producer: 2, end: 'a'})
		want, got := m.table(t).text(), m.compacted().table(t).text()
		if want != got {
			t.Fatalf("seed %d: %+v\n%s\ncompacted %+v\n%s", seed, m, want, m.compacted(), got)
		}
	}
}

// compacted returns what compaction leaves: the last record of each key that was not
// aborted, and the markers.
func (m model) compacted() (left model) {
	aborted := func(i int) bool {
		for _, e := range m[i:] {
			if e.end != 0 && e.producer == m[i].producer {
				return e.end == 'a'
			}
		}
		return false
	}
	seen := map[entryName]bool{}
	for i := len(m) - 1; i >= 0; i-- {
		if e := m[i]; e.end == 0 && (seen[e.name] || e.producer != 0 && aborted(i)) {
			continue
		} else if e.end == 0 {
			seen[e.name] = true
		}
		left = append(left, m[i])
	}
	slices.Reverse(left)
	return left
}

// table returns the table of the events, each in a batch.
func (m model) table(t *testing.T) *table {
	t.Helper()
	f := new(table)
	f.reset()
	var reader statetopic.Reader
	for _, e := range m {
		var b batch.Batch
		if e.end != 0 {
			b = batch.AppendMarker(nil, batch.Marker{Producer: producer(e.producer), Commit: e.end == 'c', Timestamp: at0})
		} else {
			o := batch.Plain
			if e.producer != 0 {
				o.Producer, o.Transactional = producer(e.producer), true
			}
			var w batch.Builder
			w.Reset(nil, o)
			c := Commit{Partition: e.name.partition, Offset: e.offset, LeaderEpoch: -1}
			var v []byte
			if e.offset >= 0 {
				v = appendValue(nil, &c, at0, grouprecord.OffsetVersion)
			}
			w.Add(at0, grouprecord.AppendOffsetKey(nil, e.name.group, e.name.partition.Topic, e.name.partition.Index), v)
			b = must(w.Finish())
		}
		b.Stamp(e.record, 0)
		if err := reader.Batch(b, 0, f.apply); err != nil {
			t.Fatal(err)
		}
	}
	f.check(t)
	return f
}
