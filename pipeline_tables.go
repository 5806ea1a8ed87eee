package oncelog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/store/table"
)

// Get returns the value of a key in one of PipelineOptions.Tables, or nil if the key has none. It sees the worker's
// earlier calls of Put, and otherwise the newest commit. So a join sees the current value of a key, and not the value
// that the key had when the record was written. The result is valid until the handler returns, and the handler may
// change it.
//
// Its errors are those of Txn.Get. If the key is nil or has values in two partitions, the handler may go on, for example
// with a dead letter. Every other error ends the pipeline, even if the handler ignores it.
func (o *Output) Get(table string, key []byte) ([]byte, error) {
	to, err := o.enter()
	if err != nil {
		return nil, err
	}
	defer to.leave()
	return to.get(table, key)
}

// Put sets the value of a key in one of PipelineOptions.Tables. A nil value deletes the key. Put copies the key and the
// value. The change is committed together with the output and the offsets, so it takes effect exactly once. Only the last
// value of a key in each transaction is written.
//
// Any number of workers, pipelines and transactions may change the same keys; see RunPipeline for what happens then.
//
// Put returns ErrInvalidOptions for another topic, and the errors of Txn.Put. Each error ends the pipeline, even if the
// handler ignores it.
func (o *Output) Put(table string, key, value []byte) error {
	to, err := o.enter()
	if err != nil {
		return err
	}
	defer to.leave()
	to.sentTurn = to.turn
	v, err := to.view(table)
	if err == nil {
		err = to.txn.lookups.Put(v, key, value)
	}
	return to.refuseFor(table, err)
}

// Each is Table.Each for one of PipelineOptions.Tables. It sees the worker's earlier calls of Put, and f may use the
// Output. Each row that f receives counts as read, as after Get, and counts towards the size limit of Txn.Put. Absent
// keys do not count as read, so a row that another writer adds causes no conflict.
//
// There is an exception for a Tick that deletes a listed row, or whose f puts the row that it receives. Then only the
// rows that Tick passes to Get or Put count as read, so other writers may change the other rows meanwhile. If the
// pipeline changes the table and has several workers, Each in Tick ends the call with ErrInvalidOptions, because it
// would list the rows of workers that have not caught up.
//
// Each stops at the first error of f, and returns that. Its other errors are those of Get, with the same effect.
func (o *Output) Each(table string, prefix []byte, f func(key, value []byte) error) error {
	to, err := o.enter()
	if err != nil {
		return err
	}
	var failure error
	v, err := to.view(table)
	if err == nil {
		err = v.Each(to.pipeline.working, prefix, func(key, value []byte) error {
			to.leave()
			failure = f(key, value)
			if failure == nil {
				_, failure = o.enter()
			}
			return failure
		})
	}
	if failure != nil {
		return failure
	}
	defer to.leave()
	return to.refuseUnlessOfKey(table, err)
}

// outletTables has the tables of one worker.
type outletTables struct {
	list []*table.Table

	values     []byte // has the results of Get for one handler
	valuesTurn uint32 // of that handler
	hasRead    bool   // any handler has called Get
}

// valuesBytes is the size of the memory for the results of Get. A handler that needs more gets a new piece.
const valuesBytes = 64 << 10

// find returns the table of a topic, or nil.
func (t *outletTables) find(name string) *table.Table {
	for _, one := range t.list {
		if one.Name() == name {
			return one
		}
	}
	return nil
}

var (
	errNoTable     = fmt.Errorf("%w: the topic is not in PipelineOptions.Tables", ErrInvalidOptions)
	errSendToTable = fmt.Errorf("%w: the topic is in PipelineOptions.Tables, so change it with Output.Put", ErrInvalidOptions)
)

// view returns a table as the ongoing transaction sees it. The caller holds the guard.
func (o *outlet) view(name string) (*table.View, error) {
	t := o.tables.find(name)
	if t == nil {
		return nil, errNoTable
	}
	o.producer.tables.Call = o.turn
	return o.producer.tables.View(t), nil
}

// refuseFor records an error of a table, so that it prevents the commit. It returns nil for nil.
func (o *outlet) refuseFor(name string, err error) error {
	if err == nil {
		return nil
	}
	return o.refuseWith(table.Explain(name, err))
}

// refuseUnlessOfKey is refuseFor, except that the handler may go on after an error that concerns one key.
func (o *outlet) refuseUnlessOfKey(name string, err error) error {
	if isOfOneKey(err) {
		return table.Explain(name, err)
	}
	return o.refuseFor(name, err)
}

// get is Output.Get. The caller holds the guard.
func (o *outlet) get(name string, key []byte) ([]byte, error) {
	v, err := o.view(name)
	if err != nil {
		return nil, o.refuseFor(name, err)
	}
	t := &o.tables
	if t.hasRead && t.valuesTurn == o.turn {
		v.NoteSeveralReads(o.pipeline.working)
	} else {
		t.hasRead = true
		t.valuesTurn = o.turn
		t.values = t.values[:0]
	}
	room := t.values[len(t.values):]
	value, err := v.Get(o.pipeline.working, key, room)
	if err != nil {
		return nil, o.refuseUnlessOfKey(name, err)
	}
	if len(value) <= cap(room) {
		t.values = t.values[:len(t.values)+len(value)]
	} else if len(value) < valuesBytes {
		t.values = make([]byte, 0, valuesBytes)
	}
	return value[:len(value):len(value)], nil
}

// openTables opens PipelineOptions.Tables for all workers, and returns the function that closes them.
func (p *pipeline) openTables() (closeAll func(), err error) {
	var opened []*table.Table
	closeAll = func() {
		for _, t := range opened {
			t.Close()
		}
	}
	for _, name := range p.o.Tables {
		t, err := p.store.openTable(p.working, name)
		if err != nil {
			return closeAll, err
		}
		opened = append(opened, t)
		for _, w := range p.workers {
			w.out.tables.list = opened
		}
	}
	return closeAll, nil
}

// mayReplay reports whether the pipeline shows no sign of state in memory, so that it may handle a record twice. Calling
// Load again would not be safe, because what Flush and Tick have collected would stay.
func (p *pipeline) mayReplay() bool { return p.o.Load == nil && p.o.Flush == nil && p.o.Tick == nil }

// replays is what a worker needs to run a transaction again after a conflict.
type replays struct {
	txn    *Txn      // the last one, also during its commit
	starts []loopEnd // where its records begin
	claims table.Claims
	// These are set from a conflict until the next commit.
	losingSince time.Time
	ctx         context.Context // for the handler
	unmark      context.CancelFunc

	kept, wasted int // records that were handled since the last look at their ratio
	losses       int // since then
	turnsLeft    int // transactions for which the worker still takes the pipeline's turn
	hasTurn      bool
}

const (
	// replaySample is the number of handled records from which a worker judges its conflicts.
	replaySample = 1000
	// turnsMax is for how many transactions a worker that keeps losing takes turns with the others that do.
	turnsMax = 128
	// A worker gives up if it has committed nothing for so long.
	losingTimeMax = time.Minute
	// lossesMin is how many conflicts it takes before a worker gives up or takes turns.
	lossesMin = 10
)

// prepareTables prepares a new transaction for its tables.
func (w *pipelineWorker) prepareTables() error {
	r := &w.replays
	r.txn = w.txn
	w.txn.isRepeated = w.mayReplay()
	w.txn.claims = &r.claims
	w.txn.usesTables.Store(true)
	w.out.producer.tables.Begin(w.working, r.claims.AreHeld())
	return w.takeTurn()
}

// takeTurn waits for the pipeline's turn, if the worker needs that and lacks it.
func (w *pipelineWorker) takeTurn() error {
	r := &w.replays
	if r.turnsLeft == 0 || r.hasTurn {
		return nil
	}
	r.turnsLeft--
	select {
	case w.turn <- struct{}{}:
		r.hasTurn = true
		return nil
	case <-w.working.Done():
		return w.working.Err()
	}
}

// endTurn lets the next worker begin, if this one has the turn.
func (w *pipelineWorker) endTurn() {
	if w.replays.hasTurn {
		w.replays.hasTurn = false
		<-w.turn
	}
}

// noteMarked follows the markers of a commit. The next in line can then share their flush.
func (w *pipelineWorker) noteMarked() {
	r := &w.replays
	w.endTurn()
	if r.ctx != nil {
		r.unmark()
		r.ctx = nil
	}
	r.claims.Release()
	r.starts = r.starts[:0]
	r.kept += w.count
}

// noteStart records that the transaction takes the present record of a source.
func (r *replays) noteStart(s *source) {
	if !slices.ContainsFunc(r.starts, func(start loopEnd) bool { return start.source == s && !start.isOutdated() }) {
		r.starts = append(r.starts, loopEnd{s, s.view.Record().Offset, s.seeks})
	}
}

// runWithReplays is run, but goes on after conflicts.
func (w *pipelineWorker) runWithReplays() error {
	defer w.replays.claims.Release()
	for {
		err := w.run()
		w.endTurn()
		if err == nil || w.replays.txn == nil || w.replays.txn.conflict.Load() == nil {
			return err
		}
		lost := w.replays.txn.conflict.Load()
		if !w.mayReplay() {
			return fmt.Errorf("%w; a pipeline with Load, Flush or Tick handles no record twice, so call RunPipeline again, "+
				"or let each key have one writer; if any recent value will do, read it with Table.Get", lost)
		}
		if err := w.replay(lost); err != nil {
			return cmp.Or(w.stopped(), err)
		}
	}
}

// replay aborts the transaction after a conflict, and moves back to its first records. Its claims let it win with
// the same records. If it loses in spite of them, the next transaction is half as large.
func (w *pipelineWorker) replay(lost *table.Conflict) error {
	r := &w.replays
	switch losses := r.claims.Failures(); {
	case losses == 0:
		var claiming context.Context
		claiming, r.unmark = context.WithCancel(w.working)
		r.ctx = markAsRerun(w.working, claiming)
		r.losingSince = time.Now()
		w.countMax = max(w.count, 1)
	case losses >= lossesMin && time.Since(r.losingSince) > losingTimeMax:
		return fmt.Errorf("%w; the worker has kept losing for over %v, so check that its handler writes that key only with its Output, "+
			"and that no producer changes it all the time", lost, losingTimeMax)
	default:
		w.countMax = max(w.count/2, 1)
	}
	w.txn = nil
	w.timer.Stop()
	if err := w.out.endTransaction(); err != nil {
		return err
	}
	if err := w.patiently(w.working, func() error { return r.txn.Abort(w.finishing) }); err != nil {
		return fmt.Errorf("abort after a conflict: %w", err)
	}
	for _, start := range slices.DeleteFunc(r.starts, loopEnd.isOutdated) { // The topic of those was created again.
		start.source.view.Close()
		w.reader.moveTo(start.source, start.offset)
		start.source.seeks-- // The ends for StopAtEnd stay valid.
	}
	for _, s := range w.reader.sources {
		w.noteMoved(s) // The worker then commits before it waits for input, which ends its claims.
	}
	r.txn = nil
	r.starts = r.starts[:0]
	r.wasted += w.count
	r.losses++
	w.judgeReplays(lost)
	r.claims.Suspend() // Its claims would make the worker lose that has the turn.
	if err := w.takeTurn(); err != nil {
		return err
	}
	return r.claims.Acquire(w.working, lost)
}

// judgeReplays makes a worker take turns if it handles most records twice, and logs that once for each pipeline.
func (w *pipelineWorker) judgeReplays(lost *table.Conflict) {
	r := &w.replays
	if r.kept+r.wasted < replaySample || r.losses < lossesMin {
		return
	}
	if 2*r.wasted > r.kept {
		r.turnsLeft = turnsMax
		w.replayWarning.Do(func() {
			w.store.warnings().Warn("a pipeline handles most records twice, or makes its workers take turns, because others change the same keys; "+
				"the result is right, but it is faster if each key has one writer, as in an input that is partitioned by those keys; "+
				"if any recent value will do, as for a price, read it with Table.Get", "group", w.o.Group, "error", lost)
		})
	}
	r.kept = 0
	r.wasted = 0
	r.losses = 0
}
