// Package consumerview applies the filter of package consumerfilter to the reads of package log, which that package
// cannot import.
package consumerview

import (
	"github.com/oncelog/oncelog/internal/partition/consumerfilter"
	"github.com/oncelog/oncelog/log"
)

// View iterates over the records of one partition that a consumer sees, one fetch result after the other:
//
//	for v.Reset(fetched); v.Next(); {
//		use(v.Record())
//	}
//	err := v.Err()
//
// The zero value begins at offset 0, at read_uncommitted. A View is not safe for concurrent use.
type View struct {
	Isolation log.Isolation
	consumerfilter.Filter
}

// Reset begins with the next fetch result, which must stay open until Next returns false.
func (v *View) Reset(f *log.Fetched) {
	isCommitted := v.Isolation == log.ReadCommitted
	v.Begin(consumerfilter.Result{Batches: f.Bytes(), Aborted: f.Aborted, Next: f.NextOffset(), IsCommitted: isCommitted})
}

// End returns the end of the offsets that an isolation level shows.
func End(f log.Frontiers, i log.Isolation) int64 {
	if i == log.ReadCommitted {
		return f.LastStable
	}
	return f.HighWatermark
}
