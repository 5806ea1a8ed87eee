package catalog

import (
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/storage"
)

// progressInterval is the time between two reports of progress. As often recovery records the
// recovered points, so that it does not start from the beginning after a restart.
const progressInterval = time.Second

// progress counts the partitions that are done, and reports the count.
type progress struct {
	report func(Event)
	manual bool // makes due always true
	stage  string
	total  int

	mu       sync.Mutex // leaf
	n        int
	reported time.Time // time of the last event
	last     time.Time // when due last returned true
}

func newProgress(o *Options, report func(Event), stage string, total int) *progress {
	now := time.Now()
	return &progress{report: report, manual: o.Manual, stage: stage, total: total, reported: now, last: now}
}

// step counts one more partition.
func (p *progress) step() {
	p.mu.Lock()
	p.n++
	n, due := p.n, time.Since(p.reported) >= progressInterval
	if due {
		p.reported = time.Now()
	}
	p.mu.Unlock()
	if due {
		p.report(Event{Kind: storage.EventProgress, File: p.stage, Count: n, Total: p.total})
	}
}

// due returns true once in each interval.
func (p *progress) due() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.last) < progressInterval && !p.manual {
		return false
	}
	p.last = time.Now()
	return true
}
