package bench

import (
	"fmt"
	"strings"
	"time"
)

// burstBytes is the size of a burst. It fits in the memory that a partition has at level
// os.
const burstBytes = 512 << 10

// counted returns a number of things.
func counted(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// bytesText returns a size for a sentence, with a space before its unit.
func bytesText(size int64) string {
	text := SizeText(size)
	unit := strings.IndexAny(text, "BKMG")
	return text[:unit] + " " + text[unit:]
}

func recordsText(size int) string { return bytesText(int64(size)) + " records" }

// burstTrials returns the trials of goal P1.
func burstTrials(s *scale) []trial {
	var trials []trial
	one := func(size, records int, least float64) {
		id, reference := "P1/"+SizeText(int64(size)), "floor"
		what := "throughput, " + recordsText(size)
		if records > 1 {
			id, what = id+fmt.Sprintf("x%d", records), what+fmt.Sprintf(", %d per batch", records)
		}
		trials = append(trials, trial{
			config: Config{Workload: Append, RecordBytes: size, RecordsPerBatch: records, Level: "os",
				Burst: burstBytes, Bytes: s.burst, Length: 4 * s.length, omitsBuilding: true},
			goals: []goal{{id: id, what: what, metric: MetricMBps, reference: reference, bound: atLeast(least)}},
		})
	}
	one(100, 1, 0.2)
	one(1<<10, 1, 0.4)
	one(16<<10, 1, 0.6)
	one(100, 100, 0.8)
	return trials
}

// sustainedTrials returns the trials of goal P2. They measure rates without timing single
// appends, and latencies separately. The latencies have no goal, because preemption decides them.
func sustainedTrials(s *scale) []trial {
	var trials []trial
	for _, size := range s.sustainedSize {
		c := Config{Workload: Append, RecordBytes: size, Level: "os", SegmentBytes: s.segment, Bytes: s.sustained, Length: 4 * s.length}
		id, what := "P2/"+SizeText(int64(size)), recordsText(size)
		least := 0.8
		if size < 16<<10 { // the checks of a batch weigh more than its bytes
			least = 0.4
		}
		if size < 1<<10 {
			least = 0.2
		}
		timed := c
		timed.Timed = true
		if s.briefTails {
			timed.Bytes /= 2
		}
		c.omitsBuilding = true
		throughput := goal{id: id, what: "throughput, " + what, metric: MetricMBps, reference: "prototype", bound: atLeast(least)}
		trials = append(trials,
			trial{config: c, goals: withKept(throughput, "raw write")},
			trial{config: timed, goals: []goal{{id: id + "/p99.9", what: "p99.9 latency, " + what, metric: MetricP999, reference: "prototype", bound: bound{none: true}}}})
	}
	return trials
}

// flushTrials returns the trials of goal P3.
func flushTrials(*scale) []trial {
	var trials []trial
	one := func(size int, b bound) {
		goals := []goal{{id: "P3/" + SizeText(int64(size)), what: "median latency, " + recordsText(size), metric: MetricP50,
			reference: "raw flush", bound: b}}
		if size >= largeFlushBytes {
			goals = withKept(goals[0], "raw flush")
		}
		trials = append(trials, trial{config: Config{Workload: Append, RecordBytes: size, Level: "fsync"}, goals: goals})
	}
	one(1<<10, atMost(1.05))
	one(16<<10, atMost(1.05))
	one(64<<10, bound{none: true})
	return trials
}

// sharedTrials returns the trials of goal P4.
func sharedTrials(s *scale) []trial {
	var trials []trial
	for _, writers := range []int{16, 64} {
		for _, partitions := range []int{1, 64} {
			trials = append(trials, trial{
				config: Config{Workload: Append, Level: "fsync", Writers: writers, Partitions: partitions},
				goals: []goal{{id: fmt.Sprintf("P4/%dx%d", writers, partitions),
					what:   fmt.Sprintf("1 KiB appends, %d writers, %s", writers, counted(partitions, "partition")),
					metric: MetricOps, reference: "raw group commit", bound: atLeast(0.8)}},
			})
		}
	}
	id, what := fmt.Sprintf("P4/%dx4", s.writers), fmt.Sprintf("%d writers, 4 partitions", s.writers)
	return append(trials, trial{
		config: Config{Workload: Append, Level: "fsync", Writers: s.writers, Partitions: 4},
		goals: []goal{
			{id: id, what: "1 KiB appends, " + what, metric: MetricOps,
				reference: "raw group commit", bound: bound{none: true}},
			serialRow(id, fmt.Sprintf("append, %d writers", s.writers)),
		},
	})
}

// besideTrials returns the trials of goal P5.
func besideTrials(s *scale) []trial {
	length := 2 * s.length
	if s.briefTails {
		length /= 2
	}
	return []trial{{
		config: Config{Workload: Append, Level: "os", Rate: s.rate, FlushEvery: 20 * time.Millisecond, Length: length},
		goals: []goal{{id: "P5/1KiB", what: fmt.Sprintf("p99.9 latency, %g appends of 1 KiB per second", s.rate), metric: MetricP999,
			reference: "prototype", bound: atMost(1.3)}},
	}}
}

// readTrials returns the trials of goal P6.
func readTrials(s *scale) []trial {
	var trials []trial
	for _, size := range []int{1 << 10, 16 << 10} {
		trials = append(trials, trial{
			config: Config{Workload: Read, RecordBytes: size, Bytes: min(s.sustained, 256<<20)},
			goals: []goal{{id: "P6/" + SizeText(int64(size)), what: "throughput, " + recordsText(size), metric: MetricMBps,
				reference: "floor", bound: atLeast(1.4)}},
		})
	}
	return trials
}

// recoveryTrials returns the trials of goal P11.
func recoveryTrials(s *scale) []trial {
	var trials []trial
	for _, level := range []string{"os", "fsync"} {
		for _, size := range s.recovered {
			row := func(crash, engine, reference string) goal {
				return goal{id: fmt.Sprintf("P11/%s/%s/%s", crash, level, SizeText(size)), what: fmt.Sprintf("%s with %s durability, %s", bytesText(size), level, engine), metric: MetricSeconds,
					engine: engine, reference: reference,
					bound: bound{limit: 1.5, most: true, slack: -1, text: "≤ 1.5 × " + reference + " + 1 flush + 20 ms"}}
			}
			trials = append(trials, trial{
				config: Config{Workload: Recovery, Level: level, Bytes: size, RecordBytes: 16 << 10, SegmentBytes: 256 << 20, Rounds: min(s.rounds, s.few)},
				goals: []goal{
					row("kill", "after kill", "scan and rewrite"),
					row("power", "after power loss", "cold scan and rewrite"),
				},
			})
		}
	}
	return trials
}

// steadyTrials returns the trials of goal P12.
func steadyTrials(s *scale) []trial {
	c := Config{Workload: Dedup, RecordBytes: 100, Level: "os", Bytes: 16 << 20, Producers: s.producers, Rounds: min(s.rounds, s.few)}
	collector := func(with bool) func(*Config, string) ([]namedSide, []goal) {
		return func(c *Config, dir string) ([]namedSide, []goal) { return collectionSides(c, dir, with) }
	}
	return []trial{
		{config: c, sides: allocationSides},
		{config: c, sides: transactionAllocationSides},
		{config: c, sides: stallSides},
		{config: c, sides: collector(false)},
		{config: c, sides: collector(true)},
	}
}

// idleTrials returns the trials of goal P15.
func idleTrials(s *scale) []trial {
	return []trial{{
		config: Config{Workload: Dedup, RecordBytes: 100, Level: "os", Bytes: 1 << 20, Partitions: s.idle, Rounds: min(s.rounds, 3)},
		sides:  idleSides,
	}}
}

// writtenTrials returns the trials of goal P16.
func writtenTrials(s *scale) []trial {
	return []trial{{
		config: Config{Workload: Dedup, Level: "fsync", Writers: 16, Bytes: s.sustained, Rounds: min(s.rounds, s.few)},
		sides: func(c *Config, dir string) ([]namedSide, []goal) {
			small, large, busy := *c, *c, *c
			small.Workload, small.Producers = Append, 0
			large.Workload, large.Producers, large.RecordBytes, large.Writers = Append, 0, 256<<10, 4
			busy.Workload, busy.Level, busy.Producers, busy.Writers, busy.Partitions = Append, "os", 0, 1, 64
			busy.Bytes = 64 * (256 << 10)
			bulk := large // as many batches in flight as 24 connections to a broker have
			bulk.RecordBytes, bulk.Writers, bulk.Partitions = 64<<10, 120, 6
			bulk.Bytes = min(8*c.Bytes, 256<<20)
			return writtenSides(&small, &large, &bulk, &busy, dir)
		},
	}}
}
