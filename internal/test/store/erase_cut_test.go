package store

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

const (
	firstIndex  = "data/t-0/00000000000000000000.index"
	journalPath = "data/oncelog.journal"
)

// interrupted is a store that can crash between the sync of a segment and the run of the journal.
type interrupted struct {
	*erasing
	armed  atomic.Bool
	left   *vfs.Mem // by the crash
	runPos int64    // where the interrupted run was to be written
	cuts   []oncelog.Event
	logged bytes.Buffer // at startup, from level warning on
}

// openInterrupted opens the store in mem. fail, if not nil, decides on its operations.
func openInterrupted(t *testing.T, mem *vfs.Mem, fail func(faultfs.Op) error) *interrupted {
	s := &interrupted{}
	fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && op.Name == journalPath && s.armed.Swap(false) {
			s.left, s.runPos = mem.CrashClone(vfs.CrashOptions{}), op.Pos
		}
		if fail != nil {
			return fail(op)
		}
		return nil
	}})
	s.erasing = openErasing(t, mem, oncelog.Options{
		FS:     fsys,
		Logger: slog.New(slog.NewTextHandler(&s.logged, &slog.HandlerOptions{Level: slog.LevelWarn})),
		Events: func(e oncelog.Event) {
			if e.Kind == oncelog.EventTailCut {
				s.cuts = append(s.cuts, e)
			}
		},
	})
	return s
}

// newInterrupted returns a store that writes every share once, with one record in topic t.
func newInterrupted(t *testing.T, cleanup oncelog.Cleanup) *interrupted {
	mem := vfs.NewMem()
	mem.SetTuning(vfs.Tuning{PortionBytes: 1 << 10})
	s := openInterrupted(t, mem, nil)
	s.must(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Cleanup: cleanup, SegmentBytes: 1 << 20}))
	s.put(batch.Plain, "first")
	return s
}

// The secret in a share, and in a batch that is too large for the journal.
var (
	secretShare = secret + strings.Repeat(".", 2<<10)
	secretLarge = secret + strings.Repeat(".", 300<<10)
)

// crash appends a value, and returns the disk as a power loss just before the journal's run leaves it.
func (s *interrupted) crash(value string) *vfs.Mem {
	s.armed.Store(true)
	s.put(batch.Plain, value)
	return s.left
}

// epoch returns the leader epoch of the last record.
func (s *interrupted) epoch() int32 {
	l, err := owner.Inside(s.Store).Log(partition(0))
	s.must(err)
	return l.EpochFor(l.Frontiers().LogEnd - 1)
}

// copies returns the .cut files of topic t.
func (s *interrupted) copies() []string {
	return slices.DeleteFunc(s.holding("data/t-0"), func(path string) bool { return filepath.Ext(path) != ".cut" })
}

func (s *interrupted) awaitErasure() {
	synctest.Sleep(erasedWithin + time.Millisecond)
}

// checkNoAlarm checks that verify finds neither damage nor a reason for a warning.
func checkNoAlarm(t *testing.T, mem *vfs.Mem) {
	t.Helper()
	v := fsck.Verifier{FS: mem, Dir: "data", Found: func(string, storage.Finding) {}}
	v.Unreadable = func(_ string, err error) { t.Error(err) }
	v.ReadRoot()
	if r, err := v.Partition(t.Context(), "data/t-0", partition(0), nil); err != nil || r.Damage+r.Warnings > 0 {
		t.Errorf("verify finds %+v, %v", r.Findings, err)
	}
}

func overwriteAt(t *testing.T, mem *vfs.Mem, path string, pos int64, b []byte) {
	t.Helper()
	f, err := mem.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(b, pos); err != nil {
		t.Fatal(err)
	}
}

// TestUnackedCut_RaisesNoAlarm checks that an interrupted append is cut and saved, and is no loss.
func TestUnackedCut_RaisesNoAlarm(t *testing.T) {
	for name, c := range map[string]struct {
		value string
		torn  bool
	}{"share": {value: secretShare}, "large": {value: secretLarge}, "torn": {secretLarge, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newInterrupted(t, oncelog.CleanupDelete)
				epoch, left := s.epoch(), s.crash(c.value)
				if once := s.Metrics().WrittenOnceBytes; (once > 0) != (c.value == secretShare) {
					t.Errorf("%d bytes were written once", once)
				}
				if c.torn { // a sector is missing, and the next segment was created
					overwriteAt(t, left, firstOfT, 4096, make([]byte, 512))
					overwriteAt(t, left, "data/t-0/00000000000000000002.log", 0, make([]byte, 512))
				}
				checkNoAlarm(t, left)
				s = openInterrupted(t, left, nil)
				if len(s.cuts) == 0 || s.cuts[0].From != 1 || !s.cuts[0].Unacknowledged {
					t.Fatalf("the cuts are %+v, want an unacknowledged one from offset 1", s.cuts)
				}
				if s.put(batch.Plain, "second"); s.epoch() != epoch {
					t.Errorf("the leader epoch went from %d to %d", epoch, s.epoch())
				}
				time.Sleep(10 * time.Minute)
				s.must(s.Close(t.Context()))
				if s.logged.Len() > 0 {
					t.Errorf("warnings:\n%s", &s.logged)
				}
				checkNoAlarm(t, left)
			})
		})
	}
}

// TestUnackedCut_Erased checks that the copy stays until the record that was sent again is removed.
func TestUnackedCut_Erased(t *testing.T) {
	for removal, remove := range map[string]func(*interrupted){
		"DeleteRecords": func(s *interrupted) { s.deleteBelow(-1) },
		"DeleteTopic":   func(s *interrupted) { s.must(s.DeleteTopic(s.t.Context(), "t")) },
		"compaction": func(s *interrupted) {
			s.put(batch.Plain, "newer")
			_, err := s.Compact(s.t.Context(), partition(0), oncelog.CompactOptions{Active: true})
			s.must(err)
		},
	} {
		for _, then := range []string{"idle", "killed", "restarted"} {
			t.Run(removal+"/"+then, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cleanup := oncelog.CleanupDelete
					if removal == "compaction" {
						cleanup = oncelog.CleanupCompact
					}
					s := openInterrupted(t, newInterrupted(t, cleanup).crash(secretShare), nil)
					s.put(batch.Plain, secretShare)
					time.Sleep(10 * time.Minute)
					if got := s.copies(); len(got) != 1 || got[0] != s.cuts[0].File {
						t.Fatalf("before the removal the copies are %v, want that of %+v", got, s.cuts)
					}
					remove(s)
					e := afterRemoval[then](s.erasing)
					s.awaitErasure()
					e.checkErased(nil)
				})
			})
		}
	}
}

// TestUnackedCut_OtherWriters checks that bytes which may have been acknowledged are reported as a loss,
// and that their copy is never erased.
func TestUnackedCut_OtherWriters(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *vfs.Mem){
		"Kafka has crashed": func(t *testing.T, mem *vfs.Mem) {
			overwriteAt(t, mem, firstIndex, 0, make([]byte, 1<<10)) // the unused space of an active index
		},
		"below the high watermark": func(t *testing.T, mem *vfs.Mem) {
			overwriteAt(t, mem, "data/replication-offset-checkpoint", 0, []byte("0\n1\nt 0 2\n"))
		},
		"below a snapshot": func(t *testing.T, mem *vfs.Mem) {
			overwriteAt(t, mem, "data/t-0/00000000000000000002.snapshot", 0, []byte{0})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newInterrupted(t, oncelog.CleanupDelete)
				epoch, left := s.epoch(), s.crash(secretShare)
				change(t, left)
				s = openInterrupted(t, left, nil)
				if s.put(batch.Plain, "second"); s.epoch() <= epoch {
					t.Errorf("the leader epoch went from %d to %d", epoch, s.epoch())
				}
				s.deleteBelow(-1)
				s.awaitErasure()
				if len(s.cuts) != 1 || s.cuts[0].Unacknowledged || !slices.Equal(s.copies(), []string{s.cuts[0].File}) {
					t.Errorf("the cuts are %+v, and the copies %v", s.cuts, s.copies())
				}
			})
		})
	}
}

// TestUnackedCut_DamagedRun damages the last run after its sync, so that acknowledged records are cut.
func TestUnackedCut_DamagedRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newInterrupted(t, oncelog.CleanupDelete)
		s.crash(secretShare)
		epoch, left := s.epoch(), s.mem.CrashClone(vfs.CrashOptions{})
		overwriteAt(t, left, journalPath, s.runPos+100, []byte("damage"))
		s = openInterrupted(t, left, nil)
		if s.put(batch.Plain, "second"); s.epoch() <= epoch {
			t.Errorf("the leader epoch went from %d to %d", epoch, s.epoch())
		}
		synctest.Sleep(10 * time.Minute)
		copies, warning := s.copies(), "the copy is temporary"
		if len(copies) != 1 || !strings.Contains(s.logged.String(), copies[0]) || !strings.Contains(s.logged.String(), warning) {
			t.Errorf("the copies are %v, and the warnings:\n%s", copies, &s.logged)
		}
	})
}

// TestUnackedCut_VanishedRun zeroes the run of an acknowledged append in a store that has fallen idle.
func TestUnackedCut_VanishedRun(t *testing.T) {
	for _, value := range []string{secretShare, secretLarge} {
		synctest.Test(t, func(t *testing.T) {
			s := newInterrupted(t, oncelog.CleanupDelete)
			s.crash(value)
			synctest.Sleep(100 * time.Millisecond)
			left := s.mem.CrashClone(vfs.CrashOptions{})
			overwriteAt(t, left, journalPath, s.runPos, make([]byte, 4096))
			if _, err := oncelog.Open("data", oncelog.Options{FS: left}); !errors.Is(err, oncelog.ErrJournalDamaged) {
				t.Errorf("opened with %v, want a damaged journal", err)
			}
		})
	}
}

// TestUnackedCut_DamagedRunOnFullDisk checks that what may be acknowledged is never cut without a copy.
func TestUnackedCut_DamagedRunOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newInterrupted(t, oncelog.CleanupDelete)
		s.crash(secretShare)
		left := s.mem.CrashClone(vfs.CrashOptions{})
		overwriteAt(t, left, journalPath, s.runPos+100, []byte("damage"))
		full := faultfs.New(left, faultfs.Plan{Hook: refuseCopies})
		if opened, err := oncelog.Open("data", oncelog.Options{FS: full}); err == nil {
			s.must(opened.Close(t.Context()))
		}
		if b, err := vfs.ReadFile(left, firstOfT, 1<<30); err != nil || !bytes.Contains(b, []byte(secret)) {
			t.Errorf("the segment has lost the record: %v", err)
		}
	})
}

func refuseCopies(op faultfs.Op) error {
	if op.Kind == faultfs.Write && filepath.Ext(op.Name) == ".cut" {
		return syscall.ENOSPC
	}
	return nil
}

func TestUnackedCut_RepeatedCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newInterrupted(t, oncelog.CleanupDelete)
		var saved []string
		for i := range 7 {
			s = openInterrupted(t, s.crash(fmt.Sprint(secretShare, i)), nil)
			saved = append(saved, s.cuts[0].File)
			time.Sleep(time.Minute)
		}
		if got, want := s.copies(), saved[3:]; !slices.Equal(got, want) {
			t.Errorf("the copies are %v, want the newest four, %v", got, want)
		}
	})
}

func TestUnackedCut_FullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openInterrupted(t, newInterrupted(t, oncelog.CleanupDelete).crash(secretShare), refuseCopies)
		s.put(batch.Plain, "second")
		s.checkErased([]string{"first", "second"})
		entries, err := s.mem.ReadDir("data/t-0")
		s.must(err)
		if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return filepath.Ext(e.Name()) == ".cut" }) {
			t.Error("an incomplete copy is left")
		}
		if !strings.Contains(s.logged.String(), "no copy was saved") {
			t.Errorf("the warnings are:\n%s", &s.logged)
		}
	})
}
