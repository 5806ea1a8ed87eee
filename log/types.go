package log

import "github.com/oncelog/oncelog/internal/storage"

// TopicPartition names a partition, and prints as "orders-0". Its fields are:
//
//	Topic string
//	Index int32
type TopicPartition = storage.TopicPartition

// FS is a file system, such as an oncelog.MemFS. oncelog.FS describes its methods.
type FS = storage.FS

// Guard lets a transactional batch begin a transaction in a log. It proves that the coordinator was asked after the
// producer's last transaction ended there. Log.Guard returns it, and 0 is none.
type Guard = storage.Guard

// ProducerInfo is what a partition remembers of a producer.
//
//	Producer         batch.Producer
//	LastSequence     int32 // -1: no batch of this epoch, or of a coordinator
//	OffsetDelta      int32 // last offset minus first of the last batch
//	CoordinatorEpoch int32 // -1: no marker so far
//	Batches          int   // remembered: 0 to 5; of a snapshot 0 or 1
//	LastOffset       int64 // of the last batch; -1 if Batches is 0
//	LastTimestamp    int64 // ms since 1970, of the last batch or marker
//	TxnFirst         int64 // first offset of the ongoing transaction; -1: none
type ProducerInfo = storage.ProducerInfo

// OngoingTxn is a transaction that has begun in a partition and has no marker there yet.
//
//	Producer      batch.Producer
//	First         int64 // offset of its first batch
//	LastTimestamp int64 // ms since 1970, of its last batch
type OngoingTxn = storage.OngoingTxn

// EpochEntry is the first offset of a leader epoch.
//
//	Epoch int32
//	Start int64
type EpochEntry = storage.EpochEntry
