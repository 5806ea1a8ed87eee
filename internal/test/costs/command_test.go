package costs

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// commandLines run on a directory whose orders have keys and headers.
var commandLines = []string{
	"consume --topic orders",
	"consume --topic orders -o json",
	"consume --topic orders -o json --text",
	"dump --records",
}

// commandSections returns a section for each command line. Their counts are unknown unless isCounted is set.
func commandSections(t *testing.T, isCounted bool) (sections []section) {
	build := t.TempDir()
	program := sync.OnceValue(func() string { return buildCommand(build) })
	samples := pairsOf(shape{name: "events", usual: 1000, grows: records, build: func(*client, int) {}})
	dirs := map[int]string{}
	dirOf := func(size int) string {
		if dirs[size] == "" {
			dirs[size] = t.TempDir()
			writeEvents(dirs[size], size)
		}
		return dirs[size]
	}
	for _, line := range commandLines {
		measure := func(_ *testing.T, p *sample) *counts {
			var cost counts
			for i := range cost {
				cost[i] = unknown
			}
			if isCounted {
				countCommand(&cost, program(), append(strings.Fields(line), dirOf(p.size)))
			}
			return &cost
		}
		sections = append(sections, section{"oncelog " + line, needs{touches: records}, samples, measure, nil})
	}
	return sections
}

// writeEvents writes a store to disk, with n orders in batches of 100.
func writeEvents(dir string, n int) {
	s := must(oncelog.Open(dir, oncelog.Options{Durability: oncelog.DurabilityOS}))
	defer func() { check(s.Close(ctx)) }()
	check(s.CreateTopic(ctx, orders, oncelog.TopicConfig{}))
	headers := []batch.RecordHeader{{Key: "content-type", Value: []byte("application/json")}, {Key: "source", Value: []byte("shop")}}
	var w batch.Builder
	for from := 0; from < n; from += 100 {
		w.Reset(nil, batch.Plain)
		for i := from; i < from+100; i++ {
			w.Add(time.Now().UnixMilli(), fmt.Appendf(nil, "order-%d", i), event(i), headers...)
		}
		must(s.Append(ctx, first, must(w.Finish()), oncelog.AppendOptions{}))
	}
}

// countCommand runs the instrumented command on one processor and without garbage collection, and sets the counts that
// it prints.
func countCommand(cost *counts, program string, args []string) {
	var printed strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1")
	cmd.Stderr = &printed
	err := cmd.Run()
	if err == nil {
		lines := strings.Split(strings.TrimSpace(printed.String()), "\n")
		_, err = fmt.Sscan(lines[len(lines)-1], &cost[allocs], &cost[allocated], &cost[statements])
	}
	if err != nil {
		panic(fmt.Errorf("%v: %w\n%s", cmd, err, &printed))
	}
}
