package store

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestGroups_DeletedTopicKeepsOffsets: while the offsets of a deleted topic cannot be deleted, no topic gets its name.
func TestGroups_DeletedTopicKeepsOffsets(t *testing.T) {
	ctx, mem := t.Context(), oncelog.NewMemFS()
	faulty := faultfs.New(mem, faultfs.Plan{})
	s, err := oncelog.Open("data", oncelog.Options{FS: faulty, Direct: true})
	if err != nil {
		t.Fatal(err)
	}
	orders := oncelog.TopicPartition{Topic: "orders"}
	err = errors.Join(s.CreateTopic(ctx, "orders", oncelog.TopicConfig{}),
		s.Groups().Commit(ctx, "billing", []oncelog.OffsetCommit{oncelog.OffsetOf(orders, 100)}, oncelog.CommitOptions{}))
	if err != nil {
		t.Fatal(err)
	}
	faulty.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && strings.Contains(op.Name, "__consumer_offsets") {
			return syscall.EIO
		}
		return nil
	}})
	if err := s.DeleteTopic(ctx, "orders"); err != nil {
		t.Fatal(err)
	}
	if err := s.CreateTopic(ctx, "orders", oncelog.TopicConfig{}); err == nil {
		t.Error("the topic was created, although a group would skip its first records")
	}
	if err := s.CreateTopic(ctx, "payments", oncelog.TopicConfig{}); err != nil {
		t.Errorf("another topic: %v", err)
	}
	_ = s.Close(ctx) // It reports the failed partition.

	s, err = oncelog.Open("data", oncelog.Options{FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	if err := s.CreateTopic(ctx, "orders", oncelog.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Groups().FetchAll(ctx, nil, "billing", false); len(got) > 0 || err != nil {
		t.Errorf("the new topic has the offsets %+v: %v", got, err)
	}
}
