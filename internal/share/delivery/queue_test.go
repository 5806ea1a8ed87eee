package delivery

import (
	"testing"

	"github.com/oncelog/oncelog/internal/store/staterecord"
)

// TestQueue_Bounded: a window whose records all wait for long delays, between finished ones, fills up. Its snapshot
// then still fits into a record of 1 MiB, and ends no delay early.
func TestQueue_Bounded(t *testing.T) {
	const limit = 10_000
	const total, delay = 2*limit - 1, 1 << 40
	v, notes := staterecord.Value{}, staterecord.Notes{}
	for offset := range int64(total) {
		r := staterecord.Range{First: offset, Last: offset, State: acknowledged, Count: 1}
		if offset%2 == 0 {
			r.State = available
			notes.Queue.Marks = append(notes.Queue.Marks, staterecord.Mark{First: offset, Last: offset, DelayMs: delay + offset})
		}
		v.Ranges = append(v.Ranges, r)
	}
	w := New(-1)
	w.Load(&v)
	w.LoadMarks(&notes.Queue, 0, 0)
	w.Loaded(true)
	if offset, ok := w.NextForQueue(&Rules{UnfinishedMax: limit}); ok {
		t.Errorf("a full window takes offset %d", offset)
	}
	w.Changes(&v, &notes.Queue, 0, true)
	size := len(staterecord.AppendValue(nil, staterecord.TypeSnapshot, &v)) + len(new(staterecord.NoteWriter).Headers(&notes)[0].Value)
	if size > 600<<10 || w.Bytes() > 3<<20 || len(notes.Queue.Marks) != limit {
		t.Errorf("the snapshot has %d bytes and %d marks, and the window %d bytes", size, len(notes.Queue.Marks), w.Bytes())
	}
	rules, owner := Rules{Now: delay, DeliveryLimit: 2, LockDuration: 1}, Owner{"queue", 1}
	w.Expire(&rules)
	if a, _ := w.AcquireOne(&rules, owner, w.next(), []Span{{Last: total}}, false); a != (Acquired{0, 0, 2}) {
		t.Fatalf("acquired %v at the end of the first delay", a)
	}
	if err := w.ReleaseAfter(&rules, Held{Owner: owner}, 2*delay); err != nil {
		t.Fatal(err)
	}
	if offset, ok := w.NextForQueue(&Rules{UnfinishedMax: limit}); !ok || offset != total {
		t.Errorf("after a record was given up, the next offset is %d, %v", offset, ok)
	}
}
