package log

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// A transaction that ended above the high watermark must not be stable after reopening either.
func TestLoad_TransactionAboveHighWatermark(t *testing.T) {
	b := newBed(t, Config{})
	b.o.Replicated = true
	b.reopen()
	p := batch.Producer{ID: 1}
	b.append(transactional(p, 0, 2))
	b.append(plain(1, "between"))
	b.mark(p, false)
	b.l.AdvanceHighWatermark(3)
	b.reopen()
	if f := b.l.Frontiers(); f.HighWatermark != 3 || f.LastStable != 0 {
		t.Fatalf("got %+v, want the high watermark at 3 and the last stable offset at 0", f)
	}
	b.l.AdvanceHighWatermark(4)
	if f := b.l.Frontiers(); f.LastStable != 4 {
		t.Fatalf("got %+v, want the last stable offset at 4", f)
	}
}

// An epoch that began without a batch is only in the file of leader epochs. If that cannot be
// read once, the epoch must not be lost.
func TestLoad_EpochsFileUnreadable(t *testing.T) {
	b := newBed(t, Config{})
	b.append(plain(1, "of epoch 0"))
	if err := b.l.BeginEpoch(7); err != nil {
		t.Fatal(err)
	}
	want := slices.Clone(b.l.Epochs())
	points, err := b.l.Close(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	inner := b.fs
	b.o.host.Points, b.o.host.Clean = points, false
	b.o.FS = faultfs.New(inner, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Read && op.Name == "d/"+layout.LeaderEpochs {
			return syscall.EIO
		}
		return nil
	}})
	if _, err := loadLog(b.o); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	b.o.FS = inner
	b.open()
	if got := b.l.Epochs(); !slices.Equal(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

// A truncation at the log end removes epochs without a batch, but not the one of the log start,
// even if all its batches were deleted.
func TestTruncate_KeepsEpochOfLogStart(t *testing.T) {
	b := newBed(t, Config{Delete: true})
	if err := b.l.BeginEpoch(5); err != nil {
		t.Fatal(err)
	}
	b.append(plain(3, "deleted"))
	if _, err := b.l.DeleteRecords(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if err := b.l.Truncate(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	b.reopen()
	b.append(plain(1, "of epoch 5"))
	if e := b.l.EpochFor(3); e != 5 {
		t.Fatalf("the next batch has epoch %d, want 5: %+v", e, b.l.Epochs())
	}
}

// A replica that has led without a record must be able to follow a leader with records of an earlier epoch.
func TestTruncate_RemovesEpochOfEmptyLog(t *testing.T) {
	b := newBed(t, Config{})
	succeed(t, b.l.BeginEpoch(5))
	succeed(t, b.l.Truncate(t.Context(), 0))
	b.reopen()
	earlier := plain(1, "of epoch 4")
	earlier.Stamp(0, 4)
	_, err := b.l.AppendReplica(t.Context(), earlier, ReplicaOptions{})
	succeed(t, err)
}
