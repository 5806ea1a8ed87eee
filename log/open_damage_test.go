package log

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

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
