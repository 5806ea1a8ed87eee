package oncelog

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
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
	mem.SetCapacity(mem.Used() + 2<<20)
	if s.Metrics().Full {
		t.Error("the disk counts as full again, although nothing was refused")
	}
}

func TestMetrics_DiskStaysFullUntilTheJournalFits(t *testing.T) {
	ctx, mem, tp := t.Context(), vfs.NewMem(), TopicPartition{Topic: "t"}
	options := Options{FS: mem, Manual: true, JournalBytes: 64 << 20}
	s, err := Open("data", options)
	if err == nil {
		err = errors.Join(s.CreateTopic(ctx, tp.Topic, TopicConfig{}), s.Close(ctx))
	}
	if err != nil {
		t.Fatal(err)
	}
	mem.SetCapacity(mem.Used() + 20<<20)
	if s, err = Open("data", options); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(ctx); err != nil {
			t.Error(err)
		}
	}()
	if !s.Metrics().Full {
		t.Error("the store has started without space for its journal, and does not count as full")
	}
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	builder.Add(1, nil, []byte("apples"))
	b, err := builder.Finish()
	if err == nil {
		_, err = s.Append(ctx, tp, b, AppendOptions{})
	}
	if !errors.Is(err, ErrNoSpace) || !strings.Contains(err.Error(), "needs 64 MiB") {
		t.Fatalf("without space for the journal, the append returns %v", err)
	}
	mem.SetCapacity(mem.Used() + 40<<20)
	s.Work(ctx)
	if m := s.Metrics(); !m.Full || m.MissingBytes>>20 != 64-40 {
		t.Errorf("the journal lacks 24 MiB, but Full is %t and MissingBytes is %d", m.Full, m.MissingBytes)
	}
	mem.SetCapacity(mem.Used() + 80<<20)
	s.Work(ctx)
	if s.Metrics().Full {
		t.Error("the journal fits, and the disk still counts as full")
	}
	if _, err := s.Append(ctx, tp, b, AppendOptions{}); err != nil {
		t.Errorf("the disk does not count as full, and the append returns %v", err)
	}
}

func TestEvent_String(t *testing.T) {
	tp := TopicPartition{Topic: "orders", Index: 3}
	for _, c := range []struct {
		event Event
		want  string
	}{
		{Event{Kind: EventTailCut, Partition: tp, From: 17, Bytes: 61, File: "kept/1", Err: errors.New("checksum")},
			"orders-3: the torn end of the log, 61 bytes from offset 17 on, was cut; a copy is in kept/1: checksum"},
		{Event{Kind: EventOffsetReset, Partition: tp, From: 5, To: 9}, "orders-3: a reader wanted offset 5, which does not exist, and continued at 9"},
		{Event{Kind: EventProgress, Count: 2, Total: 7}, "2 of 7 partitions are done"},
		{Event{Kind: EventStalled, Partition: tp, Count: 2, WaitsFor: WaitsForFlush, Waited: 6 * time.Second, Err: errors.New("the same")},
			"orders-3: 2 operations wait for the device to flush, the longest for 6s"},
	} {
		if got := c.event.String(); got != c.want {
			t.Errorf("got  %q\nwant %q", got, c.want)
		}
	}
	kinds := 0
	for k := EventKind(1); k > 0; k++ {
		e := Event{Kind: k}
		if k.String() != "unknown" {
			kinds++
			if e.String() == k.String() {
				t.Errorf("an event of kind %d, %s, prints no sentence", k, k)
			}
		}
	}
	if EventTransactionCut != 11 || EventPartitionRefused != 64 || EventOffsetReset != 73 || EventStalled != 75 {
		t.Error("the numbers of kinds have changed")
	}
	if kinds != 38 {
		t.Errorf("%d kinds have names, want 38", kinds)
	}
}

// Under a quota, the disk has many free bytes that the store cannot get.
func TestMetrics_FullUnderQuota(t *testing.T) {
	ctx, mem, tp := t.Context(), vfs.NewMem(), TopicPartition{Topic: "t"}
	mem.SetCapacity(1 << 30)
	isOverQuota := false
	fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if isOverQuota && op.Kind == faultfs.Allocate {
			return syscall.EDQUOT
		}
		return nil
	}})
	s, err := Open("data", Options{FS: fsys, Manual: true, Direct: true})
	if err == nil {
		err = s.CreateTopic(ctx, tp.Topic, TopicConfig{})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	draft := batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{{Timestamp: 1, Value: make([]byte, 512<<10)}}}
	b, err := draft.Build(nil)
	isOverQuota = true
	if err == nil {
		_, err = s.Append(ctx, tp, b, AppendOptions{})
	}
	s.Work(ctx)
	if m := s.Metrics(); !errors.Is(err, ErrNoSpace) || !m.Full || m.MissingBytes < int64(len(b)) {
		t.Errorf("the append returns %v, Full is %t and MissingBytes is %d", err, m.Full, m.MissingBytes)
	}
	isOverQuota = false
	used := mem.Used()
	s.Work(ctx)
	if m := s.Metrics(); m.Full || m.MissingBytes != 0 || mem.Used() > used+int64(len(b))/2 {
		t.Errorf("after the quota was raised, Full is %t, MissingBytes is %d, and the retry has kept %d bytes", m.Full, m.MissingBytes, mem.Used()-used)
	}
}

// Without inodes, the disk extends the files that exist, and refuses the next segment.
func TestMetrics_FullWithoutInodes(t *testing.T) {
	ctx, mem, tp := t.Context(), vfs.NewMem(), TopicPartition{Topic: "t"}
	mem.SetCapacity(1 << 30)
	lacksInodes := false
	fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if !lacksInodes || op.Kind != faultfs.Open || op.Flag&os.O_CREATE == 0 {
			return nil
		}
		if _, err := mem.Stat(op.Name); err != nil {
			return syscall.ENOSPC
		}
		return nil
	}})
	s, err := Open("data", Options{FS: fsys, Manual: true, Direct: true, SegmentBytes: 1 << 20})
	if err == nil {
		err = s.CreateTopic(ctx, tp.Topic, TopicConfig{})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	draft := batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{{Timestamp: 1, Value: make([]byte, 512<<10)}}}
	b, err := draft.Build(nil)
	for err == nil {
		_, err = s.Append(ctx, tp, b, AppendOptions{})
		lacksInodes = true
	}
	s.Work(ctx)
	if m := s.Metrics(); !errors.Is(err, ErrNoSpace) || !m.Full || m.MissingBytes != 0 {
		t.Errorf("the append returns %v, Full is %t and MissingBytes is %d", err, m.Full, m.MissingBytes)
	}
	lacksInodes = false
	s.Work(ctx)
	if s.Metrics().Full {
		t.Error("the disk has inodes again, and still counts as full")
	}
	if _, err := mem.Stat("data/oncelog.reserve.tmp"); err == nil {
		t.Error("the retry has left its file")
	}
	if _, err := s.Append(ctx, tp, b, AppendOptions{}); err != nil {
		t.Errorf("the disk does not count as full, and the append returns %v", err)
	}
}
