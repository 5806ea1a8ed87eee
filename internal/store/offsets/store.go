package offsets

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// Logs provides the partitions of __consumer_offsets. Its methods are safe for concurrent
// use.
type Logs interface {
	// PartitionOf returns the partition for the records of a group, which may be absent.
	// Errors: topic.ErrUnknownPartition if the topic does not exist yet; any other error
	// means that the partition is not known.
	PartitionOf(group string) (topic.Partition, error)
	// Nth returns the partition that n others precede, of those that are present. It
	// returns false if there are not as many.
	Nth(n int) (topic.Partition, bool)
	// Complete returns an error if a partition is absent.
	Complete() error
	// Partition returns the open log of a partition. Another log than before means that
	// the partition was opened again or created anew.
	Partition(topic.Partition) (*log.Log, error)
	// CheckOffset returns an error if the partition that an offset belongs to does not exist. It is
	// called in one step with the append of the offset, so that DeleteTopic misses none. It must not wait.
	CheckOffset(*Commit) error
}

// Options of a Store. The zero value uses all defaults.
type Options struct {
	MetadataBytesMax int              // limit of the text beside an offset; 0: 4096
	Retention        time.Duration    // of offsets, for Expire; 0: no limit
	StateRecords     int              // smallest number of records that Trim leaves in a partition; 0: 30 000
	Now              func() time.Time // nil: time.Now
	// Cutoff decides what has reached an age; see clock.Clock. nil: by Now.
	Cutoff func(age time.Duration) clock.Cutoff
	// MayUseReserve reports whether the records of members may use the reserve of a full disk. nil: never.
	MayUseReserve func() bool
	// Scan is for a store that may be opened for a single call. If the first call that needs a
	// partition is Groups or Describe, it keeps no table, and needs little memory beside its result.
	Scan bool
}

// DefaultMetadataBytesMax is the default of Options.MetadataBytesMax, and Kafka's.
const DefaultMetadataBytesMax = 4096

// KafkaRetention is Kafka's default for Options.Retention, which only a broker uses.
const KafkaRetention = 7 * 24 * time.Hour

func (o Options) withDefaults() Options {
	if o.MetadataBytesMax == 0 {
		o.MetadataBytesMax = DefaultMetadataBytesMax
	}
	if o.StateRecords == 0 {
		o.StateRecords = statetopic.RecordsDefault
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Cutoff == nil {
		o.Cutoff = func(age time.Duration) clock.Cutoff { return clock.At(o.Now().Add(-age).UnixMilli()) }
	}
	return o
}

// Store has the committed offsets of all groups. All methods are safe for concurrent use.
// At most one Store may append to a log.
type Store struct {
	o    Options
	logs Logs

	mu         sync.Mutex                   // leaf: adding partitions
	partitions atomic.Pointer[[]*partition] // by index; replaced under mu

	keptFor   atomic.Int64 // see KeepAtLeast
	keepsSent atomic.Bool  // see KeepSent

	version atomic.Int32 // of values in partitions that have none; 0: not determined yet
}

// New returns a store. It reads nothing until a method is called.
func New(o Options, logs Logs) *Store {
	return &Store{o: o.withDefaults(), logs: logs}
}

// present iterates over the partitions that are present.
func (s *Store) present() iter.Seq[*partition] {
	return func(yield func(*partition) bool) {
		for n := 0; ; n++ {
			if tp, ok := s.logs.Nth(n); !ok || !yield(s.at(int(tp.Index))) {
				return
			}
		}
	}
}

// at returns the partition with an index.
func (s *Store) at(n int) *partition {
	if list := s.partitions.Load(); list != nil && n < len(*list) {
		return (*list)[n]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []*partition
	if before := s.partitions.Load(); before != nil {
		list = append(list, *before...)
	}
	for len(list) <= n {
		list = append(list, newPartition(len(list)))
	}
	s.partitions.Store(&list)
	return list[n]
}

// followGroup follows the partition of a group, and returns with its mu held unless there is
// an error.
//
// Errors: those of Logs.PartitionOf and of follow, which name the group.
func (s *Store) followGroup(ctx context.Context, group string) (*partition, *log.Log, error) {
	tp, err := s.logs.PartitionOf(group)
	if err != nil {
		return nil, nil, err
	}
	p := s.at(int(tp.Index))
	l, err := s.follow(ctx, p)
	return p, l, statetopic.NameID(err, group)
}

// Metrics of a store, of what it has read.
type Metrics struct {
	Groups, Offsets, Pending int // groups; offsets committed; offsets pending in transactions
	Transactions             int // with pending offsets, counted in each partition
}

// Metrics returns the metrics. It reads nothing.
func (s *Store) Metrics() (m Metrics) {
	list := s.partitions.Load()
	if list == nil {
		return m
	}
	for _, p := range *list {
		p.mu.Lock()
		m.Groups += len(p.table.groups)
		m.Offsets += p.table.offsets
		m.Pending += p.table.pending
		m.Transactions += len(p.table.transactions)
		p.mu.Unlock()
	}
	return m
}

// checkGroup returns ErrInvalidGroup if no record can name the group.
func checkGroup(group string) error {
	if len(group) > nameBytesMax {
		return fmt.Errorf("%w: the name has %d bytes, at most %d are possible", ErrInvalidGroup, len(group), nameBytesMax)
	}
	return nil
}

// nameBytesMax is the longest name that a key can hold.
const nameBytesMax = 1<<15 - 1

// unknown stands for an offset, epoch or time that is not known.
const unknown = batch.None
