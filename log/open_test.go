package log

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

func TestOpen_DeletedRecordsStayDeleted(t *testing.T) {
	for name, end := range map[string]func(*lone, *Log){
		"close":      func(t *lone, l *Log) { t.close(l) },
		"kill":       func(t *lone, _ *Log) { t.mem = t.mem.KillClone() },
		"power loss": func(t *lone, _ *Log) { t.losePower() },
	} {
		t.Run(name, func(t *testing.T) {
			eachOpener(t, func(t *lone) {
				end(t, t.delete(t.fill(t.open(), 25), 17))
				end(t, t.fill(t.want(t.open(), 17, 25), 28))
				end(t, t.delete(t.want(t.open(), 17, 28), 28))
				t.want(t.fill(t.open(), 29), 28, 29)
			})
		})
	}
}

func TestOpen_ForgottenReplication(t *testing.T) {
	l := &lone{T: t, opener: Open, mem: vfs.NewMem()}
	for _, committed := range []int64{2, 5} {
		replica, err := Open("d", Options{FS: l.mem, Replicated: true})
		l.ok(err)
		l.fill(replica, 5).AdvanceHighWatermark(committed)
		l.close(replica)
		for _, readOnly := range []bool{true, false} {
			_, err := Open("d", Options{FS: l.mem, ReadOnly: readOnly, Workers: ManualWorkers()})
			if refused := errors.Is(err, ErrInvalidOptions); refused != (committed < 5) {
				t.Errorf("with %d of 5 records committed: %v", committed, err)
			}
		}
	}
}

// Kafka and earlier releases append without changing the stored points.
func TestOpen_AfterAnotherWriter(t *testing.T) {
	eachOpener(t, func(t *lone) {
		t.close(t.delete(t.fill(t.open(), 5), 2))
		stale := t.files()[logdir.PointsName]
		t.ok(t.fill(t.open(), 15).Abandon())
		t.change(10, func(f vfs.File) error { // The writer has crashed in an append.
			_, err := f.WriteAt(numbered(15)[:40], 5*int64(len(numbered(0))))
			return err
		})
		t.ok(vfs.Replace(t.mem, filepath.Join("d", logdir.PointsName), []byte(stale)))
		t.want(t.open(), 2, 15)
	})
}

func TestLoad_CallerKeepsPoints(t *testing.T) {
	eachOpener(t, func(t *lone) {
		points := t.close(t.delete(t.fill(t.open(), 8), 3))
		l, err := loadLog(Options{FS: t.mem, Dir: "d", host: loghost.Options{Points: points, Clean: true}})
		t.ok(err)
		if r, err := owner.Inside(l).Recover(t.Context()); err != nil || r.Unclean {
			t.Fatalf("Recover after a clean close: %+v, %v", r, err)
		}
		t.close(t.fill(t.want(l, 3, 8), 9))
		if _, found := t.files()[logdir.PointsName]; found {
			t.Error("the log stores points although its caller keeps them")
		}
	})
}

// The caller's points are older than a deletion that only the directory knows.
func TestLoad_OlderPointsKeepRecordsDeleted(t *testing.T) {
	eachOpener(t, func(t *lone) {
		old := t.close(t.fill(t.open(), 5))
		t.delete(t.fill(t.open(), 8), 3)
		for _, clean := range []bool{true, false} {
			t.losePower()
			l, err := loadAndRecover("d", Options{FS: t.mem, host: loghost.Options{Points: old, Clean: clean}})
			t.ok(err)
			t.close(t.want(l, 3, 8))
		}
		t.want(t.open(), 3, 8)
	})
}

func TestRecover_ReportsCleanClose(t *testing.T) {
	eachOpener(t, func(t *lone) {
		t.close(t.fill(t.open(), 5))
		for _, wantUnclean := range []bool{false, true} {
			l, err := loadLog(Options{FS: t.mem, Dir: "d"})
			t.ok(err)
			if r, err := owner.Inside(l).Recover(t.Context()); err != nil || r.Unclean != wantUnclean {
				t.Errorf("got %+v (%v), want Unclean to be %t", r, err, wantUnclean)
			}
			t.ok(l.Abandon())
		}
	})
}

func TestOpen_Mistakes(t *testing.T) {
	mem := vfs.NewMem()
	if err := errors.Join(vfs.WriteTemp(mem, "file", nil), mem.Mkdir("store", 0o755), vfs.WriteTemp(mem, "store/"+logdir.ManifestName, nil)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		dir  string
		o    Options
		want string
	}{
		{"", Options{}, "empty"},
		{"file", Options{}, "it is a file"},
		{"a/b", Options{}, "parent directory"},
		{"store", Options{}, "data directory of a store"},
		{"d", Options{ReadOnly: true}, "no such file"},
		{"d", Options{Dir: "e"}, "Options.Dir"},
		{"d", Options{ReadAround: true}, "Options.ReadOnly"},
		{"d", Options{Workers: &Workers{}}, "NewWorkers"},
		{"d", Options{Config: Config{Durability: 7}}, "Config.Durability"},
		{"d", Options{Config: Config{Timestamps: 7}}, "Config.Timestamps"},
		{"d", Options{Config: Config{SegmentBytes: -1}}, "Config.SegmentBytes"},
		{"d", Options{Config: Config{SegmentBytes: 4 << 30}}, "Config.SegmentBytes"},
		{"d", Options{Config: Config{RetentionAge: time.Hour}}, "Config.Delete"},
	} {
		c.o.FS = mem
		if _, err := Open(c.dir, c.o); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Open(%q): got %v, want an error with %q", c.dir, err, c.want)
		}
	}
	if _, err := mem.Stat("d"); err == nil {
		t.Error("a refused Open has created its directory")
	}
	if _, err := loadLog(Options{FS: mem, Dir: "store", Config: Config{Durability: 7}}); !errors.Is(err, ErrInvalidOptions) {
		t.Errorf("Load with an unknown durability: %v", err)
	}
}

func TestSetConfig_IgnoresInvalidConfig(t *testing.T) {
	var reported error
	l, err := Open("d", Options{FS: vfs.NewMem(), Events: func(e Event) { reported = e.Err }})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Abandon()
	l.SetConfig(Config{Durability: 7})
	if got := l.Config().Durability; got != DurabilityFsync || !errors.Is(reported, ErrInvalidOptions) {
		t.Errorf("the durability is %d, and the event has %v", got, reported)
	}
}

func TestOpen_FollowerRefusesGap(t *testing.T) {
	for _, compact := range []bool{false, true} {
		l, err := Open("d", Options{FS: vfs.NewMem(), Replicated: true, Config: Config{Compact: compact}})
		if err != nil {
			t.Fatal(err)
		}
		skipping := numbered(1)
		skipping.Stamp(1, 0)
		_, err = l.AppendReplica(t.Context(), skipping, ReplicaOptions{})
		if compact && err != nil || !compact && !errors.Is(err, ErrUnexpectedOffset) {
			t.Errorf("with Compact set to %t: %v", compact, err)
		}
		_ = l.Abandon()
	}
}

// The bubble also shows that Close ends all goroutines.
func TestOpen_WorksInBackground(t *testing.T) {
	synctest.Test(t, func(bubble *testing.T) {
		size := int64(len(numbered(0)))
		t := &lone{T: bubble, opener: Open, mem: vfs.NewMem(), config: Config{SegmentBytes: 10 * size, Delete: true, RetentionBytes: 15 * size}}
		l := t.fill(t.open(), 35)
		synctest.Sleep(31 * time.Second)
		t.want(l, 20, 35)

		t.fill(l, 37)
		synctest.Sleep(31 * time.Second)
		t.losePower()
		t.close(l)
		t.damageRecord(36)
		t.wantDamage()
	})
}

func TestOpen_AppendsShareFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers, each = 32, 10
		l, err := Open("d", Options{FS: slowSyncs{vfs.NewMem()}})
		if err != nil {
			t.Fatal(err)
		}
		var group sync.WaitGroup
		for range writers {
			group.Go(func() {
				for range each {
					if _, err := l.Append(context.Background(), numbered(0), AppendOptions{}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		group.Wait()
		if flushes := l.Metrics().Flushes; flushes > 3*each {
			t.Errorf("%d appends have taken %d flushes", writers*each, flushes)
		}
		if _, err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// slowSyncs is a file system whose syncs of data take a millisecond.
type slowSyncs struct{ vfs.FS }

func (s slowSyncs) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return slowlySynced{f}, nil
}

type slowlySynced struct{ vfs.File }

func (f slowlySynced) Datasync() error {
	time.Sleep(time.Millisecond)
	return f.File.Datasync()
}

func TestOpen_DeleteRecordsFreesFullDisk(t *testing.T) {
	eachOpener(t, func(t *lone) {
		l := t.fill(t.open(), 35)
		_, err := l.Checkpoint(t.Context())
		t.ok(err)
		t.mem.SetCapacity(t.mem.Used())
		t.delete(l, 27)
		if first := slices.Collect(l.Segments())[0].Base; first != 20 {
			t.Errorf("the first segment begins at %d, want 20", first)
		}
		t.losePower()
		t.want(t.open(), 27, 35)
	})
}

func TestOpen_OnFullDisk(t *testing.T) {
	for name, end := range map[string]func(*lone, *Log){
		"close":      func(t *lone, l *Log) { t.close(l) },
		"kill":       func(t *lone, _ *Log) { t.mem = t.mem.KillClone() },
		"power loss": func(t *lone, _ *Log) { t.losePower() },
	} {
		t.Run(name, func(t *testing.T) {
			eachOpener(t, func(t *lone) {
				t.config.IndexIntervalBytes = 1
				l, err := t.opener("d", Options{FS: t.mem, Config: t.config, Workers: ManualWorkers()})
				t.ok(err)
				for _, end := range []int64{15, 25, 35} { // Each of these segments gets a producer snapshot.
					_, err = t.fill(l, end).Checkpoint(t.Context())
					t.ok(err)
				}
				end(t, t.fill(l, 65))
				for range 2 {
					t.mem.SetCapacity(1)
					t.want(t.open(), 0, 65)
					t.losePower()
				}
				t.mem.SetCapacity(1)
				l = t.open()
				t.mem.SetCapacity(t.mem.Used())
				t.delete(l, 33)
				if first := slices.Collect(l.Segments())[0].Base; first != 30 {
					t.Errorf("the first segment begins at %d, want 30", first)
				}
				t.mem.SetCapacity(0)
				t.close(t.fill(l, 70))
				t.ok(t.want(t.open(), 33, 70).Check(t.Context()))
			})
		})
	}
}

// Another program takes every free block before each step.
func TestOpen_OnFullDiskThatCopiesOnWrite(t *testing.T) {
	for name, end := range map[string]func(*lone, *Log){
		"close": func(t *lone, l *Log) { _, _ = l.Close(t.Context()) }, // It may find no space.
		"kill":  func(t *lone, _ *Log) { t.mem = t.mem.KillClone() },
		"power loss": func(t *lone, l *Log) {
			t.ok(l.Sync(t.Context()))
			t.losePower()
		},
	} {
		for _, durability := range []Durability{DurabilityFsync, DurabilityOS} {
			t.Run(name+" "+durability.String(), func(t *testing.T) {
				eachOpener(t, func(t *lone) {
					t.config.Durability = durability
					t.mem.SetCopyOnWrite(true)
					fillDisk := func() { t.mem.SetCapacity(t.mem.Used()) }
					l := t.fill(t.open(), 65)
					for _, start := range []int64{0, 3, 33, 52} {
						fillDisk()
						t.delete(l, start)
						if first := slices.Collect(l.Segments())[0].Base; first != start/10*10 {
							t.Errorf("the first segment begins at %d, and the log at %d", first, start)
						}
						fillDisk()
						end(t, l)
						fillDisk()
						l = t.want(t.open(), start, 65)
					}
					t.mem.SetCapacity(0)
					t.close(t.fill(l, 70))
					t.ok(t.want(t.open(), 52, 70).Check(t.Context()))
				})
			})
		}
	}
}

func TestLoad_CallerWithPointsFreesTheSpare(t *testing.T) {
	eachOpener(t, func(t *lone) {
		t.mem.SetCopyOnWrite(true)
		points := t.close(t.fill(t.open(), 5))
		if t.files()[logdir.SpareName] == "" {
			t.Fatal("the closed log reserves no space")
		}
		l, err := loadAndRecover("d", Options{FS: t.mem, Config: t.config, host: loghost.Options{Points: points}})
		t.ok(err)
		t.close(l)
		if _, found := t.files()[logdir.SpareName]; found {
			t.Error("the file is still there")
		}
	})
}

func TestOpen_DamageIsReportedAndNotCutOff(t *testing.T) {
	damages := map[string]func(*lone){
		"a record in the middle":   func(t *lone) { t.damageRecord(12) },
		"a record near the end":    func(t *lone) { t.damageRecord(32) },
		"the last record":          func(t *lone) { t.damageRecord(34) },
		"the first segment":        func(t *lone) { t.removeSegment(0) },
		"a segment in the middle":  func(t *lone) { t.removeSegment(10) },
		"the last segment":         func(t *lone) { t.removeSegment(30) },
		"the end of the last file": func(t *lone) { t.change(30, func(f vfs.File) error { return f.Truncate(int64(len(numbered(0)))) }) },
	}
	ends := map[string]func(*lone, *Log){
		"close": func(t *lone, l *Log) { t.close(l) },
		"checkpoint and power loss": func(t *lone, l *Log) {
			_, err := l.Checkpoint(t.Context())
			t.ok(err)
			t.losePower()
		},
		"recovery and power loss": func(t *lone, _ *Log) {
			t.losePower()
			t.open()
			t.losePower()
		},
	}
	for what, damage := range damages {
		for how, end := range ends {
			t.Run(what+" after "+how, func(t *testing.T) {
				eachOpener(t, func(t *lone) {
					end(t, t.fill(t.open(), 35))
					damage(t)
					t.wantDamage()
					t.wantDamage()
					t.repair()
					l := t.fill(t.open(), 36)
					got, err := values(l)
					if err != nil || len(got) < 26 || got[len(got)-1] != 35 {
						t.Errorf("after the repair and one append, the log has %v (%v)", got, err)
					}
				})
			})
		}
	}
}

// wantDamage checks that opening or reading the log reports damage, as Verify does, and that no segment has lost a batch.
func (t *lone) wantDamage() {
	t.Helper()
	before := t.files()
	l, err := t.try()
	if err == nil {
		_, err = values(l)
		t.close(l)
	}
	if !errors.Is(err, ErrCorrupt) {
		t.Fatalf("got %v, want ErrCorrupt", err)
	}
	after := t.files()
	for name, content := range before {
		if strings.HasSuffix(name, ".log") && !strings.HasPrefix(after[name], strings.TrimRight(content, "\x00")) {
			t.Fatalf("%s has changed", name)
		}
	}
	report, err := Verify(t.Context(), Options{FS: t.mem, Dir: "d"}, VerifyOptions{})
	if err != nil || report.Damage == 0 {
		t.Fatalf("Verify finds no damage: %+v, %v", report.Findings, err)
	}
}

func (t *lone) repair() {
	t.Helper()
	plan, err := PlanRepair(t.Context(), Options{FS: t.mem, Dir: "d"}, RepairOptions{})
	t.ok(err)
	_, err = plan.Apply(t.Context())
	t.ok(err)
}

// A power loss can take an unsynced segment and leave a later one.
func TestOpen_LostSegmentEndsTheLog(t *testing.T) {
	eachOpener(t, func(t *lone) {
		t.config.Durability = DurabilityOS
		l, err := t.opener("d", Options{FS: t.mem, Config: t.config, Workers: ManualWorkers()})
		t.ok(err)
		t.fill(l, 25)
		t.mem = t.mem.KillClone()
		t.removeSegment(10)
		t.want(t.fill(t.want(t.open(), 0, 10), 12), 0, 12)
	})
}

// After any failed operation the directory must be free, and the next attempt must find all records.
func TestOpen_EachOperationFails(t *testing.T) {
	eachOpener(t, func(t *lone) {
		t.delete(t.fill(t.open(), 25), 13)
		crashed := t.mem
		for n, failed := 0, true; failed; n++ {
			t.mem = crashed.CrashClone(vfs.CrashOptions{})
			left := n
			failing := faultfs.New(t.mem, faultfs.Plan{Hook: func(faultfs.Op) error {
				left--
				if left == -1 {
					return syscall.EIO
				}
				return nil
			}})
			l, err := t.opener("d", Options{FS: failing, Config: t.config, Workers: ManualWorkers()})
			if err == nil {
				_, _ = l.Close(t.Context())
			}
			failed = left < 0
			t.close(t.want(t.open(), 13, 25))
		}
	})
}

// A deletion is killed at each step, and the power fails at each step of the next recovery. If the earlier log start
// returns, its records must still have their leader epoch.
func TestOpen_EpochsSurviveUnsyncedLogStart(t *testing.T) {
	eachOpener(t, func(t *lone) {
		// statesDuring returns the state of the disk before each operation of an open log that does some work.
		statesDuring := func(mem *vfs.Mem, end func(*vfs.Mem) *vfs.Mem, work func(*Log)) (states []*vfs.Mem) {
			fsys := faultfs.New(mem, faultfs.Plan{Hook: func(faultfs.Op) error {
				states = append(states, end(mem))
				return nil
			}})
			l, err := t.opener("d", Options{FS: fsys, Config: t.config, Workers: ManualWorkers()})
			t.ok(err)
			work(l)
			t.ok(l.Abandon())
			return states
		}
		losePower := func(m *vfs.Mem) *vfs.Mem { return m.CrashClone(vfs.CrashOptions{}) }

		l := t.fill(t.open(), 4)
		t.ok(l.BeginEpoch(1))
		t.close(t.fill(l, 8))
		for i, killed := range statesDuring(t.mem, (*vfs.Mem).KillClone, func(l *Log) { t.delete(l, 6) }) {
			for k, lost := range statesDuring(killed, losePower, func(*Log) {}) {
				t.mem = lost
				l := t.open()
				for offset := l.Frontiers().LogStart; offset < 8; offset++ {
					if got, want := l.EpochFor(offset), int32(offset/4); got != want {
						t.Fatalf("after a kill at step %d and a power loss at step %d, offset %d has the epoch %d, want %d", i, k, offset, got, want)
					}
				}
				t.ok(l.Abandon())
			}
		}
	})
}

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
