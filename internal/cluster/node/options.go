package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/cluster/replica"
)

// LevelMax is the highest feature level that this program supports. Level 2 adds two-phase commit,
// and level 3 tiered storage and queues. Level 4 writes bulk data once and has the topic configurations of Kafka 4.4,
// and level 5 adds standbys.
const LevelMax = 5

// Limits of what the layers above pass through a node.
const (
	InfoBytesMax = 8 << 10
	CallBytesMax = 16 << 20
)

// The range of Options.BufferBytes.
const (
	BufferBytesMin     = 16 << 20
	DefaultBufferBytes = 128 << 20
)

// Options configures a Node.
type Options struct {
	Node      int32
	Peers     map[int32]string // the addresses of all nodes, including this one
	Transport protocol.Transport
	Store     oncelog.Options

	Version string // of the program
	URL     string // every node sees it in MemberStatus.URL
	Info    []byte // every node sees it in MemberStatus.Info
	Timers  string // that the node runs as the leader; a standby reports if its own differ
	// Answer serves Node.Call of other nodes. nil: they get an error. ctx ends when the answer has been sent.
	Answer func(ctx context.Context, from int32, request []byte) ([]byte, error)
	Events func(Event) // is called concurrently, and must not block; nil: none

	CopyBytesPerSecond int64 // of all copies that this node sends, on top of the current writes; 0: 100 MiB
	FreeBytesMin       int64 // data is refused while the leader or a majority has less; 0: 512 MiB
	BufferBytes        int64 // about the most memory for entries; 0: DefaultBufferBytes

	// The rest is for tests and simulations.

	CheckpointBytes int64     // of entries, after which the store records its index; 0: 256 MiB
	KeepBytes       int64     // of the Raft log, for members that are down; 0: 1 GiB
	LogFileBytes    int64     // of a file of the Raft log; 0: 64 MiB
	LevelMax        int       // 0: LevelMax
	Scheduler       Scheduler // nil: goroutines and the machine's clock
}

// Scheduler runs the tasks of a node one at a time, so that a simulation is reproducible. It needs
// oncelog.Options.Manual.
type Scheduler interface {
	Now() time.Time
	Go(task func())
	// Wait suspends the calling task until ready has returned true, or until a time that is not zero.
	Wait(ready func() bool, until time.Time)
	// Alone suspends the calling task until no other one is between Alone and leave. A task that waits
	// inside the store holds locks of the store, on which a second task would block the scheduler.
	Alone() (leave func())
}

func (o Options) withDefaults() Options {
	o.CopyBytesPerSecond = cmp.Or(o.CopyBytesPerSecond, 100<<20)
	o.FreeBytesMin = cmp.Or(o.FreeBytesMin, replica.SpaceMin)
	o.CheckpointBytes = cmp.Or(o.CheckpointBytes, 256<<20)
	o.KeepBytes = cmp.Or(o.KeepBytes, 1<<30)
	o.LogFileBytes = cmp.Or(o.LogFileBytes, 64<<20)
	o.LevelMax = cmp.Or(o.LevelMax, LevelMax)
	o.BufferBytes = cmp.Or(o.BufferBytes, DefaultBufferBytes)
	// A node has no journal, but this limits the runs that the store proposes, of which eight may be in flight.
	o.Store.JournalBytes = cmp.Or(o.Store.JournalBytes, o.BufferBytes/2)
	return o
}

// cacheBytes limits the newest entries that stay in memory, and the entries in flight to each follower.
func (o *Options) cacheBytes() int { return int(o.BufferBytes / 4) }

// SendQueueBytes returns how much the transport may queue for one follower, for a value of Options.BufferBytes. It
// exceeds cacheBytes, so that a follower which catches up rarely loses a message. It is the only limit of new entries for
// a follower that has stalled, because Raft gets those without their data.
func SendQueueBytes(bufferBytes int64) int {
	return int(cmp.Or(bufferBytes, DefaultBufferBytes) / 8 * 3)
}

// queueBytes limits the entries in the inbox, and the leader's entries that are not committed.
func (o *Options) queueBytes() int { return int(o.BufferBytes / 8) }

// copyRateMin keeps a piece of a copy within protocol.StreamTimeout.
const copyRateMin = 64 << 10

func (o Options) validate() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: "+format, append([]any{oncelog.ErrInvalidOptions}, args...)...)
	}
	if err := o.listed().Check(); err != nil {
		return bad("the list of nodes: %v", err)
	}
	switch {
	case o.Peers[o.Node] == "":
		return bad("node %d is not in the list of nodes %q: add its address", o.Node, o.listed())
	case o.Transport == nil:
		return bad("there is no transport")
	case o.CopyBytesPerSecond != 0 && o.CopyBytesPerSecond < copyRateMin:
		return bad("CopyBytesPerSecond is %d, want 0 (100 MiB) or at least %d", o.CopyBytesPerSecond, copyRateMin)
	case o.FreeBytesMin < 0:
		return bad("FreeBytesMin is %d, want 0 (512 MiB) or more", o.FreeBytesMin)
	case o.BufferBytes != 0 && (o.BufferBytes < BufferBytesMin || o.BufferBytes > DefaultBufferBytes):
		return bad("BufferBytes is %d, want 0 (128 MiB) or %d to %d", o.BufferBytes, BufferBytesMin, DefaultBufferBytes)
	case o.Store.Manual && o.Scheduler == nil:
		return bad("Manual is set, but a node of a cluster works in the background")
	}
	return checkInfo(o.Info)
}

func checkInfo(info []byte) error {
	if len(info) > InfoBytesMax {
		return fmt.Errorf("%w: the addresses and the rack of the node take %d bytes, want at most %d", oncelog.ErrInvalidOptions, len(info), InfoBytesMax)
	}
	return nil
}

// listed returns Peers as members that have not joined.
func (o Options) listed() (m protocol.Members) {
	for node, address := range o.Peers {
		m = m.With(protocol.Member{Node: node, Address: address})
	}
	return m
}
