package share

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
)

// lossInterval is the shortest time, in ms, between two events of one kind for a group in a topic.
const lossInterval = 60_000

// losses counts the records that groups will never process, and reports them as events.
type losses struct {
	mu              sync.Mutex // leaf
	givenUp, missed int64
	recent          map[lossKey]*loss // those with an event that is recent or still to come
}

type lossKey struct {
	group string
	topic storage.TopicID
	kind  storage.EventKind
}

// loss is the next event of a key.
type loss struct {
	count  int64
	index  int32 // of the last record
	offset int64
	due    int64
}

// countLossesLocked passes on what the window has lost since the last call.
func (p *Partition) countLossesLocked() {
	w := &p.window
	givenUp, missed := w.Tally.GivenUp()-p.counted.GivenUp(), w.Tally.Missed-p.counted.Missed
	if givenUp == 0 && missed == 0 {
		return
	}
	p.counted = w.Tally
	l := &p.c.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	l.givenUp, l.missed = l.givenUp+givenUp, l.missed+missed
	l.addLocked(p.key, storage.EventRecordsGivenUp, givenUp, w.LastGivenUp)
	l.addLocked(p.key, storage.EventRecordsMissed, missed, w.LastMissed)
}

func (l *losses) addLocked(k Key, kind storage.EventKind, count, offset int64) {
	if count == 0 {
		return
	}
	key := lossKey{k.Group, k.Topic, kind}
	next := l.recent[key]
	if next == nil {
		next = new(loss)
		l.recent[key] = next
	}
	next.count, next.index, next.offset = next.count+count, k.Index, offset
}

// reportLosses reports the events that are due, or all of them.
func (c *Coordinator) reportLosses(all bool) {
	l, now, due := &c.losses, c.o.Clock.Lived(), map[lossKey]loss{}
	l.mu.Lock()
	for key, next := range l.recent {
		switch {
		case now < next.due && !all:
		case next.count == 0:
			delete(l.recent, key)
		default:
			due[key], *next = *next, loss{due: now + lossInterval}
		}
	}
	l.mu.Unlock()
	order := func(a, b lossKey) int {
		return cmp.Or(cmp.Compare(a.group, b.group), slices.Compare(a.topic[:], b.topic[:]), cmp.Compare(a.kind, b.kind))
	}
	for _, key := range slices.SortedFunc(maps.Keys(due), order) {
		name := cmp.Or(c.o.Catalog.TopicName(key.topic), key.topic.String())
		c.o.Catalog.Report(storage.Event{Kind: key.kind, Group: key.group, Count: int(due[key].count), To: due[key].offset,
			Partition: topic.Partition{Topic: name, Index: due[key].index}})
	}
}

// Losses returns Stats.GivenUp and Stats.Missed without a look at the partitions.
func (c *Coordinator) Losses() (givenUp, missed int64) {
	c.losses.mu.Lock()
	defer c.losses.mu.Unlock()
	return c.losses.givenUp, c.losses.missed
}
