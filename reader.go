package oncelog

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/log"
)

// ReaderOptions of NewReader. Either Topic or Partitions must be set.
type ReaderOptions struct {
	Topic      string           // read all partitions of this topic
	Partitions []TopicPartition // or read these
	// FollowNewPartitions makes a reader of a Topic also read the partitions that are added later,
	// from their first record or the committed offset of Group. If the topic is created again, the
	// reader continues with the partitions of the new one. Position and Offsets have a new partition
	// after the next read.
	//
	// Partitions that were added while no reader of Group was running begin at their first record
	// too. These are the ones after the last partition in which the group has a committed offset.
	// So if Start is set, commit all of Reader.Offsets, and not only the partitions that had records.
	//
	// Without this option, the reader keeps the partitions that it had when it was created. If the
	// topic gets more, it reports EventPartitionsUnread.
	FollowNewPartitions bool
	// Isolation is ReadUncommitted by default, as in Kafka's clients. ReadCommitted shows a
	// transaction completely or not at all.
	Isolation Isolation
	// Start is where the reader begins. The zero value is the first record.
	Start Start
	// Group makes the reader begin at the last committed offsets of the group, and at Start in
	// partitions without one. If an ongoing transaction commits offsets there, NewReader
	// returns ErrUnstable. Create the transactional producer first, which ends the transaction
	// of its predecessor, or does so in Resolve if it has TwoPhase.
	//
	// Readers of one group do not divide its partitions among them, as Kafka's consumers do:
	// each reads all partitions that it was given. Give them different Partitions.
	Group string
	// Reset is where the reader continues in a partition that does not have the required
	// offset. The zero value is the first record for a reader with a Group, and an error for
	// others.
	Reset Reset
	// BytesMax limits how much is read at once, over all partitions; 0: 50 MiB.
	BytesMax int
	// ReuseRecords makes Poll use the memory of its earlier results again, so that it allocates nothing. Its records
	// are then valid only until the next Poll, and the reader keeps the memory of eight results. Set it if you finish
	// with the records before you poll again. Send copies a message, so a pipeline can.
	ReuseRecords bool
}

func (o *ReaderOptions) validate() error {
	switch {
	case (o.Topic == "") == (len(o.Partitions) == 0):
		return fmt.Errorf("%w: a reader needs a Topic or Partitions, and not both", ErrInvalidOptions)
	case o.FollowNewPartitions && o.Topic == "":
		return fmt.Errorf("%w: FollowNewPartitions needs a Topic instead of Partitions", ErrInvalidOptions)
	case o.Reset > ResetNone:
		return fmt.Errorf("%w: Reset is %d, want ResetEarliest, ResetLatest or ResetNone", ErrInvalidOptions, o.Reset)
	}
	return hook.CheckIsolation(o.Isolation)
}

// Reader returns the records of some partitions. Those of one partition are in the order of
// their offsets. Control records are left out, and at ReadCommitted the records of ongoing and
// aborted transactions.
//
// A Reader is meant for one goroutine at a time. A read or seek that overlaps another one changes
// nothing, and returns an error that names the concurrent use. A loop counts as a read except while
// its body runs. The body, or another goroutine meanwhile, may call any method: each record goes to
// one caller, and the record of the body stays intact. Next cannot protect its records as well; see
// there. Position, Positions, Offsets, Lag and CaughtUp must not overlap a read or seek, which is not
// checked. Another goroutine may call Close at any time to end a loop or a wait.
//
// Damaged or deleted data ends an iteration with an error (*CorruptionError,
// ErrUnknownPartition), and so does an offset out of range (*OffsetError), unless
// ReaderOptions.Reset says where to continue. The positions stay, and Seek can continue
// elsewhere. After ErrTierUnavailable, read again later.
//
// If a topic is deleted and created again, a position in the old one counts as out of range, so that the
// reader never skips the first records of the new one unnoticed. So does a position after records that the partition
// has lost, as it can in Store.Reopen, even if new records have taken their offsets. A reader that resets then
// continues at the first new record, like its group.
type Reader struct {
	store   *Store
	options ReaderOptions
	sources []*source
	byName  map[TopicPartition]*source // the same
	results []FetchResult
	asked   []FetchRequest
	reading []*source // the source of each request and result
	due     []*source // the sources that a waiting fetch reads
	watches watches   // of the other sources
	next    int       // index in sources at which the next fetch begins
	current int       // index in results of the current one
	drops   int       // how often results were dropped
	unpacks int64     // the highest source.unpacked
	loans   loans
	polls   polls

	layoutChanged <-chan struct{} // of the store's partitions when followTopic last looked; nil until then
	unread        atomic.Int32    // partitions of the topic that EventPartitionsUnread has named

	guard   readerGuard
	closed  atomic.Bool     // Close was called
	closing context.Context // ends with Close, to end a wait for records
	cancel  context.CancelFunc

	followed followed // for a read-only store
}

// source is one partition of a reader.
type source struct {
	TopicPartition
	view  consumerview.View
	start Start // where the reader began; Latest and AtTime are replaced by the offset

	topicID TopicID  // of the topic to which the position belongs
	log     *log.Log // in which the position is known to be right, and which may be closed; nil: none yet

	// unpacked identifies the decompressed records that view has, among all those of the reader; 0: none.
	unpacked int64

	seeks   int  // calls of SeekTo
	index   int  // in Reader.sources
	due     bool // it is in Reader.due
	watched bool // its watch was started, and its index has not been received since
}

// NewReader creates a reader. Close it.
//
// Errors: ErrInvalidOptions, ErrUnknownPartition, ErrUnstable, ErrClosed, the error with which a
// partition failed to open.
func (s *Store) NewReader(o ReaderOptions) (*Reader, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	partitions := o.Partitions
	if o.Topic != "" {
		t, err := s.Topic(o.Topic)
		if err != nil {
			return nil, err
		}
		for _, index := range t.Partitions {
			partitions = append(partitions, TopicPartition{Topic: o.Topic, Index: index})
		}
	}
	r := &Reader{store: s, options: o, byName: make(map[TopicPartition]*source, len(partitions))}
	r.closing, r.cancel = context.WithCancel(context.Background())
	for _, tp := range partitions {
		if r.find(tp) != nil {
			return nil, fmt.Errorf("%w: %s is given twice: its records would be, too", ErrInvalidOptions, tp)
		}
		s := r.newSource(tp)
		r.addSource(s)
		if err := r.seek(tp, o.Start); err != nil {
			return nil, err
		}
		if s.start = o.Start; o.Start.kind != startEarliest {
			s.start = AtOffset(s.view.Position)
		}
	}
	if o.Group != "" && o.FollowNewPartitions && o.Start != Earliest() {
		if err := r.startLaterPartitionsAtFirst(context.Background(), partitions); err != nil {
			return nil, err
		}
	}
	if o.Group != "" {
		r.join(1)
		if err := r.ToCommitted(context.Background()); err != nil {
			r.Close()
			return nil, err
		}
	}
	return r, nil
}

// join keeps the offsets of the group from expiring while the reader is open, even if there is
// nothing new to commit. −1 ends that.
func (r *Reader) join(more int) {
	if r.options.Topic != "" { // Its sources may be changing on another goroutine.
		r.store.groups.count(r.options.Group, r.options.Topic, more)
		return
	}
	for _, s := range r.sources {
		r.store.groups.count(r.options.Group, s.Topic, more)
	}
}

// Close releases the memory of the reader. It does not change a record that the body of a loop or the
// caller of Next is using. With Options.OffsetsRetention, the offsets of its group can expire from now on. Reads
// and seeks return ErrClosed afterwards, and so does a read that is waiting on another goroutine. A second Close
// does nothing.
func (r *Reader) Close() {
	if !r.closed.Swap(true) {
		r.cancel()
		if r.options.Group != "" {
			r.join(-1)
		}
	}
	r.releaseIfFree()
}

// release releases the memory of a closed reader.
func (r *Reader) release() {
	r.drop()
	for _, s := range r.sources {
		s.view.Close()
	}
	r.polls = polls{}
	r.watches.close()
	r.closeView()
}

// drop discards what was fetched and not returned.
func (r *Reader) drop() {
	r.loans.closeResults(r.results)
	r.results, r.current = r.results[:0], 0
	r.drops++
}

// keepUnpacked is the Keep function of the view of a source.
func (r *Reader) keepUnpacked(s *source) *batch.Records {
	kept := r.loans.keepDecoder(s.unpacked)
	r.unpacks++
	s.unpacked = r.unpacks
	return kept
}

// find returns the source of a partition, or nil.
func (r *Reader) find(tp TopicPartition) *source { return r.byName[tp] }
