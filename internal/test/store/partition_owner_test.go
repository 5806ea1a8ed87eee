package store

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// TestPartition_LifeCycle checks that programs cannot close or freeze a log of the store.
func TestPartition_LifeCycle(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	l, err := s.Partition(partition(0))
	if err != nil {
		t.Fatal(err)
	}
	_, closed := l.Close(t.Context())
	for name, err := range map[string]error{"Close": closed, "Abandon": l.Abandon()} {
		if !errors.Is(err, oncelog.ErrOwned) {
			t.Errorf("%s: %v, want ErrOwned", name, err)
		}
	}
	l.StopAppends()
	l.SetConfig(log.Config{BatchBytesMax: 1})
	if _, err := l.Append(t.Context(), recordsOf(batch.Plain, "x"), log.AppendOptions{}); err != nil {
		t.Errorf("append: %v", err)
	}
}

// TestPartition_StateTopic checks that appends to a state topic are refused, because a foreign
// record would make it unreadable.
func TestPartition_StateTopic(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	if err := s.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 0)}, oncelog.CommitOptions{}); err != nil {
		t.Fatal(err)
	}
	l, err := s.Partition(oncelog.TopicPartition{Topic: "__consumer_offsets"})
	if err != nil {
		t.Fatal(err)
	}
	for _, origin := range []log.Origin{log.OriginClient, log.OriginCoordinator} {
		if _, err := l.Append(t.Context(), recordsOf(batch.Plain, "x"), log.AppendOptions{Origin: origin}); !errors.Is(err, oncelog.ErrInternalTopic) {
			t.Errorf("append: %v, want ErrInternalTopic", err)
		}
	}
	if list, err := s.Groups().List(t.Context()); err != nil || len(list) != 1 {
		t.Errorf("groups: %v, %v", list, err)
	}
}
