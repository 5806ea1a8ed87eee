package sim

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/test/cleanmodel"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// compacted is what the model knows of the cleaner's work on a partition. The model does not
// predict that work. It reads the log, lets package cleanmodel judge it, and then expects it.
type compacted struct {
	passes   []cleanmodel.Pass
	cleaning bool // the last pass is running

	known   bool                // found is up to date
	found   []*cleanmodel.Batch // the log from its start
	foundTo int64               // batches from here on were appended after it was read
}

// left returns what the log has of an entry, or nil.
func (p *partition) left(e *entry) batch.Batch {
	if e.header.BaseOffset >= p.foundTo {
		return e.bytes
	}
	if b := p.foundAt(e.header.BaseOffset); b != nil {
		return b.Bytes
	}
	return nil
}

func (p *partition) foundAt(base int64) *cleanmodel.Batch {
	if i, ok := slices.BinarySearchFunc(p.found, base, func(b *cleanmodel.Batch, o int64) int { return cmp.Compare(b.BaseOffset, o) }); ok {
		return p.found[i]
	}
	return nil
}

// nextLeft returns the index of the first entry from i on of which the log has something.
func (p *partition) nextLeft(i int) int {
	for i < len(p.log) && p.left(&p.log[i]) == nil {
		i++
	}
	return i
}

// has reports whether the log has the record at an offset of an entry.
func (p *partition) has(e *entry, offset int64) bool {
	if e.header.BaseOffset >= p.foundTo {
		return true
	}
	b := p.foundAt(e.header.BaseOffset)
	return b != nil && slices.ContainsFunc(b.Records, func(r cleanmodel.Record) bool { return r.Offset == offset })
}

// written returns the batches of a partition as they were appended.
func (h *history) written(p *partition) (all []*cleanmodel.Batch) {
	for i := range p.log {
		e := &p.log[i]
		if e.decoded == nil {
			e.decoded = h.decode(p, e.bytes)
		}
		all = append(all, e.decoded)
	}
	return all
}

func (h *history) decode(p *partition, b batch.Batch) *cleanmodel.Batch {
	d, err := cleanmodel.Decode(b)
	if err != nil {
		h.fail("%s: the batch at %d: %v", p.tp, b.BaseOffset(), err)
	}
	return d
}

func (h *history) past(p *partition, l *log.Log) *cleanmodel.History {
	return &cleanmodel.History{Written: h.written(p), Passes: p.passes, Start: max(p.start, l.Frontiers().LogStart)}
}

// refresh judges a log again if the cleaner may have changed it. It returns false if a simulated
// failure prevented that.
func (h *history) refresh(p *partition, l *log.Log) bool {
	if p.cleaning {
		h.notePass(p, l)
	}
	return len(p.passes) == 0 || p.known || h.judge(p, l)
}

// judge reads a log that the cleaner has worked on, and checks it by the rules of compaction.
func (h *history) judge(p *partition, l *log.Log) bool {
	p.known = false
	for i := range p.passes { // what is appended after a truncation or a loss is new to them
		p.passes[i].Below = min(p.passes[i].Below, p.end())
	}
	past := h.past(p, l)
	var found []*cleanmodel.Batch
	for at := past.Start; at < p.end(); {
		f, err := l.Read(at, log.ReadOptions{Replica: true})
		if err != nil {
			if !h.expected(err) || errors.Is(err, log.ErrCorrupt) && !h.dead() {
				h.fail("%s cannot be read from %d after compaction: %v", p.tp, at, err)
			}
			return false
		}
		for b := range f.Batches() {
			if b.BaseOffset() < p.end() {
				found = append(found, h.decode(p, b))
			}
		}
		next := f.NextOffset()
		if f.Close(); next <= at {
			h.fail("%s returns nothing at %d after compaction, and it ends at %d", p.tp, at, p.end())
		}
		at = next
	}
	if err := past.Check(found); err != nil {
		h.fail("%s after compaction: %v", p.tp, err)
	}
	p.known, p.found, p.foundTo = true, found, p.end()
	return true
}

// hidesAborted reports whether a consumer of [from, upper) that gets this list leaves out exactly
// the batches that were aborted. Each listed transaction needs its marker, which ends it there.
func (p *partition) hidesAborted(listed []index.AbortedTxn, from, upper int64) bool {
	aborted := p.state.aborted(from, upper)
	for _, t := range listed {
		i := p.index(t.Last)
		if i == len(p.log) || p.log[i].marker == nil || p.log[i].marker.Commit || p.log[i].header.Producer.ID != t.ProducerID || !p.has(&p.log[i], t.Last) {
			return false
		}
	}
	for i := p.nextLeft(p.index(from)); i < len(p.log) && p.log[i].header.BaseOffset < upper; i = p.nextLeft(i + 1) {
		e := &p.log[i]
		covers := func(t index.AbortedTxn) bool {
			return t.ProducerID == e.header.Producer.ID && t.First <= e.header.LastOffset() && e.header.BaseOffset < t.Last
		}
		if e.marker == nil && p.left(e).RecordCount() > 0 && slices.ContainsFunc(listed, covers) != slices.ContainsFunc(aborted, covers) {
			return false
		}
	}
	return true
}

// loseSegment removes a segment of a compacted partition in a closed store. That is damage, and
// must not pass for the work of the cleaner.
func (h *history) loseSegment(mem *vfs.Mem, p *partition) {
	path := filepath.Join(dir, p.tp.String())
	listing, err := segment.List(mem, path)
	if err != nil {
		h.fail("%s: %v", p.tp, err)
	}
	rng := rand.New(rand.NewPCG(h.seed, uint64(p.end()))) // a source of its own, so that the history stays the same
	f := listing.Segments[rng.IntN(len(listing.Segments))]
	if f.Size == 0 || f.Base < max(p.start, p.startMax) {
		return
	}
	if err := renameSegment(mem, path, f, -1); err != nil {
		h.fail("%s: %v", p.tp, err)
	}
	c, err := catalog.Open(catalog.Options{Dir: dir, Log: log.Options{FS: mem, Now: h.clock}, Manual: true, ReadOnly: true})
	if err != nil {
		h.fail("the store does not open without segment %d of %s: %v", f.Base, p.tp, err)
	}
	l, err := c.Partition(p.tp)
	if err == nil {
		var got *log.Fetched
		if got, err = l.Read(f.Base, log.ReadOptions{Replica: true}); err == nil {
			got.Close()
		}
	}
	if _, remote := errors.AsType[*log.RemoteError](err); !remote && !errors.Is(err, log.ErrCorrupt) {
		h.fail("%s has lost segment %d, and that is not reported as damage: %v", p.tp, f.Base, err)
	}
	if err := c.Close(ctx); err != nil {
		h.fail("the store does not close: %v", err)
	}
}
