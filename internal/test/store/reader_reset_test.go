package store

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// There are ten records, and retention removed the first six. A group that had committed offset
// 2 gets an error, or with Reset continues like Kafka's consumers with auto.offset.reset.
func TestReader_CommittedOffsetRemoved(t *testing.T) {
	for _, c := range []struct {
		name  string
		o     oncelog.ReaderOptions
		first int64 // offset of the first record that is read; -1: none
		lag   int64
		err   error
	}{
		{"default", oncelog.ReaderOptions{Group: "g"}, -1, 0, oncelog.ErrOffsetOutOfRange},
		{"earliest", oncelog.ReaderOptions{Group: "g", Reset: oncelog.ResetEarliest}, 6, 4, nil},
		{"latest", oncelog.ReaderOptions{Group: "g", Reset: oncelog.ResetLatest}, -1, 0, nil},
		{"none", oncelog.ReaderOptions{Group: "g", Reset: oncelog.ResetNone}, -1, 0, oncelog.ErrOffsetOutOfRange},
		{"without a group", oncelog.ReaderOptions{Start: oncelog.AtOffset(2)}, -1, 0, oncelog.ErrOffsetOutOfRange},
		{"earliest without a group", oncelog.ReaderOptions{Start: oncelog.AtOffset(2), Reset: oncelog.ResetEarliest}, 6, 4, nil},
		{"beyond the end", oncelog.ReaderOptions{Start: oncelog.AtOffset(11), Reset: oncelog.ResetEarliest}, 6, 4, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			var resets []oncelog.Event
			s := newStore(t, 1, oncelog.Options{Events: func(e oncelog.Event) {
				if e.Kind == oncelog.EventOffsetReset {
					resets = append(resets, e)
				}
			}})
			mustAppend(t, s, partition(0), "0", "1", "2", "3", "4", "5")
			mustAppend(t, s, partition(0), "6", "7", "8", "9")
			if err := s.Groups().Commit(t.Context(), "g", []oncelog.OffsetCommit{oncelog.OffsetOf(partition(0), 2)}, oncelog.CommitOptions{}); err != nil {
				t.Fatal(err)
			}
			l, err := owner.Inside(s).Log(partition(0))
			if err == nil {
				_, err = l.DeleteRecords(t.Context(), 6)
			}
			if err != nil {
				t.Fatal(err)
			}
			c.o.Topic = "t"
			r, err := s.NewReader(c.o)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			if lag, err := r.Lag(); lag != c.lag || !errors.Is(err, c.err) {
				t.Errorf("lag %d, %v, want %d, %v", lag, err, c.lag, c.err)
			}
			first := int64(-1)
			for record, e := range r.Records(t.Context()) {
				if err = e; e == nil && first < 0 {
					first = record.Offset
				}
			}
			if first != c.first || !errors.Is(err, c.err) {
				t.Errorf("read from %d, %v, want %d, %v", first, err, c.first, c.err)
			}
			if want := c.err == nil; want != (len(resets) == 1) || want && (resets[0].To != max(c.first, 6) && c.first >= 0) {
				t.Errorf("events: %+v", resets)
			}
		})
	}
}

// Retention removes the next records of a reader. It continues after them only with Seek.
func TestReader_Overtaken(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	mustAppend(t, s, partition(0), "0")
	r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t", Group: "g"})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := r.Next(t.Context()); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, s, partition(0), "1")
	mustAppend(t, s, partition(0), "2")
	l, err := owner.Inside(s).Log(partition(0))
	if err == nil {
		_, err = l.DeleteRecords(t.Context(), 2)
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = r.Next(t.Context())
	wantIs(t, err, oncelog.ErrOffsetOutOfRange)
	wantMentions(t, err, "t-0", "Seek", "ReaderOptions.Reset")
	check(r.SeekTo(partition(0), oncelog.Earliest()))
	if record, err := r.Next(t.Context()); err != nil || string(record.Value) != "2" {
		t.Errorf("got %v, %v", record, err)
	}
}
