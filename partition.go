package oncelog

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier/logreader"
	"github.com/oncelog/oncelog/log"
)

// Partition is one partition of a store. Look it up once and keep it for many calls: it stays
// usable after Reopen, and after its topic was deleted and created again. It is safe for
// concurrent use.
//
// In addition to the errors of each method, all return ErrUnknownPartition, ErrClosed, and the
// error with which the partition failed to open.
type Partition struct {
	store *Store
	name  TopicPartition
	log   atomic.Pointer[log.Log] // the last open log; nil: none yet
}

// TopicPartition names a partition of a topic. It is comparable, and prints as
// "topic-index".
//
//	Topic string
//	Index int32
type TopicPartition = storage.TopicPartition

// Find returns a partition. Errors: ErrUnknownPartition, ErrClosed. It also returns a damaged
// partition: Read skips the damage, and Append returns its *CorruptionError.
func (s *Store) Find(tp TopicPartition) (*Partition, error) {
	p := &Partition{store: s, name: tp}
	if _, err := p.readable(); err != nil {
		return nil, err
	}
	return p, nil
}

// Name returns the topic and index of the partition.
func (p *Partition) Name() TopicPartition { return p.name }

// Append does the same as Store.Append for this partition.
func (p *Partition) Append(ctx context.Context, b batch.Batch, o AppendOptions) (a Appended, err error) {
	l, err := p.appendable()
	if err == nil {
		err = p.store.appendTo(ctx, &a, l, b, &o)
	}
	return a, err
}

// AppendDraft does the same as Append for the batch that d stands for, and stores the same bytes.
// An uncompressed batch is encoded directly in the write buffer, so keys and values are copied
// once, and nothing is checked twice. d is neither modified nor kept.
//
// Errors: those of Append, and of batch.Builder.Finish; ErrFault if d has bytes that were read in
// place, and their file has failed. Nothing is stored then. A draft whose greatest timestamp is 0, as
// when the field is left out, gets batch.ErrInvalidTimestamp if the topic would delete it for its age.
func (p *Partition) AppendDraft(ctx context.Context, d *batch.Draft, o AppendOptions) (a Appended, err error) {
	l, err := p.appendable()
	if err == nil {
		err = p.store.leads()
	}
	if err != nil {
		return a, err
	}
	var lo log.AppendOptions
	o.copyTo(&lo)
	if d.Transactional && !d.Control {
		if lo.Guard, err = p.store.enlist(ctx, l, p.name, d.Producer, d.BaseSequence, &o); err != nil {
			return a, p.store.closedCause(p.name, l, err)
		}
	}
	if err = owner.Inside(l).AppendDraft(ctx, &a, d, &lo); err != nil {
		err = p.store.appendErr(ctx, l, err, &o)
	}
	return a, err
}

// BatchBytesMax returns the size of the largest batch that Append takes.
func (p *Partition) BatchBytesMax() (int, error) {
	l, err := p.writable()
	if err != nil {
		return 0, err
	}
	return l.Config().BatchMost(), nil
}

// Await waits until everything that was appended below the offset end is visible, and durable
// if level is stronger than that of the topic. Call it after appends with NoWait.
//
// Errors: ErrOutcomeUnknown, ErrTruncated, ErrInvalidOptions.
func (p *Partition) Await(ctx context.Context, end int64, level Durability) error {
	l, err := p.writable()
	if err != nil {
		return err
	}
	return l.Await(ctx, end, level)
}

// Read returns whole batches, starting with the one that contains offset. Close the result. The
// batches are valid until then.
// If the offset is only in the bucket, Read waits for it, at most for TierOptions.ReadTimeout.
// Errors: ErrInvalidOptions, *OffsetError, *CorruptionError, ErrTierUnavailable.
func (p *Partition) Read(offset int64, o log.ReadOptions) (*Fetched, error) {
	l, err := p.readable()
	if err != nil {
		return nil, err
	}
	f, err := p.store.tier.reader.Read(l, offset, o)
	return f, p.store.closedCause(p.name, l, err)
}

// Offsets returns where the partition starts and ends, and where readers stop.
func (p *Partition) Offsets() (log.Frontiers, error) {
	l, err := p.readable()
	if err != nil {
		return log.Frontiers{}, err
	}
	return l.Frontiers(), nil
}

// Wait waits until the frontier that which selects, such as the high watermark, has reached offset; see Offsets. In a
// read-only store the frontiers never move, and only a Reader follows what another process appends.
func (p *Partition) Wait(ctx context.Context, which log.Frontier, offset int64) error {
	l, err := p.readable()
	if err != nil {
		return err
	}
	return l.Wait(ctx, which, offset)
}

// OffsetForTime returns the first record with a timestamp of at least ms since 1970. Its
// offset is -1 if there is none. It waits for the bucket as Read does.
func (p *Partition) OffsetForTime(ms int64, i Isolation) (log.TimeOffset, error) {
	l, err := p.readable()
	if err != nil {
		return log.TimeOffset{}, err
	}
	return p.store.tier.reader.Search(l, logreader.Query{Timestamp: ms, Isolation: i})
}

// MaxTimestamp returns the first record with the greatest timestamp. Its offset is -1 if there is
// none, or readers at that isolation level do not see it yet. It waits for the bucket as Read does.
func (p *Partition) MaxTimestamp(i Isolation) (log.TimeOffset, error) {
	l, err := p.readable()
	if err != nil {
		return log.TimeOffset{}, err
	}
	return p.store.tier.reader.Search(l, logreader.Query{Greatest: true, Isolation: i})
}

// TimeSearch is a search of Partition.TrySearch.
type TimeSearch struct {
	Timestamp int64 // search as OffsetForTime does
	Greatest  bool  // search as MaxTimestamp does instead
	Isolation Isolation
	// DecompressedMax limits the memory for the decompressed records of one batch. A search that needs more
	// returns batch.ErrDecompressedTooLarge. The default is batch.DefaultDecompressedMax.
	DecompressedMax int
}

// TrySearch does the same as OffsetForTime or MaxTimestamp, but never waits for the bucket. If it
// needs records that are only there, it starts their download and returns a channel instead of a
// result. Call it again when the channel is closed.
func (p *Partition) TrySearch(q TimeSearch) (found log.TimeOffset, retry <-chan struct{}, err error) {
	l, err := p.readable()
	if err != nil {
		return log.TimeOffset{}, nil, err
	}
	return p.store.tier.reader.TrySearch(l, logreader.Query(q))
}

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

// Producer returns the state of a producer id in the partition, and whether it is known.
func (p *Partition) Producer(id int64) (info ProducerInfo, known bool, err error) {
	l, err := p.readable()
	if err != nil {
		return info, false, err
	}
	info, known = l.Producer(id)
	return info, known, nil
}

// Producers returns the state of all producers that the partition remembers, in no order. Appends
// wait meanwhile, so it is meant for tools. The slice belongs to the caller.
func (p *Partition) Producers() ([]ProducerInfo, error) {
	l, err := p.readable()
	if err != nil {
		return nil, err
	}
	return l.Producers(), nil
}

// OngoingTxn is a transaction that has begun in a partition and has no marker there yet.
//
//	Producer      batch.Producer
//	First         int64 // offset of its first batch
//	LastTimestamp int64 // ms since 1970, of its last batch
type OngoingTxn = storage.OngoingTxn

// Ongoing returns the ongoing transactions in the partition, by their first offset. The slice
// belongs to the caller.
func (p *Partition) Ongoing() ([]OngoingTxn, error) {
	l, err := p.readable()
	if err != nil {
		return nil, err
	}
	return l.Ongoing(), nil
}

// EpochEntry is the first offset of a leader epoch.
//
//	Epoch int32
//	Start int64
type EpochEntry = storage.EpochEntry

// Epochs returns the leader epochs of the partition, in order. The slice belongs to the caller.
func (p *Partition) Epochs() ([]EpochEntry, error) {
	l, err := p.readable()
	if err != nil {
		return nil, err
	}
	return l.Epochs(), nil
}

// EpochEnd returns where a leader epoch ends.
func (p *Partition) EpochEnd(epoch int32) (log.EpochEnd, error) {
	l, err := p.readable()
	if err != nil {
		return log.EpochEnd{}, err
	}
	return l.EpochEnd(epoch), nil
}

// EpochFor returns the leader epoch of an offset, or -1 if it is unknown.
func (p *Partition) EpochFor(offset int64) (int32, error) {
	l, err := p.readable()
	if err != nil {
		return 0, err
	}
	return l.EpochFor(offset), nil
}

// DeleteRecords removes the records below offset, and returns the new start of the partition.
// Their bytes leave all files soon afterwards, in the background; see
// docs/concepts/retention-and-compaction.md.
// Errors: *OffsetError, log.ErrNotDeletable.
func (p *Partition) DeleteRecords(ctx context.Context, offset int64) (start int64, err error) {
	if err := p.store.leads(); err != nil {
		return 0, err
	}
	l, err := p.writable()
	if err != nil {
		return 0, err
	}
	p.store.tier.manager.RecordTrims(ctx, []*log.Log{l}, []int64{offset})
	return l.DeleteRecords(ctx, offset)
}

// Metrics returns the counters of the partition since it was opened, and its sizes.
func (p *Partition) Metrics() (log.Metrics, error) {
	l, err := p.readable()
	if err != nil {
		return log.Metrics{}, err
	}
	return l.Metrics(), nil
}

// writable returns the log of the partition, and looks it up again if it was closed.
func (p *Partition) writable() (*log.Log, error) {
	if l := p.log.Load(); l != nil && !owner.Inside(l).Ended() {
		return l, nil
	}
	l, err := p.store.catalog.Partition(p.name)
	if err != nil {
		return nil, err
	}
	p.log.Store(l)
	return l, nil
}

// appendable does the same as writable, but refuses state topics.
func (p *Partition) appendable() (*log.Log, error) {
	if p.name.Internal() {
		return nil, fmt.Errorf("%w: %s is written by Transactions and Groups only", ErrInternalTopic, p.name.Topic)
	}
	return p.writable()
}

// readable does the same as writable, but also returns the log of a damaged partition.
func (p *Partition) readable() (*log.Log, error) {
	if l, err := p.writable(); err == nil {
		return l, nil
	}
	return p.store.readable(p.name)
}

// Deletion names the records that Store.DeleteRecords removes from one partition.
type Deletion struct {
	Partition TopicPartition
	Below     int64 // the new start of the partition; -1: its high watermark
}

// Deleted is the outcome of one Deletion.
type Deleted struct {
	Start int64 // of the partition afterwards, if Err is nil
	Err   error
}

// DeleteRecords does the same as Partition.DeleteRecords for several partitions, and returns their
// outcomes in the same order. One may fail while others succeed. Use it instead of a loop: each call
// rewrites files that list all partitions of the store.
func (s *Store) DeleteRecords(ctx context.Context, deletions []Deletion) []Deleted {
	outcomes := make([]Deleted, len(deletions))
	var logs []*log.Log
	var offsets []int64
	var places []int
	for i, d := range deletions {
		var l *log.Log
		if outcomes[i].Err = s.leads(); outcomes[i].Err == nil {
			l, outcomes[i].Err = s.catalog.Partition(d.Partition)
		}
		if outcomes[i].Err == nil {
			logs, offsets, places = append(logs, l), append(offsets, d.Below), append(places, i)
		}
	}
	s.tier.manager.RecordTrims(ctx, logs, offsets)
	for i, err := range s.catalog.DeleteRecords(ctx, logs, offsets) {
		outcomes[places[i]] = Deleted{Start: logs[i].Frontiers().LogStart, Err: err}
	}
	return outcomes
}
