package workload

import (
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog/internal/basics/cgroup"
)

// Spec describes a workload.
type Spec struct {
	Name       string
	Topics     int
	Partitions int     // of each topic
	Producers  int     // of each topic
	Groups     int     // of each topic
	Consumers  int     // of each group
	Rate       float64 // records per second of all producers; 0: as many as the consumers sustain

	Sizes       []Size
	Payload     []byte  // the value of each record; nil: JSON events or random values
	RandomPool  int     // the number of random values of each size; 0: there are none
	RandomShare float64 // of their bytes, after which they have zeros
	Keys        string  // KeysInOrder, KeysAtRandom, or anything else for none

	Backlog    int64   // bytes of values that the groups lack together before they catch up
	DrainShare float64 // of the backlog, after which they have caught up
	LiveGroups int     // So many groups of each topic do not pause. Only they are timed during the catch-up.

	Transaction    int // records after which a producer commits; 0: there are no transactions
	Warmup, Length time.Duration
}

// Size is a size of values. Its weight says how frequent it is among the others.
type Size struct {
	Bytes  int
	Weight float64
}

// These are the ways to choose among the keys.
const (
	KeysInOrder  = "KEY_ROUND_ROBIN"
	KeysAtRandom = "RANDOM_NANO"
)

// transactionTimeMax is how long a producer may need to fill a transaction. It is well below the clients' timeouts.
const transactionTimeMax = 20 * time.Second

// Check returns an error if the settings contradict each other.
func (s *Spec) Check() error {
	switch {
	case s.Backlog > 0 && s.Rate == 0:
		return errors.New("a backlog needs a producerRate above 0, because the consumers could not catch up otherwise")
	case s.Backlog > 0 && s.Groups == 0:
		return errors.New("a backlog needs consumers, so set subscriptionsPerTopic")
	case s.Transaction > 0 && s.quietTime() > transactionTimeMax:
		return fmt.Errorf("a producer would need %v to fill a transaction, and at most %v is allowed, so raise the rate or lower --transaction",
			s.quietTime().Round(time.Second), transactionTimeMax)
	}
	return nil
}

// quietTime returns how long it may take at the given rate until another record is acknowledged.
func (s *Spec) quietTime() time.Duration {
	records := max(1, float64(s.Topics)*float64(s.Producers)*float64(s.Transaction))
	return s.timeFor(records)
}

// timeFor returns the time in which so many records are due. It is 0 without a rate, and at most a century.
func (s *Spec) timeFor(records float64) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	if s.Rate == 0 {
		return 0
	}
	return time.Duration(min(math.Round(records/s.Rate*float64(time.Second)), float64(century)))
}

// MeanBytes returns the average size of a value.
func (s *Spec) MeanBytes() float64 {
	var bytes, weights float64
	for _, size := range s.Sizes {
		bytes += float64(size.Bytes) * size.Weight
		weights += size.Weight
	}
	return bytes / weights
}

// lagMax returns how many bytes the groups may lack before the producers wait for them.
func (s *Spec) lagMax() int64 {
	if s.Rate == 0 {
		return 64 << 20
	}
	return s.Backlog + 1<<30
}

// segmentBytes returns the size of the topics' segments. Only whole ones are freed, so many partitions need small ones.
func (s *Spec) segmentBytes() int64 {
	return min(max(4<<30/int64(s.Topics*s.Partitions), 2<<20), 128<<20)
}

// trimBytes returns after how many new bytes the records are deleted that all groups have read.
func (s *Spec) trimBytes() int64 { return int64(s.Topics*s.Partitions) * s.segmentBytes() / 2 }

// Needs is about what workloads need at most. The numbers are floats, because a file can ask for any amount.
type Needs struct {
	Partitions, Descriptors, Memory, Disk float64
	Time                                  time.Duration // without the setup and the catch-up
}

// Needs returns what the workload needs in this process, and the space that its records need.
func (s *Spec) Needs(onBroker bool) Needs {
	const (
		baseBytes      = 512 << 20 // of a store or of the clients' heap, in memory and on the disk
		recordBytes    = 100       // beside the value
		partitionBytes = 64 << 10  // for a partition of a store, and for each of its producers
	)
	topics := float64(s.Topics)
	partitions := topics * float64(s.Partitions)
	clients := topics * float64(s.Producers+s.Groups*s.Consumers)
	n := Needs{Partitions: partitions, Memory: baseBytes, Time: s.Warmup + s.Length}
	if s.Backlog > 0 {
		n.Time += s.timeFor(float64(s.Backlog) / s.MeanBytes() / float64(s.Groups-s.LiveGroups))
	}
	overhead := 1 + recordBytes/s.MeanBytes()
	n.Disk = overhead*float64(s.lagMax()+s.trimBytes()) + partitions*float64(s.segmentBytes())
	if s.Rate > 0 && s.Backlog == 0 {
		n.Disk = min(n.Disk, overhead*s.MeanBytes()*s.Rate*n.Time.Seconds())
	}
	n.Disk += baseBytes + partitions*partitionBytes
	for _, size := range s.Sizes {
		n.Memory += float64(max(size.Bytes*s.RandomPool, eventPoolBytes))
	}
	if onBroker {
		n.Descriptors = 4 * clients // A client has a connection for each kind of request.
		n.Memory += clients * (1<<20 + float64(s.Partitions)*(2<<10))
		return n
	}
	n.Descriptors = 1024 // A store closes files when it has too many.
	n.Memory += clients*(128<<10) + partitions*partitionBytes*float64(1+s.Producers)
	return n
}

// Plus returns the needs of two workloads that run together.
func (n Needs) Plus(m Needs) Needs {
	return Needs{n.Partitions + m.Partitions, n.Descriptors + m.Descriptors, n.Memory + m.Memory, n.Disk + m.Disk, max(n.Time, m.Time)}
}

// partitionsMax is the largest number of partitions in a run.
const partitionsMax = 20_000

// Check returns an error that names the first limit that the needs exceed. freeBytes is negative if it is not known.
func (n Needs) Check(freeBytes int64) error {
	var descriptors unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &descriptors); err != nil {
		return fmt.Errorf("read the limit of open files: %w", err)
	}
	limit, err := cgroup.MemoryLimit(os.DirFS("/"))
	if err != nil {
		return fmt.Errorf("read the limit of memory: %w", err)
	}
	memory := machineMemory()
	if limit > 0 {
		memory = min(memory, float64(limit))
	}
	const gib = 1 << 30
	switch {
	case n.Partitions > partitionsMax:
		return fmt.Errorf("it needs %.0f partitions, and the limit is %d, so lower topics or partitionsPerTopic", n.Partitions, partitionsMax)
	case n.Descriptors > float64(descriptors.Cur):
		return fmt.Errorf("it needs %.0f file descriptors, and the limit is %d, so use fewer clients or raise 'ulimit -n'", n.Descriptors, descriptors.Cur)
	case n.Memory > memory:
		return fmt.Errorf("it needs %.1f GiB of memory, and the machine has %.1f GiB, so use fewer partitions, clients or values", n.Memory/gib, memory/gib)
	case freeBytes >= 0 && n.Disk*1.1 > float64(freeBytes):
		return fmt.Errorf("it needs %.1f GiB of disk space, and %.1f GiB are free, so lower --backlog, --rate or --length, or choose another --dir",
			n.Disk*1.1/gib, float64(freeBytes)/gib)
	}
	return nil
}
