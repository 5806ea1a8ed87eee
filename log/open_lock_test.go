package log

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// The writer trims a segment after the reader has listed the directory.
func TestOpen_ReadOnlyDuringSealing(t *testing.T) {
	eachOpener(t, func(t *lone) {
		workers := ManualWorkers()
		writer, err := t.opener("d", Options{FS: t.mem, Config: t.config, Workers: workers})
		t.ok(err)
		t.fill(writer, 25)
		seal := sync.OnceFunc(workers.Run)
		sealing := faultfs.New(t.mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, ".log") {
				seal()
			}
			return nil
		}})
		reader, err := t.opener("d", Options{FS: sealing, ReadOnly: true})
		t.ok(err)
		t.close(t.want(reader, 0, 25))
	})
}

// A segment of a log in use turns out to be shorter than it was when the check opened it.
func TestVerify_SegmentIsTrimmedMeanwhile(t *testing.T) {
	eachOpener(t, func(t *lone) {
		writer, err := t.opener("d", Options{FS: t.mem, Config: t.config, Workers: ManualWorkers()})
		t.ok(err)
		t.fill(writer, 25)
		trimmed := faultfs.New(t.mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, "10.log") {
				return io.EOF
			}
			return nil
		}})
		r, err := Verify(t.Context(), Options{FS: trimmed, Dir: "d"}, VerifyOptions{})
		if err != nil || r.Damage > 0 || !strings.Contains(findingsText(r), "trimmed meanwhile") {
			t.Fatalf("%v%s", err, findingsText(r))
		}
	})
}

func TestOpen_SecondWriterIsRefused(t *testing.T) {
	eachOpener(t, func(t *lone) {
		first := t.fill(t.open(), 3)
		for name, second := range map[string]func() (*Log, error){
			"Open": func() (*Log, error) { return Open("d", Options{FS: t.mem}) },
			"Load": func() (*Log, error) { return loadAndRecover("d", Options{FS: t.mem}) },
			"Load with points": func() (*Log, error) {
				return loadAndRecover("d", Options{FS: t.mem, host: loghost.Options{Points: Points{RecoveryPoint: 1}}})
			},
		} {
			before := t.files()
			if _, err := second(); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), "this process") {
				t.Errorf("%s: got %v, want ErrLocked with the holder", name, err)
			}
			if !maps.Equal(t.files(), before) {
				t.Errorf("%s has changed files", name)
			}
		}
		t.close(t.fill(first, 5))
		t.ok(t.want(t.open(), 0, 5).Abandon())
		t.close(t.want(t.open(), 0, 5))
		if _, found := t.files()[logdir.LockName]; found {
			t.Error("Close has left the lock file")
		}
	})
}

func TestOpen_ReplacesFailedLog(t *testing.T) {
	eachOpener(t, func(t *lone) {
		failing := faultfs.New(t.mem, faultfs.Plan{})
		failed, err := t.opener("d", Options{FS: failing, Workers: ManualWorkers()})
		t.ok(err)
		t.fill(failed, 3)
		failing.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Err: syscall.EIO}}})
		if _, err := failed.Append(t.Context(), numbered(3), AppendOptions{}); !errors.Is(err, ErrLatched) {
			t.Fatalf("the append has not failed the log: %v", err)
		}
		next := t.fill(t.open(), 5)
		t.want(failed, 0, 3)
		if _, err := failed.Close(t.Context()); !errors.Is(err, ErrLatched) {
			t.Errorf("Close of the failed log: %v", err)
		}
		if _, err := t.try(); !errors.Is(err, ErrLocked) {
			t.Errorf("a third writer: %v", err)
		}
		t.close(next)
		t.want(t.open(), 0, 5)
	})
}

// A failed log must not give back space in a segment that the next log has filled.
func TestOpen_ReplacedLogLeavesFilesAlone(t *testing.T) {
	synctest.Test(t, func(bubble *testing.T) {
		t := &lone{T: bubble, opener: Open, mem: vfs.NewMem()}
		fill := func(l *Log, batches int) {
			for range batches {
				_, err := l.Append(t.Context(), plain(1, strings.Repeat("x", 500_000)), AppendOptions{})
				t.ok(err)
			}
		}
		failed := t.open()
		for failed.advance.held() <= 2*quietBytesMax {
			fill(failed, 1)
		}
		_ = failed.fail("write", syscall.EIO)
		next := t.open()
		fill(next, 4)
		time.Sleep(5 * trafficPeriod)
		t.ok(next.Check(t.Context()))
		t.close(next)
		t.ok(failed.Abandon())
	})
}

func TestOpen_ReadOnlyBesideWriter(t *testing.T) {
	eachOpener(t, func(t *lone) {
		writer := t.delete(t.fill(t.open(), 25), 13)
		reader, err := t.opener("d", Options{FS: t.mem, ReadOnly: true})
		t.ok(err)
		t.close(t.want(reader, 13, 25))
		t.want(t.fill(writer, 26), 13, 26)
	})
}

// The writer deletes segments after the reader has read the points, and before it lists the directory.
func TestOpen_ReadOnlyDuringDeletion(t *testing.T) {
	eachOpener(t, func(t *lone) {
		writer := t.fill(t.open(), 25)
		deleting := &beforeListing{FS: t.mem, do: sync.OnceFunc(func() { t.delete(writer, 23) })}
		reader, err := t.opener("d", Options{FS: deleting, ReadOnly: true})
		t.ok(err)
		t.close(t.want(reader, 23, 25))
	})
}

type beforeListing struct {
	vfs.FS
	do func()
}

func (f *beforeListing) ReadDir(name string) ([]fs.DirEntry, error) {
	f.do()
	return f.FS.ReadDir(name)
}

func TestPlanRepair_LeavesWrittenLogAlone(t *testing.T) {
	eachOpener(t, func(t *lone) {
		t.close(t.fill(t.open(), 25))
		t.damageRecord(2)
		plan, err := PlanRepair(t.Context(), Options{FS: t.mem, Dir: "d"}, RepairOptions{})
		t.ok(err)
		l := t.open()
		if _, err := plan.Apply(t.Context()); !errors.Is(err, ErrLocked) {
			t.Errorf("a repair of an open log: %v", err)
		}
		t.close(t.fill(l, 27))
		if _, err := plan.Apply(t.Context()); !errors.Is(err, ErrLocked) {
			t.Errorf("a repair with an outdated plan: %v", err)
		}
		t.repair()
		if got, err := values(t.open()); err != nil || len(got) != 26 {
			t.Errorf("after the repair the log has %v (%v), want all but record 2", got, err)
		}
	})
}

func TestOpen_SecondCloseLeavesNextWriterLocked(t *testing.T) {
	eachOpener(t, func(t *lone) {
		first := t.open()
		t.close(first)
		t.open()
		if _, err := first.Close(t.Context()); !errors.Is(err, ErrClosed) {
			t.Errorf("the second Close: %v", err)
		}
		t.ok(first.Abandon())
		if _, err := t.try(); !errors.Is(err, ErrLocked) {
			t.Errorf("a third writer: %v", err)
		}
	})
}

// A program moves the directory of an open log away, and opens a new log at the same path.
func TestOpen_MovedLogLeavesSuccessorAlone(t *testing.T) {
	for name, do := range map[string]func(*Log) error{
		"Close":         func(l *Log) error { _, err := l.Close(t.Context()); return err },
		"Checkpoint":    func(l *Log) error { _, err := l.Checkpoint(t.Context()); return err },
		"DeleteRecords": func(l *Log) error { _, err := l.DeleteRecords(t.Context(), 12); return err },
		"Truncate":      func(l *Log) error { return l.Truncate(t.Context(), 14) },
		"BeginEpoch":    func(l *Log) error { return l.BeginEpoch(5) },
		"Roll":          (*Log).Roll,
	} {
		t.Run(name, func(t *testing.T) {
			eachOpener(t, func(t *lone) {
				o := Options{FS: t.mem, Config: t.config, Workers: ManualWorkers(), Replicated: true}
				moved, err := t.opener("d", o)
				t.ok(err)
				t.fill(moved, 15).AdvanceHighWatermark(13)
				t.ok(t.mem.Rename("d", "old"))
				next, err := t.opener("d", o)
				t.ok(err)
				t.fill(next, 25).AdvanceHighWatermark(25)

				before := t.files()
				if err := do(moved); !errors.Is(err, ErrLatched) {
					t.Errorf("the moved log returns %v", err)
				}
				t.ok(moved.Abandon())
				if !maps.Equal(t.files(), before) {
					t.Error("the moved log has changed the files of the new one")
				}
				t.close(next)
				t.want(t.open(), 0, 25)
				old, err := t.opener("old", Options{FS: t.mem, Config: t.config, Replicated: true})
				t.ok(err)
				old.AdvanceHighWatermark(15)
				t.close(t.want(old, 0, 15))
			})
		})
	}
}
