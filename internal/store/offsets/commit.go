package offsets

import (
	"context"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// Commit is an offset to commit.
type Commit = storage.OffsetCommit

// Published is the place of a commit in the log.
type Published struct {
	Partition topic.Partition // of __consumer_offsets
	End       int64           // the commit is visible once the high watermark is here; -1: nothing was appended
}

// ExpiryAfter returns Commit.ExpireMs for an offset that is committed now and kept for some ms. The time must come from
// the clock that stamps the commit, because Expire takes the difference of the two as the retention.
func (s *Store) ExpiryAfter(ms int64) int64 {
	now := s.o.Now().UnixMilli()
	return now + min(ms, math.MaxInt64-now)
}

// CheckPositions returns a *CommitError for an offset below 0, or a leader epoch below -1. In a program that uses the
// library, these are mistakes that would lose the position of its group. The store takes them as Kafka does, because
// Kafka's clients reset a group by committing -1 or -2.
func CheckPositions(commits []Commit) error {
	for i := range commits {
		switch c := &commits[i]; {
		case c.Offset < 0:
			return &CommitError{Partition: c.Partition, Reason: fmt.Sprintf("offset %d is below 0", c.Offset), Err: ErrInvalidCommit}
		case c.LeaderEpoch < batch.None:
			return &CommitError{Partition: c.Partition, Reason: fmt.Sprintf("leader epoch %d is below -1", c.LeaderEpoch), Err: ErrInvalidCommit}
		}
	}
	return nil
}

// Check returns a *CommitError if an offset cannot be committed.
func (s *Store) Check(c *Commit) error {
	bad := func(err error, format string, args ...any) error {
		return &CommitError{Partition: c.Partition, Reason: fmt.Sprintf(format, args...), Err: err}
	}
	switch {
	case c.Partition.Topic == "" || len(c.Partition.Topic) > topic.NameBytesMax || c.Partition.Index < 0:
		return bad(ErrInvalidCommit, "there can be no such partition")
	case c.ExpireMs < 0:
		return bad(ErrInvalidCommit, "it expires at %d", c.ExpireMs)
	case len(c.Metadata) > s.o.MetadataBytesMax || len(c.Metadata) > math.MaxInt16:
		return bad(ErrMetadataTooLong, "%d bytes, at most %d are possible", len(c.Metadata), min(s.o.MetadataBytesMax, math.MaxInt16))
	}
	return nil
}

// Commit commits offsets of a group in one batch: all of them or none. It returns once they
// are durable, and every later Fetch returns them. With o.NoWait it returns at once, and the
// caller waits in the log of Published for its End (Log.Await). Of o, only NoWait and
// Durability are used. Commit does not keep commits.
//
// Errors: *CommitError, ErrInvalidGroup; topic.ErrUnknownPartition if __consumer_offsets does
// not exist; *DamageError if the partition cannot be read; those of Logs.CheckOffset and of
// log.Log.Append.
func (s *Store) Commit(ctx context.Context, group string, commits []Commit, o log.AppendOptions) (Published, error) {
	return s.publish(ctx, group, commits, batch.Plain, o)
}

// CommitTransactional commits offsets in the ongoing transaction of a producer: they are
// pending until its marker. The caller first adds the partition of the group (Logs.PartitionOf)
// to the transaction. It passes in o the guard of that partition's log, which it obtained
// before, and which is checked in one step with the append. Everything else is as with Commit,
// but a group without a name is refused.
func (s *Store) CommitTransactional(ctx context.Context, group string, p batch.Producer, commits []Commit, o log.AppendOptions) (Published, error) {
	if err := CheckNamed(group); err != nil {
		return Published{End: unknown}, err
	}
	header := batch.Plain
	header.Producer, header.Transactional = p, true
	return s.publish(ctx, group, commits, header, o)
}

// CheckNamed returns ErrInvalidGroup if offsets of a group cannot be committed in a
// transaction.
func CheckNamed(group string) error {
	if group == "" {
		return fmt.Errorf("%w: the name is empty", ErrInvalidGroup)
	}
	return checkGroup(group)
}

func (s *Store) publish(ctx context.Context, group string, commits []Commit, header batch.BuilderOptions, o log.AppendOptions) (Published, error) {
	nothing := Published{End: unknown}
	if err := checkGroup(group); err != nil {
		return nothing, err
	}
	for i := range commits {
		if err := s.Check(&commits[i]); err != nil {
			return nothing, err
		}
	}
	p, l, err := s.followForCommit(ctx, group)
	if err != nil {
		return nothing, err
	}
	newest, g := p.table.version, p.table.groups[group]
	shares := g != nil && g.records.hasShareState()
	p.mu.Unlock()
	if nothing.Partition = p.Partition; len(commits) == 0 {
		return nothing, nil
	}
	if shares { // Kafka could not load a group of both kinds
		return nothing, fmt.Errorf("%w: %q is a share group, which has no committed offsets; choose another name", ErrInvalidGroup, group)
	}
	if least, most := batchBytesLeast(group, commits), owner.Inside(l).LiveConfig().BatchBytesMax; least > most { // before it takes the memory
		return nothing, fmt.Errorf("%w: the offsets take %d bytes or more, and a batch of %s may have %d; commit fewer at once",
			batch.ErrTooLarge, least, topic.ConsumerOffsets, most)
	}
	w := statetopic.NewWriter()
	defer w.Release()
	b, err := buildCommits(w, group, commits, header, s.o.Now().UnixMilli(), s.valueVersionFor(newest))
	if err != nil {
		return nothing, err
	}
	if err := p.lockTurn(ctx); err != nil {
		return nothing, err
	}
	done := nothing
	err = s.checkExist(commits)
	if err == nil {
		done, err = p.append(ctx, l, b, o)
	}
	p.unlockTurn()
	if err != nil || o.NoWait {
		return done, err
	}
	return done, l.Await(ctx, done.End, o.Durability)
}

// unreadMax is the number of records that commits leave unread. One read of them costs far less than a read for each.
const unreadMax = 64

// followForCommit is followGroup for a commit, which needs only the version of the records and the kind of its group.
// Other commits and markers change neither, so it leaves a few of them to a later call.
func (s *Store) followForCommit(ctx context.Context, group string) (*partition, *log.Log, error) {
	tp, err := s.logs.PartitionOf(group)
	if err != nil {
		return nil, nil, err
	}
	p := s.at(int(tp.Index))
	if l, err := s.logs.Partition(tp); err == nil && ctx.Err() == nil {
		p.mu.Lock()
		if p.servesCommit(l, group) {
			return p, l, nil
		}
		p.mu.Unlock()
	}
	return s.followGroup(ctx, group)
}

// servesCommit reports whether the table is recent enough for a commit to l. Called with mu held.
func (p *partition) servesCommit(l *log.Log, group string) bool {
	f := l.Frontiers()
	if !p.isFrom(l, &f) || p.hasFailed || f.HighWatermark-p.next >= unreadMax {
		return false
	}
	g := p.table.groups[group]
	return g != nil && !g.records.hasShareState() && p.recordsEnd(group).Load() <= p.next
}

// checkExist returns the first error of Logs.CheckOffset. The caller holds the turn.
func (s *Store) checkExist(commits []Commit) error {
	for i := range commits {
		if err := s.logs.CheckOffset(&commits[i]); err != nil {
			return err
		}
	}
	return nil
}

// append appends a batch. The caller holds the turn.
func (p *partition) append(ctx context.Context, l *log.Log, b batch.Batch, o log.AppendOptions) (Published, error) {
	o.Origin, o.NoWait = log.OriginCoordinator, true
	a, err := l.Append(ctx, b, o)
	if err != nil {
		return Published{Partition: p.Partition, End: unknown}, err
	}
	p.backlog.add(b, a.LastOffset+1)
	return Published{Partition: p.Partition, End: a.LastOffset + 1}, nil
}

// batchBytesLeast returns a lower bound of the size of a batch with offsets. Each record repeats the
// names of the group and the topic.
func batchBytesLeast(group string, commits []Commit) (n int) {
	const numbersBytes = 30
	for i := range commits {
		n += numbersBytes + len(group) + len(commits[i].Partition.Topic) + len(commits[i].Metadata)
	}
	return n
}

// buildCommits returns a batch with offsets of a group.
func buildCommits(w *statetopic.Writer, group string, commits []Commit, header batch.BuilderOptions, at int64, version int16) (batch.Batch, error) {
	header.BaseSequence = batch.None
	w.Reset(header)
	for i := range commits {
		c := &commits[i]
		w.Key = grouprecord.AppendOffsetKey(w.Key[:0], group, c.Partition.Topic, c.Partition.Index)
		w.Value = appendValue(w.Value[:0], c, at, version)
		w.Add(at, w.Key, w.Value)
	}
	return w.Finish()
}

// appendValue appends the value of c, which is committed at a time in ms.
func appendValue(dst []byte, c *Commit, at int64, version int16) []byte {
	return grouprecord.AppendOffset(dst, grouprecord.Commit{
		Offset: c.Offset, LeaderEpoch: c.LeaderEpoch, Metadata: c.Metadata, CommitMs: at, ExpireMs: c.ExpireMs,
	}, version)
}
