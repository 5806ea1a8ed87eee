package bench

import (
	"math"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// BusyShare is the share of the processors that other programs may use during a round. Above
// it, times and rates of the round say little about the engine, which has work beside its
// callers.
const BusyShare = 0.2

// processors has the time used since the machine started, on the processors that this process may use.
type processors struct {
	busy time.Duration // by all programs, and by other virtual machines in place of this one
	own  time.Duration // by this process and those that it has waited for
	at   time.Time
}

func processorsNow() processors {
	busy := allowedBusyTime(readText("/proc/stat"), readText("/proc/self/status"), runtime.NumCPU())
	return processors{busy: busy, own: timeline.ProcessorTime() + childrenProcessorTime(), at: time.Now()}
}

// tick is the unit of /proc/stat.
const tick = 10 * time.Millisecond

// allowedBusyTime returns the busy time of the processors that this process may use, from the texts of /proc/stat
// and /proc/self/status. Their number is cores. If stat lists no more than those, a container may have
// renumbered them, so its sum is used.
func allowedBusyTime(stat, status string, cores int) time.Duration {
	_, allowed, _ := strings.Cut(status, "Cpus_allowed_list:")
	allowed, _, _ = strings.Cut(allowed, "\n")
	listed, sum := 0, time.Duration(0)
	for line := range strings.Lines(stat) {
		name, _, _ := strings.Cut(line, " ")
		number, err := strconv.ParseInt(strings.TrimPrefix(name, "cpu"), 10, 64)
		if err != nil {
			continue
		}
		listed++
		if listHas(allowed, number) {
			sum += busyTime(line)
		}
	}
	if listed <= cores {
		return busyTime(stat)
	}
	return sum
}

// listHas reports whether a list of processors such as "0-3,8" has a number.
func listHas(list string, number int64) bool {
	for part := range strings.SplitSeq(strings.TrimSpace(list), ",") {
		first, last, isRange := strings.Cut(part, "-")
		if !isRange {
			last = first
		}
		if part != "" && field(first, "") <= number && number <= field(last, "") {
			return true
		}
	}
	return false
}

// busyTime returns the time in the first line of a text from /proc/stat that processors were not idle, or 0 if it
// has none.
func busyTime(text string) time.Duration {
	line, _, _ := strings.Cut(text, "\n")
	fields := strings.Fields(line)
	if len(fields) < 9 || !strings.HasPrefix(fields[0], "cpu") {
		return 0
	}
	sum := int64(0)
	for _, i := range []int{1, 2, 3, 6, 7, 8} { // user, nice, system, irq, softirq, steal
		sum += field(fields[i], "")
	}
	return time.Duration(sum) * tick
}

func childrenProcessorTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_CHILDREN, &u) != nil { // impossible with these arguments
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// othersSince returns the share of this process's processors that others have used since before,
// from 0 to 1. It is 0 if this is not known.
func (p processors) othersSince(before processors) float64 {
	all := p.at.Sub(before.at) * time.Duration(runtime.NumCPU())
	if all <= 0 || before.busy == 0 {
		return 0
	}
	others := (p.busy - before.busy) - (p.own - before.own)
	return math.Min(math.Max(float64(others)/float64(all), 0), 1)
}

// OthersDuring returns the share of this process's processors that other programs used during a
// call, from 0 to 1. Above BusyShare, times and rates that were measured meanwhile say little.
func OthersDuring(call func()) float64 {
	before := processorsNow()
	call()
	return processorsNow().othersSince(before)
}

// pace limits how many rounds are measured.
type pace struct {
	least int       // rounds, whatever they take
	until time.Time // no more rounds that would end after it

	repeated    *goal     // gets further rounds until it is steady; nil: none
	repeatUntil time.Time // like until, for those rounds
}

// another reports whether to measure another round after those that are done. Rounds that others
// disturbed are repeated, up to as many as were asked for.
func (c *Config) another(done []round, began time.Time) bool {
	calm := 0
	for i := range done {
		if done[i].others <= BusyShare {
			calm++
		}
	}
	switch {
	case len(done) < c.pace.least || c.pace.least == 0 && len(done) < c.Rounds:
		return true
	case calm >= c.Rounds || len(done) >= 2*c.Rounds:
		return false
	}
	next := time.Since(began) / time.Duration(max(len(done), 1))
	return time.Now().Add(next).Before(c.pace.until)
}

// calmest returns at most n of the rounds, in their order: those that others disturbed least.
func calmest(done []round, n int) []round {
	if len(done) <= n {
		return done
	}
	shares := make([]float64, len(done))
	for i := range done {
		shares[i] = done[i].others
	}
	slices.Sort(shares)
	limit, kept := shares[n-1], done[:0:0]
	for _, r := range done {
		if r.others <= limit && len(kept) < n {
			kept = append(kept, r)
		}
	}
	return kept
}

// dependsOnOthers reports whether a figure changes if others use the processors. What is counted
// does not, except allocations, which include those of background work.
func (m Metric) dependsOnOthers() bool {
	return m.moreIsBetter() || slices.Contains([]Metric{MetricP50, MetricP999, MetricSeconds, unitMilliseconds, unitMicroseconds, unitAllocs}, m)
}
