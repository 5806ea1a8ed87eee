package oncelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// Groups has the offsets that consumer groups committed, as Kafka's records in
// __consumer_offsets. All methods are safe for concurrent use.
//
// The state of a group is in one partition of that topic. That partition may be damaged or unreadable, or it may be
// absent because the store is only one of a broker's several directories. Then every method for the group returns a
// *StateError, which wraps ErrStateUnavailable.
//
// Retention or DeleteRecords can move the start of a partition past a group's offset. If the group has missed only
// markers and aborted records, the store moves its offset to the new start. Offsets that Kafka's clients have committed
// do not move, as in Kafka.
type Groups struct {
	//lint:ignore U1000 owner.Inside uses it.
	groupsAccess

	store   *Store
	offsets *offsets.Store
	waiting waitingLines // of Ack.WaitHandled
	gaps    gaps

	mu      sync.Mutex           // leaf
	readers map[subscription]int // open ones
	// earlyReaders also has the closed ones, until the store's first search for expired offsets. It is nil afterwards,
	// and in a store that makes no such search.
	earlyReaders map[subscription]bool
	unmarked     []string // groups of pipelines whose offsets may lack their mark; see findPipelines
	starts       map[subscription]*readerStart
	closedStarts []*readerStart // of the readers that were closed last
}

// subscription is a topic with an open reader of a group.
type subscription struct{ group, topic string }

// Groups returns the committed offsets.
func (s *Store) Groups() *Groups { return s.groups }

// Errors of Groups.
var (
	ErrUnstable        = offsets.ErrUnstable        // an ongoing transaction has an offset there; try again when it has ended
	ErrInvalidGroup    = offsets.ErrInvalidGroup    // the name cannot be stored in a record, or belongs to another kind of group
	ErrUnknownGroup    = offsets.ErrUnknownGroup    // the group does not exist
	ErrShareState      = offsets.ErrShareState      // a share group whose progress is not in this directory
	ErrInvalidCommit   = offsets.ErrInvalidCommit   // an offset is invalid
	ErrMetadataTooLong = offsets.ErrMetadataTooLong // of an offset
	ErrOffsetsDamaged  = offsets.ErrDamaged         // the log of committed offsets is damaged
)

// OffsetCommit is an offset to commit: the record that a group wants next in a partition.
// OffsetOf returns one.
//
//	Partition   TopicPartition
//	Offset      int64  // of the next record to read, at least 0
//	LeaderEpoch int32  // of the last record read; -1 (batch.None): not known
//	Metadata    string // any text of the application
//	// ExpireMs is when the offset may be forgotten, in ms since 1970, as old clients send
//	// it; 0: the store's retention of offsets applies. The leader epoch is not stored with
//	// it.
//	ExpireMs int64
//	// TopicID is the id of the topic that the records were read from, or zero for whichever topic has
//	// the name. If that topic has been deleted, the offset is refused, even if a new topic has its name.
//	TopicID TopicID
type OffsetCommit = storage.OffsetCommit

// OffsetOf returns the commit of an offset: next is the offset that the group reads next.
func OffsetOf(tp TopicPartition, next int64) OffsetCommit {
	return OffsetCommit{Partition: tp, Offset: next, LeaderEpoch: batch.None}
}

// CommitOptions configures Groups.Commit. With the zero value, the commit waits until it is as durable
// as the topic __consumer_offsets requires.
type CommitOptions struct {
	Durability Durability // makes this commit wait for a stronger mode
	NoWait     bool       // returns before the commit is durable; readers still see it only once it is
}

// Commit commits the offsets of a group atomically. When it returns, the offsets are durable, and
// Groups.Fetch returns them.
//
// It returns ErrInvalidGroup, ErrUnknownPartition, ErrOffsetsDamaged, and the errors of Store.Append.
// For an invalid offset, it returns ErrInvalidCommit or ErrMetadataTooLong, which name the partition.
func (g *Groups) Commit(ctx context.Context, group string, commits []OffsetCommit, o CommitOptions) error {
	if err := anyLog.CheckDurability(o.Durability); err != nil {
		return err
	}
	if err := g.prepare(ctx, group, commits); err != nil {
		return err
	}
	if err := offsets.CheckPositions(commits); err != nil {
		return err
	}
	if err := g.storeStarts(ctx, group, commits, false); err != nil {
		return err
	}
	if len(commits) > 0 { // A broker commits nothing, to have the topic of the offsets created.
		g.noteOwn(group)
	}
	_, err := g.offsets.Commit(ctx, group, g.afterGaps(commits), log.AppendOptions{Durability: o.Durability, NoWait: o.NoWait})
	return err
}

// TransactionalCommit is a commit of offsets in the transaction of a producer.
type TransactionalCommit struct {
	Group           string
	TransactionalID string
	Producer        batch.Producer
	// Verify requires that Transactions().AddOffsets has added the group to the transaction, as in
	// version 1 of Kafka's transaction protocol. Without Verify, the commit adds the group.
	Verify  bool
	Offsets []OffsetCommit
	// NoWait returns before the offsets are durable. That is safe for a producer in the store's own
	// process, because the transaction's decision cannot be durable without the offsets. Do not set it
	// for a broker's client, which outlives a crash of the store and could then commit the transaction
	// without its offsets.
	NoWait bool
}

// CommitTransactional commits offsets as part of a transaction. The offsets stay pending until the
// transaction commits. When the call returns, they are as durable as the topic __consumer_offsets
// requires. Txn.SendOffsets uses this method.
//
// It returns ErrNoTransactionalID, ErrFenced, and the errors of Commit, Transactions().Enlist and
// Transactions().Verify.
func (g *Groups) CommitTransactional(ctx context.Context, c TransactionalCommit) error {
	return g.commitPositions(ctx, c, nil)
}

// commitPositions is CommitTransactional. t is nil unless a Producer runs the transaction.
func (g *Groups) commitPositions(ctx context.Context, c TransactionalCommit, t *Txn) error {
	if err := offsets.CheckPositions(c.Offsets); err != nil {
		return err
	}
	isSent := t != nil && g.offsets.KeepsSent()
	if err := g.storeStarts(ctx, c.Group, c.Offsets, isSent); err != nil {
		return err
	}
	g.noteOwn(c.Group)
	c.Offsets = g.afterGaps(c.Offsets)
	if isSent {
		c.Offsets = offsets.WithSentMark(c.Offsets)
	}
	_, err := g.commitTransactional(ctx, c, t)
	return err
}

func (g *Groups) commitTransactional(ctx context.Context, c TransactionalCommit, t *Txn) (done offsets.Published, err error) {
	if err := offsets.CheckNamed(c.Group); err != nil {
		return done, err
	}
	if err := g.prepare(ctx, c.Group, c.Offsets); err != nil {
		return done, err
	}
	tp, err := g.store.catalog.StatePartitionOf(topic.ConsumerOffsets, c.Group)
	if err != nil {
		return done, err
	}
	l, err := g.store.catalog.StateLog(tp)
	if err != nil {
		return done, statetopic.NameID(err, c.Group)
	}
	for i := range c.Offsets { // before the group is added to the transaction
		if err := g.offsets.Check(&c.Offsets[i]); err != nil {
			return done, err
		}
	}
	guard, err := g.store.enlist(ctx, l, tp, c.Producer, batch.None, &AppendOptions{TransactionalID: c.TransactionalID, Verify: c.Verify, txn: t})
	if err != nil {
		return done, err
	}
	return g.offsets.CommitTransactional(ctx, c.Group, c.Producer, c.Offsets, log.AppendOptions{Guard: guard, NoWait: c.NoWait})
}

// OffsetCommitted is the offset that a group has committed for a partition.
//
//	Partition   TopicPartition
//	Offset      int64  // -1: none, as is any negative offset of a Kafka client. 0 is an offset like any other
//	LeaderEpoch int32  // -1: not known
//	Metadata    string // that was committed with it
//	CommitMs    int64  // when, in ms since 1970, or when it was last renewed for a reader; -1 with none
//	// Err is oncelog.ErrUnstable where stable offsets were asked for and an ongoing
//	// transaction holds one. The other fields say none then.
//	Err error
type OffsetCommitted = storage.OffsetCommitted

// Fetch appends to dst the offset that the group has committed for each of the partitions, or -1 if
// there is none. It sees every commit that returned before the call. If stable is set, a partition
// with a pending offset in an ongoing transaction gets the error ErrUnstable. Set stable when a
// consumer takes over from another one, which may be about to commit.
//
// It returns ErrOffsetsDamaged, ErrClosed, and the error of ctx.
func (g *Groups) Fetch(ctx context.Context, dst []OffsetCommitted, group string, partitions []TopicPartition, stable bool) ([]OffsetCommitted, error) {
	if err := g.closed(); err != nil {
		return dst, err
	}
	return g.offsets.Fetch(ctx, dst, group, partitions, offsets.FetchOptions{RequireStable: stable})
}

// unstableError is an ErrUnstable that names the transactional ids whose transactions have the pending offsets.
type unstableError struct {
	ids []string // empty if they are not known, or have just ended
}

func (e *unstableError) Error() string {
	if len(e.ids) == 0 {
		return ErrUnstable.Error()
	}
	return fmt.Sprintf("%v of the transactional id %q; try again later; if its program has crashed, a new producer with that id ends the transaction", ErrUnstable, e.ids[0])
}

func (e *unstableError) Unwrap() error { return ErrUnstable }

// explain returns the error of a result of Fetch with its group and partition, and with the transactions that cause it.
func (g *Groups) explain(ctx context.Context, group string, c OffsetCommitted) error {
	err := c.Err
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrUnstable) {
		err = &unstableError{ids: g.pendingIDs(ctx, group, c.Partition)}
	}
	return fmt.Errorf("group %q, %s: %w", group, c.Partition, err)
}

// pendingIDs returns the transactional ids that have a pending offset of a group in a partition, as far as it can find
// them within a second.
func (g *Groups) pendingIDs(ctx context.Context, group string, tp TopicPartition) (ids []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	s := g.store
	if l, err := s.catalog.Partition(s.Transactions().OffsetsPartition(group)); err == nil {
		_ = l.Await(ctx, l.Frontiers().LogEnd, DurabilityDefault) // Describe shows only durable offsets.
	}
	d, _ := g.Describe(ctx, group) // The caller has an error to return already.
	var producers []int64
	for _, pending := range d.Pending {
		if pending.Partition == tp {
			producers = append(producers, pending.ProducerID)
		}
	}
	if len(producers) == 0 {
		return nil
	}
	incomplete := []txn.State{txn.Ongoing, txn.PrepareCommit, txn.PrepareAbort}
	for _, t := range s.Transactions().List(txn.Filter{ProducerIDs: producers, States: incomplete}) {
		ids = append(ids, t.TransactionalID)
	}
	return ids
}

// FetchAll appends all offsets that a group has committed, ordered by partition. Errors: the
// same as Fetch.
func (g *Groups) FetchAll(ctx context.Context, dst []OffsetCommitted, group string, stable bool) ([]OffsetCommitted, error) {
	if err := g.closed(); err != nil {
		return dst, err
	}
	return g.offsets.FetchAll(ctx, dst, group, offsets.FetchOptions{RequireStable: stable})
}

// GroupInfo describes a consumer group.
//
//	Name         string
//	Kind         GroupKind
//	ProtocolType string // of a classic group: "consumer" of consumers
//	Generation   int32  // of a classic group; -1: none
//	StateMs      int64  // since when a classic group is in its state, in ms since 1970; -1: not known
//	Members      int    // with a record, whether they live or not; -1: the record cannot be read
//	Offsets      int    // committed
//	Pending      int    // in ongoing transactions
//	Transactions int    // ongoing ones that have written to the group
type GroupInfo = storage.Group

// GroupDescription is a consumer group with its offsets.
//
//	GroupInfo                   // embedded, as Group
//	Committed []OffsetCommitted // by partition
//	Pending   []OffsetPending   // by partition and producer id
type GroupDescription = storage.GroupDescription

// OffsetPending is an offset in an ongoing transaction: it is committed with it.
//
//	Partition  TopicPartition
//	ProducerID int64
//	Offset     int64
//	CommitMs   int64 // when it was sent, in ms since 1970
type OffsetPending = storage.OffsetPending

// GroupKind is the protocol of a consumer group. It prints as a word.
type GroupKind = storage.GroupKind

// Kinds of groups.
const (
	GroupSimple   = storage.GroupSimple   // offsets only
	GroupClassic  = storage.GroupClassic  // JoinGroup and SyncGroup
	GroupConsumer = storage.GroupConsumer // KIP-848
	GroupShare    = storage.GroupShare    // KIP-932
	GroupStreams  = storage.GroupStreams  // KIP-1071
)

// List returns all groups, ordered by name. If it cannot read some partitions, it returns an
// error in addition to the groups of the others.
func (g *Groups) List(ctx context.Context) ([]GroupInfo, error) {
	if err := g.closed(); err != nil {
		return nil, err
	}
	return g.offsets.Groups(ctx)
}

// Describe returns one group. Errors: ErrUnknownGroup, ErrOffsetsDamaged.
//
// In a read-only store, the first call of List or Describe needs little memory beside its result.
// Later calls read the offsets of all groups once more, and keep them.
func (g *Groups) Describe(ctx context.Context, group string) (GroupDescription, error) {
	if err := g.closed(); err != nil {
		return GroupDescription{}, err
	}
	return g.offsets.Describe(ctx, group)
}

// Delete removes a group with all its offsets, including those in ongoing transactions, or a
// share group with its progress. The caller must know that the group has no active members. A share
// group is refused while it has an open Queue, or records in a transaction. Errors: ErrUnknownGroup,
// ErrShareState, ErrOffsetsDamaged, those of Append.
func (g *Groups) Delete(ctx context.Context, group string) error {
	if err := cmp.Or(g.store.leads(), g.closed()); err != nil {
		return err
	}
	if err := g.offsets.DeleteGroup(ctx, group); !errors.Is(err, ErrShareState) || g.store.catalog.Total(topic.ShareGroupState) == 0 {
		return err
	}
	if err := g.store.shares.Delete(ctx, group); err != nil {
		return err
	}
	if err := g.offsets.DeleteGroup(ctx, group); !errors.Is(err, ErrUnknownGroup) { // a queue has no other records
		return err
	}
	return nil
}

// DeleteOffsets removes the committed offsets of a group for partitions, and returns how many
// there were. Errors: ErrOffsetsDamaged, those of Append.
func (g *Groups) DeleteOffsets(ctx context.Context, group string, partitions []TopicPartition) (int, error) {
	if err := cmp.Or(g.store.leads(), g.closed()); err != nil {
		return 0, err
	}
	return g.offsets.Delete(ctx, group, partitions)
}

// MemoryBytes returns about how much memory the store takes for groups and their offsets. It counts
// what was read so far, and takes no lock.
func (in groupsInside) MemoryBytes() int64 { return in.Of.offsets.MemoryBytes() }

// Expire removes the offsets that are older than Options.OffsetsRetention, if that is set, from groups without members.
// It never removes the offsets of pipelines. It also keeps an offset while an ongoing transaction commits to its
// partition, or while the group has an open Reader for its topic. It also removes groups that have had neither members
// nor offsets for ten minutes. The store calls it every ten minutes.
func (g *Groups) Expire(ctx context.Context) (int, error) {
	if err := cmp.Or(g.store.leads(), g.closed()); err != nil {
		return 0, err
	}
	return g.expire(ctx, g.reads)
}

// expire is Expire with a function that reports whether a group has a reader for a topic.
func (g *Groups) expire(ctx context.Context, reads func(group, topic string) bool) (int, error) {
	_, unmarked := g.markPipelines(ctx) // What keeps an offset from its mark also keeps it from expiring.
	n, err := g.offsets.Expire(ctx, offsets.ExpireOptions{Reads: reads})
	return n, cmp.Or(err, unmarked)
}

// expireUnread is Expire for the store's task. Its first run may be in Close, when a program has closed the readers
// that it uses in every run. So those count as open.
func (g *Groups) expireUnread(ctx context.Context) error {
	g.mu.Lock()
	early := g.earlyReaders
	g.earlyReaders = nil
	g.mu.Unlock()
	if err := g.closed(); err != nil {
		return err
	}
	reads := func(group, topic string) bool { return early[subscription{group, topic}] || g.reads(group, topic) }
	_, err := g.expire(ctx, reads)
	return errors.Join(err, g.tendGaps(ctx))
}

// published is what a commit has appended.
type published = offsets.Published

// Publish commits offsets of a group without waiting until they are safe: Store.Await does
// that, with the position that Publish returns. So a caller can hold a lock over Publish and
// not over the wait.
//
// Unlike Commit it commits the offsets that can be committed, if others cannot. The errors are
// those of the offsets, in their order, and nil if all are committed. They are those of Commit.
//
// Publish is for brokers, so it also stores a negative offset or leader epoch, as Kafka does. Some clients
// reset a group in this way. Fetch returns such an offset, and a Reader takes it for none.
func (in groupsInside) Publish(ctx context.Context, group string, offsets []OffsetCommit) (Position, []error) {
	g := in.Of
	return g.publish(offsets, func(offsets []OffsetCommit) (published, error) {
		if err := g.prepare(ctx, group, offsets); err != nil {
			return published{}, err
		}
		return g.offsets.Commit(ctx, group, offsets, log.AppendOptions{NoWait: true})
	})
}

// PublishTransactional is Publish for offsets in a transaction. The errors are those of
// CommitTransactional; NoWait of c has no effect.
func (in groupsInside) PublishTransactional(ctx context.Context, c TransactionalCommit) (Position, []error) {
	c.NoWait = true
	return in.Of.publish(c.Offsets, func(offsets []OffsetCommit) (published, error) {
		c.Offsets = offsets
		return in.Of.commitTransactional(ctx, c, nil)
	})
}

// publish calls commit with the offsets that can be committed.
func (g *Groups) publish(offsets []OffsetCommit, commit func([]OffsetCommit) (published, error)) (Position, []error) {
	errs := make([]error, len(offsets))
	possible := g.sift(offsets, errs)
	if len(possible) == 0 {
		return Position{}, errs
	}
	done, err := commit(possible)
	for errors.Is(err, ErrUnknownPartition) { // A topic that was just deleted must not fail the offsets of the others.
		left := g.sift(offsets, errs)
		if len(left) == 0 || len(left) == len(possible) {
			break
		}
		possible = left
		done, err = commit(possible)
	}
	at := Position{TopicPartition: done.Partition, End: max(done.End, 0)}
	if err == nil && len(possible) == len(offsets) {
		return at, nil
	}
	for i := range errs {
		errs[i] = cmp.Or(errs[i], err)
	}
	return at, errs
}

// sift sets the errors of the offsets that cannot be committed, and returns those that have no error.
func (g *Groups) sift(offsets []OffsetCommit, errs []error) (possible []OffsetCommit) {
	for i := range offsets {
		if errs[i] == nil {
			errs[i] = g.check(&offsets[i])
		}
		if errs[i] == nil {
			possible = append(possible, offsets[i])
		}
	}
	return possible
}

// check returns why an offset cannot be committed, or nil.
func (g *Groups) check(c *OffsetCommit) error {
	if err := g.store.catalog.CheckOffset(c); err != nil {
		return err
	}
	return g.offsets.Check(c)
}

// PublishRecords stores records of a group and of its members together with its offsets, all or none.
// It is for group coordinators. A record replaces an earlier one with the same key.
//
// It does not wait until the records are safe: Store.Await does that, with the position that
// PublishRecords returns.
//
// Errors: ErrInvalidGroup if a key is not one of the group; the others of Commit.
func (in groupsInside) PublishRecords(ctx context.Context, group string, records []storage.GroupRecord) (Position, error) {
	if err := in.Of.prepare(ctx, group, nil); err != nil {
		return Position{}, err
	}
	done, err := in.Of.offsets.PublishRecords(ctx, group, records)
	return Position{TopicPartition: done.Partition, End: max(done.End, 0)}, err
}

// Records returns the records of a group and of its members that are current, in the order in
// which they were written. A coordinator reads them when it first needs the group. The call
// waits until those that were published before are safe. The records are copies that belong to the caller.
//
// Errors: ErrOffsetsDamaged, that of ctx, ErrClosed.
func (in groupsInside) Records(ctx context.Context, group string) ([]storage.GroupRecord, error) {
	if err := in.Of.closed(); err != nil {
		return nil, err
	}
	records, err := in.Of.offsets.Records(ctx, group)
	for i := range records {
		records[i].Value = bytes.Clone(records[i].Value)
	}
	return records, err
}

// prepare checks that the partitions exist, and creates __consumer_offsets if necessary.
func (g *Groups) prepare(ctx context.Context, group string, offsets []OffsetCommit) error {
	if err := g.store.leads(); err != nil {
		return err
	}
	for i := range offsets {
		if err := g.store.catalog.CheckOffset(&offsets[i]); err != nil {
			return err
		}
	}
	if _, err := g.store.catalog.StatePartitionOf(topic.ConsumerOffsets, group); !errors.Is(err, ErrUnknownPartition) {
		return err
	}
	return g.store.participants.Create(ctx, topic.ConsumerOffsets)
}

// closed returns ErrClosed if the store is closed and there were no committed offsets. An empty
// result would send a reader back to the start. If there are committed offsets, their
// partitions return the error.
func (g *Groups) closed() error {
	if g.store.catalog.Total(topic.ConsumerOffsets) > 0 {
		return nil
	}
	if _, err := g.store.catalog.Partition(TopicPartition{Topic: topic.ConsumerOffsets}); errors.Is(err, ErrClosed) {
		return fmt.Errorf("committed offsets: %w", err)
	}
	return nil
}

// count adds more to the number of open readers of a topic for a group.
func (g *Groups) count(group, topic string, more int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	of := subscription{group, topic}
	if more > 0 { // Later commits come from the new reader.
		g.forgetClosedStartLocked(of)
	}
	if g.earlyReaders != nil {
		g.earlyReaders[of] = true
	}
	if g.readers[of] += more; g.readers[of] == 0 {
		delete(g.readers, of)
	}
}

func (g *Groups) reads(group, topic string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.readers[subscription{group, topic}] > 0
}

// relocate moves offsets to the right partitions, if an earlier Open did not know how many
// partitions __consumer_offsets has.
func (g *Groups) relocate(ctx context.Context) error {
	if !g.store.catalog.Former(topic.ConsumerOffsets) {
		return nil
	}
	all, err := g.offsets.Relocate(ctx)
	if err == nil && all {
		err = g.store.catalog.ForgetFormer(topic.ConsumerOffsets)
	}
	if err != nil {
		return fmt.Errorf("move committed offsets to the partitions of their groups: %w", err)
	}
	return nil
}

// The following functions make the Start of a reader apply only once to its group. A program may commit only the
// partitions that had records. After a restart, it would skip what has arrived in the others, or take them for new ones and
// read their whole history. So the first commit that follows from a reader also stores where that reader has begun in the
// partitions without an offset. NewReader cannot store that, because its caller may only want to look at the group.

// closedStartsMax is the number of closed readers whose starts wait for a commit.
const closedStartsMax = 100

// readerStart is where the readers of a subscription have begun. Only readers that have got records count.
type readerStart struct {
	of    subscription
	topic TopicID
	// turn is held while the offsets are stored. Other commits of the group wait for it, so that none is replaced by a start.
	turn *wait.Turn

	// Guarded by Groups.mu.
	offsets map[int32]int64 // by partition; those that may not be stored yet
	readers int             // open ones
}

// noteStart passes the starts of the sources to the group, if they are new. The reader has just fetched records.
func (r *Reader) noteStart() {
	o := &r.options
	isNew := !r.isStartNoted && o.Group != "" && o.Topic != "" && o.Start != Earliest()
	if !isNew || len(r.sources) == 0 {
		return
	}
	r.isStartNoted = true
	begun := make(map[int32]int64, len(r.sources))
	for _, s := range r.sources {
		// A read reports why a partition is not available.
		if offset, err := r.view().locate(s.TopicPartition, s.start, o.Isolation); err == nil && offset >= 0 {
			begun[s.Index] = offset
		}
	}
	r.start = r.store.groups.joinStart(r.start, subscription{o.Group, o.Topic}, r.sources[0].topicID, begun)
}

// joinStart adds where a reader has begun to the start of its subscription, and returns that. joined is the result of the
// reader's last call, or nil.
func (g *Groups) joinStart(joined *readerStart, of subscription, topic TopicID, begun map[int32]int64) *readerStart {
	g.mu.Lock()
	defer g.mu.Unlock()
	start := g.starts[of]
	if start == nil || start.topic != topic {
		start = &readerStart{of: of, topic: topic, turn: wait.NewTurn()}
		g.starts[of] = start
	}
	if start != joined {
		start.readers++
	}
	maps.Copy(begun, start.offsets) // The reader that was first has decided.
	start.offsets = begun
	return start
}

// leaveStart is called for a reader that is closed. Its program may still commit what it has read.
func (g *Groups) leaveStart(start *readerStart) {
	g.mu.Lock()
	defer g.mu.Unlock()
	start.readers--
	if len(start.offsets) > 0 {
		g.closedStarts = append(g.closedStarts, start)
		if len(g.closedStarts) <= closedStartsMax {
			return
		}
		start = g.closedStarts[0]
		g.closedStarts = g.closedStarts[1:]
	}
	if g.starts[start.of] == start {
		g.forgetClosedStartLocked(start.of)
	}
}

// forgetClosedStartLocked forgets the start of a subscription, unless one of its readers is open.
func (g *Groups) forgetClosedStartLocked(of subscription) {
	if start := g.starts[of]; start != nil && start.readers == 0 {
		delete(g.starts, of)
	}
}

// storeStarts precedes a commit, and stores the starts from which that follows. With isSent, they get the mark of offsets
// that a transaction has sent. They stay if that aborts, because the reader then returns to them.
func (g *Groups) storeStarts(ctx context.Context, group string, commits []OffsetCommit, isSent bool) error {
	for _, start := range g.startsBefore(group, commits) {
		if err := g.storeStart(ctx, start, isSent); err != nil {
			return fmt.Errorf("commit where the reader of topic %q has begun: %w", start.of.topic, err)
		}
	}
	return nil
}

// startsBefore returns the starts that are not stored yet, and from which some commits follow. It leaves out a topic that
// the group also reads from elsewhere, because the commits may come from that reader.
func (g *Groups) startsBefore(group string, commits []OffsetCommit) (found []*readerStart) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.starts) == 0 {
		return nil
	}
	for i := range commits {
		c := &commits[i]
		start := g.starts[subscription{group, c.Partition.Topic}]
		if start == nil || g.readers[start.of] > start.readers {
			continue
		}
		begun, isKnown := start.offsets[c.Partition.Index]
		if isKnown && c.Offset >= begun && !slices.Contains(found, start) {
			found = append(found, start)
		}
	}
	return found
}

// storeStart commits the offsets of a start in the partitions that have none.
func (g *Groups) storeStart(ctx context.Context, start *readerStart, isSent bool) error {
	if err := start.turn.Lock(ctx); err != nil {
		return err
	}
	defer start.turn.Unlock()
	g.mu.Lock()
	begun := maps.Clone(start.offsets)
	g.mu.Unlock()
	missing, err := g.missingOffsets(ctx, start, begun)
	if err != nil {
		return err
	}
	if isSent {
		missing = offsets.WithSentMark(missing)
	}
	for some := range slices.Chunk(missing, startCommitMax) {
		if err := g.prepare(ctx, start.of.group, some); err != nil {
			return err
		}
		if _, err := g.offsets.Commit(ctx, start.of.group, some, log.AppendOptions{}); err != nil {
			return err
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for index := range begun {
		delete(start.offsets, index)
	}
	return nil
}

// missingOffsets returns those offsets of a start whose partitions have neither a committed nor a pending one. The last
// partition comes first, so that the others never look like new ones.
func (g *Groups) missingOffsets(ctx context.Context, start *readerStart, begun map[int32]int64) (missing []OffsetCommit, err error) {
	if id, _ := g.store.catalog.TopicID(start.of.topic); id != start.topic {
		return nil, nil
	}
	var partitions []TopicPartition
	for _, index := range slices.Backward(slices.Sorted(maps.Keys(begun))) {
		partitions = append(partitions, TopicPartition{Topic: start.of.topic, Index: index})
	}
	committed, err := g.Fetch(ctx, nil, start.of.group, partitions, true)
	for _, c := range committed {
		if c.Err == nil && c.Offset < 0 {
			missing = append(missing, OffsetOf(c.Partition, begun[c.Partition.Index]))
		}
	}
	return missing, err
}
