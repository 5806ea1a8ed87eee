package store

import (
	"errors"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/txn"
)

// TestGroups_PublishSome: an offset that cannot be committed does not keep the others.
func TestGroups_PublishSome(t *testing.T) {
	s := openMem(t, oncelog.NewMemFS())
	if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: 2}); err != nil {
		t.Fatal(err)
	}
	first, second := oncelog.TopicPartition{Topic: "orders"}, oncelog.TopicPartition{Topic: "orders", Index: 1}
	tooLong := oncelog.OffsetOf(second, 5)
	tooLong.Metadata = strings.Repeat("x", 5000)
	at, errs := owner.Inside(s.Groups()).Publish(t.Context(), "billing", []oncelog.OffsetCommit{
		tooLong, oncelog.OffsetOf(first, 7), oncelog.OffsetOf(oncelog.TopicPartition{Topic: "absent"}, 1),
	})
	if len(errs) != 3 || !errors.Is(errs[0], oncelog.ErrMetadataTooLong) || errs[1] != nil || !errors.Is(errs[2], oncelog.ErrUnknownPartition) {
		t.Fatalf("Publish: errors %v", errs)
	}
	if errs := s.Await(t.Context(), []oncelog.Position{at}, oncelog.DurabilityDefault); errs != nil {
		t.Fatal(errs)
	}
	got, err := s.Groups().Fetch(t.Context(), nil, "billing", []oncelog.TopicPartition{first, second}, false)
	if err != nil || got[0].Offset != 7 || got[1].Offset != -1 {
		t.Errorf("committed are %+v, %v", got, err)
	}
}

// TestGroups_PublishTransactional: the offsets count when the transaction commits.
func TestGroups_PublishTransactional(t *testing.T) {
	s := openMem(t, oncelog.NewMemFS())
	if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	producer, err := s.Transactions().InitProducerID(t.Context(), "p", txn.InitOptions{})
	if err != nil {
		t.Fatal(err)
	}
	tp := oncelog.TopicPartition{Topic: "orders"}
	at, errs := owner.Inside(s.Groups()).PublishTransactional(t.Context(), oncelog.TransactionalCommit{
		Group: "billing", TransactionalID: "p", Producer: producer, Offsets: []oncelog.OffsetCommit{oncelog.OffsetOf(tp, 7)}})
	if errs != nil || at.End == 0 {
		t.Fatalf("PublishTransactional = %+v, %v", at, errs)
	}
	committed := func() int64 {
		got, err := s.Groups().Fetch(t.Context(), nil, "billing", []oncelog.TopicPartition{tp}, false)
		if err != nil {
			t.Fatal(err)
		}
		return got[0].Offset
	}
	if got := committed(); got != -1 {
		t.Errorf("offset %d is committed before the transaction", got)
	}
	if _, err := s.Transactions().End(t.Context(), "p", producer, txn.EndOptions{Commit: true, TV2: true}); err != nil {
		t.Fatal(err)
	}
	if got := committed(); got != 7 {
		t.Errorf("offset %d is committed after the transaction, want 7", got)
	}
}
