package log

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestEvents_NoLockHeld calls methods of the log from the event handler that need each of its
// locks, and appends.
func TestEvents_NoLockHeld(t *testing.T) {
	m := newMachine(t, Config{SegmentBytes: 1400, IndexIntervalBytes: 200, Delete: true, RetentionBytes: 4000, ProducerExpiration: time.Hour})
	m.ok(m.appendMany(30))
	m.ok(m.checkpoint())
	m.ok(m.appendMany(2))
	m.kill()
	first := m.names(".index")[0]
	m.remove(first) // of a sealed segment; the event comes with the first read
	last := m.names(".log")[len(m.names(".log"))-1]
	m.write(last, append(m.read(last), "torn"...))

	var l *Log
	asked := map[EventKind]bool{}
	m.o.Events = func(e Event) {
		if asked[e.Kind] {
			return
		}
		asked[e.Kind] = true
		owner.Inside(l).Points()
		l.Producers()
		l.Frontiers()
		if err := l.Sync(m.t.Context()); err == nil {
			if _, err = l.Checkpoint(m.t.Context()); err != nil && e.Kind != EventNoSpace {
				t.Errorf("%s: %v", e.Kind, err)
			}
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		var err error
		m.o.host.Points, err = m.points()
		m.ok(err)
		l, err = loadLog(m.o)
		m.ok(err)
		m.l = l
		m.makeEvents()
	}()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("the event handler waits for a lock that the caller of the event holds")
	}
	for _, kind := range []EventKind{EventTailCut, EventRecovered, EventIndexRebuilt, EventSegmentsDeleted, EventProducersExpired, EventNoSpace, EventLatched} {
		if !asked[kind] {
			t.Errorf("no event %s", kind)
		}
	}
}

// makeEvents recovers the log and causes an event of each kind.
func (m *machine) makeEvents() {
	l := m.l
	_, err := owner.Inside(l).Recover(m.t.Context())
	m.ok(err)
	_, err = l.Retain(m.t.Context())
	m.ok(err)
	for range 20 { // one step of two hours would not count as idle time
		m.now = m.now.Add(6 * time.Minute)
		l.ExpireProducers()
	}
	m.fs.SetPlan(faultfs.FailFrom(0, syscall.ENOSPC, faultfs.Allocate, faultfs.Write))
	for err = nil; err == nil; { // what was allocated is filled up first
		_, err = l.Append(m.t.Context(), plain(30, "no room for this"), AppendOptions{})
	}
	if !errors.Is(err, ErrNoSpace) {
		m.t.Errorf("append: %v", err)
	}
	m.fs.SetPlan(faultfs.FailFrom(0, syscall.EIO))
	if _, err = l.Checkpoint(context.Background()); err == nil {
		_, err = l.Append(m.t.Context(), plain(1, "x"), AppendOptions{})
	}
	if !errors.Is(err, ErrLatched) {
		m.t.Errorf("latched: %v", err)
	}
	m.fs.SetPlan(faultfs.Plan{})
	m.ok(l.Abandon())
}

// TestEvents_Order checks that the events of one operation are reported in order, and before
// the operation returns.
func TestEvents_Order(t *testing.T) {
	m := newMachine(t, small)
	m.killed(t, 12, 29, true)
	m.ok(m.open())
	var kinds []EventKind
	for _, e := range m.events {
		kinds = append(kinds, e.Kind)
	}
	if want := []EventKind{EventTailCut, EventRecovered}; !slices.Equal(kinds, want) {
		t.Errorf("events %v, want %v", kinds, want)
	}
}
