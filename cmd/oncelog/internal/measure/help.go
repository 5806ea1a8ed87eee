package measure

import (
	"fmt"
	"strings"

	"github.com/oncelog/oncelog/bench"
)

const benchExitHelp = `Exit status: 0 measured, 2 could not measure (wrong usage included),
3 stopped by Ctrl-C or SIGTERM, with the figures of the rounds that were done.`

const benchHelp = `Measure the engine on this machine. The engine and a minimal reference program
run in alternating rounds in one process. Each figure is the median of the
rounds, shown with the minimum and the maximum.

All files are in DIR/` + benchDirName + ` (--dir), which is removed at the end. Other
files are never touched. The command prints how much disk space and time it
needs before it starts, and does not start if there is too little space.

` + benchExitHelp

const benchExamples = `  # whether this machine is about right, in under a minute
  oncelog bench suite quick --dir /var/lib/oncelog

  # 16 writers that wait for the disk, and a bare group commit
  oncelog bench append --level fsync --writers 16 --limits

  # the results as a web page in one file
  oncelog bench suite quick --html report.html`

var benchSuiteHelp = `Measure the main operations, alternating with minimal reference programs, and
print each performance goal, the result, and whether the goal is met.

  quick     a minute, little data: whether things are about right
  standard  some ten minutes: figures that are worth comparing
  nvme      an hour, on a real server with a fast device and 40 GiB of space

The quick profile is the default. It has shorter rounds and fewer producers and
partitions than the promises are about; each row says how many. A goal that does
not hold is not an error.

Other programs disturb a measurement. Rounds in which they used more than a
fifth of the processors are repeated while there is time. If that does not help,
goals that are missed are not judged: they show as "busy". On a slow or busy
machine there are fewer rounds, so that the suite takes the time that it
announced.

What --only takes:

` + benchPromises() + `

` + benchExitHelp

// benchPromises lists what a suite can measure.
func benchPromises() string {
	var b strings.Builder
	for _, p := range bench.Promises() {
		fmt.Fprintf(&b, "  %-7s %-13s %s\n", p.ID, p.Name, p.What)
	}
	return b.String()
}

const benchSuiteExamples = `  oncelog bench suite quick
  oncelog bench suite standard --only flush,shared-flush --dir /mnt/nvme

  # before and after a change
  oncelog bench suite standard -o json > before.json
  oncelog bench suite standard -o json > after.json
  oncelog bench compare before.json after.json`

const benchScaleHelp = `Do the same work at three sizes, and print what each unit of it costs and how
each cost grows: constant, linear, or worse. Work on ten times as much should
cost ten times as much at most, and nothing more where only one of many things
is used.

Costs are the time, the processor time of all goroutines, allocations (number
and bytes), memory that stays in use, and what the store does with its files:
bytes read and written, calls, and flushes. The growth is the exponent between
the two larger sizes: 1 is linear, 2 quadratic. Time is shown and not judged,
because other programs show in it.

The default takes about a minute. --times 10 shows more, and takes ten times as
long, or longer where a cost grows too fast.

` + benchExitHelp

const benchScaleExamples = `  oncelog bench scale
  oncelog bench scale --only transaction,transaction-os --times 10

  # before and after a change
  oncelog bench scale -o json > before.json
  oncelog bench scale -o json > after.json
  oncelog bench compare before.json after.json`

const benchCompareHelp = `Compare results that 'oncelog bench … -o json' wrote: for each workload that is
in both, print the medians, the ranges, the change, and whether chance explains
it (Mann-Whitney; below 0.05 it does not).

Results of different machines are refused: CPU, cores, architecture, file system
and device must be the same. Another kernel, Go or engine is reported, and may
be what is compared.

Exit status: 0 compared, 2 could not compare (wrong usage included).`

const benchCompareExamples = `  oncelog bench compare before.json after.json
  oncelog bench compare before.json after.json --html page.html
  oncelog bench compare -o json before.json after.json |
      jq 'select(.verdict == "worse")'`
