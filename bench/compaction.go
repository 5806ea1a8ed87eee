package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/measure/changelog"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// Units of compaction.
const (
	unitMBpsProcessor Metric = "MB/cpu-s" // 10^6 bytes for a second of processor time
	unitMiB           Metric = "MiB"
)

// The memory that a cleaner may take, in MiB: its map, and the rest.
const (
	cleanerMapMiB  = 128
	cleanerRestMiB = 32
)

// codecs has the codecs by Kafka's names.
var codecs = map[string]batch.Codec{
	"none": batch.CodecNone, "gzip": batch.CodecGzip, "snappy": batch.CodecSnappy, "lz4": batch.CodecLZ4, "zstd": batch.CodecZstd,
}

// compactionCases returns a configuration for each number of keys and each codec to measure.
func (c *Config) compactionCases() (all []Config) {
	keys, names := []int{max(c.Records/100, 1), max(c.Records/2, 2)}, []string{"none", "lz4"}
	if c.Keys > 0 {
		keys = []int{c.Keys}
	}
	if c.Codec != "" {
		names = []string{c.Codec}
	}
	for _, n := range keys {
		for _, name := range names {
			one := *c
			one.Keys, one.Codec = n, name
			all = append(all, one)
		}
	}
	return all
}

// compactionEstimate is Estimate for compaction. The disk has the changelog, a copy, and its result.
// Most of a round is the cleaning beside appends, which pauses for them, and the appends alone.
func (c *Config) compactionEstimate() Estimate {
	const passes = 8
	size := int64(c.Records) * int64(changelog.KeyBytes+c.RecordBytes+16+batch.HeaderSize/c.RecordsPerBatch)
	return Estimate{Disk: 3*size + storeBytes, Time: time.Duration(len(c.compactionCases())) * (atRate(size)/2 + time.Duration(c.Rounds)*atRate(passes*size))}
}

// compaction measures each case on a changelog of its own.
func (r *Report) compaction(ctx context.Context, c *Config, dir string) error {
	for _, one := range c.compactionCases() {
		log := &changelogFiles{config: &one, dir: filepath.Join(dir, "changelog"), work: filepath.Join(dir, "work")}
		c.reportProgress("%s: write the changelog", one.name())
		err := log.write(ctx)
		if err == nil {
			goals, sides := log.contest()
			err = r.runRounds(ctx, &one, goals, sides...)
		}
		if err = errors.Join(err, os.RemoveAll(log.dir)); err != nil {
			return err
		}
	}
	return nil
}

// changelogFiles is a closed store with a changelog that is not compacted yet.
type changelogFiles struct {
	config    *Config
	dir, work string // the original; a copy, during a round
	size      int64
	obsolete  int64 // records that compaction must remove

	// Of the last round.
	result            oncelog.CompactResult
	processor, beside time.Duration // of compaction alone; how long it took beside appends
	memory            int64
}

var changelogPartition = oncelog.TopicPartition{Topic: "changelog"}

func (f *changelogFiles) open(dir string) (*oncelog.Store, error) {
	c := f.config
	return oncelog.Open(dir, oncelog.Options{SegmentBytes: c.SegmentBytes, Direct: c.Direct,
		Compaction: oncelog.CompactionOptions{Disabled: true, MapBytes: cleanerMapMiB << 20}})
}

func (f *changelogFiles) write(ctx context.Context) (err error) {
	c := f.config
	s, err := f.open(f.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(context.WithoutCancel(ctx))) }()
	err = errors.Join(s.CreateTopic(ctx, topicName, oncelog.TopicConfig{}),
		s.CreateTopic(ctx, changelogPartition.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, Durability: oncelog.DurabilityOS}))
	if err != nil {
		return err
	}
	spec := changelog.Measured(c.Keys, codecs[c.Codec])
	spec.ValueBytes, spec.RecordsPerBatch = c.RecordBytes, c.RecordsPerBatch
	g := changelog.New(spec)
	_, f.size, err = g.Append(ctx, s, changelogPartition, c.Records)
	f.obsolete = int64(c.Records - g.Newest())
	return err
}

// contest returns the goals and sides of a case. Without compression, references and appends are
// measured too. Later sides use what the first one noted in the same round.
func (f *changelogFiles) contest() ([]goal, []namedSide) {
	c := f.config
	side := func(name string, m Metric, round roundFunc) namedSide {
		return namedSide{name: name, params: c.name(), metric: m, side: round}
	}
	noted := func(value func() float64) roundFunc {
		return func(context.Context) (sample, error) {
			return sample{ops: int64(c.Records), elapsed: f.result.Took, value: value()}, nil
		}
	}
	id := fmt.Sprintf("compaction/%d/%s/", c.Keys, c.Codec)
	sides := []namedSide{
		side("engine", MetricMBps, f.compact),
		side("processor", unitMBpsProcessor, noted(func() float64 { return perSecond(f.size, f.processor) / 1e6 })),
		side("memory", unitMiB, noted(func() float64 { return float64(f.memory) / (1 << 20) })),
	}
	goals := []goal{{id: id + "memory", what: "memory of the cleaner", metric: unitMiB, engine: "memory", bound: atMost(cleanerMapMiB + cleanerRestMiB)}}
	if c.Codec != "none" {
		return goals, sides
	}
	return append(goals,
			goal{id: id + "copy", what: "against a copy of the log", metric: MetricMBps, reference: "copy", bound: atLeast(0.5)},
			goal{id: id + "io", what: "against its reads and writes alone", metric: MetricMBps, reference: "same I/O", bound: bound{none: true}},
			goal{id: id + "appends", what: "appends with fsync durability meanwhile", metric: MetricP999, engine: "appends meanwhile", reference: "appends alone", bound: atMost(1.3)}),
		append(sides,
			side("copy", MetricMBps, func(ctx context.Context) (sample, error) { return f.transfer(ctx, f.size, f.size) }),
			side("same I/O", MetricMBps, func(ctx context.Context) (sample, error) {
				return f.transfer(ctx, f.result.BytesRead, f.result.BytesWritten)
			}),
			side("appends meanwhile", MetricP999, f.appendsMeanwhile), side("appends alone", MetricP999, f.appendsAlone))
}

// roundFunc is a side that keeps nothing between its rounds.
type roundFunc func(context.Context) (sample, error)

func (roundFunc) prepare(context.Context) error               { return nil }
func (r roundFunc) round(ctx context.Context) (sample, error) { return r(ctx) }
func (roundFunc) close() error                                { return nil }

// withCopy opens a copy of the store for the time of a call.
func (f *changelogFiles) withCopy(ctx context.Context, do func(*oncelog.Store) error) (err error) {
	defer func() { err = errors.Join(err, os.RemoveAll(f.work)) }()
	if err := copyTree(f.work, f.dir); err != nil {
		return err
	}
	s, err := f.open(f.work)
	if err != nil {
		return err
	}
	if err = PrepareRound(f.work, f.size); err == nil {
		err = do(s)
	}
	return errors.Join(err, s.Close(context.WithoutCancel(ctx)))
}

// clean compacts the changelog, which must end with its newest records.
func (f *changelogFiles) clean(ctx context.Context, s *oncelog.Store) (r oncelog.CompactResult, err error) {
	err = inStage(ctx, f.config.stage(), func() error {
		r, err = s.Compact(ctx, changelogPartition, oncelog.CompactOptions{})
		return err
	})
	if err == nil && r.RecordsRemoved != f.obsolete {
		err = fmt.Errorf("compaction removed %d records, and %d are aborted or superseded", r.RecordsRemoved, f.obsolete)
	}
	return r, err
}

func (f *changelogFiles) compact(ctx context.Context) (one sample, err error) {
	one.ops, one.bytes = int64(f.config.Records), f.size
	err = f.withCopy(ctx, func(s *oncelog.Store) (err error) {
		f.memory, err = peakMemory(func() (err error) {
			processor, begin := timeline.ProcessorTime(), time.Now()
			f.result, err = f.clean(ctx, s)
			one.elapsed, f.processor = time.Since(begin), timeline.ProcessorTime()-processor
			one.processor = f.processor
			return err
		})
		return err
	})
	return one, err
}

// peakMemory returns by how much the resident memory of the process rises during a call, without
// mapped files. The kernel is asked, so that memory outside of Go's heap counts too.
func peakMemory(call func() error) (int64, error) {
	debug.FreeOSMemory()
	before, err := anonymousMemory()
	if err != nil {
		return 0, err
	}
	peak, done := before, make(chan struct{})
	var watch sync.WaitGroup
	watch.Go(func() {
		for last := false; !last && err == nil; {
			select {
			case <-done:
				last = true
			case <-time.After(10 * time.Millisecond):
			}
			var now int64
			now, err = anonymousMemory()
			peak = max(peak, now)
		}
	})
	callErr := call()
	close(done)
	watch.Wait()
	return peak - before, errors.Join(callErr, err)
}

func anonymousMemory() (kib int64, err error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		return 0, fmt.Errorf("RssAnon in /proc/self/status: %w", err)
	}
	return kib << 10, nil
}
