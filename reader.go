package oncelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/poison"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/log"
)

// Reader returns the records of some partitions. Those of one partition are in the order of their offsets. A Reader
// skips control records. By default it also leaves out the records of ongoing and aborted transactions.
//
// A Reader is meant for one goroutine at a time. A read or seek that overlaps another one changes nothing, and returns
// an error that names the concurrent use. A range loop over the reader counts as a read, except while its body runs.
// During that time, the body or another goroutine may call any method. Each record then still goes to one caller, and
// the record that the body is using stays intact. The records of Next have less protection; see Next. Position,
// Positions, Offsets, Lag and CaughtUp must not overlap a read or seek, which is not checked. Another goroutine may
// call Close at any time to end a loop or a wait.
//
// Damaged or deleted data ends an iteration with an error (*CorruptionError,
// ErrUnknownPartition), and so does an offset out of range (*OffsetError), unless
// ReaderOptions.Reset says where to continue. The positions stay, and Seek can continue
// elsewhere. After ErrTierUnavailable, read again later.
//
// If a topic is deleted and created again, a position in the old one counts as out of range, so that the reader never
// skips the first records of the new one unnoticed. A position also counts as out of range if the partition has lost
// records before it, as can happen in Store.Reopen, even if new records have taken their offsets. In both cases, a
// reader that resets continues at the first new record, as its group does.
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
	ahead   readAhead
	loans   loans
	polls   polls

	// checksAll makes the next fetch look at the sources after its end too. It is set after a seek, an error or a change
	// of topics, so that a backlog elsewhere delays no error and no reset.
	checksAll bool

	layoutChanged <-chan struct{} // of the store's partitions when followTopic last looked; nil until then
	share         partitionShare  // of the topic's partitions that it reads
	unfollowed    []*unfollowed   // the topics of ReaderOptions.Partitions
	onReset       func(Event)     // gets each EventOffsetReset, unless it is nil
	start         *readerStart    // where its group may have begun; nil until the first records
	isStartNoted  bool            // start has the present sources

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

	topicID TopicID  // of the topic to which the position belongs
	log     *log.Log // in which the position is known to be right, and which may be closed; nil: none yet

	// unpacked identifies the decompressed records that view has, among all those of the reader; 0: none.
	unpacked int64

	seeks   int  // calls of SeekTo
	index   int  // in Reader.sources
	due     bool // it is in Reader.due
	watched bool // its watch was started, and its index has not been received since
	isMoved bool // it is in pipelineWorker.moved
}

// partitionShare selects the partitions for one of several readers. The zero value selects all of ReaderOptions.Topic.
type partitionShare struct {
	nth, of    int
	moreTopics []string // which the reader reads like ReaderOptions.Topic
}

// topics returns the topics of a reader that has the given ReaderOptions.Topic.
func (s partitionShare) topics(first string) []string {
	if first == "" {
		return nil
	}
	return append([]string{first}, s.moreTopics...)
}

func (s partitionShare) has(index int32) bool { return s.of == 0 || int(index)%s.of == s.nth }

// ReaderOptions configures NewReader. Either Topic or Partitions must be set.
type ReaderOptions struct {
	// Topic makes the reader read all partitions of a topic. That includes those that are added later, which it reads
	// from their first record or the committed offset of Group. If the topic is created again, the reader continues
	// with the partitions of the new one. Position and Offsets include a new partition after the next read.
	//
	// Partitions that were added while no reader of Group was running begin at their first record too. These are the
	// ones after the last partition in which the group has a committed offset. The first commit of the reader's offsets
	// also stores its starting position in the partitions that had no committed offset, so Start applies to a group
	// only once.
	Topic string
	// Partitions makes the reader read only these partitions. If partitions are added to their topic, the reader
	// reports EventPartitionsUnread.
	Partitions []TopicPartition
	// Isolation is ReadCommitted by default, which shows a transaction completely or not at all.
	Isolation Isolation
	// Start is where the reader begins. The zero value is the first record.
	Start Start
	// Group makes the reader begin at the last committed offsets of the group, and at Start in partitions without one.
	// If an ongoing transaction commits offsets there, NewReader returns ErrUnstable, and names its transactional id.
	// To avoid that error, create the transactional producer before the reader. NewProducer ends the transaction of the
	// previous producer with that id. With TwoPhase, call Resolve too.
	//
	// Unlike Kafka's consumers, the readers of one group do not divide the partitions among them. Each reads all
	// partitions that it was given. Give them different Partitions.
	Group string
	// Reset is where the reader continues in a partition that does not have the required
	// offset. By default, the reader returns an error instead of skipping deleted records.
	Reset Reset
	// BytesMax limits how much is read at once, over all partitions. The reader keeps that memory until you have taken
	// its records. It begins with 64 KiB, or one batch if that is larger, and reads more while you keep up. The default
	// is 1 MiB, or 32 KiB for each partition if that is more, but at most 50 MiB.
	BytesMax int
	// ReuseRecords makes Poll use the memory of its earlier results again, so that it allocates nothing. Its records
	// are then valid only until the next Poll, and the reader keeps the memory of eight results. Set it if you finish
	// with the records before you poll again. That is the case if you only pass them to Send, which copies its message.
	// The reader gives large memory back after eight much smaller results, or when it has waited for a second.
	ReuseRecords bool
}

func (o *ReaderOptions) validate() error {
	switch {
	case (o.Topic == "") == (len(o.Partitions) == 0):
		return fmt.Errorf("%w: a reader needs a Topic or Partitions, and not both", ErrInvalidOptions)
	case o.Reset > ResetNone:
		return fmt.Errorf("%w: Reset is %d, want ResetEarliest, ResetLatest or ResetNone", ErrInvalidOptions, o.Reset)
	}
	return anyLog.CheckIsolation(o.Isolation)
}

// Record is a record of a partition. Those of Reader.Poll, Store.ReadTopic and a pipeline belong to the caller, unless
// ReuseRecords is set. Small records share blocks of memory, so one record that you keep holds a whole block. Use Clone
// if you keep only a few records for a long time.
//
// The other methods of a Reader lend their record: with its key, value and headers, it is valid only
// until the reader reads again, seeks or is closed. Clone copies it.
//
// Under the race detector, the key and value of a lent record are overwritten as soon as that is allowed, so that even a
// small test shows a program that keeps them.
type Record struct {
	TopicPartition
	Offset    int64
	Timestamp int64  // ms; -1: none
	Key       []byte // nil: null
	Value     []byte // nil: null
	Headers   batch.Headers
}

// String returns the partition and the offset, and the first 100 characters of the key and the value.
func (r Record) String() string {
	return fmt.Sprintf("%s, offset %d: key %.100q, value %.100q", r.TopicPartition, r.Offset, r.Key, r.Value)
}

// Clone returns a copy that stays valid.
func (r *Record) Clone() *Record {
	c := *r
	c.Key, c.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	c.Headers = r.Headers.Clone()
	return &c
}

// set sets all fields but the partition.
func (r *Record) set(from *batch.Record) {
	r.Offset = from.Offset
	r.Timestamp = from.Timestamp
	r.Key = from.Key
	r.Value = from.Value
	if r.Headers.Len() > 0 || from.Headers.Len() > 0 { // Most records have none, and this is cheaper than the copy.
		r.Headers = from.Headers
	}
}

// NewReader creates a reader. Close it.
//
// Errors: ErrInvalidOptions, ErrUnknownPartition, ErrUnstable, ErrClosed, the error with which a
// partition failed to open.
func (s *Store) NewReader(o ReaderOptions) (*Reader, error) {
	return s.newReader(context.Background(), o, partitionShare{})
}

func (s *Store) newReader(ctx context.Context, o ReaderOptions, share partitionShare) (*Reader, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	o.Isolation = cmp.Or(o.Isolation, ReadCommitted)
	partitions := o.Partitions
	for _, name := range share.topics(o.Topic) {
		t, err := s.Topic(name)
		if err != nil {
			return nil, err
		}
		for _, index := range t.Partitions {
			if share.has(index) {
				partitions = append(partitions, TopicPartition{Topic: name, Index: index})
			}
		}
	}
	r := &Reader{store: s, options: o, share: share, byName: make(map[TopicPartition]*source, len(partitions))}
	r.unfollowed = s.unfollowedOf(o.Partitions)
	r.closing, r.cancel = context.WithCancel(context.Background())
	for _, tp := range partitions {
		if r.find(tp) != nil {
			return nil, fmt.Errorf("%w: %s is given twice: its records would be, too", ErrInvalidOptions, tp)
		}
		s := r.newSource(tp)
		r.addSource(s)
		if err := r.seek(tp, o.Start); err != nil {
			return nil, err
		}
		if s.start = o.Start; o.Start.kind != startEarliest {
			s.start = AtOffset(s.view.Position)
		}
	}
	if o.Group != "" && o.Topic != "" && o.Start != Earliest() {
		if err := r.startLaterPartitionsAtFirst(ctx, partitions); err != nil {
			return nil, err
		}
	}
	if o.Group != "" {
		r.join(1)
		if err := r.ToCommitted(ctx); err != nil {
			r.Close()
			return nil, err
		}
	}
	return r, nil
}

// join keeps the offsets of the group from expiring while the reader is open, even if there is
// nothing new to commit. −1 ends that.
func (r *Reader) join(more int) {
	if r.options.Topic != "" { // Its sources may be changing on another goroutine.
		for _, name := range r.share.topics(r.options.Topic) {
			r.store.groups.count(r.options.Group, name, more)
		}
		return
	}
	for _, s := range r.sources {
		r.store.groups.count(r.options.Group, s.Topic, more)
	}
}

// Next waits for the next record. The record, with its key, value and headers, is valid until the
// reader reads again, seeks or is closed. Use Record.Clone or Poll to keep records. Next, Poll and
// Follow read only the partitions that have changed.
//
// Goroutines that share a reader must use Poll without ReuseRecords, because Next cannot know when its caller has
// finished with a record. Next only limits the harm if you share a reader by mistake. A record stays intact until Next
// has returned 8 more records. A seek ends that protection for all records but the newest. Once a call has been refused
// for concurrent use, Next returns copies. Beyond these limits, a record that is still in use is overwritten without an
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
	for {
		l := r.loans.oldest() // A wait may replace the loans.
		found, err := r.deliver(l)
		if found {
			r.loans.last = (r.loans.last + 1) % nextLoans
			if r.guard.overlapped.Load() {
				return l.record.Clone(), nil
			}
			l.lent.lend(&l.record)
			return &l.record, nil
		}
		if err == nil {
			_, err = r.fetch(ctx, readWaiting)
		}
		if err != nil {
			return nil, err
		}
	}
}

// Poll returns the next records, at least one and at most limit. It waits only if there is
// none, and may return fewer than are available. A limit below 1 counts as 1.
//
// To poll without a wait, pass a new context with a timeout of 0. The first call with a given deadline returns the
// available records even if that deadline has passed. Later calls with the same deadline fetch no more records once it
// has passed, so a loop that polls with one context ends.
//
// The records are copies that belong to the caller, and stay valid. Small keys and values share blocks of at most
// 4 KiB, so use Record.Clone if you keep only a few of them for a long time.
//
// With ReaderOptions.ReuseRecords, the slice and its records are valid only until the next Poll. As with Next, the
// reader limits the harm of keeping them. They stay intact until Poll has returned 8 more results, also after a seek
// or Close. Once a call has been refused for concurrent use, Poll reuses nothing. Beyond these limits, a record that
// is still in use is overwritten with a later one, without an error.
//
// Errors: the same as Next, and that of ctx if it ends before there is a record. With an error
// it returns no records, and the positions are after those returned before.
func (r *Reader) Poll(ctx context.Context, limit int) ([]Record, error) {
	if err := r.enter(); err != nil {
		return nil, err
	}
	defer r.leave()
	mode := readWaiting
	if r.polls.isWithoutWait(ctx) {
		ctx, mode = context.WithoutCancel(ctx), readNow
	}
	var l loan // It is not lent, because the caller gets copies.
	if err := r.advance(ctx, &l, mode); err != nil {
		return nil, err
	}
	fetched := r.ahead.bytes
	result := r.polls.begin(limit, r.options.ReuseRecords && !r.guard.overlapped.Load())
	for found := true; found; {
		s := r.reading[r.current] // It has just delivered a record, and mostly has the next ones too.
		result.add(s.TopicPartition, s.view.Record())
		for len(result.records) < limit && s.view.Next() {
			result.add(s.TopicPartition, s.view.Record())
		}
		if len(result.records) >= limit {
			break
		}
		found = r.pollMore(ctx, &l, &fetched)
	}
	return r.polls.end(result), nil
}

// pollMore stores the next record in l, and reports whether there is one without a wait. It fetches on, so that small
// fetches do not make the caller's transactions small, and adds their size to fetched. It leaves errors and resets to the
// next call, which meets them again after the caller has got the records before them.
func (r *Reader) pollMore(ctx context.Context, l *loan, fetched *int) bool {
	for {
		found, err := r.deliver(l)
		if found || err != nil {
			return found
		}
		if !r.ahead.hasMore || *fetched >= r.pollBytes() {
			r.drop()
			return false
		}
		if any, _ := r.fetch(ctx, readOn); !any {
			return false
		}
		*fetched += r.ahead.bytes
	}
}

// Records iterates over the records that exist when the loop begins. It may also return some that are
// appended meanwhile, but it ends even if appends never do. An error ends the iteration. At ReadCommitted it ends at
// the oldest ongoing transaction, even if committed records follow, so use Store.ReadTopic to build a table.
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

// Scan calls each for the records that Records returns, and is faster: it reads them in place,
// from the mapped segments, with their checksums verified.
//
// The record with its key, value and headers is read-only. It is valid until each returns or reads
// from the reader, and only on the goroutine of each; Clone copies it. If its file is cut or the disk
// fails meanwhile, each is ended as by a panic, and Scan returns ErrFault.
//
// Errors: the same as Records, ErrFault, and the first error of each. After an error or a panic of the function each,
// the next read starts at the record for which the function failed.
func (r *Reader) Scan(ctx context.Context, each func(*Record) error) error {
	l, err := r.beginLoop()
	if err != nil {
		return err
	}
	defer r.endLoop(l)
	l.fetched = nil
	for {
		l.ends.request(r)
		results, any, err := r.fetchResults(ctx, readInPlace)
		if err == nil {
			l.ends.note(r, results)
			err = r.scanResults(ctx, l, results, each)
		}
		if err != errMoved && (err != nil || !any || l.ends.areReached()) {
			return err
		}
	}
}

// Close releases the memory of the reader. It does not change a record that the body of a loop or the
// caller of Next is using. With Options.OffsetsRetention, the offsets of its group can expire from now on. Reads
// and seeks return ErrClosed afterwards, and so does a read that is waiting on another goroutine. A second Close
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
	if r.start != nil {
		r.store.groups.leaveStart(r.start)
		r.start = nil
	}
	r.polls = polls{}
	r.watches.close()
	r.closeView()
}

// drop discards what was fetched and not returned.
func (r *Reader) drop() {
	if r.current < len(r.results) {
		r.reading[r.current].view.Close()
	}
	r.loans.closeResults(r.results)
	r.results, r.current = r.results[:0], 0
	r.drops++
}

// keepUnpacked is the Keep function of the view of a source.
func (r *Reader) keepUnpacked(s *source) *batch.Records {
	kept := r.loans.keepDecoder(s.unpacked)
	r.ahead.isBusy = true
	r.unpacks++
	s.unpacked = r.unpacks
	return kept
}

// find returns the source of a partition, or nil.
func (r *Reader) find(tp TopicPartition) *source { return r.byName[tp] }

// advance stores the next record in l. If there is none and the mode does not wait, it returns context.DeadlineExceeded.
func (r *Reader) advance(ctx context.Context, l *loan, mode readMode) error {
	for {
		if found, err := r.deliver(l); found || err != nil {
			return err
		}
		if any, err := r.fetch(ctx, mode); !any {
			return cmp.Or(err, context.DeadlineExceeded)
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
			if l.ends.areReached() {
				return nil
			}
			if mode != readWaiting {
				l.ends.request(r)
			}
			if any, err := r.fetch(ctx, mode); err != nil || !any {
				return err
			}
			if mode != readWaiting {
				l.ends.note(r, r.results)
			}
			continue
		}
		l.lent.lend(&l.record)
		r.pause(l)
		if !yield(&l.record, nil) {
			return nil
		}
		l.lent.end()
		if !r.resume(l) {
			return cmp.Or(ctx.Err(), r.refusal())
		}
	}
}

// scanBytes is what Scan reads of a partition at once. The bytes are still in the cache of the
// processor when their checksums are verified and their records are returned.
const scanBytes = 256 << 10

// errMoved ends the scan of results that are outdated, because the reader was moved while the function
// of Scan ran.
var errMoved = errors.New("oncelog: the reader was moved")

// scanResults calls each for the records of the results, and closes them.
func (r *Reader) scanResults(ctx context.Context, l *readerLoop, results []FetchResult, each func(*Record) error) error {
	r.results = nil // the methods that are called while each runs must not close or reuse them
	defer func() {
		closeAll(results)
		if l.hasGuard && r.results == nil {
			r.results = results[:0]
		}
	}()
	for i := range results {
		if err := r.scanResult(ctx, l, r.reading[i], results[i].Fetched, each); err != nil {
			return err
		}
	}
	return nil
}

// scanned has two positions of a source: after the last record for which the function of Scan has
// succeeded, and after the last one that it got.
type scanned struct{ done, given int64 }

// scanResult calls each for the records of one result. After an error or a panic the source goes
// back to the record for which each has not succeeded, unless another call has moved that source or
// is running.
func (r *Reader) scanResult(ctx context.Context, l *readerLoop, s *source, f *Fetched, each func(*Record) error) (err error) {
	at, drops, seeks, failed := scanned{s.view.Position, s.view.Position}, r.drops, s.seeks, true
	defer func() {
		if !failed {
			return
		}
		if !l.hasGuard && !r.guard.takeAfterClose() {
			err = errors.Join(err, errConcurrentReader)
			return
		}
		l.hasGuard = true
		unmoved := seeks == s.seeks && s.view.Position == at.given
		if drops == r.drops || unmoved {
			r.drop() // Another call may have fetched from the later position.
			s.view.Position = at.done
			r.markDue(s)
		}
	}()
	err = f.View(func() error { return r.scanRecords(ctx, l, s, f, &at, each) })
	failed = err != nil && err != errMoved
	if err == errMoved && !l.hasGuard {
		return r.refusal()
	}
	return err
}

// scanRecords is the part of scanResult that runs in the view. It also returns errMoved if it cannot
// take the guard again.
func (r *Reader) scanRecords(ctx context.Context, l *readerLoop, s *source, f *Fetched, at *scanned, each func(*Record) error) error {
	drops, ended := r.drops, ctx.Done()
	record := &l.record
	record.TopicPartition = s.TopicPartition
	for s.view.Reset(f); s.view.Next(); at.done = at.given {
		at.given = s.view.Position
		if ended != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		record.set(s.view.Record())
		l.unpacked = s.unpacked
		l.lent.lend(record)
		r.pause(l)
		if err := each(record); err != nil {
			return err
		}
		l.lent.end()
		if !r.resume(l) || drops != r.drops {
			return errMoved
		}
		if err := owner.Inside(f).Intact(); err != nil {
			return err
		}
	}
	if err := s.view.Err(); err != nil {
		return fmt.Errorf("read %s: %w", s.TopicPartition, err)
	}
	return nil
}

// loopEnds has where the partitions ended at the first fetch of Records or Scan. The loop stops when it has passed
// them all, because a loop that went on to the present ends could chase appends for ever. It is empty until that fetch.
type loopEnds []loopEnd

type loopEnd struct {
	source *source
	offset int64
	seeks  int // of the source at that fetch
}

// areKnown reports whether the ends were taken since the last seek, whose position may belong to another log.
func (e loopEnds) areKnown() bool { return len(e) > 0 && !slices.ContainsFunc(e, loopEnd.isOutdated) }

// request makes the next fetch return a result for every source, if note needs them.
func (e loopEnds) request(r *Reader) {
	if !e.areKnown() {
		r.checksAll = true
	}
}

// note takes the ends from the results of the fetch after request, unless they are known.
func (e *loopEnds) note(r *Reader, results []FetchResult) {
	if e.areKnown() {
		return
	}
	*e = (*e)[:0]
	for i := range results {
		s := r.reading[i]
		*e = append(*e, loopEnd{s, consumerview.End(results[i].Fetched.Frontiers, r.options.Isolation), s.seeks})
	}
}

func (e loopEnd) isOutdated() bool { return e.seeks != e.source.seeks }

// areReached reports whether the loop has returned all records that existed when it began.
func (e loopEnds) areReached() bool {
	isAhead := func(end loopEnd) bool { return end.isOutdated() || end.source.view.Position < end.offset }
	return len(e) > 0 && !slices.ContainsFunc(e, isAhead)
}

// polls has the memory for the results of Poll. The guard of the reader protects it.
type polls struct {
	owned  pollResult            // is empty between two calls, so that it keeps nothing of the caller's
	reused [nextLoans]pollResult // the last results, with ReuseRecords
	newest uint                  // index in reused
	count  int                   // of the records in the last result

	deadline time.Time // of the last call
}

// isWithoutWait reports whether the deadline of ctx has passed, and the last call had another one. A loop under one
// deadline would otherwise never end while it has a backlog.
func (p *polls) isWithoutWait(ctx context.Context) bool {
	deadline, _ := ctx.Deadline()
	isNew := !deadline.Equal(p.deadline)
	err := ctx.Err()
	if err == nil || time.Now().After(deadline) { // While the clock stands still, all timeouts of 0 have one deadline.
		p.deadline = deadline
	}
	return isNew && err == context.DeadlineExceeded
}

// begin returns an empty result for up to limit records.
func (p *polls) begin(limit int, reuse bool) *pollResult {
	if !reuse {
		p.owned.records = make([]Record, 0, max(min(limit, p.count), 1))
		return &p.owned
	}
	p.newest = (p.newest + 1) % nextLoans
	result := &p.reused[p.newest]
	for i := 0; poison.IsEnabled && i < len(result.records); i++ {
		poison.Overwrite(result.records[i].Key)
		poison.Overwrite(result.records[i].Value)
	}
	result.isReused = true
	result.records = result.records[:0]
	result.block = result.block[:0]
	result.need = result.bytes()
	return result
}

// end returns the records of a complete result.
func (p *polls) end(result *pollResult) []Record {
	records := result.records
	p.count = len(records)
	p.owned = pollResult{}
	if result.isReused {
		result.noteNeed()
		p.shrink()
	}
	return records
}

// keptPollBytes is the memory that a reused result may always keep.
const keptPollBytes = 256 << 10

// shrink drops the memory that is much more than any of the last results has needed. Records that the program still
// has stay intact.
func (p *polls) shrink() {
	need := 0
	for i := range p.reused {
		need = max(need, p.reused[i].need)
	}
	p.dropAbove(max(keptPollBytes, 4*need))
}

func (p *polls) dropAbove(limit int) {
	for i := range p.reused {
		if p.reused[i].bytes() > limit {
			p.reused[i] = pollResult{}
		}
	}
}

// pollResult has copies of records. Their keys and values share blocks of memory, because an allocation for each would
// take most of the time of Poll.
type pollResult struct {
	records  []Record
	block    []byte // the newest block; its length is the part that is used
	isReused bool   // The block grows until a whole result fits.
	need     int    // bytes that a reused result has needed; until it is complete, those that it began with
}

const recordBytes = int(unsafe.Sizeof(Record{}))

// bytes returns the memory that the result keeps.
func (p *pollResult) bytes() int { return cap(p.block) + cap(p.records)*recordBytes }

// noteNeed sets need for a complete result. One that had to grow counts with all its memory, because the length of its
// newest block omits the earlier ones.
func (p *pollResult) noteNeed() {
	if p.bytes() > p.need {
		p.need = p.bytes()
	} else {
		p.need = len(p.block) + len(p.records)*recordBytes
	}
}

// Limits of the blocks that belong to the caller, who may keep a block alive with a single key.
const (
	ownedBlockBytesMax  = 4 << 10
	sharedFieldBytesMax = ownedBlockBytesMax / 8
)

// add appends a copy of a record.
func (p *pollResult) add(tp TopicPartition, from *batch.Record) {
	n := len(p.records)
	p.records = slices.Grow(p.records, 1)[:n+1]
	c := &p.records[n] // Each field is stored once.
	c.TopicPartition = tp
	c.Offset = from.Offset
	c.Timestamp = from.Timestamp
	c.Key = p.clone(from.Key)
	c.Value = p.clone(from.Value)
	if p.isReused {
		c.Headers, p.block = from.Headers.CloneTo(p.block)
	} else {
		c.Headers = from.Headers.Clone()
	}
}

// clone does the same as bytes.Clone.
func (p *pollResult) clone(field []byte) []byte {
	n := len(field)
	if n == 0 {
		return bytes.Clone(field)
	}
	if n > cap(p.block)-len(p.block) {
		size := max(2*cap(p.block), n) // So a single record gets no more than it needs.
		if !p.isReused {
			if n > sharedFieldBytesMax {
				return bytes.Clone(field)
			}
			size = min(size, ownedBlockBytesMax)
		}
		p.block = make([]byte, 0, size)
	}
	start := len(p.block)
	p.block = append(p.block, field...)
	return p.block[start : start+n : start+n]
}
