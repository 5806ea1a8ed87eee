package txn

import (
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// The decide functions return the record to log for a request, or the error that refuses
// it. They are pure functions of the state of an id and the request, without a clock,
// lock or log. Only entry.apply changes state.
//
// Those that every transaction needs are methods that fill in a zero decision, and leave it zero after an error.
// Returning a decision through several calls would cost more than making it.

// decision is the result of a request.
type decision struct {
	log    bool        // target must be logged, and is the new state then
	target Transaction // without log: the current state
	// fresh is set if target needs a new producer id: as its own with epoch 0, or as
	// NextID of a prepared or decided transaction.
	fresh bool
	fence bool // the caller must first abort the ongoing transaction, and then repeat the request
	// durable is set for an end that is whole after a power loss, whatever the level of the
	// transaction log: each of its stages is on the disk before the next is written.
	durable  bool
	renews   bool         // the id is not stale afterwards
	prepares bool         // target is prepared, so its records must be durable first
	checks   *Transaction // the prepared transaction, if its records must be checked first
	thorough bool         // see checkExtents
	// memory is the pooled list that has target's partitions, if it differs from that of
	// the last state; otherwise nil.
	memory *partitionList
	// found has the partitions of the last state with their logs. handle.change sets it, and it is valid during that call.
	found partitionList
}

// none is the producer of a request without a producer.
var none = batch.Producer{ID: batch.None, Epoch: batch.None}

// pendingNone is the pending state of an id without a change in progress.
const pendingNone State = -1

// subject is the state of an id, as input of a decide function.
type subject struct {
	*Transaction       // nil: unknown
	pending      State // target of the change in progress
}

// decideInit decides on the initialisation of a producer. The caller has already added
// unknown ids, with a new producer id, epoch -1 and state Empty.
func decideInit(s subject, expected batch.Producer, timeoutMs int32, now int64) (decision, error) {
	current := s.client()
	epoch := current.Epoch
	asks := expected != none && !s.succeeds(expected)
	switch {
	case s.pending != pendingNone:
		return decision{}, ErrConcurrent
	case asks && epoch != batch.None && expected.ID != current.ID && (expected.ID != s.PrevID || expected.Epoch < epochsUsed):
		return decision{}, fenced(expected, current)
	case s.State.decided():
		return decision{}, ErrConcurrent
	case s.State == Ongoing:
		return decision{fence: true}, nil
	}
	d := decision{log: true, target: *s.Transaction}
	t := &d.target
	t.PrevID, t.NextID, t.NextEpoch = s.Producer.ID, batch.None, batch.None
	t.State, t.Partitions = Empty, nil
	t.TimeoutMs, t.StartMs, t.UpdatedMs = timeoutMs, -1, now
	t.ClientVersion = 0
	switch {
	case epoch >= epochsUsed && (!asks || expected.Epoch == epoch):
		d.fresh, t.Producer.Epoch, t.LastEpoch = true, 0, -1
		if asks {
			t.LastEpoch = epoch
		}
	case !asks:
		t.Producer.Epoch, t.LastEpoch = epoch+1, -1
	case expected.Epoch == epoch || epoch == batch.None:
		t.Producer.Epoch, t.LastEpoch = epoch+1, epoch
	case expected.Epoch == s.LastEpoch: // a repeated request whose first response was lost
		t.PrevID = s.PrevID
	default:
		return decision{}, fenced(expected, s.Producer)
	}
	return d, nil
}

// decideAdd decides on adding partitions to a transaction. memory receives the new list of all partitions.
func (d *decision) decideAdd(s subject, p batch.Producer, list []topic.Partition, version protocol, now int64, memory *partitionList) error {
	switch {
	case s.Transaction == nil:
		return unknown()
	case s.pending != pendingNone:
		return ErrConcurrent
	}
	if err := s.identify(p); err != nil {
		return err
	}
	if s.State.decided() {
		return ErrConcurrent
	}
	if s.inDoubt() {
		return s.refuse("nothing can be added to it")
	}
	if version == version2Only && s.hasEndedInEpoch() {
		return fmt.Errorf("%w: the last transaction has ended without a new epoch, so the batches of this one could count as its retries: "+
			"set EndOptions.TV2 for a producer that uses Enlist or appends without Verify, and initialize this one again", ErrInvalidRequest)
	}
	if s.State == Ongoing && s.hasAll(list) {
		d.target = *s.Transaction
		return nil
	}
	d.log = true
	d.target = *s.Transaction
	d.memory = memory
	t := &d.target
	t.PrevID, t.UpdatedMs = s.client().ID, now
	if s.State != Ongoing {
		t.State, t.Partitions, t.StartMs, t.due = Ongoing, nil, now, 0
	}
	memory.names = t.union(memory.names, list)
	t.Partitions = memory.names
	t.ClientVersion = 0
	if version != version1 {
		t.ClientVersion = 2
	}
	return nil
}

// hasEndedInEpoch reports whether the last transaction has ended as in version 1, which leaves the epoch as it is. End
// cannot refuse that for a transaction of version 2, because Flink's sink commits in this way after a failure, and then
// drops the producer. A record of version 0 does not say how its transaction has ended.
func (s subject) hasEndedInEpoch() bool {
	isComplete := s.State == CompleteCommit || s.State == CompleteAbort
	return isComplete && s.ClientVersion != 2 && !s.V0
}

// decideVerify returns an error unless the partitions are part of the transaction.
func decideVerify(s subject, id string, p batch.Producer, list []topic.Partition) error {
	if s.Transaction == nil {
		return unknown()
	}
	if err := s.identify(p); err != nil {
		return err
	}
	if s.State.decided() {
		return ErrConcurrent
	}
	if len(list) == 0 {
		return nil
	}
	if absent := s.missing(list); len(absent) > 0 {
		return &PartitionsError{TransactionalID: id, Partitions: absent}
	}
	return nil
}

// decideEnd decides on a commit or abort by a client.
func (d *decision) decideEnd(s subject, p batch.Producer, commit, tv2 bool, now int64) error {
	switch {
	case s.Transaction == nil:
		return unknown()
	case tv2:
		return d.decideEndTV2(s, p, commit, now)
	}
	if err := s.identify(p); err != nil {
		return err
	}
	if s.pending != pendingNone {
		return ErrConcurrent
	}
	switch s.State {
	case Ongoing:
		d.decideOutcome(s, commit, false, now)
		return nil
	case PrepareCommit, PrepareAbort:
		if commit == (s.State == PrepareCommit) {
			return ErrConcurrent
		}
	case CompleteCommit, CompleteAbort:
		if commit == (s.State == CompleteCommit) {
			d.target = *s.Transaction // once more
			return nil
		}
	}
	return s.cannotEnd(commit)
}

// decideEndTV2 is decideEnd for a producer whose epoch rises with every transaction. The
// epoch distinguishes a late or repeated request from one for another transaction.
func (d *decision) decideEndTV2(s subject, p batch.Producer, commit bool, now int64) error {
	if s.pending != pendingNone && s.pending != PrepareEpochFence {
		return ErrConcurrent
	}
	client := s.client()
	rotated := p.ID == s.PrevID && p.Epoch == epochsUsed && client.Epoch == 0 && p.ID != client.ID
	if p.ID != client.ID && !rotated {
		return s.mismatch(p)
	}
	current := p == client
	retry := rotated || p.Epoch != lastEpoch && p.ID == client.ID && client.Epoch == p.Epoch+1
	if accepted := current || retry; !accepted || retry && (s.State == Empty || s.State == Ongoing) || current && s.State.decided() {
		return fenced(p, client)
	}
	if s.pending != pendingNone {
		return ErrConcurrent
	}
	switch {
	case s.State == Ongoing, current && !commit: // an abort is valid even without an ongoing transaction
		d.decideOutcome(s, commit, true, now)
		return nil
	case current:
		return s.cannotEnd(commit)
	case commit && (s.State == PrepareAbort || s.State == CompleteAbort):
		// The coordinator's abort raises the epoch by one too. Kafka 4.1 takes the commit for a contradicting retry, whose
		// error ends a thread of Kafka Streams (KAFKA-20785).
		return fmt.Errorf("%w: the transaction was aborted, after its timeout or for a newer producer: %w", ErrProducerFenced, s.cannotEnd(commit))
	case commit != (s.State == PrepareCommit || s.State == CompleteCommit):
		return s.cannotEnd(commit)
	case s.State.decided():
		return ErrConcurrent
	}
	d.target = *s.Transaction // once more
	return nil
}

// decideOutcome decides to commit or abort.
func (d *decision) decideOutcome(s subject, commit, tv2 bool, now int64) {
	d.log = true
	d.target = *s.Transaction
	t, client := &d.target, s.client()
	t.PrevID, t.UpdatedMs = client.ID, now
	if t.State = PrepareAbort; commit {
		t.State = PrepareCommit
	}
	if s.State != Ongoing { // an abort without a transaction
		t.Partitions, t.StartMs = nil, now
	}
	if s.inDoubt() {
		d.endPrepared(commit)
	}
	if t.ClientVersion = 0; !tv2 {
		return
	}
	t.ClientVersion, t.LastEpoch = 2, client.Epoch
	d.fresh = client.Epoch >= epochsUsed
	if t.NextEpoch >= 0 { // the epochs of both identities rise: that of the markers and that of the client
		if t.NextEpoch++; d.fresh {
			t.NextEpoch = 0
		}
	}
	t.Producer.Epoch = min(t.Producer.Epoch, epochsUsed) + 1
}

// decideFence aborts an ongoing transaction after its timeout, or because a newer
// producer was initialised. Its markers have an epoch that no producer has, which fences
// its producer in every partition.
func decideFence(s subject, tv2 bool, now int64) (d decision) {
	if s.Producer.Epoch == lastEpoch { // written by Kafka: there is no higher epoch
		d.decideOutcome(s, false, false, now)
		d.target.LastEpoch = -1
		return d
	}
	if tv2 {
		d.decideOutcome(s, false, true, now)
		return d
	}
	d.decideOutcome(s, false, false, now)
	d.target.LastEpoch = -1
	d.target.Producer.Epoch++
	if d.target.NextEpoch >= 0 {
		d.target.NextEpoch = min(d.target.NextEpoch, epochsUsed) + 1
	}
	return d
}

// decideRaise raises the epoch of an id above the epoch known, which a partition has for
// its producer. This fences the producer that wrote there, so that its later commit or
// abort is not mistaken for a repeated one. An ongoing transaction is aborted, and a
// prepared or decided one stays unchanged. markers is the epoch for markers.
func decideRaise(s subject, known int16, tv2 bool, now int64) (d decision, markers int16) {
	known = max(known, s.Producer.Epoch)
	if s.State.decided() || s.inDoubt() {
		return decision{}, known
	}
	raised := *s.Transaction
	raised.Producer.Epoch = known
	if s.State == Ongoing {
		d = decideFence(subject{&raised, s.pending}, tv2, now)
		if known > s.Producer.Epoch {
			d.target.LastEpoch = -1
		}
		return d, d.target.Producer.Epoch
	}
	d = decision{log: true, target: raised}
	t := &d.target
	t.State, t.Partitions, t.StartMs, t.UpdatedMs = Empty, nil, -1, now
	t.PrevID, t.LastEpoch, t.ClientVersion = s.Producer.ID, -1, 0
	if known >= epochsUsed {
		d.fresh, t.Producer.Epoch = true, 0
		return d, lastEpoch
	}
	t.Producer.Epoch++
	return d, t.Producer.Epoch
}

// decideRenew gives a stale id a new producer id, which no client has. The record keeps the old
// one, and the lowest epoch that was not fenced, for succeeds. The time stays, because the id
// was not used.
func decideRenew(s subject) decision {
	if s.pending != pendingRenewal {
		return decision{}
	}
	d := decision{log: true, target: *s.Transaction, fresh: true, renews: true}
	t, client := &d.target, s.client()
	t.State, t.Partitions, t.StartMs, t.ClientVersion = Empty, nil, -1, 0
	t.Producer.Epoch, t.PrevID, t.NextID, t.NextEpoch = 0, client.ID, batch.None, batch.None
	if t.LastEpoch < 0 || t.LastEpoch > client.Epoch {
		t.LastEpoch = client.Epoch
	}
	return d
}

// succeeds reports whether the id was renewed, has had no producer since, and p may have been
// its last one. Then p can be initialised again, as a new producer.
func (s subject) succeeds(p batch.Producer) bool {
	renewed := s.State == Empty && s.Producer.Epoch == 0 && s.PrevID != s.Producer.ID && s.LastEpoch >= 0 && s.LastEpoch < epochsUsed
	return renewed && p.ID == s.PrevID && p.Epoch >= s.LastEpoch
}

// decideComplete returns the state of a transaction after all its markers are written.
func decideComplete(t *Transaction, now int64) (done Transaction) {
	done = *t
	done.State, done.Partitions, done.firsts, done.UpdatedMs = t.State.complete(), nil, nil, now
	done.Producer, done.NextID, done.NextEpoch = t.next(), batch.None, batch.None
	if t.NextEpoch < 0 { // otherwise the decision already has the client's producer id
		done.PrevID = t.Producer.ID
	}
	return done
}

// decideExpire reports whether an id can be removed because it was not used since a cutoff.
func decideExpire(s subject, since clock.Cutoff) bool {
	return s.mayExpire() && since.IsOld(s.UpdatedMs)
}

// decideRestamp reports whether an id needs a new time of its last use, because it might never expire with the one it has.
func decideRestamp(s subject, since clock.Cutoff) bool {
	return s.mayExpire() && since.IsStray(s.UpdatedMs)
}

// mayExpire reports whether only its age keeps an id. An id that has committed a prepared transaction stays, because a
// database may name that at any later time.
func (s subject) mayExpire() bool {
	return s.Transaction != nil && s.pending == pendingNone && s.State.expirable() && s.LastCommitted() == ""
}

// identify returns an error unless p is the producer of the id.
func (s subject) identify(p batch.Producer) error {
	switch client := s.client(); {
	case p.ID != client.ID:
		return s.mismatch(p)
	case p.Epoch != client.Epoch:
		return fenced(p, client)
	}
	return nil
}

func (s subject) cannotEnd(commit bool) error {
	what := "abort"
	if commit {
		what = "commit"
	}
	return fmt.Errorf("%w: %s in state %s", ErrInvalidState, what, s.State)
}

func unknown() error {
	return fmt.Errorf("%w: nothing is known of it", ErrInvalidIDMapping)
}

// mismatch returns the error for another producer id than that of the client. In two-phase commit that
// is how producers are fenced.
func (s subject) mismatch(p batch.Producer) error {
	err := fmt.Errorf("%w: %d, it has %d", ErrInvalidIDMapping, p.ID, s.client().ID)
	if s.twoPhase != nil {
		return fmt.Errorf("%w: %w", ErrProducerFenced, err)
	}
	return err
}

func fenced(got, want batch.Producer) error {
	return fmt.Errorf("%w: producer %d epoch %d, the current is %d epoch %d", ErrProducerFenced, got.ID, got.Epoch, want.ID, want.Epoch)
}
