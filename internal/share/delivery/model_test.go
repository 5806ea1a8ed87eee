package delivery

import (
	"math/rand/v2"
	"testing"

	"github.com/oncelog/oncelog/internal/store/staterecord"
)

// slot is what a naive model knows of one offset.
type slot struct {
	real     bool // the log has a record to deliver
	state    staterecord.State
	count    int16
	owner    Owner
	deadline int64
	pinned   bool
	spared   bool // it was pinned at a restart, so an abort does not count
}

// history runs random operations on a window and on the model, and keeps a second window from the stored changes.
type history struct {
	*scene
	rng    *rand.Rand
	slots  []slot
	stored Window
}

func TestWindow_Model(t *testing.T) {
	for seed := range uint64(300) {
		h := &history{scene: newScene(t), rng: rand.New(rand.NewPCG(seed, 0)), stored: New(0)}
		h.rules = Rules{LockDuration: 30, DeliveryLimit: int16(1 + h.rng.IntN(6)), LocksMax: 1 + h.rng.Int64N(40), DeadLetters: seed%2 == 0}
		h.fill()
		for range 150 {
			h.step()
			h.compare(seed)
		}
		h.drain(seed)
	}
}

func (h *history) fill() {
	for len(h.slots) < 120 {
		n, kind := 1+h.rng.IntN(9), h.rng.IntN(8)
		if first := int64(len(h.slots)); kind > 0 || len(h.slots)+n >= 120 {
			h.spans = append(h.spans, Span{First: first, Last: first + int64(n) - 1, Skip: kind == 1})
		}
		for range n {
			h.slots = append(h.slots, slot{real: kind != 1 && (kind > 0 || h.spans != nil && h.spans[len(h.spans)-1].Last >= int64(len(h.slots)))})
		}
	}
}

func (h *history) release(s *slot) {
	if s.state, s.pinned = available, false; s.count >= h.rules.DeliveryLimit {
		h.fail(s)
	}
}

func (h *history) fail(s *slot) {
	if s.state = archived; h.rules.DeadLetters {
		s.state = archiving
	}
}

func (h *history) each(do func(offset int64, s *slot)) {
	for i := range h.slots {
		do(int64(i), &h.slots[i])
	}
}

func (h *history) step() {
	o := []Owner{alice, bob}[h.rng.IntN(2)]
	offset := min(h.Start()+h.rng.Int64N(12), int64(len(h.slots)-1))
	s := &h.slots[offset]
	switch n := h.rng.IntN(20); {
	case n < 6:
		h.acquire(o, h.rng.IntN(4) == 0)
	case n < 14:
		h.acknowledge(o, offset)
	case n == 14:
		h.pass(h.rng.Int64N(25))
	case n == 15:
		h.ReleaseMember(&h.rules, o.Member)
		h.each(func(_ int64, s *slot) {
			if s.state == acquired && !s.pinned && s.owner == o {
				h.release(s)
			}
		})
	case n == 16:
		holds := s.state == acquired && !s.pinned && s.owner == o
		if err := h.Pin([]Held{{Owner: o, Offset: offset}}); (err == nil) != holds {
			h.Fatalf("pinning %+v for %v: %v", *s, o, err)
		}
		s.pinned = s.pinned || holds
	case n == 17:
		h.endTransactions(h.rng.IntN(2) == 0)
	case n == 18:
		h.archive()
	default:
		h.restart()
	}
}

func (h *history) pass(ms int64) {
	h.rules.Now += ms
	h.Expire(&h.rules)
	h.each(func(_ int64, s *slot) {
		if s.state == acquired && !s.pinned && s.deadline <= h.rules.Now {
			h.release(s)
		}
	})
}

func (h *history) endTransactions(commit bool) {
	h.each(func(offset int64, s *slot) {
		if !s.pinned {
			return
		}
		if h.Unpin(&h.rules, offset, commit); commit {
			s.state, s.pinned = acknowledged, false
		} else if s.spared {
			s.state, s.pinned, s.spared, s.count = available, false, false, s.count-1
		} else {
			h.release(s)
		}
	})
}

func (h *history) archive() {
	for _, l := range h.Letters(&h.rules, 1000) {
		if s := &h.slots[l.Offset]; s.state != archiving || s.count != l.Count || !h.Archive(l.Offset) {
			h.Fatalf("letter %+v for %+v", l, *s)
		}
		h.slots[l.Offset].state = archived
	}
}

func (h *history) acquire(o Owner, giveBack bool) []Acquired {
	from, _ := h.Next(&h.rules)
	q := Request{Owner: o, RecordsMax: 1 + h.rng.Int64N(15), RecordLimit: h.rng.IntN(2) == 0, BatchSize: h.rng.Int64N(6), From: from, Spans: h.spans}
	got := h.Acquire(&h.rules, &q, nil)
	n, next := int64(0), from
	for _, a := range got {
		for offset := a.First; offset <= a.Last; offset++ {
			s := &h.slots[offset]
			if !s.real || s.state != available || a.Count != s.count+1 || offset < next {
				h.Fatalf("offset %d in %v is %+v", offset, got, *s)
			}
			if n, next = n+1, offset+1; !giveBack {
				s.state, s.count, s.owner, s.deadline = acquired, a.Count, o, h.rules.Now+h.rules.LockDuration
			}
		}
	}
	if q.RecordLimit && n > q.RecordsMax {
		h.Fatalf("%v for at most %d records", got, q.RecordsMax)
	}
	if giveBack {
		h.Unacquire(o, got)
	}
	return got
}

func (h *history) acknowledge(o Owner, first int64) {
	a := Ack{First: first, Last: min(first+h.rng.Int64N(3), int64(len(h.slots)-1))}
	holds := true
	for offset := a.First; offset <= a.Last; offset++ {
		s := h.slots[offset]
		holds = holds && (offset < h.Start() || s.state == acquired && !s.pinned && s.owner == o)
		a.Types = append(a.Types, int8(h.rng.IntN(5)))
	}
	start := h.Start()
	if err := h.Acknowledge(&h.rules, o, []Ack{a}); (err == nil) != holds {
		h.Fatalf("%+v by %v: %v", a, o, err)
	}
	for offset := max(a.First, start); offset <= a.Last && holds; offset++ {
		switch s := &h.slots[offset]; a.Types[offset-a.First] {
		case Gap:
			s.state = archived
		case Accept:
			s.state = acknowledged
		case Release:
			h.release(s)
		case Reject:
			h.fail(s)
		case Renew:
			s.deadline = h.rules.Now + h.rules.LockDuration
		}
	}
}

// restart continues with what was stored. Locks are lost, and their deliveries do not count.
func (h *history) restart() {
	var v staterecord.Value
	snapshot := h.rng.IntN(3) == 0
	if h.Changes(&v, new(staterecord.Queue), h.rules.Now, snapshot); snapshot {
		h.stored = New(-1)
	}
	if h.stored.Load(&v); h.rng.IntN(2) == 0 {
		return
	}
	h.Window = h.stored.Clone()
	h.Loaded(true)
	h.each(func(offset int64, s *slot) {
		if s.pinned {
			h.LoadPin(offset)
			s.spared = true
		} else if s.state == acquired {
			s.state, s.count = available, s.count-1
		}
	})
}

func (h *history) compare(seed uint64) {
	h.check()
	h.each(func(offset int64, s *slot) {
		var got run
		if offset >= h.Start() && offset < h.End() {
			got = h.runs[h.find(offset)]
		}
		same := got.state == s.state && got.count == s.count && got.pinned == s.pinned
		if offset < h.Start() {
			same = s.state.Done()
		}
		if s.real && !same {
			h.Fatalf("seed %d: offset %d is %+v, want %+v; the start is %d", seed, offset, got, *s, h.Start())
		}
	})
}

// drain checks that every record can still be finished.
func (h *history) drain(seed uint64) {
	h.endTransactions(true)
	h.pass(100)
	for range 1000 {
		h.archive()
		for _, a := range h.acquire(alice, false) {
			h.ack(alice, a.First, a.Last, Accept)
			for offset := a.First; offset <= a.Last; offset++ {
				h.slots[offset].state = acknowledged
			}
		}
		if h.Start() == int64(len(h.slots)) {
			h.compare(seed)
			return
		}
	}
	h.Fatalf("seed %d: the window is stuck at %d", seed, h.Start())
}
