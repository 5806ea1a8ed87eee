package workload

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// Result has the figures of one workload.
type Result struct {
	Test           Phase
	Filling, Drain Phase         // while the backlog grows, and while the consumers catch up
	CatchUp        time.Duration // until the backlog was drained
	Seconds        []Second
	Origin         Origin // of the latencies that should be reported
	Sent           int64  // records, in all phases
	Repeats        int64  // records that a group got again after a rebalance
}

// Phase has the figures of a part of a run.
type Phase struct {
	Acked, Received Figures
	Pauses          Figures // by how much a sleep of a millisecond was too long
	Length          time.Duration
	Processor       time.Duration // of the whole process
	BacklogMax      int64         // records that the groups have lacked together
}

// Second has the figures of one second, for each Origin.
type Second struct{ Acked, Received [2]timeline.Second }

// Origin is the time from which a latency counts.
type Origin int

// Latency counts from the time at which a record was due. If the producers cannot keep their rate, or have none, that
// would only measure the length of the run, so it counts from the time at which the record was sent.
const (
	FromDue Origin = iota
	FromSend
)

// Figures counts records and their latencies. The zero value has none.
type Figures struct {
	Records, Bytes int64
	Length         time.Duration              // of the phase, or until its last record if that came later
	Latency        [2]*hdrhistogram.Histogram // in ns, by Origin; nil without records

	last, lastSent time.Duration // when the last record was counted, and sent
}

const latencyMax = time.Hour

func (f *Figures) allocate() {
	if f.Latency[FromDue] == nil {
		for i := range f.Latency {
			f.Latency[i] = hdrhistogram.New(int64(time.Microsecond), int64(latencyMax), 3)
		}
	}
}

func (f *Figures) merge(other *Figures) {
	if other.Records == 0 {
		return
	}
	f.allocate()
	f.Records += other.Records
	f.Bytes += other.Bytes
	f.last = max(f.last, other.last)
	f.lastSent = max(f.lastSent, other.lastSent)
	for i, h := range f.Latency {
		h.Merge(other.Latency[i])
	}
}

// reset forgets the records, and keeps the memory.
func (f *Figures) reset() {
	if f.Records > 0 {
		*f = Figures{Latency: f.Latency}
		for _, h := range f.Latency {
			h.Reset()
		}
	}
}

// seconds returns the figures as those of a second that took so long.
func (f *Figures) seconds(number int, took time.Duration) (all [2]timeline.Second) {
	f.allocate()
	for i, h := range f.Latency {
		all[i] = timeline.SecondOf(number, took, f.Records, f.Bytes, h)
	}
	return all
}

// tally collects Figures from many goroutines.
type tally struct {
	records, bytes atomic.Int64 // since the start
	shards         []shard
	second         Figures // what collect has taken since its user has last reset it
}

type shard struct {
	mu sync.Mutex // guards the Figures
	Figures
	_ [64]byte // keeps other shards out of its cache lines
}

func newTally() *tally { return &tally{shards: make([]shard, min(runtime.GOMAXPROCS(0), 16))} }

// add counts records that a worker has seen at a time. It leaves out the latencies of those that were due before timedFrom.
func (t *tally) add(worker int, stamps []stamp, now, timedFrom time.Duration) {
	s := &t.shards[worker%len(t.shards)]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allocate()
	var bytes int64
	for i := range stamps {
		one := &stamps[i]
		bytes += int64(one.bytes)
		s.lastSent = max(s.lastSent, one.sent)
		if one.due >= timedFrom { // Neither value can be out of range.
			_ = s.Latency[FromDue].RecordValue(int64(min(max(now-one.due, 0), latencyMax)))
			_ = s.Latency[FromSend].RecordValue(int64(min(max(now-one.sent, 0), latencyMax)))
		}
	}
	s.Records += int64(len(stamps))
	s.Bytes += bytes
	s.last = max(s.last, now)
	t.bytes.Add(bytes)
	t.records.Add(int64(len(stamps)))
}

// collect moves what the workers have counted into the figures of a phase, and into those of the second.
func (t *tally) collect(phase *Figures) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		phase.merge(&s.Figures)
		t.second.merge(&s.Figures)
		s.reset()
		s.mu.Unlock()
	}
}
