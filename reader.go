package oncelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/store/scan"
	"github.com/oncelog/oncelog/internal/tier/logreader"
	"github.com/oncelog/oncelog/log"
)

// ReaderOptions of NewReader. Either Topic or Partitions must be set.
type ReaderOptions struct {
	Topic      string           // read all current partitions of this topic
	Partitions []TopicPartition // or read these
	// Isolation is ReadUncommitted by default, as in Kafka's clients. ReadCommitted shows a
	// transaction completely or not at all.
	Isolation Isolation
	// Start is where the reader begins. The zero value is the first record.
	Start Start
	// Group makes the reader begin at the last committed offsets of the group, and at Start in
	// partitions without one. If an ongoing transaction commits offsets there, NewReader
	// returns ErrUnstable. Create the transactional producer first, which ends the transaction
	// of its predecessor, or does so in Resolve if it has TwoPhase.
	//
	// Readers of one group do not divide its partitions among them, as Kafka's consumers do:
	// each reads all partitions that it was given. Give them different Partitions.
	Group string
	// Reset is where the reader continues in a partition that does not have the required
	// offset. The zero value is the first record for a reader with a Group, and an error for
	// others.
	Reset Reset
	// BytesMax limits how much is read at once, over all partitions; 0: 50 MiB.
	BytesMax int
}

func (o *ReaderOptions) validate() error {
	switch {
	case (o.Topic == "") == (len(o.Partitions) == 0):
		return fmt.Errorf("%w: a reader needs a Topic or Partitions, and not both", ErrInvalidOptions)
	case o.Reset > ResetNone:
		return fmt.Errorf("%w: Reset is %d, want ResetEarliest, ResetLatest or ResetNone", ErrInvalidOptions, o.Reset)
	}
	return noLog.CheckIsolation(o.Isolation)
}

// Start is a position in a partition, which is determined when the reader is created. The zero
// value is the beginning.
type Start struct {
	kind startKind
	at   int64
}

type startKind uint8

const (
	startEarliest startKind = iota
	startLatest
	startOffset
	startTime
)

// Earliest returns the position of the first record.
func Earliest() Start { return Start{} }

// Latest returns the position after the last record that the isolation level shows.
func Latest() Start { return Start{kind: startLatest} }

// AtOffset returns the position of an offset.
func AtOffset(offset int64) Start { return Start{startOffset, offset} }

// AtTime returns the position of the first record with a timestamp that is not before t, or
// Latest if there is none. Only records that the isolation level shows count, and transaction
// markers never do.
func AtTime(t time.Time) Start { return Start{startTime, t.UnixMilli()} }

// Record is a record returned by a Reader. Unless it is from Poll, it is valid only until the reader
// reads again, seeks or is closed, and so are its key, value and headers. Clone copies it.
type Record struct {
	TopicPartition
	Offset    int64
	Timestamp int64  // ms; -1: none
	Key       []byte // nil: null
	Value     []byte // nil: null
	Headers   batch.Headers
}

// Clone returns a copy that stays valid.
func (r *Record) Clone() *Record {
	c := *r
	c.Key, c.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	c.Headers = r.Headers.Clone()
	return &c
}

// Reader returns the records of some partitions. Those of one partition are in the order of
// their offsets. Control records are left out, and at ReadCommitted the records of ongoing and
// aborted transactions.
//
// A Reader is meant for one goroutine at a time. A read or seek that overlaps another one changes
// nothing, and returns an error that names the concurrent use. A loop counts as a read except while
// its body runs. The body, or another goroutine meanwhile, may call any method: each record goes to
// one caller, and the record of the body stays intact. Next cannot protect its records as well; see
// there. Position, Positions, Offsets, Lag and CaughtUp must not overlap a read or seek, which is not
// checked. Another goroutine may call Close at any time to end a loop or a wait.
//
// Damaged or deleted data ends an iteration with an error (*CorruptionError,
// ErrUnknownPartition), and so does an offset out of range (*OffsetError), unless
// ReaderOptions.Reset says where to continue. The positions stay, and Seek can continue
// elsewhere. After ErrTierUnavailable, read again later.
type Reader struct {
	store   *Store
	options ReaderOptions
	sources []*source
	byName  map[TopicPartition]*source // the same
	results []FetchResult
	asked   []FetchRequest
	reading []*source // the source of each request and result
	due     []*source // the sources that a waiting fetch reads
	watches watches   // of the other sources
	next    int       // index in sources at which the next fetch begins
	current int       // index in results of the current one
	drops   int       // how often results were dropped
	unpacks int64     // the highest source.unpacked
	loans   loans

	guard   readerGuard
	closed  atomic.Bool     // Close was called
	closing context.Context // ends with Close, to end a wait for records
	cancel  context.CancelFunc

	followed followed // for a read-only store
}

// source is one partition of a reader.
type source struct {
	TopicPartition
	view  consumerview.View
	start Start // where the reader began; Latest and AtTime are replaced by the offset

	// unpacked identifies the decompressed records that view has, among all those of the reader; 0: none.
	unpacked int64

	seeks   int  // calls of SeekTo
	index   int  // in Reader.sources
	due     bool // it is in Reader.due
	watched bool // its watch was started, and its index has not been received since
}

// NewReader creates a reader. Close it.
//
// Errors: ErrInvalidOptions, ErrUnknownPartition, ErrUnstable, ErrClosed, the error with which a
// partition failed to open.
func (s *Store) NewReader(o ReaderOptions) (*Reader, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	partitions := o.Partitions
	if o.Topic != "" {
		t, err := s.Topic(o.Topic)
		if err != nil {
			return nil, err
		}
		for _, index := range t.Partitions {
			partitions = append(partitions, TopicPartition{Topic: o.Topic, Index: index})
		}
	}
	r := &Reader{store: s, options: o, byName: make(map[TopicPartition]*source, len(partitions))}
	r.closing, r.cancel = context.WithCancel(context.Background())
	for _, tp := range partitions {
		if r.find(tp) != nil {
			return nil, fmt.Errorf("%w: %s is given twice: its records would be, too", ErrInvalidOptions, tp)
		}
		s := &source{TopicPartition: tp, index: len(r.sources), view: consumerview.View{Isolation: o.Isolation}}
		s.view.Keep = func() *batch.Records { return r.keepUnpacked(s) }
		r.sources, r.byName[tp] = append(r.sources, s), s
		if err := r.seek(tp, o.Start); err != nil {
			return nil, err
		}
		if s.start = o.Start; o.Start.kind != startEarliest {
			s.start = AtOffset(s.view.Position)
		}
	}
	if o.Group != "" {
		r.join(1)
		if err := r.ToCommitted(context.Background()); err != nil {
			r.Close()
			return nil, err
		}
	}
	return r, nil
}

// join keeps the offsets of the group from expiring while the reader is open, even if there is
// nothing new to commit. −1 ends that.
func (r *Reader) join(more int) {
	for _, s := range r.sources {
		r.store.groups.count(r.options.Group, s.Topic, more)
	}
}

// ToCommitted moves the reader to the last committed offsets of its group, or to where the
// reader began in partitions without one. Call it after an aborted transaction that contained
// the offsets, to read its input again.
//
// Errors: ErrInvalidGroup if the reader has no group; ErrUnstable; those of
// Groups.Fetch.
func (r *Reader) ToCommitted(ctx context.Context) error {
	if err := r.enter(); err != nil {
		return err
	}
	defer r.leave()
	if r.options.Group == "" {
		return fmt.Errorf("%w: the reader has none", ErrInvalidGroup)
	}
	var list []TopicPartition
	for _, s := range r.sources {
		list = append(list, s.TopicPartition)
	}
	found, err := r.store.groups.Fetch(ctx, nil, r.options.Group, list, true)
	if err != nil {
		return err
	}
	for i, f := range found {
		to := AtOffset(f.Offset)
		switch {
		case f.Err != nil:
			return fmt.Errorf("group %q, %s: %w", r.options.Group, f.Partition, f.Err)
		case f.Offset < 0:
			to = r.sources[i].start
		}
		if err := r.seek(list[i], to); err != nil {
			return err
		}
	}
	return nil
}

// Offsets returns the positions, to be committed with Txn.SendOffsets or Groups.Commit. The slice
// belongs to the caller.
func (r *Reader) Offsets() []OffsetCommit {
	list := make([]OffsetCommit, len(r.sources))
	for i, s := range r.sources {
		list[i] = OffsetOf(s.TopicPartition, s.view.Position)
	}
	return list
}

// Close releases the memory of the reader. It does not change a record that the body of a loop or the
// caller of Next is using. The committed offsets of the group may expire from now on. Reads and seeks
// return ErrClosed afterwards, and so does a read that is waiting on another goroutine. A second Close
// does nothing.
func (r *Reader) Close() {
	if !r.closed.Swap(true) {
		r.cancel()
		if r.options.Group != "" {
			r.join(-1)
		}
	}
	r.releaseIfFree()
}

// release releases the memory of a closed reader.
func (r *Reader) release() {
	r.drop()
	for _, s := range r.sources {
		s.view.Close()
	}
	r.watches.close()
	r.closeView()
}

// drop discards what was fetched and not returned.
func (r *Reader) drop() {
	r.loans.closeResults(r.results)
	r.results, r.current = r.results[:0], 0
	r.drops++
}

// keepUnpacked is the Keep function of the view of a source.
func (r *Reader) keepUnpacked(s *source) *batch.Records {
	kept := r.loans.keepDecoder(s.unpacked)
	r.unpacks++
	s.unpacked = r.unpacks
	return kept
}

// Position returns the next offset to read in a partition, which is what a consumer commits, or
// false if the reader does not read it.
func (r *Reader) Position(tp TopicPartition) (int64, bool) {
	if s := r.find(tp); s != nil {
		return s.view.Position, true
	}
	return 0, false
}

// Positions returns the positions in all partitions. The map belongs to the caller.
func (r *Reader) Positions() map[TopicPartition]int64 {
	return maps.Collect(func(yield func(TopicPartition, int64) bool) {
		for _, s := range r.sources {
			if !yield(s.TopicPartition, s.view.Position) {
				return
			}
		}
	})
}

// find returns the source of a partition, or nil.
func (r *Reader) find(tp TopicPartition) *source { return r.byName[tp] }

// Seek moves to an offset. The next read returns an error if it is out of range.
func (r *Reader) Seek(tp TopicPartition, offset int64) error {
	return r.SeekTo(tp, AtOffset(offset))
}

// SeekTo moves to a position. The last record becomes invalid.
//
// Errors: ErrUnknownPartition, ErrClosed, the error with which the partition failed to open.
func (r *Reader) SeekTo(tp TopicPartition, to Start) error {
	if err := r.enter(); err != nil {
		return err
	}
	defer r.leave()
	return r.seek(tp, to)
}

func (r *Reader) seek(tp TopicPartition, to Start) error {
	s := r.find(tp)
	if s == nil {
		return fmt.Errorf("%w: %s is not one that the reader reads", ErrUnknownPartition, tp)
	}
	offset, err := r.view().locate(tp, to, r.options.Isolation)
	if err != nil {
		return err
	}
	r.loans.endOlder()
	r.drop()
	s.view.Position, s.seeks = offset, s.seeks+1
	r.markDue(s)
	return nil
}

// locate returns the offset of a position in a partition.
func (s *Store) locate(tp TopicPartition, to Start, i Isolation) (int64, error) {
	l, err := s.readable(tp)
	if err != nil {
		return 0, err
	}
	f := l.Frontiers()
	switch to.kind {
	case startOffset:
		return to.at, nil
	case startTime:
		return s.locateTime(tp, l, to.at, i)
	case startLatest:
		return consumerview.End(f, i), nil
	}
	return f.LogStart, nil
}

// locateTime returns the offset of the first record that a consumer sees and that is not older than ms.
func (s *Store) locateTime(tp TopicPartition, l *log.Log, ms int64, i Isolation) (int64, error) {
	for {
		f := l.Frontiers() // before the search, so that a record that arrives meanwhile is not skipped
		indexed, err := s.tier.reader.Search(l, logreader.Query{Timestamp: ms, Isolation: i})
		if err != nil {
			return 0, err
		}
		offset, err := s.reads(tp).Records(i).AtTime(context.Background(), ms, indexed.Offset, consumerview.End(f, i))
		if !errors.Is(err, log.ErrOffsetOutOfRange) || l.Frontiers().LogStart == f.LogStart {
			return offset, err
		}
		// The records were deleted during the search.
	}
}

// Next waits for the next record. The record, with its key, value and headers, is valid until the
// reader reads again, seeks or is closed. Use Record.Clone or Poll to keep records. Next, Poll and
// Follow read only the partitions that have changed.
//
// Goroutines that share a reader must use Poll, because Next cannot know when its caller has finished
// with a record. It only limits the harm of that mistake. A record stays intact until Next has returned
// 8 more, or until a seek if it is not the newest. Once a call has been refused for concurrent use,
// Next returns copies. Beyond these limits, a record that is still in use is overwritten without an
// error, possibly with bytes of another topic.
//
// If the store is open read-only, Next, Poll and Follow open the directory again while they
// wait, at most every 200 ms, to see what another process has appended. Then the other methods
// of the reader also use that newer view; those of the store do not.
func (r *Reader) Next(ctx context.Context) (*Record, error) {
	if err := r.enter(); err != nil {
		return nil, err
	}
	defer r.leave()
	oldest := (r.loans.last + 1) % nextLoans
	l := &r.loans.next[oldest]
	if err := r.advance(ctx, l); err != nil {
		return nil, err
	}
	r.loans.last = oldest
	r.loans.hasNext = true
	if r.guard.overlapped.Load() {
		return l.record.Clone(), nil
	}
	return &l.record, nil
}

// advance waits for the next record, and stores it in l.
func (r *Reader) advance(ctx context.Context, l *loan) error {
	for {
		if found, err := r.deliver(l); found || err != nil {
			return err
		}
		if _, err := r.fetch(ctx, readWaiting); err != nil {
			return err
		}
	}
}

// Records iterates over the records that exist now: up to the end of each partition at the time
// when it is reached. An error ends the iteration.
//
// Each record, with its key, value and headers, is valid only until the next one is read, because the
// reader uses its memory again. Use Record.Clone or Poll to keep records. Scan is faster.
func (r *Reader) Records(ctx context.Context) iter.Seq2[*Record, error] {
	return r.iterate(ctx, readCopies)
}

// Follow iterates over the existing and all future records until ctx ends, which is not an
// error. Any other error also ends the iteration. As with Records, each record is valid only until the
// next one is read.
func (r *Reader) Follow(ctx context.Context) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		for record, err := range r.iterate(ctx, readWaiting) {
			if err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				return
			}
			if !yield(record, err) {
				return
			}
		}
	}
}

func (r *Reader) iterate(ctx context.Context, mode readMode) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		if err := r.yieldRecords(ctx, mode, yield); err != nil {
			yield(nil, err)
		}
	}
}

// yieldRecords calls yield for each record, until there is none or yield returns false.
func (r *Reader) yieldRecords(ctx context.Context, mode readMode, yield func(*Record, error) bool) error {
	l, err := r.beginLoop()
	if err != nil {
		return err
	}
	defer r.endLoop(l)
	for {
		if err := ctx.Err(); err != nil { // check ctx even if much was fetched already
			return err
		}
		found, err := r.deliver(&l.loan)
		if err != nil {
			return err
		}
		if !found {
			if any, err := r.fetch(ctx, mode); err != nil || !any {
				return err
			}
			continue
		}
		r.pause(l)
		if !yield(&l.record, nil) {
			return nil
		}
		if !r.resume(l) {
			return cmp.Or(ctx.Err(), r.refusal())
		}
	}
}

// reads returns the function that reads a partition, and waits for the bucket.
func (s *Store) reads(tp TopicPartition) scan.Read {
	return func(offset int64, o log.ReadOptions) (*Fetched, error) {
		l, err := s.readable(tp)
		if err != nil {
			return nil, err
		}
		f, err := s.tier.reader.Read(l, offset, o)
		return f, s.closedCause(tp, l, err)
	}
}

// Poll returns the next records, at least one and at most limit. It waits only if there is
// none, and may return fewer than are available. A limit below 1 counts as 1. The records are copies
// that belong to the caller, and stay valid.
//
// Errors: the same as Next, and that of ctx if it ends before there is a record. With an error
// it returns no records, and the positions are after those returned before.
func (r *Reader) Poll(ctx context.Context, limit int) ([]Record, error) {
	if err := r.enter(); err != nil {
		return nil, err
	}
	defer r.leave()
	var l loan // It is not lent, because the caller gets copies.
	if err := r.advance(ctx, &l); err != nil {
		return nil, err
	}
	list := []Record{*l.record.Clone()}
	for len(list) < limit {
		if found, err := r.deliver(&l); err != nil || !found {
			break // the next call returns the error again
		}
		list = append(list, *l.record.Clone())
	}
	return list, nil
}
