package log

import (
	"context"
	"io/fs"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

func TestOpen_SmallDiskHasSeveralSegments(t *testing.T) {
	ctx, mem := t.Context(), vfs.NewMem()
	mem.SetCapacity(8 << 20)
	l, value := openWAL(t, mem, Config{}), strings.Repeat("a", 100_000)
	appendDrafts(t, l, 20, value) // An append may be larger than the share of a segment.
	var err error
	for err == nil {
		_, err = l.AppendRecords(ctx, drafts(1, value), AppendOptions{})
		l.o.Workers.Run()
	}
	wantErr(t, "the last append", err, ErrNoSpace)
	succeed(t, second(l.DeleteRecords(ctx, l.Frontiers().LogEnd-5)))
	appendDrafts(t, l, 5, value)
}

func TestRewind_FullDiskThatCopiesOnWrite(t *testing.T) {
	mem := vfs.NewMem()
	mem.SetCopyOnWrite(true)
	l := openWAL(t, mem, Config{})
	for epoch := range int32(2) {
		succeed(t, l.BeginEpoch(epoch))
		appendDrafts(t, l, 5, strings.Repeat("a", 3000))
	}
	for _, offset := range []int64{9, 5} { // The second one removes a leader epoch.
		mem.SetCapacity(mem.Used())
		succeed(t, l.Rewind(t.Context(), offset))
	}
	mem.SetCapacity(0)
	appendDrafts(t, l, 1, "next")
	succeed(t, l.Check(t.Context()))
}

func TestRewind_NothingOnFullDisk(t *testing.T) {
	mem := vfs.NewMem()
	l := openWAL(t, mem, Config{})
	appendDrafts(t, l, 5, "value")
	mem.SetCapacity(mem.Used())
	succeed(t, l.Rewind(t.Context(), 5))
}

func TestRewindAndReset_EndedContext(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, cut := range cuts {
		l := openWAL(t, vfs.NewMem(), Config{})
		appendDrafts(t, l, 5, "value")
		before := l.Frontiers()
		wantErr(t, name, cut(l, ended, 2), context.Canceled)
		if now := l.Frontiers(); now != before {
			t.Errorf("after %s the frontiers are %+v", name, now)
		}
	}
}

func TestRewindAndReset_ForgetRemovedDamage(t *testing.T) {
	for name, cut := range cuts {
		l := openWAL(t, vfs.NewMem(), Config{})
		appendDrafts(t, l, 10, "value")
		for _, offset := range []int64{7, 3} {
			wantErr(t, "the read", l.readFailed(offset, &CorruptionError{Offset: offset}), ErrCorrupt)
		}
		succeed(t, l.Rewind(t.Context(), 5))
		wantErr(t, "Metrics with damage below the cut", l.Metrics().Damage, ErrCorrupt)
		succeed(t, cut(l, t.Context(), 3))
		wantErr(t, "Metrics after "+name, l.Metrics().Damage, nil)
	}
}

// These are the steps of a Rewind and a Reset that Close has overtaken after their first check.
func TestRewindAndReset_OvertakenByClose(t *testing.T) {
	ctx := t.Context()
	l, err := Open(t.TempDir(), Options{})
	succeed(t, err)
	succeed(t, second(l.Close(ctx)))
	for _, err := range []error{second(l.beginTruncation(ctx, &truncation{isRewind: true})), l.reset(ctx, 0)} {
		if err != ErrClosed {
			t.Errorf("the step returns %v, want %v", err, ErrClosed)
		}
	}
}

func TestRewind_BesideReadOnlyLog(t *testing.T) {
	mem := vfs.NewMem()
	l := openWAL(t, mem, Config{})
	appendDrafts(t, l, 100, strings.Repeat("a", 200))
	reader, err := Open("d", Options{FS: mem, ReadOnly: true})
	succeed(t, err)
	defer reader.Abandon()
	succeed(t, l.Rewind(t.Context(), 50))
	wantErr(t, "a read of a removed record", second(reader.ReadRecord(70, nil)), fs.ErrNotExist)
}
