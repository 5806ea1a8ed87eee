package points

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// Options configure a Writer.
type Options struct {
	// Cut fixes the state of the store at one instant.
	Cut   func(context.Context) (*catalog.Cut, error)
	Table *tier.Table
	// Property returns a property of the manifest.
	Property func(name string) string
	// Ends has the ends of the logs from before clients could append.
	Ends map[tier.Key]int64
	// WasCluster is set if a cluster was the last to use the bucket, and not the store that has founded it.
	WasCluster bool
	// Receipt is what release 0.6.0 has left in the directory.
	Receipt datadir.Receipt
	Report  func(storage.Event)
	Now     func() time.Time
	Ages    *clock.Clock // decides how old a point is
	// Off is set if the store writes no points, so that Write is never called.
	Off bool
	// Retention is how far back the store can be restored.
	Retention time.Duration
	// BufferBytes limits the memory for packs. It is at least BufferBytesMin, or 0 for BufferBytesMax.
	BufferBytes int64
	// Serial makes all requests on the calling goroutine, so that a simulation is deterministic.
	Serial bool
}

const (
	// cutTries limits how often one Write starts over because a topic was deleted meanwhile.
	cutTries = 3
	// eraseDelay is how long after a removal of records the packs that may have them are emptied.
	eraseDelay = 24 * time.Hour
)

// Writer writes the restore points of a store that leads. It implements tier.Points.
type Writer struct {
	o Options

	// Only Write and Expire use these, and o.Ends.
	memory  *memory
	sweeper *sweeper
	texts   datadir.TopicTexts

	last     atomic.Pointer[Name]       // the newest point that it has checked or begun to publish
	segments atomic.Pointer[segmentSet] // cache of Needs
	overdue  atomic.Pointer[overdueSet] // as of the last sweep; never nil
	writing  atomic.Bool
	mu       sync.Mutex // leaf
	stats    Stats      // guarded by mu
}

// Stats describes the restore points of a store.
type Stats struct {
	Newest                 time.Time // of the newest point; zero: none is known
	Current                time.Time // when the newest point was last known to have everything; zero: never
	Written, UploadedBytes int64
}

// NewWriter returns a Writer. It makes no request.
func NewWriter(o Options) *Writer {
	w := &Writer{o: o, texts: datadir.TopicTexts{}}
	w.overdue.Store(&overdueSet{})
	return w
}

// Stats returns the current statistics. It is safe for concurrent use.
func (w *Writer) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stats
}

func (w *Writer) update(change func(*Stats)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.stats)
}

// Write writes a point if the store has changed since the last one.
func (w *Writer) Write(ctx context.Context, s tier.Session) error {
	w.writing.Store(true)
	defer w.writing.Store(false)
	w.enter(s.History)
	err := w.save(ctx, s)
	for try := 1; try < cutTries && (errors.Is(err, segment.ErrGone) || errors.Is(err, log.ErrClosed)); try++ {
		err = w.save(ctx, s)
	}
	w.update(func(t *Stats) { t.Newest = w.memory.newest.Time })
	if err == nil {
		err, w.memory.lost = w.memory.lost, nil
	}
	return err
}

// Expire deletes the objects that are no longer needed, about once an hour.
func (w *Writer) Expire(ctx context.Context, s tier.Session) error {
	w.enter(s.History)
	if !w.sweeper.isDue(w.o.Now()) {
		return nil
	}
	if w.o.Off {
		w.memory = newMemory(s.History, w.reached(s.History)) // no later point needs a pack
	}
	names, err := w.follow(ctx, s)
	w.update(func(t *Stats) { t.Newest = w.memory.newest.Time })
	if err != nil {
		return err
	}
	err = w.sweeper.sweep(ctx, s, w.memory, names, w.o.Now(), w.o.Off)
	return cmp.Or(err, w.noteOverdue(ctx, s, w.sweeper.overdue))
}

// reached returns the newest point of a history that the Writer has checked or begun to publish, or zero.
func (w *Writer) reached(history tier.ID) Name {
	if n := w.last.Load(); n != nil && n.History == history {
		return *n
	}
	return Name{}
}

// follow lists the points, and checks the newest one if another process has written it.
func (w *Writer) follow(ctx context.Context, s tier.Session) ([]Name, error) {
	names, err := w.memory.follow(ctx, s)
	newest := w.memory.newest
	if err != nil || newest.Sequence <= w.reached(s.History).Sequence {
		return names, err
	}
	if err := w.check(ctx, s.Bucket); err != nil {
		return nil, err
	}
	w.last.Store(&newest)
	return names, nil
}

// enter forgets all that it knows of another history.
func (w *Writer) enter(history tier.ID) {
	if w.memory == nil || w.memory.history != history {
		w.memory = newMemory(history, Name{})
		w.sweeper = newSweeper(w.o.Retention, w.o.Ages, w.o.Report)
		w.update(func(t *Stats) { t.Newest, t.Current = time.Time{}, time.Time{} })
	}
}

// save makes one attempt. It holds no cut during the requests that come before the uploads.
func (w *Writer) save(ctx context.Context, s tier.Session) error {
	m := w.memory
	idle := false
	if m.current && !m.base.erasureDue(w.o.Now()) {
		var err error
		if idle, err = w.isIdle(ctx, s); err != nil || (idle && !m.unlisted) {
			return err
		}
	}
	names, err := w.follow(ctx, s)
	if err != nil || (idle && m.current) {
		return err
	}
	var follows []string
	if m.base == nil {
		follows = w.predecessors(ctx, s.Bucket)
	} else {
		follows = m.base.Follows
	}
	c, err := w.cut(ctx, s)
	if err != nil {
		return err
	}
	defer c.Release()
	m.current = false
	defer func() {
		if !m.current {
			m.prune(c.sources)
		}
	}()
	p, partitions, err := w.upload(ctx, s, c)
	if err != nil {
		return err
	}
	if err := c.Sync(ctx); err != nil {
		return err
	}
	claim, err := s.Stamp(ctx)
	if err != nil {
		return err
	}
	token := cmp.Or(claim.Token, tier.NewID()) // the store knows none for a point that has no token
	n := Name{History: s.History, Sequence: m.sequence + 1, Time: c.time, stateEnd: c.stateEnd, random: markOf(token)}
	p.Name = n.object()
	p.Follows = follows
	p.Keeps = w.sweeper.keptOf(names)
	w.last.Store(&n) // first: the point may arrive although the request fails
	w.o.Ends = nil   // its own points go beyond them
	if err := w.publish(ctx, s, p); err != nil {
		return err
	}
	m.published(n, p, partitions)
	m.stamped = 0
	if claim.Progress == c.stateEnd+1 {
		m.stamped = claim.Progress
	}
	w.sweeper.note(n, p)
	w.update(func(t *Stats) { t.Current, t.Written = c.time, t.Written+1 })
	return nil
}

// isIdle reports whether the newest point has all that the store has.
func (w *Writer) isIdle(ctx context.Context, s tier.Session) (bool, error) {
	c, err := w.cut(ctx, s)
	if err != nil {
		return false, err
	}
	defer c.Release()
	m := w.memory
	if c.manifest != m.base.Manifest || !bytes.Equal(c.Meta, m.base.Meta) || len(c.sources) != len(m.saved) {
		return false, nil
	}
	for _, src := range c.sources {
		onlyToken := src.Partition == tier.StatePartition && src.End == m.stamped
		if !onlyToken && !m.saved[src.key].matches(src) {
			return false, nil
		}
	}
	w.update(func(t *Stats) { t.Current = c.time })
	return true, nil
}

// erasureDue reports whether the packs that may have removed records must be emptied.
func (p *point) erasureDue(now time.Time) bool {
	return p.Removed != 0 && now.Sub(time.UnixMilli(p.Removed)).Abs() >= eraseDelay && len(drained(p, true)) > 0
}

// upload puts what the bucket lacks of a cut into packs, and returns the point without its name.
func (w *Writer) upload(ctx context.Context, s tier.Session, c *cut) (*point, map[tier.Key]*saved, error) {
	m := w.memory
	p := &point{Version: formatVersion, Began: c.time.UnixMilli(), Manifest: c.manifest, manifest: c.Manifest, Meta: c.Meta, Spans: c.Spans}
	if m.base != nil {
		erase := m.base.erasureDue(c.time)
		if p.Began = m.base.Began; !erase {
			p.Removed = m.base.Removed
		}
		for _, name := range drained(m.base, erase) {
			delete(m.usable, name)
		}
	}
	partitions := make(map[tier.Key]*saved, len(c.sources))
	for _, src := range c.sources { // first, so that they do not wait for the uploads of the others
		if old := m.saved[src.key]; old.matches(src) && m.hasAll(old.extents) {
			partitions[src.key] = old
			src.Release()
		} else {
			m.dismiss(src)
		}
	}
	if err := w.pack(ctx, s, c, partitions); err != nil {
		return nil, nil, err
	}
	for _, src := range c.sources {
		p.Partitions = append(p.Partitions, partitions[src.key].partition)
	}
	p.Packs = map[string]int64{}
	for e := range p.extents {
		p.Packs[e.Pack] = m.usable[e.Pack]
	}
	for k, old := range m.earlier {
		now := partitions[k]
		m.removed = m.removed || !old.name().Internal() && (now == nil || now.Start > old.Start)
	}
	if m.removed && p.Removed == 0 {
		p.Removed = c.time.UnixMilli()
	}
	return p, partitions, p.check()
}

// pack adds the partitions of a cut that are not in done yet, and releases them.
func (w *Writer) pack(ctx context.Context, s tier.Session, c *cut, done map[tier.Key]*saved) error {
	size, uploads := divideBuffer(cmp.Or(w.o.BufferBytes, BufferBytesMax))
	k := &packer{bucket: s.Bucket, prefix: tier.PacksPrefix(s.History), now: c.time, usable: w.memory.usable,
		uploaded: w.countUpload, size: size, spare: make(chan []byte, max(uploads, 1))}
	if !w.o.Serial && uploads > 0 {
		k.slots = make(chan struct{}, uploads)
	}
	k.ctx, k.fail = context.WithCancelCause(ctx)
	defer k.fail(nil)
	b := &builder{memory: w.memory, packer: k, files: w.memory.files()}
	var failed error
	for _, src := range c.sources {
		if done[src.key] == nil && failed == nil && k.ctx.Err() == nil {
			var err error
			if done[src.key], err = b.partition(src); err != nil {
				failed = fmt.Errorf("%s: %w", src.Partition, err)
			}
		}
		src.Release()
	}
	return cmp.Or(k.finish(), failed) // after a local error, the packs still serve the next attempt
}

func (w *Writer) countUpload(bytes int64) { w.update(func(t *Stats) { t.UploadedBytes += bytes }) }

// publish stores the description of a point, whose packs are all in the bucket.
func (w *Writer) publish(ctx context.Context, s tier.Session, p *point) error {
	object, err := p.encode()
	if err != nil {
		return err
	}
	if err := s.Fence(ctx); err != nil {
		return err
	}
	if err := w.memory.checkNewPacks(ctx, s.Bucket, p); err != nil {
		return err
	}
	err = putChecked(ctx, s.Bucket, p.Name, object, len(object))
	if errors.Is(err, ErrDamaged) {
		return errors.Join(err, s.Bucket.Delete(ctx, p.Name))
	}
	if err == nil {
		w.countUpload(int64(len(object)))
	}
	return err
}
