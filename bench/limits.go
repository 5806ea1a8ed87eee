package bench

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// limitsSides is the approximate number of sides that limits measures.
const limitsSides = 19

// limits measures the machine in four groups, each in turn with the engine: appends to
// memory and page cache, flushes of one writer, flushes that writers share, and reads.
func (r *Report) limits(ctx context.Context, c *Config, dir string) error {
	for _, group := range []func(*Config, string) (Config, []namedSide, []goal){
		memoryLimits, flushLimits, sharedLimits, readLimits,
	} {
		n, err := os.MkdirTemp(dir, "group-")
		if err != nil {
			return err
		}
		config, sides, goals := group(c, n)
		if err := r.runRounds(ctx, &config, goals, sides...); err != nil {
			return err
		}
	}
	return nil
}

// compareAll returns a row for each side after the first, which compares it with the
// first.
func compareAll(prefix string, m Metric, sides []namedSide) []goal {
	var goals []goal
	for _, s := range sides[1:] {
		one := ratiosOf(prefix, m, s.name, sides[0])
		one[0].id = prefix + "/" + strings.ReplaceAll(s.name, " ", "-")
		goals = append(goals, one...)
	}
	return goals
}

// limited returns the configuration of a group.
func limited(c *Config, level string, timed bool) Config {
	g := *c
	g.Level, g.Timed, g.Rate, g.FlushEvery, g.Burst = level, timed, 0, 0, 0
	g.Workload = Append
	return g
}

func memoryLimits(c *Config, dir string) (Config, []namedSide, []goal) {
	g := limited(c, "os", false)
	g.Writers = 1
	g.omitsBuilding = true
	in := func(name string) string { return filepath.Join(dir, name) }
	side := func(name string, s sink) namedSide {
		return namedSide{name: name, params: "limits/memory/size=" + SizeText(int64(g.RecordBytes)), metric: MetricMBps, side: newLoad(&g, g.stageOf(name), s)}
	}
	sides := []namedSide{
		side("floor", newFloor(in("floor"), false)),
		side("prototype", newRing(in("ring"), g.SegmentBytes)),
		side("engine", newEngine(&g, in("engine"))),
		side("pwrite", &rawWrite{rawFile: rawFile{name: in("pwrite"), state: Written}}),
		side("mapped segment", &mapSegment{dir: in("mapped"), segmentBytes: g.SegmentBytes}),
	}
	if canPopulate {
		sides = append(sides, side("mapped segment populated", &mapSegment{dir: in("populated"), segmentBytes: g.SegmentBytes, populated: true}))
	}
	return g, sides, compareAll("limits/memory", MetricMBps, sides)
}

func flushLimits(c *Config, dir string) (Config, []namedSide, []goal) {
	g := limited(c, "fsync", true)
	g.Writers = 1
	in := func(name string) string { return filepath.Join(dir, name) }
	side := func(name string, s sink) namedSide {
		return namedSide{name: name, params: "limits/flush/size=" + SizeText(int64(g.RecordBytes)), metric: MetricP50, side: newLoad(&g, g.stageOf(name), s)}
	}
	sides := []namedSide{
		side("raw flush", &rawFlush{rawFile: rawFile{name: in("written"), state: Written}}),
		side("raw flush unwritten file", &rawFlush{rawFile: rawFile{name: in("unwritten"), state: Fresh}}),
		side("engine", newEngine(&g, in("engine"))),
		side("mapped and msync", &mapSegment{dir: in("msync"), segmentBytes: g.SegmentBytes, sync: mapSyncRange}),
		side("mapped and fdatasync", &mapSegment{dir: in("fdatasync"), segmentBytes: g.SegmentBytes, sync: mapSyncFile}),
	}
	return g, sides, compareAll("limits/flush", MetricP50, sides)
}

func sharedLimits(c *Config, dir string) (Config, []namedSide, []goal) {
	g := limited(c, "fsync", true)
	if g.Writers == 1 {
		g.Writers = 16
	}
	in := func(name string) string { return filepath.Join(dir, name) }
	side := func(name string, s sink) namedSide {
		return namedSide{name: name, params: g.name(), metric: MetricOps, side: newLoad(&g, g.stageOf(name), s)}
	}
	sides := []namedSide{
		side("raw group commit", &groupCommit{rawFile: rawFile{name: in("shared"), state: Written}}),
		side("engine", newEngine(&g, in("engine"))),
	}
	return g, sides, compareAll("limits/shared", MetricOps, sides)
}

func readLimits(c *Config, dir string) (Config, []namedSide, []goal) {
	g := limited(c, "os", false)
	g.Workload, g.Writers = Read, 1
	copying := newEngineRead(&g, filepath.Join(dir, "pread"))
	copying.engine.pread = true
	sides := []namedSide{
		{name: "pread and checksum", params: g.name(), metric: MetricMBps, side: newRawRead(&g, filepath.Join(dir, "raw"))},
		{name: "engine", params: g.name(), metric: MetricMBps, side: newEngineRead(&g, filepath.Join(dir, "engine"))},
		{name: "engine with pread", params: g.name(), metric: MetricMBps, side: copying},
	}
	return g, sides, compareAll("limits/read", MetricMBps, sides)
}
