//go:build interop

package interop

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// The transactional ids of TestPrepared. Each has a topic and a group with the same name.
const (
	idKept        = "kept"        // is prepared, and Kafka leaves it alone
	idDropped     = "dropped"     // the same, but the database has not committed it
	idTakenOver   = "taken-over"  // the same, after a new producer has fenced the one that prepared it
	idEmpty       = "empty"       // the same, without records
	idInitialized = "initialized" // is prepared, and a client of Kafka initializes the id
	idBoth        = "both"        // is taken over, and then initialized
	idCommitted   = "committed"   // was prepared and committed
	idUnprepared  = "unprepared"  // shows that Kafka has looked for transactions after their timeout
)

// TestPrepared gives Kafka a directory with transactions that were prepared a month ago, and takes it back.
func TestPrepared(t *testing.T) {
	k, dir := &theKafka, filepath.Join(theKafka.work, "prepared")
	states := map[string]string{idKept: "Ongoing", idDropped: "Ongoing", idTakenOver: "Ongoing", idEmpty: "Ongoing",
		idInitialized: "Ongoing", idBoth: "Ongoing", idCommitted: "CompleteCommit", idUnprepared: "CompleteAbort"}
	b := k.start(t, dir, idleCleaner)
	b.run(t, "Initialize", slices.Sorted(maps.Keys(states))...)
	b.stop(t)

	ids := prepareAll(t, b, slices.Sorted(maps.Keys(states)))
	k.wantSound(t, b.data())

	b = k.start(t, dir, append([]string{"transaction.abort.timed.out.transaction.cleanup.interval.ms=100"}, eagerCleaner...))
	b.awaitStates(t, "prepared", states)
	b.run(t, "Initialize", idInitialized, idBoth)
	states[idInitialized], states[idBoth] = "Empty", "Empty"
	b.awaitStates(t, "prepared-initialized", states)
	b.stop(t)

	store := b.openAt(t, 0)
	ids[idDropped] = ""
	for id, stored := range ids {
		var want error
		if states[id] == "Empty" {
			want = oncelog.ErrDiverged
		}
		producer := twoPhase(t, store, id)
		if err := errors.Join(producer.Resolve(t.Context(), stored), producer.Close(t.Context())); !errors.Is(err, want) {
			t.Errorf("%s: Resolve returns %v, want %v", id, err, want)
		}
	}
	closeStore(t, store) // DumpLogSegments would now report the batches that Kafka's cleaner has emptied

	for _, id := range []string{idKept, idTakenOver, idEmpty} {
		states[id] = "CompleteCommit"
	}
	states[idDropped] = "CompleteAbort"
	states[idCommitted] = "Empty" // a new producer has it
	b = k.start(t, dir, idleCleaner)
	b.awaitStates(t, "prepared-resolved", states)
	b.stop(t)
}

// openAt opens the directory of a stopped broker, with a clock that is off by shift.
func (b *broker) openAt(t *testing.T, shift time.Duration) *oncelog.Store {
	t.Helper()
	return open(t, b.data(), oncelog.Options{MetadataDir: filepath.Join(b.dir, "meta"), Now: func() time.Time { return time.Now().Add(shift) }})
}

func twoPhase(t *testing.T, store *oncelog.Store, id string) *oncelog.Producer {
	t.Helper()
	p, err := store.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: id, TwoPhase: true})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// prepareAll leaves the transactions of the ids in a directory, and returns their prepared ids.
func prepareAll(t *testing.T, b *broker, all []string) map[string]oncelog.PreparedID {
	ctx, ids := t.Context(), map[string]oncelog.PreparedID{}
	store := b.openAt(t, -30*24*time.Hour)
	defer closeStore(t, store)
	for _, id := range all {
		producer := twoPhase(t, store, id)
		resolveErr := producer.Resolve(ctx, "")
		tx, err := producer.Begin(ctx)
		if err = errors.Join(resolveErr, err); err != nil {
			t.Fatal(err)
		}
		if id != idEmpty {
			_, err = tx.Send(ctx, id, oncelog.Message{Value: []byte("order")})
			err = errors.Join(err, tx.SendOffsets(ctx, id, oncelog.OffsetOf(oncelog.TopicPartition{Topic: id}, 0)), producer.Flush(ctx))
		}
		if err == nil && id != idUnprepared {
			ids[id], err = tx.Prepare(ctx)
		}
		switch id {
		case idCommitted:
			err = errors.Join(err, tx.Commit(ctx))
		case idTakenOver, idBoth:
			err = errors.Join(err, twoPhase(t, store, id).Close(ctx))
		}
		if err != nil {
			t.Fatalf("%s: %v", id, err)
		}
	}
	return ids
}

// awaitStates waits until Kafka describes the ids with these states. Its consumers must then wait at the
// ongoing transactions, and get the records and offsets of the committed ones only.
func (b *broker) awaitStates(t *testing.T, name string, want map[string]string) {
	t.Helper()
	var u *truth
	for i, got := 0, map[string]string{}; !maps.Equal(got, want); i++ {
		if i == 4 {
			t.Fatalf("Kafka has the states %v, want %v", got, want)
		}
		u = b.observeSome(t, fmt.Sprint(name, "-", i), "1")
		for _, d := range u.transactions {
			got[d["transactional_id"].(string)] = d["state"].(string)
		}
	}
	for id, state := range want {
		if id == idEmpty {
			continue
		}
		p, committed := u.partitions[oncelog.TopicPartition{Topic: id}], state == "CompleteCommit" || id == idCommitted
		if len(p.records) != 1 || p.records[0].Committed != committed || (p.LastStable == 0) != (state == "Ongoing") {
			t.Errorf("%s in state %s has the last stable offset %d and the records %+v", id, state, p.LastStable, p.records)
		}
		hasOffset := slices.ContainsFunc(u.groupOffsets, func(g map[string]any) bool { return g["group"] == id && len(g["offsets"].([]any)) > 0 })
		if hasOffset != committed {
			t.Errorf("%s in state %s has a committed offset: %v", id, state, hasOffset)
		}
	}
}
