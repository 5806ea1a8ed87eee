package store

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

var mailing = oncelog.ReaderOptions{Topic: "t", Group: "g"}

func commitAt(t *testing.T, s *oncelog.Store, group string, offset int64) {
	check(s.Groups().Commit(t.Context(), group, []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), offset)}, oncelog.CommitOptions{}))
}

func offsetOfGroup(t *testing.T, s *oncelog.Store, group string) int64 {
	return must(s.Groups().Fetch(t.Context(), nil, group, []oncelog.TopicPartition{partition(0)}, false))[0].Offset
}

func deleteAll(t *testing.T, s *oncelog.Store) {
	must(must(s.Find(partition(0))).DeleteRecords(t.Context(), -1))
}

// TestDeletion_MovesGroupsThatMissNothing has a group at each offset, and deletes below each offset.
func TestDeletion_MovesGroupsThatMissNothing(t *testing.T) {
	const content = "R.aa.R.a.o" // a committed Record, a marker, an aborted record, and one of an ongoing transaction
	for start := range int64(len(content) + 1) {
		s := newRestartable(t, 1, oncelog.Options{})
		transaction(t, s.Store, 0, 1, "commit", "R")
		transaction(t, s.Store, 0, 2, "abort", "a", "a")
		transaction(t, s.Store, 0, 3, "commit", "R")
		transaction(t, s.Store, 0, 4, "abort", "a")
		transaction(t, s.Store, 0, 5, "", "o")
		for offset := range int64(len(content)) {
			commitAt(t, s.Store, fmt.Sprint(offset), offset)
		}
		must(must(s.Find(partition(0))).DeleteRecords(t.Context(), start))
		s.crash()
		for offset := range int64(len(content)) {
			want := offset
			if offset < start && !strings.ContainsAny(content[offset:start], "Ro") {
				want = start
			}
			if got := offsetOfGroup(t, s.Store, fmt.Sprint(offset)); got != want {
				t.Errorf("the deletion below %d leaves the offset %d at %d, want %d", start, offset, got, want)
			}
		}
	}
}

func TestDeletion_AfterOtherGroupsWereDeleted(t *testing.T) {
	s := newRestartable(t, 1, oncelog.Options{})
	transaction(t, s.Store, 0, 1, "commit", "apples")
	for _, group := range []string{"first", "a", "middle", "b", "last"} {
		commitAt(t, s.Store, group, 1)
	}
	for _, group := range []string{"middle", "first", "last"} {
		check(s.Groups().Delete(t.Context(), group))
	}
	deleteAll(t, s.Store)
	if a, b := offsetOfGroup(t, s.Store, "a"), offsetOfGroup(t, s.Store, "b"); a != 2 || b != 2 {
		t.Errorf("the groups are at %d and %d, want 2", a, b)
	}
}

func TestDeletion_MissedRecordIsAnError(t *testing.T) {
	s := newRestartable(t, 1, oncelog.Options{})
	transaction(t, s.Store, 0, 1, "commit", "apples")
	transaction(t, s.Store, 0, 2, "commit", "pears")
	commitAt(t, s.Store, "g", 1)
	commitAt(t, s.Store, "ahead", 3)
	deleteAll(t, s.Store)
	appendValues(t, s.Store, 0, "plums")
	_, err := readValues(t.Context(), s.Store, mailing)
	wantIs(t, err, oncelog.ErrOffsetOutOfRange)
}

func TestRetention_CaughtUpGroupGoesOn(t *testing.T) {
	for name, o := range map[string]oncelog.Options{"fsync": {}, "os": {Durability: oncelog.DurabilityOS}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, ctx := newRestartable(t, 1, o), t.Context()
				check(s.ChangeTopic(ctx, "t", replace.With(keptFor(time.Minute))))
				check(s.Transact(ctx, sending("apples", 0)))
				r := newReader(t, s.Store, mailing)
				must(r.Next(ctx))
				check(s.Groups().Commit(ctx, "g", r.Offsets(), oncelog.CommitOptions{}))
				r.Close()
				time.Sleep(10 * time.Minute)
				wantLogStart(t, s.Store, 2)
				s.crash()
				appendValues(t, s.Store, 0, "pears")
				wantRecords(t, newReader(t, s.Store, mailing), "0:2=pears")
			})
		})
	}
}

// A program that runs briefly gets its retention in Close.
func TestRetention_MovesGroupInClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newRestartable(t, 2, oncelog.Options{}), t.Context()
		check(s.ChangeTopic(ctx, "t", replace.With(keptFor(time.Minute))))
		check(s.Transact(ctx, sending("apples", 0)))
		commitAt(t, s.Store, "g", 1)
		s.restart()
		time.Sleep(2 * time.Minute)
		appendValues(t, s.Store, 1, "pears")
		s.restart()
		wantLogStart(t, s.Store, 2)
		wantRecords(t, newReader(t, s.Store, mailing), "1:0=pears")
	})
}

func wantLogStart(t *testing.T, s *oncelog.Store, want int64) {
	t.Helper()
	if got := must(must(s.Find(partition(0))).Offsets()).LogStart; got != want {
		t.Fatalf("the log starts at %d, want %d", got, want)
	}
}

// The reader stays open without reading, and commits its old position after each of two deletions.
func TestDeletion_IdleReaderGoesOn(t *testing.T) {
	s, ctx := newRestartable(t, 1, oncelog.Options{}), t.Context()
	appendValues(t, s.Store, 0, "apples")
	r := newReader(t, s.Store, mailing)
	wantRecords(t, r, "0:0=apples")
	commitAt(t, s.Store, "g", 1)
	for id := range int64(2) {
		transaction(t, s.Store, 0, id, "abort", "aborted")
		deleteAll(t, s.Store)
		check(s.Groups().Commit(ctx, "g", r.Offsets(), oncelog.CommitOptions{}))
	}
	if got := offsetOfGroup(t, s.Store, "g"); got != 5 {
		t.Errorf("the group is at %d, want 5", got)
	}
	appendValues(t, s.Store, 0, "pears")
	wantLag(t, r, 1)
	wantRecords(t, r, "0:5=pears")
}

func TestDeletion_StoppedPipelineGoesOn(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, []string{"a"}, func(t *testing.T, b pipelineBed) {
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		check(leaveOngoing(t, b.Store, "other", "t", "aborted").Abort(t.Context()))
		synctest.Wait()
		b.trim(0, 3)
		mustAppend(t, b.Store, partition(0), "b")
		check(b.runToEnd(oncelog.PipelineOptions{}, copyRecord))
		b.wantOutput("a", "b")
	})
}

// The offset cannot be written before the deletion has made room.
func TestRetention_MovesGroupOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newRestartable(t, 1, oncelog.Options{}), t.Context()
		check(s.ChangeTopic(ctx, "t", replace.With(keptFor(time.Minute))))
		for range 20 {
			appendValues(t, s.Store, 0, strings.Repeat("x", 500_000))
		}
		transaction(t, s.Store, 0, 1, "commit", "apples")
		commitAt(t, s.Store, "g", 21)
		s.restart()
		full := s.mem.Used()
		s.mem.SetCapacity(full)
		for s.Groups().Commit(ctx, "filler", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 0)}, oncelog.CommitOptions{}) == nil {
		}
		time.Sleep(6 * time.Minute)
		wantLogStart(t, s.Store, 22)
		if used := s.mem.Used(); used > full-5_000_000 {
			t.Errorf("the disk still has %d of %d bytes", used, full)
		}
		s.restart()
		if got := offsetOfGroup(t, s.Store, "g"); got != 22 {
			t.Errorf("the group is at %d, want 22", got)
		}
	})
}

// The marker is only in the bucket. If that hangs, the deletion goes on without the group.
func TestDeletion_GroupInBucket(t *testing.T) {
	for name, fault := range map[string]membucket.Fault{"works": {}, "hangs": {Hold: membucket.Forever}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newReadBed(t)
				transaction(t, k.Store, 0, 1, "commit", "apples")
				for range 5 {
					appendValues(t, k.Store, 0, strings.Repeat("x", 500))
				}
				commitAt(t, k.Store, "g", 1)
				check(k.SyncTier(t.Context()))
				k.reopen()
				if local := owner.Inside(must(owner.Inside(k.Store).Log(partition(0)))).LocalStart(); local < 2 {
					t.Fatalf("the disk has the offsets from %d on", local)
				}
				k.bucket.SetFaults(func(membucket.Request) membucket.Fault { return fault })
				ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
				defer cancel()
				must(k.first().DeleteRecords(ctx, 2))
				k.bucket.SetFaults(nil)
				wantLogStart(t, k.Store, 2)
				if got := offsetOfGroup(t, k.Store, "g"); (got == 2) != (fault.Hold == nil) {
					t.Errorf("the group is at %d", got)
				}
			})
		})
	}
}
