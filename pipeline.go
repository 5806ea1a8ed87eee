package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/txn"
)

// PipelineOptions of RunPipeline. Only Group and Topic must be set.
type PipelineOptions struct {
	// Group is the name under which the pipeline commits its offsets. Each pipeline needs its own group.
	Group string
	// Topic is the input. The pipeline begins at the group's committed offsets, or else at the first records.
	Topic string
	// Workers is the number of goroutines that call the handler, at most 1,000; 0: 1. Each partition belongs to
	// one of them, so workers beyond the number of partitions stay idle.
	Workers int
	// StopAtEnd makes RunPipeline return once it has committed the records that a reader at ReadCommitted could
	// see when it began to read. It may also handle some later ones.
	StopAtEnd bool
	// Load, unless it is nil, is called once before the first record, after all predecessors have been fenced.
	// Build the handler's state there, from nothing, with Store.ReadTopic. An error of Load ends the pipeline.
	Load func(ctx context.Context) error
	// Compression is the codec for the output.
	Compression batch.Codec
}

const pipelineWorkersMax = 1000

func (o *PipelineOptions) validate() error {
	switch {
	case o.Group == "" || o.Topic == "":
		return fmt.Errorf("%w: a pipeline needs a Group and a Topic", ErrInvalidOptions)
	case o.Workers < 0 || o.Workers > pipelineWorkersMax:
		return fmt.Errorf("%w: Workers is %d, want 1 to %d, or 0 for the default", ErrInvalidOptions, o.Workers, pipelineWorkersMax)
	}
	return cmp.Or(checkCompression(o.Compression), offsets.CheckNamed(o.Group))
}

// RunPipeline calls handle for each committed record of a topic, in the order of its partition, until ctx ends. What
// handle sends to out is committed together with the group's offsets, so each record takes effect exactly once. The
// record is read-only, and it and out are valid only until handle returns. In a cluster, call RunPipeline in the
// function that Node.Lead runs.
//
// A transaction ends when the input runs dry, or with the first record that ends after 5 ms. The next one begins while
// the last ones are flushed. So after a crash, handle sees the records of several transactions again, and its
// effects outside the store must be idempotent. A transaction times out a minute after it has first written to a
// partition, which ends the call, so handle should take less.
//
// # State
//
// Within one call, handle sees no record twice, so state in memory is right for as long as the call runs. Whatever
// would need a replay ends the call instead, and the next call continues after the last durable commit. To keep state
// over calls, send each change to a compacted topic, and read that in PipelineOptions.Load. Do not add partitions to
// that topic, because a key would then have values in two of them.
//
// Workers commit independently, so with several workers, each piece of state must belong to one partition of the input.
// A lock is not enough: a worker could commit a total that includes a record whose transaction is then aborted. Keys
// move when the input gets more partitions, so keep state by partition and key, as the example for totals does.
//
// # Errors and stops
//
// If handle returns an error or panics, or if Output.Send has failed, nothing of that record is committed, and the error
// of RunPipeline names its topic, partition and offset. Some earlier records may be uncommitted too, so never skip a bad
// record by moving the group's offset. Send it to a dead-letter topic instead, and return nil. Repeated calls always
// advance up to a record that keeps failing.
//
// When ctx ends, the pipeline aborts its ongoing transactions and returns nil, or with StopAtEnd the error of ctx. A
// record whose handler ends after that is not committed, even if it returns nil. If a handler or the store has not
// finished 5 s later, RunPipeline returns an error.
//
// A second call for the group fences the first, which returns txn.ErrProducerFenced. A timeout does not match that
// error. The second call does not wait for the first one's handlers, so give each call its own state. The pipeline also
// fences any other producer whose ongoing transaction has an offset of the group in the topic. It cannot stop other
// consumers of the group, so stop those first. The workers use the transactional ids
// "oncelog-pipeline-GROUP-0", "oncelog-pipeline-GROUP-1" and so on.
//
// While the disk is full or the bucket is unavailable, the pipeline logs that to Options.Logger, or else to slog.Default,
// and waits. If a transaction times out meanwhile, the call ends. A partition that fails ends it too, except that a commit
// that is already decided waits for Store.Reopen, as Txn.Commit does.
//
// RunPipeline also returns ErrInvalidOptions, ErrUnknownPartition for a missing topic, and the errors of NewProducer,
// Reader.Next and Txn.Commit. After any error, including ErrOutcomeUnknown, it is safe to call it again.
func (s *Store) RunPipeline(ctx context.Context, o PipelineOptions, handle func(ctx context.Context, record *Record, out *Output) error) error {
	// A call that cannot run must not fence one that is running.
	if err := o.validate(); err != nil {
		return err
	}
	if handle == nil {
		return fmt.Errorf("%w: the pipeline has no handler", ErrInvalidOptions)
	}
	o.Workers = cmp.Or(o.Workers, 1)
	p := &pipeline{store: s, o: o, handle: handle, caller: ctx, released: make(chan struct{})}
	_, err := s.Topic(o.Topic)
	if err == nil {
		err = p.run()
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrClosed) && s.hasStopped():
		return fmt.Errorf("pipeline of group %q: its store has stopped: %w", o.Group, err)
	}
	return fmt.Errorf("pipeline of group %q: %w", o.Group, err)
}

// pipeline is one call of RunPipeline; see docs/internals/decisions/pipeline.md.
type pipeline struct {
	store   *Store
	o       PipelineOptions
	handle  func(context.Context, *Record, *Output) error
	workers []*pipelineWorker

	caller    context.Context // of RunPipeline
	working   context.Context // Handlers may run. Its cause is why the pipeline has stopped.
	finishing context.Context // Workers may wait for the store. It ends stopGrace after working.
	stop      context.CancelCauseFunc

	released chan struct{}         // closed once the pipeline can write nothing more
	unsure   atomic.Pointer[error] // the first failed wait for a commit, which may come after the stop
}

var errPipelineDone = errors.New("oncelog: the pipeline has reached the end of its input")

// stragglerTime is how long a pipeline that stops gives its workers to abort their own transactions. It then fences
// them, so that a slow handler holds up neither readers nor a successor.
const stragglerTime = 100 * time.Millisecond

// run returns the result of RunPipeline.
func (p *pipeline) run() error {
	var abandon context.CancelFunc
	p.finishing, abandon = context.WithCancel(context.WithoutCancel(p.caller))
	defer abandon()
	p.working, p.stop = context.WithCancelCause(p.caller)
	defer p.store.afterTerm(func() { p.stop(ErrNotLeader) })()

	ended := make(chan struct{})
	if err := p.start(); err != nil {
		p.stop(err)
	}
	go func() { // ends with the last handler
		defer close(ended)
		p.guard(p.work)
	}()
	<-p.working.Done()
	defer time.AfterFunc(stopGrace, abandon).Stop()
	endsSoon(ended)
	unclean := p.release()
	select {
	case <-ended:
	case <-p.finishing.Done(): // That ends every wait for the store.
		if !endsSoon(ended) {
			unclean = errors.Join(unclean, errStillRunning)
		}
	}
	return p.result(unclean)
}

// endsSoon waits until a channel is closed, for at most stragglerTime, and reports whether it is.
func endsSoon(ended <-chan struct{}) bool {
	select {
	case <-ended:
		return true
	case <-time.After(stragglerTime):
		return false
	}
}

// result returns the error of a pipeline that has stopped. unclean is the error of the stop itself, or nil.
func (p *pipeline) result(unclean error) error {
	cause := context.Cause(p.working)
	ctxErr := contextErr(p.caller)
	byContext := ctxErr != nil && (errors.Is(cause, context.Cause(p.caller)) || errors.Is(cause, ctxErr))
	switch {
	case cause == errPipelineDone, byContext && !p.o.StopAtEnd:
		cause = nil
	case byContext:
		cause = ctxErr
	case errors.Is(cause, errTimedOut): // It must not match txn.ErrProducerFenced, after which a program leaves the work to its successor.
		cause = errors.New(cause.Error())
	}
	if unsure := p.unsure.Load(); unsure != nil && cause != *unsure {
		unclean = *unsure
	}
	return errors.Join(cause, unclean)
}

// start fences all predecessors, and then creates the workers at the committed offsets.
func (p *pipeline) start() error {
	if err := p.replacePredecessor(); err != nil {
		return err
	}
	ids := newWorkerIDs("pipeline", p.o.Group)
	for n := range p.o.Workers {
		producer, err := p.newProducer(p.working, ids.nth(n))
		if err != nil {
			return err
		}
		p.workers = append(p.workers, newPipelineWorker(p, producer))
	}
	if err := p.fence(p.working, ids.ongoing(p.store)); err != nil {
		return err
	}
	for n, w := range p.workers {
		var err error
		w.reader, err = p.newReader(n)
		if err != nil {
			return err
		}
	}
	return nil
}

// replacePredecessor stops the group's running pipeline, and waits until that can write nothing more. New producers
// alone would not fence the workers that this call lacks, and an idle predecessor would not notice them. Only one
// process writes to a store, so every predecessor that still runs is known here.
func (p *pipeline) replacePredecessor() error {
	for p.working.Err() == nil {
		running, found := p.store.pipelines.LoadOrStore(p.o.Group, p)
		if !found {
			return nil
		}
		predecessor := running.(*pipeline)
		predecessor.stop(fmt.Errorf("another call of RunPipeline, for topic %q, has taken over the group: %w", p.o.Topic, txn.ErrProducerFenced))
		select {
		case <-predecessor.released:
		case <-p.working.Done():
		}
	}
	return p.working.Err()
}

// newProducer returns a producer for a worker. That ends the last transaction of its id.
func (p *pipeline) newProducer(ctx context.Context, id string) (producer *Producer, err error) {
	o := ProducerOptions{TransactionalID: id, BatchBytes: pipelineBatchBytes, Compression: p.o.Compression}
	o.TransactionTimeout = min(time.Minute, p.store.longestTransaction())
	err = p.patiently(ctx, func() (err error) {
		producer, err = p.store.newProducer(ctx, o, true)
		return err
	})
	return producer, err
}

// fence aborts the ongoing transactions of some ids.
func (p *pipeline) fence(ctx context.Context, ids []string) error {
	for _, id := range ids {
		producer, err := p.newProducer(ctx, id)
		if err == nil {
			err = producer.Close(p.finishing)
		}
		if err != nil {
			return fmt.Errorf("fence the transactional id %q: %w", id, err)
		}
	}
	return nil
}

// newReader returns the reader of a worker. A loop by hand that had the group before uses an id of its own, and a
// crash may have left its offsets pending.
func (p *pipeline) newReader(nth int) (*Reader, error) {
	o := ReaderOptions{Topic: p.o.Topic, FollowNewPartitions: true, Group: p.o.Group, Isolation: ReadCommitted, BytesMax: pipelineReadBytes}
	for fenced := false; ; fenced = true {
		r, err := p.store.newReader(p.working, o, partitionShare{nth: nth, of: p.o.Workers})
		unstable, found := errors.AsType[*unstableError](err)
		if !found || (fenced && len(unstable.ids) == 0) {
			return r, err
		}
		if err := p.fence(p.working, unstable.ids); err != nil {
			return nil, err
		}
	}
}

// work loads the state, and runs the workers until they have all ended.
func (p *pipeline) work() error {
	defer func() {
		for _, w := range p.workers {
			w.close()
		}
	}()
	if p.o.Load != nil && p.working.Err() == nil {
		if err := p.load(); err != nil {
			return fmt.Errorf("load the state: %w", err)
		}
	}
	if err := p.working.Err(); err != nil {
		return err
	}
	var workers sync.WaitGroup
	for _, w := range p.workers {
		workers.Go(w.land)
		workers.Go(func() {
			defer close(w.flights)
			defer w.close()
			p.guard(w.run)
		})
	}
	workers.Wait()
	return errPipelineDone
}

func (p *pipeline) load() (err error) {
	defer recoverInto(&err)
	err = p.o.Load(p.working)
	probe(err)
	return err
}

// guard calls f, and stops the pipeline if that returns an error or ends its goroutine.
func (p *pipeline) guard(f func() error) {
	err := errGoexit
	defer func() {
		if err != nil {
			p.stop(err)
		}
	}()
	err = f()
}

// release fences the workers that have not closed their producers, and lets a successor begin.
func (p *pipeline) release() error {
	var ids []string
	for _, w := range p.workers {
		if !w.isClosed.Load() {
			ids = append(ids, w.out.producer.o.TransactionalID)
		}
	}
	err := p.fence(p.finishing, ids)
	p.store.pipelines.CompareAndDelete(p.o.Group, p)
	close(p.released)
	switch {
	case err == nil, isAny(err, stops): // The pipeline of the next store ends the transactions.
		return nil
	case p.finishing.Err() != nil:
		return fmt.Errorf("the store has not ended a transaction within %v of the stop, so the next call does that: %w", stopGrace, err)
	}
	return err
}

// patiently repeats attempt while the disk is full or the bucket is unavailable, until ctx ends. Other errors need the
// program's help or a replay, so they end the pipeline.
func (p *pipeline) patiently(ctx context.Context, attempt func() error) error {
	err := attempt()
	if !isShortage(err) {
		return err
	}
	p.store.warnings().Warn("a pipeline cannot go on, and will try again", "group", p.o.Group, "topic", p.o.Topic, "error", err)
	shortage := err
	for isShortage(err) {
		if ended := wait.Sleep(ctx, retryPause); ended != nil {
			return fmt.Errorf("%w, after waiting because of this error: %w", ended, err)
		}
		err = attempt()
	}
	if err != nil {
		return fmt.Errorf("%w, after waiting because of this error: %w", err, shortage)
	}
	return nil
}

func isShortage(err error) bool {
	return err != nil && isTemporary(err) && (errors.Is(err, ErrNoSpace) || errors.Is(err, ErrTierUnavailable))
}

const (
	// pipelineInterval is how long a transaction takes records. A commit then takes about 2% of a busy worker's time.
	pipelineInterval = 5 * time.Millisecond
	// pipelineFlightsMax is how many commits of a worker may wait for their flush while it goes on.
	pipelineFlightsMax = 4
	// pipelineReadBytes is how much a worker reads at once.
	pipelineReadBytes = 256 << 10
	// pipelineBatchBytes is the size of a full batch. The end of a transaction bounds the delay, so it is larger than
	// a producer's default. It still goes through the write buffer with either durability.
	pipelineBatchBytes = 192 << 10
	// recordsPerClock is how many records a worker handles between two readings of the clock.
	recordsPerClock = 64
)

// pipelineWorker handles the records of some partitions in the transactions of one producer. It has two goroutines: run
// reads, calls the handler and commits, and land waits for the flushes of the commits.
type pipelineWorker struct {
	*pipeline
	reader   *Reader
	out      outlet
	flights  chan flight // commits that land has not taken yet
	isClosed atomic.Bool // it has no transaction, and begins none

	// Only run uses the rest.
	record  Record
	handled int64 // the position after the last record of the present result whose handler has succeeded
	txn     *Txn  // nil: none is ongoing
	began   time.Time
	count   int // of the records in txn
	// countMax begins at 1, and doubles whenever a transaction reaches it. So a call makes progress even if
	// a failing handler aborts the transaction within its first milliseconds.
	countMax int
	// timer clears out.isTimely, so that a handler that suddenly slows down is noticed after one record. It does not replace
	// the clock, because a timer is late while all processors are busy.
	timer        *time.Timer
	moved        []*source // whose offsets the next commit includes
	hasCommitted bool
	offsets      []OffsetCommit // memory for commit
}

// flight waits until a commit is durable and visible.
type flight = func(context.Context) error

func newPipelineWorker(p *pipeline, producer *Producer) *pipelineWorker {
	w := &pipelineWorker{pipeline: p, flights: make(chan flight, pipelineFlightsMax-1), countMax: 1}
	w.out.init(p, producer)
	w.timer = time.AfterFunc(pipelineInterval, func() { w.out.isTimely.Store(false) })
	w.timer.Stop()
	return w
}

// run handles records until the pipeline stops, or with StopAtEnd until it has committed the last one.
func (w *pipelineWorker) run() error {
	var ends loopEnds
	for {
		found, err := w.fetch()
		if err != nil {
			return err
		}
		w.out.now = 0 // The input may be newer.
		if w.o.StopAtEnd {
			ends.note(w.reader, w.reader.results)
		}
		for i, result := range w.reader.results {
			if err := w.handleAll(w.reader.reading[i], result.Fetched, w.reader.asked[i].Offset); err != nil {
				return err
			}
		}
		isAtEnd := w.o.StopAtEnd && (!found || ends.areReached())
		isDry := isAtEnd || !found || !slices.ContainsFunc(w.reader.results, hasMore)
		if isDry || (w.txn != nil && w.timeLeft() <= 0) {
			err = w.commit(isDry)
		}
		if err != nil || isAtEnd {
			return err
		}
	}
}

func hasMore(f FetchResult) bool { return f.NextOffset() < f.LastStable }

// close aborts the ongoing transaction, if it can. Otherwise release fences the producer. A second call does nothing.
func (w *pipelineWorker) close() {
	w.timer.Stop()
	if w.reader != nil {
		w.reader.Close()
	}
	if !w.isClosed.Load() && w.out.endTransaction() == nil {
		err := w.out.producer.Close(w.finishing)
		w.isClosed.Store(err == nil || isAny(err, fencings))
	}
}

// fetch reads the next batches, and reports whether it is worth reading again. It waits for new records only while
// there is nothing to commit.
func (w *pipelineWorker) fetch() (found bool, err error) {
	mode := readWaiting
	if w.o.StopAtEnd {
		mode = readCopies
	} else if len(w.moved) > 0 {
		mode = readChanged
	}
	found, err = w.reader.fetch(w.working, mode)
	switch {
	case !isShortage(err):
		return found, err
	case len(w.moved) > 0:
		return true, w.commit(true)
	}
	err = w.patiently(w.working, func() (err error) {
		found, err = w.reader.fetch(w.working, mode)
		return err
	})
	return found, err
}

// handleAll handles the records of one result, which was read from an offset.
func (w *pipelineWorker) handleAll(s *source, f *Fetched, offset int64) error {
	s.view.Reset(f)
	w.handled = offset
	for hasRecord := s.view.Next(); hasRecord; {
		if w.txn != nil && w.isFull() {
			if err := w.commitBefore(s, false); err != nil {
				return err
			}
		}
		if err := w.begin(); err != nil {
			return err
		}
		w.noteMoved(s)
		var failure error
		hasRecord, failure = w.handleSome(s)
		if failure != nil {
			return w.fail(s, failure)
		}
	}
	if err := s.view.Err(); err != nil {
		return errors.Join(fmt.Errorf("read %s: %w", s.TopicPartition, err), w.commit(true))
	}
	if s.view.Position != w.handled { // It has skipped markers or aborted records, which must not count as lag.
		w.noteMoved(s)
	}
	return nil
}

// handleSome calls the handler for the present record of a source and for the next ones, until it is time to look at
// the clock. It reports whether the source has another record then. After an error, the source is at the failed one.
func (w *pipelineWorker) handleSome(s *source) (hasRecord bool, err error) {
	defer recoverInto(&err)
	ctx, out, r, d := w.working, &w.out, &w.record, s.view.Record()
	r.TopicPartition = s.TopicPartition
	last := min(w.count+recordsPerClock, w.countMax)
	for {
		r.Offset, r.Timestamp, r.Key, r.Value, r.Headers = d.Offset, d.Timestamp, d.Key, d.Value, d.Headers
		if err := w.handle(ctx, r, out.current()); err != nil {
			probe(err)
			return false, err
		}
		if out.refusal != nil {
			return false, fmt.Errorf("the handler has returned nil, but a failed Send always ends the pipeline: %w", out.refusal)
		}
		if err := ctx.Err(); err != nil {
			return false, err
		}
		out.turn++
		w.count++
		w.handled = s.view.Position
		hasRecord = s.view.Next()
		if !hasRecord || w.count >= last || !out.isTimely.Load() {
			return hasRecord, nil
		}
	}
}

// fail returns the error for the record at which a source is. If its handler has sent nothing, it commits the earlier
// records.
func (w *pipelineWorker) fail(s *source, failure error) error {
	if err := w.stopped(); err != nil { // The handler has probably failed because of that.
		return err
	}
	failure = fmt.Errorf("the record at offset %d of topic %q, partition %d: %w", s.view.Record().Offset, s.Topic, s.Index, failure)
	hasSent := w.out.sentTurn == w.out.turn
	w.out.turn++
	if hasSent || w.count == 0 {
		return failure
	}
	return errors.Join(failure, unlessCausedBy(w.working, w.commitBefore(s, true)))
}

// stopped returns an error if the context of the handlers, or that of RunPipeline, has ended.
func (w *pipelineWorker) stopped() error { return cmp.Or(contextErr(w.caller), w.working.Err()) }

func (w *pipelineWorker) noteMoved(s *source) {
	if !s.isMoved {
		s.isMoved = true
		w.moved = append(w.moved, s)
	}
}

// isFull reports whether the transaction takes no more records. Otherwise it makes sure that the timer runs. A
// transaction of one record needs none, and setting it would wake another thread.
func (w *pipelineWorker) isFull() bool {
	if w.count >= w.countMax {
		return true
	}
	left := w.timeLeft()
	if left > 0 && !w.out.isTimely.Swap(true) {
		w.timer.Reset(left)
	}
	return left <= 0
}

func (w *pipelineWorker) timeLeft() time.Duration {
	return pipelineInterval - w.store.now().Sub(w.began).Abs() // Options.Now may go back.
}

// begin begins a transaction unless one is ongoing.
func (w *pipelineWorker) begin() error {
	if w.txn != nil {
		return nil
	}
	err := w.patiently(w.working, func() (err error) {
		w.txn, err = w.out.producer.Begin(w.working)
		return err
	})
	if err != nil {
		return err
	}
	w.began = w.store.now()
	w.count = 0
	w.out.beginTransaction(w.txn)
	return nil
}

// commitBefore commits without the record at which a source is.
func (w *pipelineWorker) commitBefore(s *source, awaits bool) error {
	position := s.view.Position
	s.view.Position = s.view.Record().Offset
	err := w.commit(awaits)
	s.view.Position = position
	return err
}

// commit commits the transaction with the offsets that have moved. With awaits it waits for the flush itself, which
// saves a handover, and lets input gather meanwhile. Otherwise it leaves that to land.
func (w *pipelineWorker) commit(awaits bool) error {
	if len(w.moved) == 0 {
		return nil
	}
	if err := w.begin(); err != nil {
		return err
	}
	t := w.txn
	w.txn = nil
	w.timer.Stop()
	misuse := w.out.endTransaction()
	if w.count >= w.countMax {
		w.countMax *= 2
	}
	// A handler that has left its work because a context has ended may have returned nil.
	if err := cmp.Or(misuse, w.stopped(), w.out.refusal); err != nil {
		return err
	}
	moved := w.takeOffsets()
	err := w.patiently(w.working, func() error { return t.SendOffsets(w.finishing, w.o.Group, moved...) })
	if err == nil {
		err = w.patiently(w.working, func() error { return t.Commit(w.finishing) })
	}
	switch {
	case err != nil:
		return fmt.Errorf("commit: %w", err)
	case t.flight == nil:
	case awaits:
		return w.await(t.flight)
	default:
		w.flights <- t.flight
	}
	return nil
}

// takeOffsets returns the offsets for the next commit. The first one has all partitions, so that the group is complete
// for tools, and for a reader whose Start is not the first record.
func (w *pipelineWorker) takeOffsets() []OffsetCommit {
	if !w.hasCommitted {
		w.hasCommitted = true
		for _, s := range w.reader.sources {
			w.noteMoved(s)
		}
	}
	w.offsets = w.offsets[:0]
	for _, s := range w.moved {
		s.isMoved = false
		offset := s.offsetIn(w.store)
		offset.TopicID = s.topicID
		w.offsets = append(w.offsets, offset)
	}
	w.moved = w.moved[:0]
	return w.offsets
}

// land waits for the commits that run has left to it.
func (w *pipelineWorker) land() {
	for f := range w.flights {
		_ = w.await(f) // It has stopped the pipeline.
	}
}

// await waits for a commit, and stops the pipeline if its outcome stays unknown. Commit cannot be repeated to find
// out, because the producer's epoch has moved on.
func (w *pipelineWorker) await(f flight) error {
	if err := w.patiently(w.finishing, func() error { return f(w.finishing) }); err != nil {
		unsure := fmt.Errorf("commit: %w", err)
		w.unsure.CompareAndSwap(nil, &unsure)
		w.stop(unsure)
		return unsure
	}
	return nil
}
