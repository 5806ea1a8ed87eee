package txn

import (
	"fmt"

	"github.com/oncelog/oncelog/batch"
)

// decidePrepare decides on preparing the transaction of a producer under a new id.
func decidePrepare(s subject, p batch.Producer, id PreparedID, now int64) (decision, error) {
	if err := s.idle(); err != nil {
		return decision{}, err
	}
	switch err := s.identify(p); {
	case err != nil:
		return decision{}, err
	case s.inDoubt() && p != s.Producer:
		return decision{}, s.refuse("resolve it first")
	case s.inDoubt():
		return decision{target: *s.Transaction}, nil // once more
	}
	d := decision{log: true, target: *s.Transaction, prepares: true}
	t := &d.target
	if s.State != Ongoing {
		t.State, t.Partitions, t.StartMs, t.due = Ongoing, nil, now, 0
	}
	t.PrevID, t.UpdatedMs, t.ClientVersion, t.V0 = p.ID, now, 2, false
	t.twoPhase = &twoPhase{outcomes: s.outcomes(), prepared: id, preparedMs: now, timeoutMs: s.TimeoutMs}
	t.TimeoutMs, t.due = noTimeout, 0
	return d, nil
}

// decideTakeOver is decideInit for an id with a prepared transaction. The transaction keeps the identity
// of its records, and the new producer gets a producer id of its own, which fences all earlier ones.
func decideTakeOver(s subject, expected batch.Producer, twoPhase bool, timeoutMs int32, now int64) (decision, error) {
	switch {
	case s.pending != pendingNone:
		return decision{}, ErrConcurrent
	case expected != none && expected != s.client():
		return decision{}, fenced(expected, s.client())
	case !twoPhase:
		return decision{}, s.refuse("only a producer with TwoPhase can take over this transactional id; start one, or force an outcome with `oncelog txn`")
	}
	d := decision{log: true, target: *s.Transaction, durable: true}
	t, next := &d.target, *s.twoPhase
	next.timeoutMs = timeoutMs
	t.PrevID, t.LastEpoch, t.UpdatedMs, t.twoPhase = s.client().ID, batch.None, now, &next
	d.fresh, t.NextEpoch = true, 0
	return d, nil
}

// decideResolve decides on the outcome of a transaction, given the id that the other system has.
func decideResolve(s subject, p batch.Producer, stored PreparedID, now int64) (decision, error) {
	if err := s.idle(); err != nil {
		return decision{}, err
	}
	err := s.identify(p)
	if err != nil && (s.State == CompleteCommit || s.State == CompleteAbort) { // the call may be repeated
		err = new(decision).decideEndTV2(s, p, s.State == CompleteCommit, now)
	}
	if err != nil {
		return decision{}, err
	}
	commit := s.inDoubt() && stored == s.twoPhase.prepared
	if last := s.outcomes().committed; !commit && stored != last.id && (stored != "" || last.forced) {
		return decision{}, s.diverged(stored)
	}
	if s.State != Ongoing {
		return decision{target: *s.Transaction}, nil
	}
	var d decision
	d.decideOutcome(s, commit, true, now)
	d.thorough = true
	return d, nil
}

// decideForce decides on the outcome that an operator gives a prepared transaction. The id continues
// with a producer id that no client has.
func decideForce(s subject, prepared PreparedID, commit bool, now int64) (decision, error) {
	if s.Transaction == nil {
		return decision{}, ErrUnknownID
	}
	switch past := s.outcomes(); {
	case prepared != "" && past.of(commit).id == prepared:
		return decision{target: *s.Transaction}, nil // once more
	case !s.inDoubt():
		return decision{}, fmt.Errorf("%w: it has no prepared transaction", ErrInvalidState)
	case prepared != s.twoPhase.prepared:
		return decision{}, fmt.Errorf("%w: its prepared transaction is %s, not %.64q", ErrInvalidState, s.twoPhase.prepared, prepared)
	case s.pending != pendingNone:
		return decision{}, ErrConcurrent
	}
	var d decision
	d.decideOutcome(s, commit, true, now)
	d.fresh, d.target.NextEpoch, d.target.LastEpoch, d.checks = true, 0, batch.None, nil
	d.target.twoPhase.of(commit).forced = true
	return d, nil
}

// endPrepared adds to the decision of a prepared transaction what it changes beside the state.
func (d *decision) endPrepared(commit bool) {
	t := &d.target
	if commit {
		before := *t
		d.checks = &before
	}
	ended := &twoPhase{outcomes: t.twoPhase.outcomes}
	*ended.of(commit) = outcome{id: t.twoPhase.prepared}
	t.TimeoutMs, t.twoPhase = t.twoPhase.timeoutMs, ended
	d.durable = true
}

// idle returns an error unless the id is known, and no change of it is in progress.
func (s subject) idle() error {
	switch {
	case s.Transaction == nil:
		return unknown()
	case s.pending != pendingNone || s.State.decided():
		return ErrConcurrent
	}
	return nil
}

// refuse returns the error for a request that a prepared transaction does not allow.
func (s subject) refuse(advice string) error { return errPrepared(s.twoPhase.prepared, advice) }

// forceAdvice is for operators who try to end the prepared transaction of an id like an ordinary one.
const forceAdvice = "its database may have committed it; start the producer of %q, or force an outcome with `oncelog txn`"

func errPrepared(id PreparedID, advice string) error {
	return fmt.Errorf("%w as %s: %s", ErrPrepared, id, advice)
}

// diverged returns the error for a stored id that is neither prepared nor the last committed one.
func (s subject) diverged(stored PreparedID) error {
	past := s.outcomes()
	var why string
	switch {
	case stored == "":
		why = "the database names no transaction"
	case !stored.valid():
		why = fmt.Sprintf("the database has %.64q, which is unknown and not an id that Prepare returns", stored)
	case stored == past.aborted.id && past.aborted.forced:
		why = fmt.Sprintf("the database names the transaction %s, which was aborted by an operator", stored)
	case stored == past.aborted.id:
		why = fmt.Sprintf("the database names the transaction %s, which was aborted", stored)
	default:
		why = fmt.Sprintf("the database names the transaction %s, which is unknown, as after restoring only the database or only the log", stored)
	}
	if past.committed.forced {
		why += fmt.Sprintf(", and an operator has forced the commit of %s", past.committed.id)
	}
	advice := fmt.Sprintf("reconcile their data, and then store the id %q in the database", past.committed.id)
	if s.inDoubt() {
		advice += fmt.Sprintf(" to abort the prepared transaction, or %q to commit it", s.twoPhase.prepared)
	}
	return fmt.Errorf("%w: %s; nothing has changed: %s", ErrDiverged, why, advice)
}
