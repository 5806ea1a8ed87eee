package oncelog

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
)

func TestMetrics_SmallDiskIsNotFullAfterATrim(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, mem, tp := t.Context(), vfs.NewMem(), TopicPartition{Topic: "t"}
	mem.SetCapacity(32 << 20)
	s, err := Open("data", Options{FS: mem, Manual: true, Direct: true, SegmentBytes: 1 << 20})
	check(err)
	defer func() { check(s.Close(ctx)) }()
	check(s.CreateTopic(ctx, tp.Topic, TopicConfig{}))
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(1, nil, make([]byte, 256<<10))
	b, err := builder.Finish()
	for err == nil {
		_, err = s.Append(ctx, tp, b, AppendOptions{})
	}
	if !errors.Is(err, ErrNoSpace) || !s.Metrics().Full {
		t.Fatalf("the disk is full: %v; the last append has returned %v", s.Metrics().Full, err)
	}
	p, err := s.Find(tp)
	check(err)
	_, err = p.DeleteRecords(ctx, -1)
	check(err)
	s.Work(ctx)
	if m := s.Metrics(); m.Full {
		t.Errorf("the disk counts as full with %d free bytes", m.FreeBytes)
	}
}
