package bench

import (
	"fmt"
	"math"
	"path/filepath"
	"runtime"
	"time"
)

// coresGroup is the id of the group that measures how throughput grows with the cores.
const coresGroup = "cores"

const (
	corePartitions   = 16
	coreSegmentBytes = 64 << 20
)

// coreCounts returns the powers of two below all cores, and that number itself. With brief set, it returns at
// most three counts.
func coreCounts(all int, brief bool) []int {
	var counts []int
	for n := 1; n < all; n *= 2 {
		counts = append(counts, n)
	}
	if brief && len(counts) > 2 {
		counts = []int{1, counts[int(math.Round(math.Log2(float64(all))/2))]}
	}
	return append(counts, all)
}

// coreTrials returns the trials of the group "cores". Each number of cores has a trial and a store of its own,
// because a store takes its settings from the cores when it opens.
func coreTrials(s *scale) []trial {
	works := []Config{{RecordBytes: 1 << 10, Writers: s.writers}}
	if s.allCores {
		works = append(works, Config{RecordBytes: 64 << 10, Writers: s.writers / 4})
	}
	var trials []trial
	for _, c := range works {
		c.Workload, c.Level, c.Producer = Append, "fsync", Plain
		c.Partitions, c.SegmentBytes = corePartitions, max(s.segment, coreSegmentBytes)
		c.Bytes, c.Rounds = s.coreBytes, min(s.rounds, s.few)
		for _, cores := range coreCounts(runtime.GOMAXPROCS(0), !s.allCores) {
			sides := func(c *Config, dir string) ([]namedSide, []goal) { return coreSides(c, dir, cores) }
			trials = append(trials, trial{config: c, sides: sides, needs: coreNeeds})
		}
	}
	return trials
}

// coreNeeds returns the disk space and the time of one trial. Its store keeps one round and its active segments.
func coreNeeds(c *Config) Estimate {
	round := c.Length + c.Length/driveRoundsDivisor
	return Estimate{
		Disk: c.Bytes + int64(c.Partitions)*c.SegmentBytes + storeBytes + rawFileBytes,
		Time: c.Warmup + time.Duration(c.Rounds)*round,
	}
}

// coreSides returns the engine on so many cores, and the bare drive as its reference.
func coreSides(c *Config, dir string, cores int) ([]namedSide, []goal) {
	c.Timed = false // A histogram for each writer would take a large part of the processor time.
	size := SizeText(int64(c.RecordBytes))
	params := fmt.Sprintf("%s/size=%s/writers=%d/partitions=%d/cores=%d", coresGroup, size, c.Writers, c.Partitions, cores)
	sides := []namedSide{{name: "engine", params: params, metric: MetricMBps, side: &coreLoad{engine: newEngine(c, dir), cores: cores}}}
	if c.Limits {
		drive := &rawDrive{config: c, prefix: filepath.Join(dir, "drive")}
		sides = append(sides, namedSide{name: rawDriveSide, params: params, metric: MetricMBps, side: drive})
	}
	diagnose := func(all []series) *Bottleneck {
		var rounds []usage
		for _, s := range all[0].samples {
			rounds = append(rounds, s.usage)
		}
		return findBottleneck(cores, rounds, valuesOf(all, rawDriveSide, MetricMBps), othersDuring(all))
	}
	return sides, []goal{{
		id:     fmt.Sprintf("%s/%s/%d", coresGroup, size, cores),
		what:   fmt.Sprintf("%s, %s, %s", recordsText(c.RecordBytes), counted(c.Writers, "writer"), counted(cores, "core")),
		metric: MetricMBps, reference: rawDriveSide, bound: bound{none: true}, diagnose: diagnose,
	}}
}
