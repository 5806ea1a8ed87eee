package catalog

import (
	"math"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// Tenure is the time in which one log serves a partition. It ends when Reopen replaces the log, or when the topic
// is deleted. A writer that keeps the tenure of its append can find out later what has become of the records.
type Tenure struct {
	Log *log.Log

	// ending is nil until the tenure has ended. It leads only to later tenures, so earlier logs can be collected.
	ending atomic.Pointer[Ending]
}

// Ending describes how a tenure has ended.
type Ending struct {
	Next *Tenure // nil if the topic was deleted
	Kept int64   // the next log has the records below this offset, and the others are lost
}

// Ending returns how the tenure has ended, or nil. A log that has failed or is closed keeps its tenure until
// another one serves. On a node of a cluster, only a deletion ends it, because the node's next log may be a copy
// with other records at the same offsets.
func (t *Tenure) Ending() *Ending { return t.ending.Load() }

// Latest follows the endings of a tenure. It returns the last tenure, and the offset below which that still has the
// records of t. They are nil and 0 if the topic was deleted.
func (t *Tenure) Latest() (latest *Tenure, kept int64) {
	kept = math.MaxInt64
	for t != nil {
		ending := t.Ending()
		if ending == nil {
			break
		}
		t = ending.Next
		kept = min(kept, ending.Kept)
	}
	return t, kept
}

// IsDeleted reports whether the topic of the tenure was deleted.
func (t *Tenure) IsDeleted() bool {
	latest, _ := t.Latest()
	return latest == nil
}

// Tenure returns the present tenure of a partition. It fails as Partition does.
func (r *registry) Tenure(tp topic.Partition) (*Tenure, error) {
	p, err := r.lookUp(tp)
	if err != nil {
		return nil, err
	}
	if p.log == nil {
		return nil, p.err
	}
	return p.tenure, nil
}

// succeed gives p its tenure, and ends that of previous, which may be nil. The log of p must not have taken appends yet.
func (p *partition) succeed(previous *partition) {
	var last *Tenure
	if previous != nil {
		last = previous.tenure
	}
	if p.log == nil || (last != nil && last.Log == p.log) { // Without a log, a later Reopen decides what is kept.
		p.tenure = last
		return
	}
	p.tenure = &Tenure{Log: p.log}
	if last != nil {
		last.ending.Store(&Ending{Next: p.tenure, Kept: p.log.Frontiers().LogEnd})
	}
}

// endTenure records that the topic of p was deleted.
func (p *partition) endTenure() {
	if p.tenure != nil {
		p.tenure.ending.Store(&Ending{})
	}
}
