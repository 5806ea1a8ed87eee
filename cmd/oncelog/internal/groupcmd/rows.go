package groupcmd

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouplag"
	"github.com/oncelog/oncelog/internal/store/offsets"
)

// group is a consumer group of any protocol.
type group struct {
	name, kind, protocol string
	memberCount          int       // -1 if it is unknown
	lag                  *totalLag // nil if it is not shown

	stored *oncelog.GroupInfo // only from directories

	state   string // only from a broker
	members []member

	progress []progress // of a share group that is described
}

type member struct {
	id, instance, clientID, host string
	assigned                     kadm.TopicsSet
}

// offset is the position of a group in one partition.
type offset struct {
	oncelog.OffsetCommitted
	remote.Extent
	lag      int64
	lagKnown bool

	client string // only from a broker

	// The other fields are only from directories.
	lagEstimated  bool // The records were too many to count.
	highWatermark int64
	pending       []pending
}

// pending is an offset in an ongoing transaction.
type pending struct {
	offsets.Pending
	transactionalID string // "" if it is unknown
}

// noCommit returns the committed offset of a partition in which a group has committed nothing.
func noCommit(tp topic.Partition) oncelog.OffsetCommitted {
	return oncelog.OffsetCommitted{Partition: tp, Offset: grouplag.NoOffset, LeaderEpoch: -1, CommitMs: -1}
}

func (r *run) showGroup(g *group) {
	o, s := r.Out, g.stored
	o.Begin("group")
	o.String("group", g.name)
	o.OptionalString("type", g.kind)
	o.OptionalString("protocol", g.protocol)
	if s != nil {
		o.OptionalInt("generation", int64(s.Generation), s.Kind == offsets.KindClassic && s.Generation >= 0)
	} else {
		o.OptionalString("state", g.state)
	}
	o.OptionalInt("members", int64(g.memberCount), g.memberCount >= 0)
	if s != nil {
		o.Int("partitions", int64(s.Offsets))
		o.Int("pending", int64(s.Pending))
		o.Int("transactions", int64(s.Transactions))
	}
	if g.lag != nil {
		o.OptionalInt("lag", g.lag.offsets, g.lag.known)
	}
	o.End()
}

func (r *run) showMember(m *member) {
	partitions := 0
	m.assigned.Each(func(string, int32) { partitions++ })
	r.Out.Begin("member")
	r.Out.String("member", m.id)
	r.Out.OptionalString("instance", m.instance)
	r.Out.OptionalString("client", m.clientID)
	r.Out.OptionalString("host", m.host)
	r.Out.Int("partitions", int64(partitions))
	r.Out.End()
}

func (r *run) showOffset(c *offset) {
	o, stored := r.Out, r.View != nil
	o.Begin("offset")
	o.String("topic", c.Partition.Topic)
	o.Int("partition", int64(c.Partition.Index))
	o.OptionalInt("offset", c.Offset, c.Offset >= 0)
	o.OptionalInt("last_stable", c.Stable, c.Known)
	o.OptionalInt("log_end", c.End, c.Known)
	if c.lagEstimated && !o.JSON {
		o.Cell("lag", fmt.Sprintf("~%d", c.lag), true)
	} else {
		o.OptionalInt("lag", c.lag, c.lagKnown)
	}
	if stored && o.JSON {
		o.OptionalBool("lag_exact", !c.lagEstimated, c.lagKnown)
	}
	o.OptionalInt("leader_epoch", int64(c.LeaderEpoch), c.LeaderEpoch >= 0)
	if stored {
		o.Time("committed", ui.TimeOf(c.CommitMs))
	} else {
		o.OptionalString("client", c.client)
	}
	o.String("metadata", c.Metadata)
	if stored && o.JSON {
		lag, known := grouplag.Of(c.Offset, c.Start, c.highWatermark)
		o.OptionalInt("lag_offsets", lag, known && c.Known)
	}
	o.End()
	for _, p := range c.pending {
		o.BeginChild("pending")
		if o.JSON {
			o.String("topic", p.Partition.Topic)
			o.Int("partition", int64(p.Partition.Index))
		}
		o.Int("pending_offset", p.Offset)
		o.Int("producer_id", p.ProducerID)
		o.OptionalString("transactional_id", p.transactionalID)
		o.Time("sent", ui.TimeOf(p.CommitMs))
		o.End()
	}
}
