package bench

import (
	"fmt"
	"strings"

	"github.com/oncelog/oncelog/internal/measure/stats"
)

// Resource is a part of the machine or of the engine that can limit throughput.
type Resource string

// The resources.
const (
	ResourceDrive      Resource = "drive"
	ResourceFlusher    Resource = "flusher" // the stages of the journal that cannot run in parallel
	ResourceProcessors Resource = "processors"
	ResourceUnknown    Resource = "unknown"
)

// Bottleneck describes what limits the throughput on some number of cores.
type Bottleneck struct {
	Cores int `json:"cores"`

	// These are the shares of each resource that were in use, where 1 is all of it. A share is nil if it
	// was not measured.
	Drive      *float64 `json:"drive"`      // the bytes that the store wrote, compared with the raw drive's
	Flusher    *float64 `json:"flusher"`    // the serial time, compared with the elapsed time
	Processors *float64 `json:"processors"` // the processor time, compared with that of all Cores

	Limit  Resource `json:"limit"`
	Reason string   `json:"reason,omitempty"` // why the bottleneck is unknown
}

// saturated is the share of a resource from which it counts as the limit. Queues form well before a
// resource is used in full.
const saturated = 0.8

// usage has what a round of appends has used in each second. A value is 0 if it is not known.
type usage struct {
	written    float64 // MB, including those of the journal
	flusher    float64 // seconds
	processors float64 // seconds for each core
}

// findBottleneck returns the bottleneck of some rounds. driveMBps has the raw drive's rate in each round,
// or is empty. others is the share of the processors that other programs used.
func findBottleneck(cores int, rounds []usage, driveMBps []float64, others float64) *Bottleneck {
	var drive, flusher, processors []float64
	for i, u := range rounds {
		if i < len(driveMBps) && driveMBps[i] > 0 {
			drive = append(drive, u.written/driveMBps[i])
		}
		flusher = append(flusher, u.flusher)
		processors = append(processors, u.processors)
	}
	b := &Bottleneck{Cores: cores, Drive: knownShare(drive), Flusher: knownShare(flusher), Processors: knownShare(processors)}
	b.Limit, b.Reason = b.judge(others)
	return b
}

// knownShare returns the median of the shares of some rounds, or nil if they are not known.
func knownShare(shares []float64) *float64 {
	if median := stats.Median(shares); median > 0 {
		return &median
	}
	return nil
}

// resourceUse is the share of one resource that was in use.
type resourceUse struct {
	resource Resource
	share    *float64
}

func (b *Bottleneck) uses() []resourceUse {
	return []resourceUse{{ResourceDrive, b.Drive}, {ResourceFlusher, b.Flusher}, {ResourceProcessors, b.Processors}}
}

// judge returns the busiest resource if it is saturated. It never infers a limit from the idleness of the others.
func (b *Bottleneck) judge(others float64) (limit Resource, reason string) {
	if others > BusyShare {
		return ResourceUnknown, "other programs used the processors"
	}
	limit, highest := ResourceUnknown, saturated
	complete := true
	for _, use := range b.uses() {
		switch {
		case use.share == nil:
			complete = false
		case *use.share >= highest:
			limit, highest = use.resource, *use.share
		}
	}
	switch {
	case limit != ResourceUnknown:
		return limit, ""
	case !complete:
		return ResourceUnknown, "not all three could be measured"
	}
	return ResourceUnknown, "none of the three is saturated"
}

// Shares returns the use of each resource in words, such as "drive 35%, flusher 90%, processors unknown".
func (b *Bottleneck) Shares() string {
	var texts []string
	for _, use := range b.uses() {
		share := "unknown"
		if use.share != nil {
			share = fmt.Sprintf("%.0f%%", 100**use.share)
		}
		texts = append(texts, fmt.Sprintf("%s %s", use.resource, share))
	}
	return strings.Join(texts, ", ")
}

// String returns the limit in words, such as "the bottleneck is the drive".
func (b *Bottleneck) String() string {
	if b.Limit == ResourceUnknown {
		return "the bottleneck is unknown: " + b.Reason
	}
	return "the bottleneck is the " + string(b.Limit)
}
