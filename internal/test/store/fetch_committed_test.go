package store

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// shown returns the values that a client shows at ReadCommitted. Like a client of Kafka's
// protocol, it knows only producer and first offset of an aborted transaction, and finds its
// end by the marker.
func shown(t *testing.T, f *oncelog.Fetched) (values []string) {
	t.Helper()
	aborted, left := map[int64]bool{}, slices.Clone(f.Aborted)
	var records batch.Records
	defer records.Close()
	for b := range f.Batches() {
		for i := 0; i < len(left); {
			if left[i].First > b.LastOffset() {
				i++
				continue
			}
			aborted[left[i].ProducerID] = true
			left = slices.Delete(left, i, i+1)
		}
		if m, ok, err := batch.ReadMarker(b); err != nil {
			t.Fatal(err)
		} else if ok {
			if !m.Commit {
				delete(aborted, m.Producer.ID)
			}
			continue
		}
		if b.IsTransactional() && aborted[b.ProducerID()] {
			continue
		}
		for records.Reset(b); records.Next(); {
			values = append(values, string(records.Record().Value))
		}
	}
	return values
}

// TestFetch_Aborted checks overlapping transactions over several segments, each with one batch,
// two, or all in a segment. From whatever offset a client begins, and however little it reads
// at a time, it must see exactly what was committed.
func TestFetch_Aborted(t *testing.T) {
	for _, each := range []int{1, 2, 3, 1000} {
		t.Run(fmt.Sprint(each, " batches a segment"), func(t *testing.T) {
			s := newStore(t, 1, oncelog.Options{})
			l, err := owner.Inside(s).Log(partition(0))
			if err != nil {
				t.Fatal(err)
			}
			visible := crossedTransactions(t, s, l, each)
			f := l.Frontiers()
			size := len(recordsOf(batch.Plain, "00"))
			for from := f.LogStart; from <= f.LogEnd; from++ {
				for _, most := range []int{1, 2 * size, 3*size + 1, 7 * size, 1 << 20} {
					var got, want []string
					for at := from; at < f.LogEnd; {
						results, err := s.Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: partition(0), Offset: at, BytesMax: most}},
							oncelog.FetchOptions{Isolation: oncelog.ReadCommitted})
						if err != nil || results[0].Err != nil || results[0].NextOffset() <= at {
							t.Fatalf("at %d of %+v: %v, %+v", at, f, err, results)
						}
						got = append(got, shown(t, results[0].Fetched)...)
						at = results[0].NextOffset()
						results[0].Close()
					}
					for offset := from; offset < f.LogEnd; offset++ {
						if v, there := visible[offset]; there {
							want = append(want, v)
						}
					}
					if !slices.Equal(got, want) {
						t.Fatalf("from %d, %d bytes at a time: %q, want %q", from, most, got, want)
					}
				}
			}
		})
	}
}

// crossedTransactions writes batches of one record, with each batches in a segment, and returns
// the visible values by offset.
func crossedTransactions(t *testing.T, s *oncelog.Store, l *log.Log, each int) map[int64]string {
	t.Helper()
	visible, open := map[int64]string{}, map[int64]map[int64]string{}
	sequences := map[int64]int32{}
	for n, step := range []string{
		"1", "plain", "2", "1", "abort 1", "3", "2", "plain", "1", "commit 2", "1", "2", "commit 1", "3", "abort 3", "plain",
		"3", "abort 2", "1", "plain", "1", "1", "2", "abort 1", "commit 3", "1", "abort 2", "commit 1", "plain", "1", "abort 1",
	} {
		if n > 0 && n%each == 0 {
			if err := l.Roll(); err != nil {
				t.Fatal(err)
			}
		}
		value, end := fmt.Sprintf("%02d", n), l.Frontiers().LogEnd
		var id int64
		var how string
		switch {
		case step == "plain":
			mustAppend(t, s, partition(0), value)
			visible[end] = value
		case len(step) == 1:
			_, _ = fmt.Sscan(step, &id)
			p := batch.Producer{ID: id}
			guard, _, err := l.Guard(p, sequences[id], false)
			if err == nil {
				_, err = l.Append(t.Context(), recordsOf(batch.BuilderOptions{Producer: p, BaseSequence: sequences[id], Transactional: true}, value), log.AppendOptions{Guard: guard})
			}
			if err != nil {
				t.Fatal(err)
			}
			if open[id] == nil {
				open[id] = map[int64]string{}
			}
			open[id][end], sequences[id] = value, sequences[id]+1
		default:
			_, _ = fmt.Sscan(step, &how, &id)
			if _, err := l.AppendMarker(t.Context(), batch.Marker{Producer: batch.Producer{ID: id}, Commit: how == "commit"}, log.MarkerOptions{}); err != nil {
				t.Fatal(err)
			}
			for offset, v := range open[id] {
				if how == "commit" {
					visible[offset] = v
				}
			}
			delete(open, id)
		}
	}
	if len(open) > 0 {
		t.Fatalf("%v are open", open)
	}
	return visible
}

// TestFetch_AbortedAfterWait checks that a result that was waited for has the aborted
// transactions too.
func TestFetch_AbortedAfterWait(t *testing.T) {
	for name, c := range map[string]struct {
		ends []batch.Marker
		want []string
	}{
		"the first is aborted, last":  {[]batch.Marker{{Producer: batch.Producer{ID: 2}, Commit: true}, {Producer: batch.Producer{ID: 1}}}, []string{"second"}},
		"the second is aborted, then": {[]batch.Marker{{Producer: batch.Producer{ID: 2}}, {Producer: batch.Producer{ID: 1}, Commit: true}}, []string{"first"}},
		"both are aborted":            {[]batch.Marker{{Producer: batch.Producer{ID: 2}}, {Producer: batch.Producer{ID: 1}}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t, 1, oncelog.Options{})
				l, err := owner.Inside(s).Log(partition(0))
				if err != nil {
					t.Fatal(err)
				}
				sendOpen(t, l, 1, "first")
				sendOpen(t, l, 2, "second")
				start := time.Now()
				go func() {
					for _, m := range c.ends {
						time.Sleep(time.Second)
						if _, err := l.AppendMarker(t.Context(), m, log.MarkerOptions{}); err != nil {
							t.Error(err)
						}
					}
				}()
				results, err := s.Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: partition(0)}}, oncelog.FetchOptions{Isolation: oncelog.ReadCommitted, WaitMax: time.Hour})
				if err != nil || results[0].Err != nil {
					t.Fatal(err, results[0].Err)
				}
				synctest.Wait() // The append of the marker must return before its context ends.
				if got := shown(t, results[0].Fetched); !slices.Equal(got, c.want) || time.Since(start) != 2*time.Second {
					t.Errorf("%q after %v, want %q", got, time.Since(start), c.want)
				}
				closeResults(results)
				s.Close(t.Context())
			})
		})
	}
}

// TestFetch_TransactionBeginsSegment: if a transaction begins with a new segment, a reader at
// the end of the last one must not see it before its commit.
func TestFetch_TransactionBeginsSegment(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	l, err := owner.Inside(s).Log(partition(0))
	if err != nil {
		t.Fatal(err)
	}
	at := func(offset int64, want ...string) {
		t.Helper()
		results, err := s.Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: partition(0), Offset: offset}}, oncelog.FetchOptions{Isolation: oncelog.ReadCommitted})
		if err != nil || results[0].Err != nil {
			t.Fatal(err, results[0].Err)
		}
		defer closeResults(results)
		if got := shown(t, results[0].Fetched); !slices.Equal(got, want) {
			t.Errorf("from %d: %q, want %q", offset, got, want)
		}
	}
	mustAppend(t, s, partition(0), "a", "b")
	at(2)
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	at(2)
	sendOpen(t, l, 1, "open")
	mustAppend(t, s, partition(0), "behind")
	at(0, "a", "b")
	at(2)
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	at(2)
	if f := l.Frontiers(); f.LastStable != 2 || f.LogEnd != 4 {
		t.Errorf("frontiers %+v", f)
	}
	if _, err := l.AppendMarker(t.Context(), batch.Marker{Producer: batch.Producer{ID: 1}, Commit: true}, log.MarkerOptions{}); err != nil {
		t.Fatal(err)
	}
	at(2, "open", "behind")
}

// sendOpen begins a transaction in a partition with one record, without a coordinator.
func sendOpen(t *testing.T, l *log.Log, id int64, value string) {
	t.Helper()
	o := batch.Plain
	o.Producer, o.BaseSequence, o.Transactional = batch.Producer{ID: id}, 0, true
	guard, _, err := l.Guard(o.Producer, 0, false)
	if err == nil {
		_, err = l.Append(t.Context(), recordsOf(o, value), log.AppendOptions{Guard: guard})
	}
	if err != nil {
		t.Fatal(err)
	}
}
