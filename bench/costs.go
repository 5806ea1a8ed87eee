package bench

import (
	"math"
	"runtime"
	"time"

	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// Costs of a piece of work besides its time, for each unit of it. The names are those of Go's
// benchmarks, and go on as theirs.
const (
	costTime      Metric = "ns/op"
	costProcessor Metric = "cpu-ns/op"
	costAllocs    Metric = "allocs/op"
	costAllocated Metric = "B/op"
	costHeld      Metric = "held-B/op" // heap and stacks that are still in use after the work
	costRead      Metric = "read-B/op"
	costWritten   Metric = "written-B/op"
	costCalls     Metric = "calls/op"   // of the file system
	costFlushes   Metric = "flushes/op" // the calls that make something durable
)

// CostNames has the costs that Scale measures, with their names in words, in the order in
// which a table shows them.
func CostNames() []CostName {
	return []CostName{
		{costTime, "time"}, {costProcessor, "processor"}, {costAllocs, "allocations"}, {costAllocated, "allocated"}, {costHeld, "held"},
		{costRead, "read"}, {costWritten, "written"}, {costCalls, "file calls"}, {costFlushes, "flushes"},
	}
}

// CostName is a cost and its name in words.
type CostName struct {
	Metric Metric
	Name   string
}

// costs has the total of each cost of a piece of work.
type costs map[Metric]float64

// negligible is how much of a cost does not count when its growth is determined. So noise in
// something tiny is not growth.
var negligible = costs{
	costTime: 2e5, costProcessor: 2e5, costAllocs: 200, costAllocated: 64 << 10, costHeld: 64 << 10,
	costRead: 16 << 10, costWritten: 16 << 10, costCalls: 10, costFlushes: 5,
}

// growthNoise is how much an exponent can be too large by chance. Others on the machine
// influence the processor time, and a pool allocates another buffer when a goroutine moves to
// another processor.
var growthNoise = costs{costProcessor: 0.2, costAllocated: 0.2}

// measureCosts returns what a call costs. The garbage collector runs before and after it.
func measureCosts(files *fileCounts, call func() error) (costs, error) {
	count := func() costs {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return costs{
			costAllocs: float64(m.Mallocs), costAllocated: float64(m.TotalAlloc),
			costRead: float64(files.read.Load()), costWritten: float64(files.written.Load()),
			costCalls: float64(files.calls.Load()), costFlushes: float64(files.flushes.Load()),
			costProcessor: float64(timeline.ProcessorTime()),
		}
	}
	held := ownMemory()
	before, start := count(), time.Now()
	err := call()
	took, after := time.Since(start), count()
	c := costs{costTime: float64(took), costHeld: math.Max(0, float64(ownMemory()-held))}
	for m := range before {
		c[m] = after[m] - before[m]
	}
	return c, err
}

// Growth is how a cost grows with the size of the work.
type Growth int

// Growths.
const (
	GrowthConstant    Growth = iota // the same for any size
	GrowthSublinear                 // slower than the size
	GrowthLinear                    // with the size
	GrowthSuperlinear               // faster than the size
	GrowthQuadratic                 // with the square of the size, or faster
)

// growthWords has a word for each Growth, and the greatest exponent that it stands for.
var growthWords = [...]struct {
	text string
	most float64
}{
	{"constant", 0.2}, {"less than linear", 0.75}, {"linear", 1.2}, {"worse than linear", 1.75}, {"quadratic or worse", math.Inf(1)},
}

func (g Growth) String() string { return growthWords[g].text }

// growthOf returns the word for an exponent.
func growthOf(exponent float64) Growth {
	g := GrowthConstant
	for exponent > growthWords[g].most {
		g++
	}
	return g
}

// exponent returns the x for which a cost grows with the size to the power of x, between two
// sizes of work.
func exponent(m Metric, small, large int, costSmall, costLarge float64) float64 {
	from, to := costSmall+negligible[m], costLarge+negligible[m]
	return math.Log(to/from) / math.Log(float64(large)/float64(small))
}
