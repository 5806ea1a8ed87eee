package groupcmd

import (
	"github.com/oncelog/oncelog/internal/basics/sharetag"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouplag"
)

// kindShare is the type of share groups.
const kindShare = "share"

// progress is the position of a share group in one partition. Its numbers are -1 if they are unknown.
type progress struct {
	topic.Partition
	start, end, backlog int64
	deliveries          *sharetag.Status // only from a broker of oncelog
}

// sumBacklog adds up the backlog of a share group. It omits partitions that the group has not started.
func sumBacklog(partitions []progress) *totalLag {
	total := &totalLag{known: true}
	for _, p := range partitions {
		switch {
		case p.start < 0:
		case p.backlog < 0:
			return &totalLag{}
		default:
			total.offsets += p.backlog
		}
	}
	return total
}

// startsOf returns the start offsets of a share group.
func startsOf(partitions []progress) positions {
	starts := positions{}
	for _, p := range partitions {
		starts[p.Partition] = max(p.start, grouplag.NoOffset)
	}
	return starts
}

func (r *run) showProgress(p *progress) {
	o, deliveries := r.Out, sharetag.Status{}
	if p.deliveries != nil {
		deliveries = *p.deliveries
	}
	o.Begin("offset")
	o.String("topic", p.Topic)
	o.Int("partition", int64(p.Index))
	o.OptionalInt("offset", p.start, p.start >= 0)
	o.OptionalInt("log_end", p.end, p.end >= 0)
	o.OptionalInt("backlog", p.backlog, p.backlog >= 0)
	if r.View == nil {
		o.OptionalInt("in_flight", deliveries.InFlight, p.deliveries != nil)
		o.OptionalInt("redelivered", deliveries.Redelivered, p.deliveries != nil)
	}
	o.End()
}
