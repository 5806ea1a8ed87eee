package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
)

// writer opens the directory that readers follow, with small segments, as another process
// would.
func writer(t *testing.T, fsys oncelog.FS, d oncelog.Durability) *oncelog.Store {
	t.Helper()
	s, err := oncelog.Open("data", oncelog.Options{FS: fsys, Durability: d, SegmentBytes: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustCloseStore(t *testing.T, s *oncelog.Store) {
	t.Helper()
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
}

// inBubble runs a test at both levels, with time that passes only while all goroutines wait.
// The directory has topic t with one record, "before", and is open in w and read-only in s.
func inBubble(t *testing.T, test func(t *testing.T, fsys oncelog.FS, w, s *oncelog.Store, d oncelog.Durability)) {
	for _, d := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		t.Run(d.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fsys := oncelog.NewMemFS()
				w := writer(t, fsys, d)
				if err := w.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}); err != nil {
					t.Fatal(err)
				}
				appendValues(t, w, 0, "before")
				s, err := oncelog.Open("data", oncelog.Options{FS: fsys, ReadOnly: true})
				if err != nil {
					t.Fatal(err)
				}
				test(t, fsys, w, s, d)
			})
		})
	}
}

// TestReader_ReadOnlyFollowsAppends appends from another store while a reader of a read-only
// store waits: over new segments, a close and an open.
func TestReader_ReadOnlyFollowsAppends(t *testing.T) {
	inBubble(t, func(t *testing.T, fsys oncelog.FS, w, s *oncelog.Store, d oncelog.Durability) {
		r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t"})
		if err != nil {
			t.Fatal(err)
		}
		want := []string{"before"}
		for i := range 3 {
			for j := range 20 {
				v := fmt.Sprintf("%d.%d", i, j)
				appendValues(t, w, 0, v)
				want = append(want, v)
			}
			if i == 1 {
				mustCloseStore(t, w)
				w = writer(t, fsys, d)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { // appends once the reader waits
			synctest.Wait()
			appendValues(t, w, 0, "later")
		}()
		var got []string
		for record, err := range r.Follow(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			if got = append(got, string(record.Value)); len(got) == len(want)+1 {
				cancel() // ends the iteration without an error
			}
		}
		if !slices.Equal(got, append(want, "later")) {
			t.Errorf("followed %q", got)
		}

		appendValues(t, w, 0, "next", "polled")
		if record, err := r.Next(t.Context()); err != nil || string(record.Value) != "next" {
			t.Errorf("Next: %v, %v", record, err)
		}
		if records, err := r.Poll(t.Context(), 10); err != nil || len(records) != 1 || string(records[0].Value) != "polled" {
			t.Errorf("Poll: %v, %v", records, err)
		}
		r.Close()
		mustCloseStore(t, s)
		mustCloseStore(t, w)
	})
}

// TestReader_ReadOnlyFollowsDeletion deletes segments from another store that the read-only
// store has not opened yet. The reader must continue with the remaining ones.
func TestReader_ReadOnlyFollowsDeletion(t *testing.T) {
	inBubble(t, func(t *testing.T, fsys oncelog.FS, w, s *oncelog.Store, d oncelog.Durability) {
		for i := range 60 {
			appendValues(t, w, 0, fmt.Sprint(i+1))
		}
		mustCloseStore(t, s)
		mustCloseStore(t, w)
		w = writer(t, fsys, d) // after a clean close, sealed segments are opened when they are read
		s, err := oncelog.Open("data", oncelog.Options{FS: fsys, ReadOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		p, err := w.Find(oncelog.TopicPartition{Topic: "t"})
		if err != nil {
			t.Fatal(err)
		}
		if start, err := p.DeleteRecords(t.Context(), 50); err != nil || start != 50 {
			t.Fatal(start, err)
		}
		r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t", Reset: oncelog.ResetEarliest})
		if err != nil {
			t.Fatal(err)
		}
		var offsets []int64 // segments that are open can still be read
		for record, err := range r.Follow(t.Context()) {
			if err != nil {
				t.Fatalf("behind %v: %v", offsets, err)
			}
			if offsets = append(offsets, record.Offset); record.Offset == 60 {
				break
			}
		}
		if i := slices.Index(offsets, 50); i < 0 || len(offsets)-i != 11 || i == 50 {
			t.Errorf("followed %v, want a part of the deleted records and all from 50 on", offsets)
		}
		r.Close()
		mustCloseStore(t, s)
		mustCloseStore(t, w)
	})
}

// TestReader_ReadOnlyFollowsTransactions checks that a transaction of another process is
// visible when it is committed, and not before.
func TestReader_ReadOnlyFollowsTransactions(t *testing.T) {
	inBubble(t, func(t *testing.T, _ oncelog.FS, w, s *oncelog.Store, _ oncelog.Durability) {
		r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t", Isolation: oncelog.ReadCommitted, Start: oncelog.Latest()})
		if err != nil {
			t.Fatal(err)
		}
		transaction(t, w, 0, 1, "abort", "aborted")
		transaction(t, w, 0, 2, "commit", "committed")
		transaction(t, w, 0, 3, "", "ongoing")
		if record, err := r.Next(t.Context()); err != nil || string(record.Value) != "committed" {
			t.Errorf("Next: %v, %v", record, err)
		}
		r.Close()
		mustCloseStore(t, s)
		mustCloseStore(t, w)
	})
}

// TestReader_ReadOnlyWaitEnds checks that a wait ends with the context, and with the store.
func TestReader_ReadOnlyWaitEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, _ oncelog.FS, w, s *oncelog.Store, _ oncelog.Durability) {
		r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t", Start: oncelog.Latest()})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 1e9)
		defer cancel()
		if _, err := r.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the context: %v", err)
		}
		go func() {
			synctest.Wait()
			mustCloseStore(t, s)
		}()
		if _, err := r.Next(t.Context()); !errors.Is(err, oncelog.ErrClosed) {
			t.Errorf("after Close of the store: %v", err)
		}
		if _, err := r.Next(t.Context()); !errors.Is(err, oncelog.ErrClosed) {
			t.Errorf("in the closed store: %v", err)
		}
		synctest.Wait() // Close must return before its context ends.
		r.Close()
		mustCloseStore(t, w)
	})
}
