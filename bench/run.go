package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime/pprof"
	"time"

	"github.com/oncelog/oncelog/internal/basics/units"
)

// Run runs one workload in a workspace.
//
// When ctx ends, Run returns its error and a report of the complete rounds, with
// Interrupted set. Other errors are ErrInvalidConfig, ErrDiskSpace, and those of the
// engine and the file system.
func Run(ctx context.Context, w *Workspace, c Config) (*Report, error) {
	r := &Report{Started: time.Now(), method: methodVersion}
	if err := units.Check(c); err != nil {
		return r, fmt.Errorf("%w: %w", ErrInvalidConfig, err)
	}
	c, err := c.Normalize()
	if err != nil {
		return r, err
	}
	if err := w.removeTrials(); err != nil { // The runs of a series need no more space than the largest.
		return r, err
	}
	estimate := c.Estimate()
	if err := w.Check(estimate.Disk); err != nil {
		return r, err
	}
	c.pace = pace{least: c.Rounds, until: r.Started.Add(estimate.Time)}
	c.prepareIn(w)
	c.isRun = c.Workload != Limits && c.Workload != Compaction && c.Workload != Recovery
	if r.Machine, err = ThisMachine(ctx, w); err == nil {
		err = r.run(ctx, w, &c, nil)
	}
	r.Interrupted = ctx.Err() != nil
	return r, err
}

// run adds the results of a workload and the rows of the goals.
func (r *Report) run(ctx context.Context, w *Workspace, c *Config, goals []goal) error {
	dir, err := w.NewDir()
	if err != nil {
		return err
	}
	switch c.Workload {
	case Append:
		return r.compete(ctx, c, goals, c.appendSides(dir))
	case Read:
		return r.compete(ctx, c, goals, c.readSides(dir))
	case Dedup:
		return r.compete(ctx, c, goals, c.dedupSides(dir))
	case Txn:
		return r.compete(ctx, c, goals, c.txnSides(dir))
	case Pipeline:
		return r.pipeline(ctx, c, dir, goals)
	case Offsets:
		return r.compete(ctx, c, goals, c.offsetsSides(dir))
	case Aborted:
		return r.compete(ctx, c, goals, c.abortedSides(dir))
	case Compaction:
		return r.compaction(ctx, c, dir)
	case Recovery:
		return r.recovery(ctx, c, dir, goals)
	}
	return r.limits(ctx, c, dir)
}

// compete measures the engine, which is the first side, and its references. Without
// goals, the rows have only the ratios.
func (r *Report) compete(ctx context.Context, c *Config, goals []goal, sides []namedSide) error {
	if goals == nil {
		goals = ratiosOf(string(c.Workload), sides[0].metric, sides[0].name, sameMetric(sides)...)
	}
	return r.runRounds(ctx, c, goals, sides...)
}

// sameMetric returns the sides after the first that have the same metric: the references.
func sameMetric(sides []namedSide) (references []namedSide) {
	for _, s := range sides[1:] {
		if s.metric == sides[0].metric {
			references = append(references, s)
		}
	}
	return references
}

// runRounds measures the sides and adds their results and the rows of the goals.
func (r *Report) runRounds(ctx context.Context, c *Config, goals []goal, sides ...namedSide) error {
	all, err := runRounds(ctx, c, sides...)
	stopped := err != nil
	r.add(c, all, stopped)
	for i := range goals {
		r.Rows = append(r.Rows, goals[i].row(all, stopped))
	}
	return err
}

// stageEngine is the label in profiles of the goroutines that the engine starts.
const stageEngine = "engine"

// stage returns the label in profiles of the goroutines that do the workload with the engine.
func (c *Config) stage() string { return string(c.Workload) }

// stageOf returns the label of a side, which for a reference is its name.
func (c *Config) stageOf(side string) string {
	if side == "engine" {
		return c.stage()
	}
	return side
}

// inStage calls work with a label for profiles.
func inStage(ctx context.Context, stage string, work func() error) (err error) {
	pprof.Do(ctx, pprof.Labels("stage", stage), func(context.Context) { err = work() })
	return err
}

// appendSides returns the engine and the references for appends.
func (c *Config) appendSides(dir string) []namedSide {
	metric := MetricMBps
	if c.Timed {
		metric = MetricP50
	}
	if c.Timed && c.Writers > 1 {
		metric = MetricOps
	}
	side := func(name string, s sink) namedSide {
		return namedSide{name: name, params: c.name(), metric: metric, side: newLoad(c, name, s)}
	}
	e := newEngine(c, dir)
	sides := []namedSide{{name: "engine", params: c.name(), metric: metric, side: newLoad(c, c.stage(), e)}}
	sides = c.withSerial(e, sides)
	if !c.Limits {
		return sides
	}
	switch {
	case c.Level == "fsync":
		sides = append(sides, side(c.rawSink(rawFile{name: filepath.Join(dir, "raw"), state: c.Files})))
	case c.Burst > 0:
		sides = append(sides, side("floor", newFloor(filepath.Join(dir, "floor"), c.RecordsPerBatch > 1)))
	default:
		sides = append(sides, side("prototype", newRing(filepath.Join(dir, "ring"), c.SegmentBytes)))
	}
	if c.hasKeptAppends() {
		name, kept := c.rawSink(c.keptFile(filepath.Join(dir, "kept")))
		sides = append(sides, side(name+keptSuffix, kept))
	}
	return sides
}

// largeFlushBytes is the size of a batch from which a flush is bound by its bytes. For smaller batches, a log can overwrite
// a journal, so a reference that flushes new blocks would be no limit.
const largeFlushBytes = 16 << 10

// hasKeptAppends reports whether the workload has a second reference for appends, which keeps its bytes. Sustained
// appends and large flushes have one.
func (c *Config) hasKeptAppends() bool {
	switch {
	case c.Workload != Append || !c.Limits:
		return false
	case c.Level == "fsync":
		return c.batchBytes() >= largeFlushBytes
	}
	return c.Burst == 0 && !c.Timed
}

func (c *Config) readSides(dir string) []namedSide {
	sides := []namedSide{{name: "engine", params: c.name(), metric: MetricMBps, side: newEngineRead(c, dir)}}
	if c.Limits {
		sides = append(sides, namedSide{name: "floor", params: c.name(), metric: MetricMBps, side: newRawRead(c, filepath.Join(dir, "raw"))})
	}
	return sides
}

// dedupSides returns three sides: many producers in turn, one producer, and duplicates
// only.
func (c *Config) dedupSides(dir string) []namedSide {
	one, many, again := newLoad(c, "dedup of one producer", newEngine(c, filepath.Join(dir, "one"))),
		newLoad(c, c.stage(), newEngine(c, filepath.Join(dir, "many"))),
		newLoad(c, "dedup of duplicates", newEngine(c, filepath.Join(dir, "again")))
	for _, l := range []*load{many, again} {
		for w := range l.sources {
			for _, s := range l.sources[w] {
				s.producers, s.repeat = max(1, int64(c.Producers/(c.Writers*len(l.sources[w])))), l == again
			}
		}
	}
	side := func(name string, l *load) namedSide {
		return namedSide{name: name, params: c.name(), metric: MetricOps, side: l}
	}
	return []namedSide{side("engine", many), side("one producer", one), side("duplicates", again)}
}

// Estimate is the largest disk space and the approximate time that a workload needs.
type Estimate struct {
	Disk int64
	Time time.Duration
}

func (e Estimate) String() string {
	return fmt.Sprintf("at most %s of disk, about %s", about(e.Disk), max(e.Time.Round(time.Second), time.Second))
}

// storeBytes is the disk space of a store without its segments: its other files at their
// default sizes.
const storeBytes = 512 << 20

// Estimate returns the disk space that the workload needs at most, and its approximate
// duration.
func (c Config) Estimate() Estimate {
	c = c.withDefaults()
	if c.Workload == Compaction {
		return c.compactionEstimate()
	}
	sides := int64(1)
	if c.Limits || c.Workload == Limits {
		sides = 2
	}
	// The data of the last round is deleted only after the next round is written.
	e := Estimate{Disk: sides*(3*c.Bytes+2*c.SegmentBytes+rawFileBytes) + storeBytes}
	if c.hasKeptAppends() { // Its file fits into the space that is counted for the first reference.
		sides++
	}
	switch c.Workload {
	case Dedup:
		sides = 3
		e.Disk += 2 * int64(c.Producers) * c.batchBytes()
	case Limits:
		sides = limitsSides
	case Txn:
		e.Disk += c.coordinatorBytes()
	case Pipeline: // The loop and RunPipeline have a store each, and their limits only one file.
		stores := 2 * (3*c.Bytes + 2*c.SegmentBytes + storeBytes)
		e.Disk = stores + inputBytesMax + c.runInputBytes() + 2*rawFileBytes + c.coordinatorBytes()
		if c.Limits { // Two more keep their bytes.
			sides++
			e.Disk += 2 * c.keptBytes()
		}
		sides = 2 * sides
	case Offsets:
		e.Disk += int64(c.Rounds+1) * c.Bytes
	case Recovery:
		sides = 2 * sides
	case Aborted:
		sides = 2
		e.Disk += int64(c.Transactions) * (c.batchBytes() + 100)
	}
	round := c.Length
	if c.Workload == Recovery || c.Level == "os" && c.Rate == 0 {
		round = min(round, atRate(c.Bytes))
	}
	e.Time = time.Duration(sides) * (c.Warmup + time.Duration(c.Rounds)*round)
	switch {
	case c.Workload == Read || c.Workload == Aborted || c.Workload == Recovery || c.Workload == Limits:
		e.Time += atRate(c.Bytes) // they write it first
	case c.Level == "os":
		e.Time += atRate(c.Bytes) / 2 // it is removed
	}
	return e
}

// coordinatorBytes returns the size of the records of coordinators, which are not deleted between rounds.
func (c *Config) coordinatorBytes() int64 {
	return int64(c.Rounds+1) * (c.Bytes/c.transactionBytes() + 1) * (transactionRecords + c.participants()*participantBytes)
}

// Bytes in the log for each transaction, and for each of its partitions, including the
// marker.
const (
	transactionRecords = 1000
	participantBytes   = 200
)

// slowRate is the assumed write rate of a slow machine, in bytes per second, for
// estimates.
const slowRate = 100e6

func atRate(size int64) time.Duration {
	return time.Duration(float64(size) / slowRate * float64(time.Second))
}
