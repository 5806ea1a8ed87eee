package log

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// TestPoints_BeforeRecovery: loading and closing a log that was not closed cleanly does not
// raise its recovery point.
func TestPoints_BeforeRecovery(t *testing.T) {
	for _, c := range []struct {
		name     string
		readOnly bool
		clean    bool
		point    int64 // recorded recovery point
		want     int64
	}{
		{"unclean", false, false, 0, 0},
		{"unclean, some of it synced", false, false, 3, 3},
		{"read only", true, false, 3, 3},
		{"closed cleanly", false, true, 5, 5},
	} {
		b := newDirectBed(t, Config{Durability: DurabilityOS})
		for range 5 {
			b.append(plain(1, "x"))
		}
		if c.clean {
			if _, err := b.l.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		_ = b.l.Abandon()
		b.o.host.Clean, b.o.ReadOnly, b.o.host.Points = c.clean, c.readOnly, Points{RecoveryPoint: c.point}
		l, err := loadLog(b.o)
		if err != nil {
			t.Fatal(err)
		}
		if p := owner.Inside(l).Points(); p.RecoveryPoint != c.want {
			t.Errorf("%s: loaded: %+v, want %d", c.name, p, c.want)
		}
		if p, err := l.Close(t.Context()); err != nil || p.RecoveryPoint != c.want {
			t.Errorf("%s: closed: %+v, %v, want %d", c.name, p, err, c.want)
		}
	}
}

// TestCheckpoint_RolledSegmentPartlyInJournal: the journal holds the first batches of a
// rolled segment but not the last, so the segment cannot be sealed. Everything that the
// journal held must be below the recovery point, because the journal is freed after a
// checkpoint. It must survive a crash, including the aborted transaction.
func TestCheckpoint_RolledSegmentPartlyInJournal(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b := newDirectBed(t, Config{})
	r := newRoom(t, b.fs, 8<<20, 1<<20, true)
	b.o.Workers, b.o.host.Backing, b.o.host.Files = ManualWorkers(), r, segment.NewFiles(100, 100)
	b.reopen()
	b.append(transactional(batch.Producer{ID: 7}, 0, 2))
	held := b.mark(batch.Producer{ID: 7}, false).LastOffset + 1
	_, err := b.l.Append(t.Context(), plain(1, "not flushed"), AppendOptions{NoWait: true})
	must(err)
	must(b.l.Roll())
	points := b.checkpoint()
	if points.RecoveryPoint != held {
		t.Fatalf("recovery point %d; the journal holds offsets up to %d", points.RecoveryPoint, held)
	}
	b.crash(points)
	_, err = r.Manager.Close()
	must(err)
	b.o.Workers, b.o.host.Backing, b.o.host.Journaled = nil, nil, true // and the journal is empty
	b.open()
	if f := b.l.Frontiers(); f.LogEnd != held {
		t.Errorf("the log ends at %d, want %d", f.LogEnd, held)
	}
	aborted, err := b.l.Aborted(0, held)
	want := index.AbortedTxn{ProducerID: 7, First: 0, Last: 2, LastStable: 3}
	if err != nil || len(aborted) != 1 || aborted[0] != want {
		t.Errorf("aborted transactions %+v, %v, want %+v", aborted, err, want)
	}
	must(b.l.Abandon())
}

// TestCheckpointTo_EntersPointsUnderLock: the points are entered before a deletion of
// records or a truncation can record newer ones.
func TestCheckpointTo_EntersPointsUnderLock(t *testing.T) {
	b := newBed(t, Config{Durability: DurabilityOS, Delete: true})
	b.append(plain(3, "x"))
	entered := Points{}
	err := owner.Inside(b.l).CheckpointTo(t.Context(), func(p Points) {
		entered = p
		if b.l.maintainMu.TryLock() {
			t.Error("something else may move the points meanwhile")
		}
	})
	if want := (Points{RecoveryPoint: 3, HighWatermark: 3}); err != nil || entered != want {
		t.Errorf("entered %+v, %v, want %+v", entered, err, want)
	}
}
