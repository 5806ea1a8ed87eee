package share

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/share/delivery"
	"github.com/oncelog/oncelog/log"
)

// FetchOptions of Fetch.
type FetchOptions struct {
	RecordsMax  int  // below 0: Fetch only sets or moves the start
	BatchSize   int  // see delivery.Request
	BytesMax    int  // only the first batch may exceed it; 0: 1 MiB
	RecordLimit bool // RecordsMax is exact; otherwise the last batch is acquired as a whole
	NoOversize  bool // not even the first batch may exceed BytesMax
	InPlace     bool // see log.ReadOptions
	Budget      batch.Budget
}

// Fetched is the result of Fetch.
type Fetched struct {
	Acquired []Acquired   // its memory is reused
	Data     *log.Fetched // nil if nothing was acquired; the caller closes it
	From, To int          // Data.Bytes()[From:To] has the batches with acquired records
	Download Download     // not nil if the next records are being downloaded
}

// Fetch reads records and acquires them for an owner. It does not wait for records, and it may return none
// although more follow, after it has archived aborted ones; a Watch then signals at once.
//
// Errors: ErrStale, those of reads and of appends. After an error nothing is acquired.
func (p *Partition) Fetch(ctx context.Context, o Owner, options FetchOptions, into *Fetched) error {
	*into = Fetched{Acquired: into.Acquired[:0]}
	if err := p.fetchTurn.Lock(ctx); err != nil {
		return err
	}
	p.served.Store(true)
	err := p.fetchInTurn(ctx, o, &options, into)
	p.fetchTurn.Unlock()
	if err == nil {
		err = p.awaitReleases(ctx, o, into.Acquired)
	}
	if err != nil || len(into.Acquired) == 0 {
		if into.Data != nil {
			into.Data.Close()
		}
		*into = Fetched{Acquired: into.Acquired[:0], Download: into.Download}
	}
	return err
}

func (p *Partition) fetchInTurn(ctx context.Context, o Owner, options *FetchOptions, into *Fetched) error {
	at, err := p.position(ctx, int64(options.RecordsMax))
	if err != nil || !at.ok || options.RecordsMax <= 0 {
		return err
	}
	r := readers.Get().(*reader)
	defer readers.Put(r)
	r.sizes = &p.sizes
	if into.Data, into.Download, err = r.read(p, &at, options); err != nil {
		if errors.Is(err, log.ErrOffsetOutOfRange) && at.next < at.data.Frontiers().LogStart {
			return nil // retention has come in between, and the next call moves the start
		}
		if _, gone := p.dataLog(); gone != nil {
			return gone
		}
		return err
	}
	if owner.Inside(at.data).Ended() { // the batches may be those of a new topic with the same name
		_, err := p.dataLog()
		return err
	}
	if into.Data == nil {
		return nil
	}
	if err := p.lock(); err != nil {
		return err
	}
	if len(r.spans) == 0 {
		p.window.Miss(at.next, into.Data.NextOffset()-1)
	}
	into.Acquired = p.window.Acquire(&p.rules, &delivery.Request{Owner: o, RecordsMax: int64(options.RecordsMax),
		RecordLimit: options.RecordLimit, BatchSize: int64(options.BatchSize), From: at.next, Spans: r.spans}, into.Acquired)
	p.unlock()
	if n := len(into.Acquired); n > 0 {
		into.From, into.To = r.bytesOf(into.Acquired[0].First, into.Acquired[n-1].Last)
	}
	return nil
}

// awaitReleases returns once the earlier deliveries of these records are durable, so that a crash cannot take
// back a delivery count that a consumer has seen. After an error the records are available again.
func (p *Partition) awaitReleases(ctx context.Context, o Owner, ranges []Acquired) error {
	for _, a := range ranges {
		if a.Count > 1 {
			err := p.saveDurably(ctx)
			if err != nil {
				p.Unacquire(o, ranges)
			}
			return err
		}
	}
	return nil
}

// position is where a partition has to be read.
type position struct {
	data      *log.Log
	isolation log.Isolation
	next      int64 // the first available offset
	reach     int64 // see delivery.Window.Reach
	ok        bool  // next can be acquired
}

// position returns where to read for a number of records, or with 0 for a queue. It first makes the start durable,
// and moves it if the log start has passed it.
func (p *Partition) position(ctx context.Context, recordsMax int64) (at position, err error) {
	for {
		if err := p.c.ended(); err != nil {
			return at, err
		}
		if at.data, err = p.dataLog(); err != nil {
			return at, err
		}
		if err := p.lock(); err != nil {
			return at, err
		}
		if p.confirmed {
			break
		}
		p.unlock()
		if err := p.confirm(ctx); err != nil {
			return at, err
		}
	}
	defer p.unlock()
	f := at.data.Frontiers()
	if _, room := p.window.Next(&p.rules); room || recordsMax == 0 { // Kafka does not look at the log of a full window.
		p.followLogStartLocked(f.LogStart)
	}
	if recordsMax == 0 {
		at.next, at.ok = p.nextForQueueLocked()
	} else {
		at.next, at.ok = p.window.Next(&p.rules)
	}
	p.hold.MoveTo(at.next)
	at.isolation = p.config.Isolation
	if at.ok = at.ok && at.next < f.Of(frontierOf(at.isolation)); at.ok && recordsMax > 0 {
		at.reach = min(p.window.Reach(&p.rules, at.next, recordsMax), f.Of(frontierOf(at.isolation)))
	}
	return at, nil
}

// followLogStartLocked gives up the records below the log start if the next record is one of them.
func (p *Partition) followLogStartLocked(logStart int64) {
	if next, _ := p.window.Next(&p.rules); next >= 0 && next < logStart {
		p.window.MoveStart(logStart)
	}
}

// frontierOf returns the frontier up to which an isolation level shows records.
func frontierOf(i log.Isolation) log.Frontier {
	if i == log.ReadCommitted {
		return log.FrontierLastStable
	}
	return log.FrontierHighWatermark
}
