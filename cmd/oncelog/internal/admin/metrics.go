package admin

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// exposition is a page of metrics in Prometheus' text format.
type exposition struct{ bytes.Buffer }

// Types of metrics.
const (
	counter   = "counter" // its name ends in _total, or in a unit and _total
	gauge     = "gauge"
	histogram = "histogram"
)

// begin starts a metric; its samples follow.
func (e *exposition) begin(name, kind, help string) {
	fmt.Fprintf(e, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, kind)
}

// sample adds a value with its labels, which are names and values in turn.
func (e *exposition) sample(name string, value float64, labels ...string) {
	e.WriteString(name)
	for i := 0; i < len(labels); i += 2 {
		fmt.Fprintf(e, `%c%s="%s"`, "{,"[min(i, 1)], labels[i], labelValue(labels[i+1]))
	}
	if len(labels) > 0 {
		e.WriteByte('}')
	}
	fmt.Fprintf(e, " %v\n", value)
}

// number adds a metric with one value.
func (e *exposition) number(name, kind, help string, value float64) {
	e.begin(name, kind, help)
	e.sample(name, value)
}

// metricsOf returns the metrics of a broker, of its store and of the process.
func metricsOf(b *broker.Broker) []byte {
	e := &exposition{}
	e.process()
	if b == nil {
		return e.Bytes()
	}
	m := b.Metrics()
	e.number("oncelog_connections", gauge, "Open connections of clients.", float64(m.Connections))
	e.number("oncelog_connections_refused_total", counter, "Connections closed because there were too many.", float64(m.ConnectionsRefused))
	e.number("oncelog_request_memory_bytes", gauge, "Memory of large requests and responses.", float64(m.MemoryBytes))
	e.number("oncelog_received_bytes_total", counter, "Bytes of requests.", float64(m.ReceivedBytes))
	e.number("oncelog_sent_bytes_total", counter, "Bytes of responses.", float64(m.SentBytes))
	e.requests(m.Requests)
	if node := b.Node(); node != nil {
		e.cluster(node.Status())
	}
	e.store(b.Store().Metrics())
	e.compaction(b.Store())
	e.lag(b.Store())
	return e.Bytes()
}

func (e *exposition) requests(list []broker.RequestMetrics) {
	const name = "oncelog_request_duration_seconds"
	e.begin(name, histogram, "Time from a request to its response, with the time for which it waits on purpose.")
	for _, r := range list {
		for _, w := range r.Within {
			e.sample(name+"_bucket", float64(w.Count), "api", r.API, "le", fmt.Sprint(w.Limit.Seconds()))
		}
		e.sample(name+"_bucket", float64(r.Count), "api", r.API, "le", "+Inf")
		e.sample(name+"_sum", r.Duration.Seconds(), "api", r.API)
		e.sample(name+"_count", float64(r.Count), "api", r.API)
	}
}

func (e *exposition) store(m oncelog.Metrics) {
	e.number("oncelog_topics", gauge, "Topics.", float64(m.Topics))
	e.number("oncelog_partitions", gauge, "Partitions.", float64(m.Partitions))
	e.number("oncelog_partitions_refused", gauge, "Partitions that could not be opened.", float64(m.Refused))
	e.number("oncelog_partitions_failed", gauge, "Partitions that take no records after an error of the device.", float64(m.Latched))
	e.number("oncelog_log_bytes", gauge, "Size of all segments.", float64(m.Bytes))
	e.number("oncelog_mapped_bytes", gauge, "Size of the mapped parts of segments.", float64(m.MappedBytes))
	e.number("oncelog_appends_total", counter, "Appended batches.", float64(m.Appends))
	e.number("oncelog_appended_bytes_total", counter, "Bytes of appended batches.", float64(m.AppendedBytes))
	e.number("oncelog_duplicates_total", counter, "Batches that were sent again and not stored again.", float64(m.Duplicates))
	e.number("oncelog_read_bytes_total", counter, "Bytes of batches that were read.", float64(m.ReadBytes))
	e.number("oncelog_journal_flushes_total", counter, "Flushes of the commit journal.", float64(m.JournalFlushes))
	e.number("oncelog_no_space_total", counter, "Appends refused because the device was full.", float64(m.NoSpace))
	e.number("oncelog_stalled", gauge, "Partitions and transactions with an operation that takes longer than 5 s.", float64(m.Stalled))
	e.number("oncelog_transactions_ongoing", gauge, "Partitions with an ongoing transaction.", float64(m.OpenTransactions))
	e.number("oncelog_producers", gauge, "Producers that partitions remember.", float64(m.Producers))
	e.number("oncelog_compactions_total", counter, "Cleanings of a partition.", float64(m.Compactions))
	e.number("oncelog_compaction_read_bytes_total", counter, "Bytes that the cleaner has read.", float64(m.CompactionReadBytes))
	e.number("oncelog_compaction_freed_bytes_total", counter, "Bytes that the cleaner has freed.", float64(m.CompactionFreedBytes))
	e.number("oncelog_compactions_stopped", gauge, "Partitions whose last cleaning failed.", float64(m.CompactionsStopped))
}

// lagGroupsMax is for how many groups there is a lag: each has a series for each topic.
const lagGroupsMax = 1000

func (e *exposition) lag(store *oncelog.Store) {
	const name = "oncelog_group_lag"
	e.begin(name, gauge, "Offsets between what a group has committed and the end of what consumers see, over all partitions of a topic.")
	groups, _ := store.Groups().List(context.Background()) // those that can be read
	for _, g := range groups[:min(len(groups), lagGroupsMax)] {
		d, err := store.Groups().Describe(context.Background(), g.Name)
		if err != nil { // it is gone
			continue
		}
		behind := map[string]int64{}
		for _, c := range d.Committed {
			p, err := store.Find(c.Partition)
			if err != nil {
				continue
			}
			if offsets, err := p.Offsets(); err == nil {
				behind[c.Partition.Topic] += max(offsets.LastStable-c.Offset, 0)
			}
		}
		for _, topic := range slices.Sorted(maps.Keys(behind)) {
			e.sample(name, float64(behind[topic]), "group", g.Name, "topic", topic)
		}
	}
}

// started is when the process began, nearly.
var started = time.Now()

// process adds what Prometheus' own libraries have of a process, by their names.
func (e *exposition) process() {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	e.number("go_goroutines", gauge, "Goroutines.", float64(runtime.NumGoroutine()))
	e.number("go_memstats_heap_alloc_bytes", gauge, "Memory of the heap in use.", float64(m.HeapAlloc))
	e.number("process_start_time_seconds", gauge, "When the process began, in seconds since 1970.", float64(started.UnixMilli())/1e3)
	var used unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &used) == nil {
		seconds := time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
		e.number("process_cpu_seconds_total", counter, "Time of processors.", seconds)
	}
	if files, err := os.ReadDir("/proc/self/fd"); err == nil {
		e.number("process_open_fds", gauge, "Open files.", float64(len(files)))
	}
	var pages, resident int
	if text, err := os.ReadFile("/proc/self/statm"); err == nil {
		if n, _ := fmt.Sscan(string(text), &pages, &resident); n == 2 {
			e.number("process_resident_memory_bytes", gauge, "Resident memory, with mapped files.", float64(resident*os.Getpagesize()))
		}
	}
}
