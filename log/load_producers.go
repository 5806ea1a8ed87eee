package log

import (
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// replayed is the producer state that a snapshot and the batches after it give.
type replayed struct {
	newest int64 // offset of the snapshot that was tried first; -1: there is none
	at     int64 // of the one that is used; -1: none
	bad    []Event
	table  *producerstate.Table
	ended  []producerstate.CompletedTxn // those that were aborted, or may not be stable
	stable int64                        // transactions that end below are stable
	bytes  int64                        // of the batches after the snapshot

	apply func(batch.Batch) (bool, error)
}

// newestListed returns the offset of the newest snapshot in [head, limit], or -1.
func newestListed(listing *segment.Listing, head, limit int64) int64 {
	for _, at := range slices.Backward(listing.Snapshots) {
		if at >= head && at <= limit {
			return at
		}
	}
	return -1
}

// beginReplay reads the newest usable snapshot in [head, limit].
func (p *loader) beginReplay(listing *segment.Listing, head, limit int64) (r *replayed, err error) {
	r = &replayed{newest: newestListed(listing, head, limit), stable: math.MaxInt64}
	if p.log.o.Replicated {
		r.stable = p.log.o.Points.HighWatermark
	}
	r.table, r.at, err = p.log.newestSnapshot(listing, head, limit, func(at int64, cause error) {
		r.bad = append(r.bad, Event{Kind: EventSnapshotBad, File: listing.SnapshotPath(at), From: at, Err: cause})
	})
	r.apply = replayer(r.table, r.at, math.MaxInt64, p.log.o.Now().UnixMilli(), r.end)
	return r, err
}

func (r *replayed) end(t producerstate.CompletedTxn) error {
	if !t.Commit || t.Last >= r.stable {
		r.ended = append(r.ended, t)
	}
	return nil
}

// Begin implements logscan.Follower. Which snapshots count is known only after the walk, so it
// begins with those that count if nothing is wrong with the log. If that turns out otherwise, or
// anything fails here, replayFrom reads the batches again.
func (p *loader) Begin(plan *logscan.Plan, file vfs.File, start logscan.Place) {
	p.followed = nil
	w, head := &plan.Walked[0], plan.Segment(0).Base
	indexFrom := w.TxnFrom
	if p.log.o.Replicated {
		indexFrom = min(indexFrom, max(p.log.o.Points.HighWatermark, p.log.o.Points.LogStart))
	}
	for _, limit := range []int64{math.MaxInt64, indexFrom} {
		if p.following(newestListed(plan.Listing, head, limit)) != nil {
			continue
		}
		r, err := p.beginReplay(plan.Listing, head, limit)
		if err == nil && max(r.at, head) >= w.Files.Base && p.replayTo(r, w, file, start) == nil {
			p.followed = append(p.followed, r)
		}
	}
}

// replayTo applies the batches between a snapshot in the first walked segment and the start of
// the walk.
func (p *loader) replayTo(r *replayed, w *logscan.Walked, file vfs.File, start logscan.Place) error {
	if max(r.at, w.Files.Base) >= start.Offset {
		return nil
	}
	entry, _ := logscan.LastValidEntry(file, w.Files, w.Indexer.Offsets, r.at)
	r.bytes = start.Pos - entry.Pos
	return p.log.eachBatch(segment.OpenSealed(p.log.env, w.Files), file, entry.Pos, func(b batch.Batch) (bool, error) {
		if b.BaseOffset() >= start.Offset {
			return false, nil
		}
		return r.apply(b)
	})
}

// Batch implements logscan.Follower.
func (p *loader) Batch(b batch.Batch) error {
	for _, r := range p.followed {
		if b.BaseOffset() >= r.at {
			r.bytes += int64(len(b))
		}
		if _, err := r.apply(b); err != nil {
			return err
		}
	}
	return nil
}

// following returns the replay that followed the walk from a snapshot on, or nil.
func (p *loader) following(newest int64) *replayed {
	for _, r := range p.followed {
		if r.newest == newest {
			return r
		}
	}
	return nil
}

// replayFrom returns the producer state at the log end, from the newest usable snapshot in
// [head, limit]. It records damaged snapshots for removal.
func (p *loader) replayFrom(head, limit int64) (r *replayed, err error) {
	r = p.following(newestListed(p.plan.Listing, head, limit))
	if r == nil || p.plan.Emptied || len(p.plan.Damage) > 0 {
		if r, err = p.beginReplay(p.plan.Listing, head, limit); err != nil {
			return nil, err
		}
		if max(r.at, head) < p.plan.Offset {
			r.bytes = math.MaxInt32 // not known: the next checkpoint writes a snapshot
		}
		err = p.log.replay(r.table, r.at, p.plan.Offset, r.end)
	}
	for _, e := range r.bad {
		p.events, p.bad = append(p.events, e), append(p.bad, e.From)
	}
	return r, err
}

// loadProducers builds the producer state at the log end from the newest valid snapshot and the
// batches after it. It adds the aborted transactions to the indexes of the walked segments, and
// records the transactions that end above the high watermark.
func (p *loader) loadProducers() error {
	l, end := p.log, p.plan.Offset
	highWatermark := l.loadedHighWatermark(end)
	indexFrom := highWatermark // start of the missing index entries, or of the transactions that are not stable
	for _, w := range p.plan.Walked {
		indexFrom = min(indexFrom, w.TxnFrom)
	}
	head := end // start of the remaining log
	if len(p.plan.Walked) > 0 {
		head = p.plan.Segment(0).Base
	}
	r, err := p.replayFrom(head, min(end, p.plan.DecidedTo()))
	if err != nil {
		return err
	}
	if head > 0 && r.at < 0 {
		p.events = append(p.events, Event{Kind: EventProducerStateLost, From: l.front.LogStart(), To: end})
	}
	l.table, l.snapshotBytes = r.table, -r.bytes
	// If the snapshot is newer than the indexes, a replay from an older one has the missing
	// entries. It may not know transactions that began before the first segment: the first
	// unfinished one counts as it is at the log end.
	stableMax := int64(math.MaxInt64)
	if r.at > indexFrom {
		if first, open := r.table.FirstUndecided(); open && first < head {
			stableMax = first
		}
		if r, err = p.replayFrom(head, indexFrom); err != nil {
			return err
		}
	}
	for _, t := range r.ended {
		if t.LastStable = min(t.LastStable, stableMax); t.Last >= highWatermark {
			l.front.FoundUnstable(t)
		}
		if err := p.indexAborted(t); err != nil {
			return err
		}
	}
	return nil
}

// indexAborted adds a transaction to the index of its walked segment, if it is missing there.
func (p *loader) indexAborted(t producerstate.CompletedTxn) error {
	for i := range slices.Backward(p.plan.Walked) {
		if w := &p.plan.Walked[i]; t.Last >= w.Files.Base {
			if t.Commit || t.Last < w.TxnFrom {
				return nil
			}
			return w.Txns.Append(index.AbortedTxn{ProducerID: t.ProducerID, First: t.First, Last: t.Last, LastStable: t.LastStable})
		}
	}
	return nil
}
