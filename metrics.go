package oncelog

import (
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/log"
)

// Metrics has the counters and sizes of a store. Counters count since Open and never decrease:
// they include topics deleted and partitions reopened since. Partition.Metrics returns those of
// one partition.
type Metrics struct {
	Topics     int
	Partitions int
	Refused    int // partitions that failed to open; Partition returns the error
	Latched    int // partitions whose appends were disabled by an I/O error
	Damaged    int // partitions in which a read found damage; Partition.Metrics returns the error

	Full       bool  // appends are refused until the disk has room again
	JournalErr error // why nothing becomes durable any more at DurabilityFsync; nil: it does
	FreeBytes  int64 // on the disk, for this user; -1: not known

	Appends, AppendedBytes int64
	Duplicates             int64 // appends of batches that were already stored
	Reads, ReadBytes       int64
	Fetches, FetchWaits    int64 // calls of Fetch, and those of them that waited
	Flushes, Rolls         int64 // of segments
	JournalFlushes         int64 // of the commit journal: each for all partitions at DurabilityFsync
	WrittenOnceBytes       int64 // of buffered batches that bypassed the journal, as bulk data does
	Checkpoints            int64 // of partitions
	CheckpointWrites       int64 // of the checkpoint files
	NoSpace                int64 // appends refused because the disk was full
	Stalled                int   // partitions and transactions with an operation that is waiting for longer than 5 s; see EventStalled
	Stalls                 int64 // how often operations began to stall
	IndexFallbacks         int64 // how often an index was wrong, which required a scan of the log
	Segments, OpenSegments int
	Bytes                  int64 // of all segments
	MappedBytes            int64 // of the mapped windows of segments; see Options.MappedBytes
	Producers              int
	ProducerBytes          int64 // memory of their state
	ProducersEvicted       int64
	OpenTransactions       int // partitions with at least one ongoing transaction

	Compactions          int64 // cleanings of a partition that succeeded; Store.Compaction describes one partition
	CompactionReadBytes  int64
	CompactionFreedBytes int64
	CompactionDirtyBytes int64 // that may be cleaned, as of the last look of the cleaner
	CompactionsStopped   int   // partitions whose last cleaning failed
	ErasuresWaiting      int   // partitions whose deleted records stay in a segment until the disk has space for its copy

	// These count the records that queues and Kafka's share groups will never process. In a cluster only the
	// leader counts them, from the beginning of its term.
	QueueGivenUp int64 // rejected, or at the delivery limit; see EventRecordsGivenUp
	QueueMissed  int64 // deleted or compacted before they were finished; may include markers and aborted records

	Tier TierMetrics
}

// A partition learns of new room only with its next append. So a disk that has refused one also stops being Full once it
// has roomAgainBytes free, or has gained roomGainedBytes since the refusal.
const (
	roomAgainBytes  = 128 << 20
	roomGainedBytes = 8 << 20
)

// Metrics returns the current metrics. It locks every partition briefly, one after the other,
// and asks the file system for its free space. After Close it returns the last counts.
func (s *Store) Metrics() Metrics {
	journal := s.catalog.JournalStats()
	m := Metrics{
		Topics: s.catalog.TopicCount(), CheckpointWrites: s.catalog.CheckpointWrites(), OpenSegments: s.files.Open(),
		JournalFlushes: journal.Runs, WrittenOnceBytes: journal.Referred,
		Fetches: s.fetches.Load(), FetchWaits: s.waits.Load(), Stalled: int(s.stalled.Load()), Stalls: s.stalls.Load(),
		MappedBytes: int64(s.files.Windows()) * segment.WindowStride, Tier: s.tier.metrics(),
	}
	m.Tier.RestorePoints = s.tierWork.pointMetrics()
	m.Full, m.FreeBytes = s.catalog.Room()
	lacksJournal := s.catalog.LacksJournal(m.FreeBytes)
	closed := s.catalog.Count(func(_ TopicPartition, l *log.Log, err error) {
		m.Partitions++
		if l == nil {
			m.Refused++
			return
		}
		p := l.Metrics()
		if p.Full {
			hasGained := !lacksJournal && hook.Log(l).HasGainedSpace(m.FreeBytes, roomGainedBytes)
			p.Full = !hasGained && m.FreeBytes < roomAgainBytes
		}
		m.add(p)
	})
	m.add(closed)
	m.QueueGivenUp, m.QueueMissed = s.shares.Losses()
	m.JournalErr = s.catalog.JournalErr()
	c := s.catalog.CompactionMetrics()
	m.Compactions, m.CompactionReadBytes, m.CompactionFreedBytes = c.Runs, c.ReadBytes, c.FreedBytes
	m.CompactionDirtyBytes, m.CompactionsStopped = c.DirtyBytes, c.Stopped
	m.ErasuresWaiting = s.catalog.ErasuresWaiting()
	return m
}

func (m *Metrics) add(p log.Metrics) {
	m.Appends += p.Appends
	m.AppendedBytes += p.AppendedBytes
	m.Duplicates += p.Duplicates
	m.Reads += p.Reads
	m.ReadBytes += p.ReadBytes
	m.Flushes += p.Flushes
	m.Rolls += p.Rolls
	m.Checkpoints += p.Checkpoints
	m.NoSpace += p.NoSpace
	m.IndexFallbacks += p.IndexFallbacks
	m.Segments += p.Segments
	m.Bytes += p.Bytes
	m.Producers += p.Producers
	m.ProducerBytes += int64(p.ProducerBytes)
	m.ProducersEvicted += p.ProducersEvicted
	if p.OpenTransactions {
		m.OpenTransactions++
	}
	m.Full = m.Full || p.Full
	if p.Failed != nil {
		m.Latched++
	}
	if p.Damage != nil {
		m.Damaged++
	}
}
