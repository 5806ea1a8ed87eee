package datadir

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

func TestRaiseCleaned_FileIsNeverAhead(t *testing.T) {
	mem, tp := vfs.NewMem(), topic.Partition{Topic: "t"}
	b, _ := ReadCheckpoints(mem, ".")
	want := func(err error, present, durable int64) {
		t.Helper()
		found, _ := ReadCheckpoints(mem.CrashClone(vfs.CrashOptions{}), ".")
		if err != nil || b.Cleaned(tp) != present || found.Cleaned(tp) != durable {
			t.Fatalf("got %d, %d after a crash and the error %v, want %d and %d", b.Cleaned(tp), found.Cleaned(tp), err, present, durable)
		}
	}
	want(b.RaiseCleaned(tp, 9, nil), 9, 0)
	want(b.SetCleaned(tp, 9, nil), 9, 9)
	want(b.RaiseCleaned(tp, 4, nil), 4, 4)
	want(b.RaiseCleaned(tp, 7, nil), 7, 4)
	want(b.WriteCleaned(), 7, 7)
	want(errors.Join(b.RaiseCleaned(tp, 8, nil), b.DropCleaned("t"), b.WriteCleaned()), 0, 0)
}
