// Package quorum has what the layers of a store share when it is a member of a cluster: the quorum
// that commits its entries, the entries as bytes, and its role as a log sees it. It knows nothing of
// how a quorum agrees.
//
// An entry is the version byte 1, a kind byte, and a body. The kinds below have the numbers 1, 2 and 3. Numbers are
// little-endian.
//
//	run      frames: topic id 16 B, partition u32, length u32, whole batches as they are stored
//	change   a change of the manifest, as JSON; see datadir.Change
//	start    topic id 16 B, partition u32, the new log start u64
package quorum

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Errors of a member.
var (
	// ErrNotLeader: the store follows, or its term has ended.
	ErrNotLeader = errors.New("oncelog: this node does not lead its cluster")
	// ErrClusterFull: records are refused, although the disk of this node may have space.
	ErrClusterFull = fmt.Errorf("%w: the leader, or most nodes of the cluster, have little space left; delete topics or records, or add space", vfs.ErrNoSpace)
	// ErrLogFailed: a change of a segment needed a write to the Raft log, which has failed. The segment is not at fault.
	ErrLogFailed = errors.New("the Raft log has failed")
	// ErrUnknownEntry: a newer program wrote the entry.
	ErrUnknownEntry = errors.New("oncelog: unknown entry; this node needs a newer program")
	// ErrNotAsAppended: a log cannot give a copy its batches as they were appended, only its files.
	ErrNotAsAppended = errors.New("oncelog: the batches were deleted or compacted")
)

// Limits of sizes in a cluster.
const (
	BatchBytesMax = 64 << 20
	// EntryBytesMax leaves room for the largest batch, or a whole manifest.
	EntryBytesMax = BatchBytesMax + 1<<20
)

// LevelTwoPhase is the feature level of a cluster from which transactions may be prepared. A node that
// supports only level 1 would abort them if it became the leader.
const LevelTwoPhase = 2

// LevelTier is the feature level of a cluster from which it may use a bucket. A node that supports less
// cannot apply the configuration of a tiered topic, nor take a partition that begins in the bucket.
const LevelTier = 3

// LevelQueues is the feature level of a cluster from which it may store the progress of share groups. A node
// that supports less would compact that topic like any other.
const LevelQueues = 3

// LevelWriteOnce is the feature level of a cluster from which a node's Raft log may refer to its segments. A program
// that supports less cannot read that directory.
const LevelWriteOnce = 4

// LevelStandby is the feature level of a cluster from which it may have standbys. A leader that supports less would give
// them a vote.
const LevelStandby = 5

// A leader may answer reads for LeaseTime from the start of a successful Confirm. That call has begun before the election of
// any later leader, which serves nothing until LeaseWait after its election. The difference allows for the rates of the
// clocks. A longer lease would save more round trips, but would delay each failover.
const (
	LeaseTime = 50 * time.Millisecond
	LeaseWait = LeaseTime + LeaseTime/10
)

// Quorum commits the entries of one term.
type Quorum interface {
	// Buffer returns an empty slice with room for size bytes. The store appends an entry to it,
	// and passes that to Propose.
	Buffer(size int) []byte
	// Propose appends an entry after those of earlier calls, without waiting. It owns the entry, and is
	// called by one goroutine at a time.
	//
	// wait returns once a majority has the entry and all earlier ones on its disks, or the term has ended.
	// After an error the outcome is unknown. The waits of several entries may run at the same time.
	Propose(entry []byte) (wait func() (index uint64, err error), err error)
	// Confirm returns nil once a majority has shown that no later term had committed anything before the
	// call. It fails only when the term or ctx has ended. It is safe for concurrent use.
	Confirm(ctx context.Context) error
}

// LogStart is the new start of a partition.
type LogStart struct {
	Key    wal.Key
	Offset int64
}

// Role is the store of a log, if that is a member of a cluster.
type Role interface {
	// Admit returns why the log may not append a batch of its own, or nil. Data is refused on
	// full devices, and what ends transactions is not. It takes no lock.
	Admit(data bool) error
	// Backlog counts a large batch for which no caller waits, and reports whether too many bytes of such
	// batches are not committed yet.
	Backlog(size int) bool
	// RaiseStarts commits new log starts, and then calls raise to apply them in memory.
	RaiseStarts(starts []LogStart, raise func()) error
	// ReadFailed reports the error of a reader, which may show damage. It does not wait.
	ReadFailed(tp topic.Partition, err error)
}
