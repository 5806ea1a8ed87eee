package admin

import (
	"log/slog"
	"maps"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// metrics returns the handler of the metrics of the process, and of the broker while it serves.
func (a *Admin) metrics(logger *slog.Logger) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), brokerCollector{a})
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelError)})
}

// brokerCollector reads the metrics from a survey.
type brokerCollector struct{ admin *Admin }

// Describe describes none, because which there are depends on the broker.
func (brokerCollector) Describe(chan<- *prometheus.Desc) {}

func (c brokerCollector) Collect(to chan<- prometheus.Metric) {
	e := exposition(to)
	version, _, _ := strings.Cut(ui.Version(), " ")
	e.family("oncelog_build_info", gauge, "Always 1. The labels have the versions of oncelog and Go.", "version", "go")(1, version, runtime.Version())
	serving := c.admin.serving.Load()
	if e.number("oncelog_serving", gauge, "1 while clients are served, and 0 during startup and shutdown.", oneIf(serving != nil)); serving == nil {
		return
	}
	s := serving.survey()
	e.broker(&s.Broker)
	e.store(&s.counters)
	e.transactions(s)
	e.shares(&s.Shares)
	e.throttling(&s.Broker, s.Throttled)
	e.certificates(s.Certificates)
	e.tier(s)
	e.number("oncelog_topics_omitted", gauge, "Topics without series of their own, because there are too many.", float64(e.topics(s.Topics)))
	e.number("oncelog_groups_omitted", gauge, "Groups without series of their own, because there are too many.", float64(e.groups(s)))
	if s.Cluster != nil {
		e.cluster(*s.Cluster)
	}
}

// exposition takes metrics.
type exposition chan<- prometheus.Metric

// Types of metrics.
const (
	counter = prometheus.CounterValue // its name ends in _total
	gauge   = prometheus.GaugeValue
)

// family returns a function that adds a series of a metric, with a value for each label.
func (e exposition) family(name string, kind prometheus.ValueType, help string, labels ...string) func(float64, ...string) {
	desc := prometheus.NewDesc(name, help, labels, nil)
	return func(value float64, labels ...string) {
		for i := range labels {
			labels[i] = labelValue(labels[i])
		}
		e <- prometheus.MustNewConstMetric(desc, kind, value, labels...)
	}
}

// number adds a metric with one value.
func (e exposition) number(name string, kind prometheus.ValueType, help string, value float64) {
	e.family(name, kind, help)(value)
}

func oneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

func (e exposition) broker(m *broker.Metrics) {
	e.number("oncelog_connections", gauge, "Open client connections.", float64(m.Connections))
	e.number("oncelog_connections_refused_total", counter, "Connections closed because there were too many.", float64(m.ConnectionsRefused))
	refusals := e.family("oncelog_limit_refusals_total", counter, "Requests or batches refused at the limit that the label names, such as that for producers or groups.", "limit")
	for limit, n := range m.LimitRefusals {
		refusals(float64(n), limit)
	}
	used := e.family("oncelog_limit_used_ratio", gauge, "Used fraction of the limit for producers, groups, transactional ids, partitions or connections. At 1, the broker refuses new ones of that kind.", "limit")
	for limit, ratio := range m.LimitUse {
		used(ratio, limit)
	}
	e.number("oncelog_logins_refused_total", counter, "Failed authentication attempts.", float64(m.LoginsRefused))
	e.number("oncelog_request_memory_bytes", gauge, "Memory charged to queued.max.request.bytes.", float64(m.MemoryBytes))
	e.number("oncelog_received_bytes_total", counter, "Bytes of requests.", float64(m.ReceivedBytes))
	e.number("oncelog_sent_bytes_total", counter, "Bytes of responses.", float64(m.SentBytes))
	durations := prometheus.NewDesc("oncelog_request_duration_seconds", "Request latency, including intentional waits such as that of Fetch for records.", []string{"api"}, nil)
	errors := e.family("oncelog_request_errors_total", counter, "Errors in responses, counted once per partition or other element.", "api", "code")
	for _, r := range m.Requests {
		buckets := map[float64]uint64{}
		for _, w := range r.Within {
			buckets[w.Limit.Seconds()] = uint64(w.Count)
		}
		e <- prometheus.MustNewConstHistogram(durations, uint64(r.Count), r.Duration.Seconds(), buckets, r.API)
		for code, n := range r.Errors {
			name := strconv.Itoa(int(code))
			if known := kerr.TypedErrorForCode(code); known.Code == code {
				name = known.Message
			}
			errors(float64(n), r.API, name)
		}
	}
}

func (e exposition) store(c *counters) {
	m := &c.Store
	e.number("oncelog_topics", gauge, "Number of topics.", float64(m.Topics))
	e.number("oncelog_partitions", gauge, "Number of partitions.", float64(m.Partitions))
	e.number("oncelog_partitions_refused", gauge, "Partitions that could not be opened.", float64(m.Refused))
	e.number("oncelog_partitions_failed", gauge, "Partitions that refuse appends after a disk error.", float64(m.Latched))
	e.number("oncelog_partitions_damaged", gauge,
		"Partitions of a single broker in which a read has found damage since startup.", float64(m.Damaged))
	e.number("oncelog_log_bytes", gauge, "Size of all segments on the disk.", float64(m.Bytes))
	e.number("oncelog_mapped_bytes", gauge, "Size of the memory-mapped parts of segments.", float64(m.MappedBytes))
	e.number("oncelog_appends_total", counter, "Appended batches.", float64(m.Appends))
	e.number("oncelog_appended_bytes_total", counter, "Bytes of appended batches.", float64(m.AppendedBytes))
	e.number("oncelog_duplicates_total", counter, "Retried batches that were recognized as duplicates.", float64(m.Duplicates))
	e.number("oncelog_read_bytes_total", counter, "Bytes of batches that were read.", float64(m.ReadBytes))
	e.number("oncelog_journal_flushes_total", counter, "Flushes of the commit journal.", float64(m.JournalFlushes))
	e.number("oncelog_sync_seconds", gauge,
		"Average time of recent syncs of the journal or the Raft log, or of segments if neither is in use. It is 0 after two minutes without a sync.", m.SyncTime.Seconds())
	e.number("oncelog_written_once_bytes_total", counter, "Bytes of buffered batches that bypassed the journal or the Raft log.",
		float64(m.WrittenOnceBytes))
	e.number("oncelog_no_space_total", counter, "Appends refused because the disk was full.", float64(m.NoSpace))
	e.number("oncelog_stalled", gauge, "Partitions and transactions with an operation that takes longer than 5 s.", float64(m.Stalled))
	e.number("oncelog_transactions_ongoing", gauge, "Partitions with an ongoing transaction.", float64(m.OpenTransactions))
	e.number("oncelog_producers", gauge, "Producer entries in all partitions.", float64(m.Producers))
	e.number("oncelog_producers_forgotten_total", counter, "Entries of idle producers removed to stay within the memory budget, or within oncelog.producers.max if that is set.", float64(m.ProducersEvicted))
	e.number("oncelog_compactions_total", counter, "Completed compaction runs.", float64(m.Compactions))
	e.number("oncelog_compaction_read_bytes_total", counter, "Bytes that the cleaner has read.", float64(m.CompactionReadBytes))
	e.number("oncelog_compaction_freed_bytes_total", counter, "Bytes that the cleaner has freed.", float64(m.CompactionFreedBytes))
	e.number("oncelog_compactions_stopped", gauge, "Partitions whose last cleaning failed.", float64(m.CompactionsStopped))
	e.number("oncelog_erasures_waiting", gauge, "Partitions whose deleted records cannot be erased until the disk has more space.", float64(m.ErasuresWaiting))
	e.number("oncelog_timers_pending", gauge, "Timers that wait for their time. In a cluster, only the leader counts timers.", float64(m.TimersPending))
	e.number("oncelog_timers_fired_total", counter, "Timers that were delivered.", float64(m.TimersFired))
	e.number("oncelog_timers_failed_total", counter, "Timers that became dead letters.", float64(m.TimersFailed))
	e.number("oncelog_timers_delay_seconds", gauge,
		"How long the oldest due timer has waited. While the timers start, have failed or are stuck in their input, at least about the time for which none could fire.", m.TimerDelay.Seconds())
	e.number("oncelog_appends_refused", gauge, "1 while all records are refused: the disk is full, or the journal has failed.", oneIf(m.Full || m.JournalErr != nil))
	if m.FreeBytes >= 0 {
		e.number("oncelog_disk_free_bytes", gauge, "Free space on the data directory's disk.", float64(m.FreeBytes))
		e.number("oncelog_disk_free_for_records_bytes", gauge,
			"Free space that records can still take. On a cluster node, that is the part above oncelog.cluster.free.bytes.min.", float64(c.bytesForRecords()))
	}
}

func (e exposition) transactions(s *survey) {
	m := &s.Transactions
	ended := e.family("oncelog_transactions_ended_total", counter, "Transactions that have ended, by outcome.", "outcome")
	ended(float64(m.Committed), "committed")
	ended(float64(m.Aborted), "aborted")
	e.number("oncelog_transactions_timed_out_total", counter, "Transactions that were aborted after their timeout.", float64(m.TimedOut))
	e.number("oncelog_transactions_fenced_total", counter, "Transactions that were aborted for a newer producer with their id, or by an operator.", float64(m.Fenced))
	age := 0.0
	if i := slices.IndexFunc(s.Holders, func(h *holder) bool { return !h.Empty }); i >= 0 {
		age = max(s.At.Sub(s.Holders[i].Since).Seconds(), 0)
	}
	e.number("oncelog_oldest_transaction_age_seconds", gauge, "Age of the oldest ongoing transaction that has written records, or 0 if there is none.", age)
	if count, longest := s.prepared(0); !s.Unnamed {
		e.number("oncelog_transactions_prepared", gauge,
			"Prepared transactions of two-phase commit that wait for their outcome.", float64(count))
		e.number("oncelog_oldest_prepared_transaction_age_seconds", gauge,
			"Time for which the oldest prepared transaction has been prepared, or 0 if there is none.", longest.Seconds())
	}
}

// Limits of the series: the largest topics have some, and the groups that are furthest behind.
const (
	topicSeriesMax = 1000
	groupSeriesMax = 1000
	lagSeriesMax   = 10_000
)

// topics adds the series of topics, and returns how many topics have none.
func (e exposition) topics(all []topicState) (omitted int) {
	size := e.family("oncelog_topic_bytes", gauge, "Size of the segments of a topic on the disk.", "topic")
	partitions := e.family("oncelog_topic_partitions", gauge, "Partitions of a topic.", "topic")
	appended := e.family("oncelog_topic_appended_bytes_total", counter, "Bytes of the batches that were appended to a topic.", "topic")
	read := e.family("oncelog_topic_read_bytes_total", counter, "Bytes of the batches that were read from a topic.", "topic")
	states := e.family("oncelog_compaction_partitions", gauge, "Partitions of a compacted topic, by the state of their compaction.", "topic", "state")
	dirty := e.family("oncelog_compaction_dirty_bytes", gauge, "Bytes that can be compacted but are not yet.", "topic")
	cleaned := e.family("oncelog_compaction_last_time_seconds", gauge, "When a partition was last cleaned, in seconds since 1970.", "topic")
	shown := head(all, topicSeriesMax)
	for i := range shown.Rows {
		t := &shown.Rows[i]
		size(float64(t.Bytes), t.Name)
		partitions(float64(t.Partitions), t.Name)
		appended(float64(t.AppendedBytes), t.Name)
		read(float64(t.ReadBytes), t.Name)
		for state, n := range t.States {
			states(float64(n), t.Name, state)
		}
		if len(t.States) > 0 {
			dirty(float64(t.DirtyBytes), t.Name)
		}
		if !t.LastCleaned.IsZero() {
			cleaned(float64(t.LastCleaned.UnixMilli())/1e3, t.Name)
		}
	}
	return shown.More
}

// groups adds the series of groups, and returns how many groups lack some.
func (e exposition) groups(s *survey) (omitted int) {
	lag := e.family("oncelog_group_lag_offsets", gauge, "Lag of a group: offsets from its committed offsets to the high watermarks, over all partitions of a topic. For a share group it is the backlog.", "group", "topic")
	unknown := e.family("oncelog_group_lag_unknown_partitions", gauge, "Partitions in which the lag of a group is not known: they cannot be read, or the committed offset is beyond their end.", "group")
	members := e.family("oncelog_group_members", gauge, "Members of a group. In a cluster only the leader knows them.", "group")
	deliveries := e.deliveries()
	shown, left := head(s.Groups, groupSeriesMax), lagSeriesMax
	for _, g := range shown.Rows {
		if !s.Follows() {
			members(float64(g.Members), g.Name)
		}
		unknown(float64(g.Unknown), g.Name)
		topics := head(slices.Sorted(maps.Keys(g.ByTopic)), left)
		for _, topic := range topics.Rows {
			t := g.ByTopic[topic]
			if t.Known {
				lag(float64(t.Lag), g.Name, topic)
			}
			if g.Share && !s.Follows() {
				deliveries(t.lagSum, g.Name, topic)
			}
		}
		if left -= len(topics.Rows); topics.More > 0 {
			omitted++
		}
	}
	return omitted + shown.More
}
