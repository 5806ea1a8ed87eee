package broker

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// LimitOptions bounds the state that clients can make a broker keep. The limits are absolute, so they include what
// the store had at startup. At a limit, the broker refuses what is new, and goes on serving what exists. In a cluster,
// the lowest limit of all nodes applies. A field that is left at zero sets no limit, unless its comment says otherwise.
type LimitOptions struct {
	// StateBytes is one budget for the memory of producers, groups, transactional ids, partitions and connections.
	// New ones of a kind are refused once that kind takes eight times what is free, so the largest kind is refused
	// first, and leaves room for the others. A batch may decompress to what is free, and at least to an eighth of the
	// budget. A limit below, or Options.ConnectionsMax, replaces the budget for its kind, whose memory still counts.
	StateBytes int
	// Producers limits the producers in all partitions together. A producer counts once for each partition that it
	// has written to, and takes up to 200 bytes there. Above half of the limit, idle producers that can no longer
	// retry a batch are forgotten. From three quarters on, new producers get no id. At the limit, partitions refuse
	// producers that they do not know. That also applies to a program that appends to the store itself.
	Producers int
	// ProducerIdleMin is the time for which a producer may send a batch again. After that, it may be forgotten
	// because of Producers, and a later retry is stored twice. Some clients retry without end, so by default only
	// producers that have ended a transaction are forgotten before they expire, after 10 idle minutes.
	ProducerIdleMin time.Duration
	// GroupBytes limits the memory of groups, their committed offsets, and the progress of share groups. Without any
	// limit, that memory may grow by Options.MemoryMax after each start, but at least by 64 MiB.
	GroupBytes int
	// TransactionalIDBytes limits the memory of transactional ids. Its default is like that of GroupBytes.
	TransactionalIDBytes int
	// Partitions limits the partitions of all topics, and their configurations to 1 KiB for each allowed partition.
	// Internal and declared topics count, but they are never refused.
	Partitions int
	// DecompressedBytes limits the size of a batch's records after decompression. The default and the maximum is
	// 128 MiB.
	DecompressedBytes int
}

func (o LimitOptions) validate() error {
	switch {
	case min(o.StateBytes, o.Producers, o.GroupBytes, o.TransactionalIDBytes, o.Partitions, o.DecompressedBytes) < 0 || o.ProducerIdleMin < 0:
		return fmt.Errorf("%w: Limits is %+v, want 0 (default) or more in each field", oncelog.ErrInvalidOptions, o)
	case o.DecompressedBytes > batch.DefaultDecompressedMax:
		return fmt.Errorf("%w: Limits.DecompressedBytes is %d, want at most %d", oncelog.ErrInvalidOptions,
			o.DecompressedBytes, batch.DefaultDecompressedMax)
	}
	return nil
}

// nodeLimits are the limits that a node sends to the other nodes. 0 means none.
type nodeLimits struct {
	StateBytes           int `json:"state_bytes,omitempty"`
	Producers            int `json:"producers,omitempty"`
	GroupBytes           int `json:"group_bytes,omitempty"`
	TransactionalIDBytes int `json:"transactional_id_bytes,omitempty"`
	Partitions           int `json:"partitions,omitempty"`
	DecompressedBytes    int `json:"decompressed_bytes,omitempty"`
}

func (o *LimitOptions) ofNode() nodeLimits {
	return nodeLimits{o.StateBytes, o.Producers, o.GroupBytes, o.TransactionalIDBytes, o.Partitions, o.DecompressedBytes}
}

// lowest returns the lower value of each limit.
func (l nodeLimits) lowest(other nodeLimits) nodeLimits {
	lower := func(a, b int) int {
		if a > 0 && b > 0 {
			return min(a, b)
		}
		return max(a, b, 0)
	}
	return nodeLimits{
		StateBytes:           lower(l.StateBytes, other.StateBytes),
		Producers:            lower(l.Producers, other.Producers),
		GroupBytes:           lower(l.GroupBytes, other.GroupBytes),
		TransactionalIDBytes: lower(l.TransactionalIDBytes, other.TransactionalIDBytes),
		Partitions:           lower(l.Partitions, other.Partitions),
		DecompressedBytes:    lower(l.DecompressedBytes, other.DecompressedBytes),
	}
}
