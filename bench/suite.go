package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Profile determines how long a suite runs, and with how much data.
type Profile string

// Profiles.
const (
	Quick    Profile = "quick"    // about five minutes, for a first report
	Standard Profile = "standard" // some minutes, for comparisons
	NVMe     Profile = "nvme"     // for a server with a fast device: long rounds, with the data sizes of the goals
)

// scale has the settings of a profile.
type scale struct {
	rounds        int
	few           int // rounds of work that takes long
	length        time.Duration
	warmup        time.Duration
	burst         int64 // bytes of a round of bursts
	sustained     int64 // bytes of a sustained round
	segment       int64 // segment size of sustained rounds: at most an eighth of sustained
	sustainedSize []int // of records
	recovered     []int64
	idle          int
	writers       int // of the trial with the most writers
	producers     int
	transactions  int     // growth
	rate          float64 // P5
	coreBytes     int64   // of a round on some number of cores
	bulkBytes     int64   // of a round of large batches
	// briefTails halves the rounds of the p99.9 latencies. Preemption decides them, so a few seconds never make them steady.
	briefTails bool
	allCores   bool // measure each power of two of the cores, and bulk data too
}

var scales = map[Profile]scale{
	Quick: {rounds: 3, few: 3, length: time.Second, warmup: 200 * time.Millisecond, burst: 64 << 20,
		sustained: 256 << 20, segment: 16 << 20, sustainedSize: []int{1 << 10, 16 << 10},
		recovered: []int64{32 << 20}, idle: 100, writers: 1024, producers: 10_000, transactions: 10_000, rate: 5000,
		coreBytes: 512 << 20, bulkBytes: 2 << 30, briefTails: true},
	Standard: {rounds: 7, few: 5, length: 2 * time.Second, warmup: 300 * time.Millisecond, burst: 64 << 20,
		sustained: 256 << 20, segment: 16 << 20, sustainedSize: []int{100, 1 << 10, 16 << 10, 64 << 10},
		recovered: []int64{1 << 30}, idle: 2000, writers: 1024, producers: 1_000_000,
		transactions: 100_000, rate: 10_000, coreBytes: 1 << 30, bulkBytes: 6 << 30, allCores: true},
	NVMe: {rounds: 9, few: 5, length: 5 * time.Second, warmup: time.Second, burst: 512 << 20,
		sustained: 4 << 30, segment: 256 << 20, sustainedSize: []int{100, 1 << 10, 16 << 10, 64 << 10},
		recovered: []int64{1 << 30, 10 << 30}, idle: idleAll, writers: 1024, producers: 1_000_000,
		transactions: 100_000, rate: 50_000, coreBytes: 16 << 30, bulkBytes: 32 << 30, allCores: true},
}

// SuiteConfig configures a suite.
type SuiteConfig struct {
	Profile Profile  // "": Quick
	Only    []string // goals to measure, by the id or the name of the Promises; none: all
	Bare    bool     // do not measure references; most goals have no verdict then
	Base    Config   // Crash, AfterPowerLoss, FS, Direct, ParallelJournal and Progress apply to all workloads; Rounds, Length and Bytes override the profile if set

	// Begin is called before each of the Promises is measured, with its number from 1. It may be nil.
	Begin func(p Promise, number, total int)
}

// trial is one measurement of a suite, with the goals that its results are compared with.
type trial struct {
	group  Promise
	config Config
	goals  []goal
	// sides, if set, returns the sides and goals. Otherwise the workload determines the
	// sides.
	sides func(c *Config, dir string) ([]namedSide, []goal)
	// needs, if set, replaces the estimate of the workload.
	needs        func(c *Config) Estimate
	needsJournal bool
	repeated     *goal // the main figure that is repeated until it is steady; nil: none
}

// Promise is a group of measurements of a suite, which share a goal.
type Promise struct {
	ID   string // such as P1
	Name string // a word for it
	What string
}

// Promises returns the goals that a suite can measure.
func Promises() []Promise {
	return []Promise{
		{"P1", "burst", "appends with os durability, in bursts of 512 KiB"},
		{"P2", "sustained", "appends with os durability, sustained over many segments"},
		{"P3", "flush", "appends with fsync durability, one writer"},
		{"P4", "shared-flush", "appends with fsync durability, many writers"},
		{bulkGroup, "bulk", "appends with fsync durability, large batches"},
		{coresGroup, "cores", "appends with fsync durability, by the number of cores"},
		{"P5", "beside-flush", "appends with os durability, with a flush every 20 ms"},
		{"P6", "read", "sequential reads from the page cache"},
		{"P9", "transaction", "transactions with fsync durability"},
		{pipelineGroup, "pipeline", "records per second of an exactly-once pipeline"},
		{"P11", "crash", "time to recover after a crash"},
		{"P12", "steady", "allocations, garbage collection and stalls"},
		{"P15", "idle", "idle partitions"},
		{"P16", "written", "disk writes and memory under load"},
		{"growth", "growth", "transactions with os durability, while many others exist"},
	}
}

// SuitePromises returns the ids of the Promises.
func SuitePromises() []string {
	var ids []string
	for _, p := range Promises() {
		ids = append(ids, p.ID)
	}
	return ids
}

// wanted reports whether to measure a goal, which Only can name by its id or its word.
func (s *SuiteConfig) wanted(id string) bool {
	return len(s.Only) == 0 || slices.ContainsFunc(Promises(), func(p Promise) bool {
		return p.ID == id && (slices.Contains(s.Only, p.ID) || slices.Contains(s.Only, p.Name))
	})
}

// trials returns the trials of the suite with their configurations checked.
func (s SuiteConfig) trials() ([]trial, error) {
	setDefault(&s.Profile, Quick)
	sc, ok := scales[s.Profile]
	if !ok {
		return nil, fmt.Errorf("%w: suite size %q is unknown, want %s, %s or %s", ErrInvalidConfig, s.Profile, Quick, Standard, NVMe)
	}
	setOver(&sc.rounds, s.Base.Rounds)
	setOver(&sc.length, s.Base.Length)
	var trials []trial
	var names []string
	for _, p := range Promises() {
		names = append(names, p.Name)
	}
	for _, only := range s.Only {
		if !slices.ContainsFunc(Promises(), func(p Promise) bool { return only == p.ID || only == p.Name }) {
			return nil, fmt.Errorf("%w: the suite has no group %q, want some of %s", ErrInvalidConfig, only, strings.Join(names, " "))
		}
	}
	for _, p := range []struct {
		name string
		make func(*scale) []trial
	}{
		{"P1", burstTrials}, {"P2", sustainedTrials}, {"P3", flushTrials}, {"P4", sharedTrials},
		{bulkGroup, bulkTrials}, {coresGroup, coreTrials},
		{"P5", besideTrials}, {"P6", readTrials}, {"P9", transactionTrials}, {pipelineGroup, pipelineTrials},
		{"P11", recoveryTrials}, {"P12", steadyTrials},
		{"P15", idleTrials}, {"P16", writtenTrials}, {"growth", growthTrials},
	} {
		if s.wanted(p.name) {
			for _, t := range p.make(&sc) {
				if t.needsJournal && s.Base.Direct {
					continue
				}
				t.group = promiseOf(p.name)
				trials = append(trials, t)
			}
		}
	}
	for i := range trials {
		c := &trials[i].config
		c.Limits = !s.Bare
		if s.Bare { // These rows would only repeat others.
			trials[i].goals = slices.DeleteFunc(trials[i].goals, func(g goal) bool { return strings.HasSuffix(g.reference, keptSuffix) })
		}
		if s.Base.Rounds == 0 {
			trials[i].repeated = trials[i].mainGoal()
		}
		c.Crash, c.AfterPowerLoss, c.FS, c.Progress = s.Base.Crash, s.Base.AfterPowerLoss, s.Base.FS, s.Base.Progress
		c.Direct, c.ParallelJournal = s.Base.Direct, s.Base.ParallelJournal
		setDefault(&c.Rounds, sc.rounds)
		setDefault(&c.Length, sc.length)
		setDefault(&c.Warmup, sc.warmup)
		setOver(&c.Bytes, s.Base.Bytes)
		var err error
		if *c, err = c.Normalize(); err != nil {
			return nil, err
		}
	}
	return trials, nil
}

func setOver[T comparable](field *T, value T) {
	var zero T
	if value != zero {
		*field = value
	}
}

// Estimate returns the disk space that the suite needs at most, and its approximate
// duration. The error is ErrInvalidConfig.
func (s SuiteConfig) Estimate() (Estimate, error) {
	trials, err := s.trials()
	var e Estimate
	for i := range trials {
		usual, longest := trials[i].estimate(), trials[i].estimateRepeated()
		if len(s.Only) > 0 { // A few groups cannot take the time for repeated rounds from the others.
			usual = longest
		}
		e.Disk = max(e.Disk, longest.Disk)
		e.Time += usual.Time
	}
	return e, err
}

// Approximate times of a trial outside of its rounds: to create, fill and close stores;
// for an append; and to create a partition and open it a few times.
const (
	trialOverhead = 400 * time.Millisecond
	opTime        = 4 * time.Microsecond
	partitionTime = 5 * time.Millisecond
	othersTime    = 150 * time.Microsecond // for each ongoing transaction, over all stores of the growth trials
)

func (t *trial) estimate() Estimate {
	e := t.config.Estimate()
	if t.needs != nil {
		e = t.needs(&t.config)
	} else if t.sides != nil { // the sides measure one number per round and do more work for it
		c := &t.config
		e.Disk += int64(c.Partitions) * (64 << 10)
		e.Time = time.Duration(c.Rounds)*(c.Length+time.Duration(c.Producers)*opTime) + time.Duration(c.Transactions)*othersTime + time.Duration(c.Partitions)*partitionTime
	}
	e.Time += trialOverhead
	return e
}

// Suite runs the workloads for the performance goals and compares the results with them.
// Errors are the same as for Run. The first trial that fails ends the suite, and the
// report has the trials before it.
//
// The group "cores" lowers GOMAXPROCS for the whole process during its rounds, and sets it back afterwards.
func Suite(ctx context.Context, w *Workspace, s SuiteConfig) (*Report, error) {
	setDefault(&s.Profile, Quick)
	r := &Report{Started: time.Now(), Profile: string(s.Profile), method: methodVersion}
	trials, err := s.trials()
	if err != nil {
		return r, err
	}
	estimate, _ := s.Estimate() // checked
	if err := w.Check(estimate.Disk); err != nil {
		return r, err
	}
	r.Machine, err = ThisMachine(ctx, w)
	end := r.Started.Add(estimate.Time)
	var groups []Promise
	for i := range trials {
		groups = append(groups, trials[i].group)
	}
	groups = slices.Compact(groups)
	for i := 0; i < len(trials) && err == nil; i++ {
		if group := trials[i].group; s.Begin != nil && (i == 0 || group != trials[i-1].group) {
			s.Begin(group, 1+slices.Index(groups, group), len(groups))
		}
		trials[i].config.pace = s.paceOf(trials[i:], time.Until(end))
		err = r.trial(ctx, w, &trials[i])
	}
	r.Interrupted = ctx.Err() != nil
	return r, err
}

// paceOf returns the pace of the first of the remaining trials. On a slow or busy machine each has fewer rounds, down to
// roundsToRepeat, to stay close to the announced time. A main figure that varies gets a larger share of that time.
func (s *SuiteConfig) paceOf(trials []trial, left time.Duration) pace {
	least := min(roundsToRepeat, trials[0].config.Rounds)
	if s.Base.Rounds > 0 { // the caller wants that many
		least = trials[0].config.Rounds
	}
	now := time.Now()
	return pace{
		least:       least,
		until:       now.Add(shareOfTime(trials, left, (*trial).estimate)),
		repeated:    trials[0].repeated,
		repeatUntil: now.Add(shareOfTime(trials, left, (*trial).estimateRepeated)),
	}
}

// shareOfTime returns how much of the time that is left the first of the trials gets.
func shareOfTime(trials []trial, left time.Duration, estimate func(*trial) Estimate) time.Duration {
	all := time.Duration(0)
	for i := range trials {
		all += estimate(&trials[i]).Time
	}
	return time.Duration(float64(left) * float64(estimate(&trials[0]).Time) / float64(max(all, 1)))
}

func (r *Report) trial(ctx context.Context, w *Workspace, t *trial) error {
	for i := range t.goals {
		if t.goals[i].bound.slack < 0 { // recovery: the slack depends on the measured flush time
			t.goals[i].bound.slack = openSlack.Seconds() + r.Machine.FlushP50/1e6
		}
	}
	t.config.prepareIn(w)
	if t.sides == nil {
		return errors.Join(r.run(ctx, w, &t.config, t.goals), w.removeTrials())
	}
	dir, err := w.NewDir()
	if err != nil {
		return err
	}
	sides, goals := t.sides(&t.config, dir)
	return errors.Join(r.runRounds(ctx, &t.config, goals, sides...), w.removeTrials())
}
