package log

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/logdir"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/vfs"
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
