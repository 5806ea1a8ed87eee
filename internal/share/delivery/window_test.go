package delivery

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/oncelog/oncelog/internal/store/staterecord"
)

var alice, bob = Owner{Member: "alice"}, Owner{Member: "bob"}

// scene is a window with its rules and its log.
type scene struct {
	*testing.T
	Window
	rules Rules
	spans []Span
}

// newScene returns a window at offset 0 of a log with batches of these sizes.
func newScene(t *testing.T, sizes ...int64) *scene {
	s := &scene{T: t, Window: New(0), rules: Rules{LockDuration: 30, DeliveryLimit: 5, LocksMax: 100}}
	next := int64(0)
	for _, n := range sizes {
		s.spans, next = append(s.spans, Span{First: next, Last: next + n - 1}), next+n
	}
	return s
}

func (s *scene) want(q Request, want string) {
	s.Helper()
	q.From, _ = s.Next(&s.rules)
	q.Spans = s.spans
	if got := fmt.Sprint(s.Acquire(&s.rules, &q, nil)); got != want {
		s.Fatalf("acquired %s, want %s", got, want)
	}
}

func (s *scene) ack(o Owner, first, last int64, types ...int8) {
	s.Helper()
	if err := s.Acknowledge(&s.rules, o, []Ack{{first, last, types}}); err != nil {
		s.Fatal(err)
	}
}

func (s *scene) wantStart(start int64) {
	s.Helper()
	if s.Start() != start {
		s.Fatalf("the start is %d, want %d", s.Start(), start)
	}
}

func TestAcquire_WholeBatches(t *testing.T) {
	s := newScene(t, 10, 10, 10, 10, 10)
	s.want(Request{Owner: alice, RecordsMax: 25, BatchSize: 15}, "[{0 19 1} {20 29 1}]")
	s.ack(alice, 0, 29, Release)
	s.want(Request{Owner: bob, RecordsMax: 1}, "[{0 19 2}]") // the unit stays together
	s.want(Request{Owner: bob, RecordsMax: 11}, "[{20 29 2} {30 39 1}]")
	s.want(Request{Owner: bob, RecordsMax: 3, RecordLimit: true}, "[{40 42 1}]")
	s.want(Request{Owner: alice, RecordsMax: 1}, "[{43 49 1}]")
}

func TestAcquire_LockLimit(t *testing.T) {
	s := newScene(t, 150, 10)
	s.want(Request{Owner: alice, RecordsMax: 500}, "[{0 149 1}]") // a batch above the limit is delivered whole
	s.want(Request{Owner: bob, RecordsMax: 500}, "[]")
	s.ack(alice, 1, 148, Accept)
	s.ack(alice, 149, 149, Release)
	s.want(Request{Owner: bob, RecordsMax: 500}, "[{149 149 2}]") // a full window delivers only what it has
	s.ack(alice, 0, 0, Accept)
	s.wantStart(149)
	s.want(Request{Owner: bob, RecordsMax: 500}, "[{150 159 1}]")
}

func TestAcquire_HugeBatch(t *testing.T) {
	s := newScene(t, 5_000_000)
	s.want(Request{Owner: alice, RecordsMax: 500}, fmt.Sprintf("[{0 %d 1}]", 99+OvershootMax))
}

func TestAcquire_GapsAndSkips(t *testing.T) {
	s := newScene(t)
	s.spans = []Span{{First: 1 << 40, Last: 1<<40 + 1}, {First: 1<<40 + 2, Last: 1<<40 + 3, Skip: true}, {First: 1<<40 + 6, Last: 1<<40 + 6}}
	s.want(Request{Owner: alice, RecordsMax: 50}, fmt.Sprintf("[{%d %d 1} {%d %[3]d 1}]", int64(1<<40), int64(1<<40+1), int64(1<<40+6)))
	s.wantStart(1 << 40)
	s.ack(alice, 1<<40, 1<<40+1, Accept, Gap)
	s.wantStart(1<<40 + 6)
}

// TestAcquire_Throttled follows a batch that always fails. With a limit of 5, Kafka halves it after
// 3 deliveries, and delivers single records at the last attempt.
func TestAcquire_Throttled(t *testing.T) {
	s := newScene(t, 8, 8)
	for count := 1; count <= 3; count++ {
		s.want(Request{Owner: alice, RecordsMax: 8}, fmt.Sprintf("[{0 7 %d}]", count))
		s.ack(alice, 0, 7, Release)
	}
	s.want(Request{Owner: alice, RecordsMax: 99}, "[{0 3 4}]")
	s.ack(alice, 0, 3, Release)
	s.want(Request{Owner: alice, RecordsMax: 99}, "[{0 0 5}]")
	s.ack(alice, 0, 0, Release)
	s.wantStart(1)
	if s.Tally.Exhausted != 1 {
		t.Errorf("the tally is %+v", s.Tally)
	}
}

func TestAcknowledge_Refused(t *testing.T) {
	one := []int8{Accept}
	for _, c := range []struct {
		name string
		acks []Ack
		want error
	}{
		{"backwards", []Ack{{6, 5, one}}, ErrInvalidAck},
		{"unordered", []Ack{{7, 8, one}, {5, 6, one}}, ErrInvalidAck},
		{"overlapping", []Ack{{5, 8, one}, {7, 9, one}}, ErrInvalidAck},
		{"touching", []Ack{{5, 7, one}, {7, 9, one}}, ErrRecordState},
		{"no type", []Ack{{5, 5, nil}}, ErrInvalidAck},
		{"too few types", []Ack{{5, 7, []int8{1, 1}}}, ErrInvalidAck},
		{"unknown type", []Ack{{5, 5, []int8{5}}}, ErrInvalidAck},
		{"huge", []Ack{{math.MinInt64, math.MaxInt64, one}}, ErrInvalidAck},
		{"never delivered", []Ack{{5, 5, one}, {20, 20, one}}, ErrInvalidAck},
		{"of another member", []Ack{{5, 5, one}, {9, 10, one}}, ErrRecordState},
		{"renewal forbidden", []Ack{{5, 6, []int8{Accept, Renew}}}, ErrRecordState},
		{"below the start", []Ack{{math.MinInt64, 4, one}}, nil},
	} {
		s := newScene(t, 10, 10)
		s.rules.NoRenew = true
		s.want(Request{Owner: alice, RecordsMax: 10}, "[{0 9 1}]")
		s.want(Request{Owner: bob, RecordsMax: 10}, "[{10 19 1}]")
		s.ack(alice, 0, 4, Accept)
		if err := s.Acknowledge(&s.rules, alice, c.acks); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
		if n := s.Counts(); n != (Counts{Held: 15}) {
			t.Errorf("%s: a part took effect: %+v", c.name, n)
		}
	}
}

// TestAcknowledge_AfterRenewal: Kafka applies the ranges in order, and a renewal leaves the record with its owner.
func TestAcknowledge_AfterRenewal(t *testing.T) {
	accept, renew := []int8{Accept}, []int8{Renew}
	for _, c := range []struct {
		acks []Ack
		want error
		held int64
	}{
		{[]Ack{{0, 1, renew}, {1, 2, accept}}, nil, 8},
		{[]Ack{{1, 1, renew}, {1, 1, renew}}, nil, 10},
		{[]Ack{{0, 1, []int8{Accept, Renew}}, {1, 2, accept}}, nil, 7},
		{[]Ack{{0, 1, []int8{Renew, Accept}}, {1, 2, accept}}, ErrRecordState, 10},
		{[]Ack{{0, 1, accept}, {1, 1, renew}}, ErrRecordState, 10},
		{[]Ack{{0, 1, renew}, {1, 1, accept}, {1, 2, accept}}, ErrRecordState, 10},
		{[]Ack{{0, 2, renew}, {1, 2, accept}}, ErrInvalidAck, 10},
	} {
		s := newScene(t, 10)
		s.want(Request{Owner: alice, RecordsMax: 10}, "[{0 9 1}]")
		if err := s.Acknowledge(&s.rules, alice, c.acks); !errors.Is(err, c.want) || s.Counts().Held != c.held {
			t.Errorf("%v: got %v and %+v, want %v and %d held", c.acks, err, s.Counts(), c.want, c.held)
		}
	}
}

// TestAcknowledge_Deleted: Kafka's consumers may acknowledge the deleted records of any member. A queue's worker
// learns that its lock is gone, and cannot commit.
func TestAcknowledge_Deleted(t *testing.T) {
	s, worker := newScene(t, 10), Owner{Member: "queue", Serial: 1}
	s.want(Request{Owner: worker, RecordsMax: 10}, "[{0 9 1}]")
	s.MoveStart(5)
	s.ack(bob, 0, 4, Accept)
	if err := s.Acknowledge(&s.rules, worker, []Ack{{4, 4, []int8{Accept}}}); !errors.Is(err, ErrRecordState) {
		t.Errorf("the worker's acknowledgement returns %v", err)
	}
	if err := s.Pin([]Held{{Owner: worker, Offset: 4}}); !errors.Is(err, ErrRecordState) {
		t.Errorf("the worker's commit returns %v", err)
	}
}

func TestMoveStart_WaitsForLetters(t *testing.T) {
	s := newScene(t, 10)
	s.rules.DeadLetters = true
	s.want(Request{Owner: alice, RecordsMax: 10}, "[{0 9 1}]")
	s.ack(alice, 3, 3, Reject)
	s.MoveStart(50)
	s.wantStart(3)
	if got := fmt.Sprint(s.Letters(&s.rules, 9)); got != "[{3 1 1}]" || !s.Archive(3) {
		t.Fatalf("the letters are %s", got)
	}
	s.wantStart(50)
}

func TestLoad_HigherCountThenStateWins(t *testing.T) {
	w := New(-1)
	w.Load(&staterecord.Value{Start: 2, Ranges: []staterecord.Range{{First: 0, Last: 5, State: available, Count: 2}}})
	w.Load(&staterecord.Value{Start: -1, Ranges: []staterecord.Range{
		{First: 3, Last: 3, State: acknowledged, Count: 1}, {First: 4, Last: 4, State: archived, Count: 2}, {First: 8, Last: 8, State: acknowledged, Count: 1}}})
	w.Loaded(true)
	var v staterecord.Value
	w.Changes(&v, new(staterecord.Queue), 0, true)
	want := "2 2 [{2 3 available 2} {4 4 archived 2} {5 5 available 2} {8 8 acknowledged 1}]"
	if got := fmt.Sprint(v.Start, v.Completed, v.Ranges); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
