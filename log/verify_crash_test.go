package log

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// verifyAsLeft verifies a directory in its current state.
func (m *machine) verifyAsLeft() VerifyReport {
	m.t.Helper()
	o := m.o
	var err error
	if o.host.Points, err = m.points(); err != nil {
		m.t.Fatal(err)
	}
	_, err = m.fs.Stat("/clean")
	o.host.Clean = err == nil
	r, err := Verify(m.t.Context(), o, VerifyOptions{})
	if err != nil {
		m.t.Errorf("verify: %v", err)
	}
	return r
}

// Whatever file operation a crash interrupts, Verify must find no damage, before and after
// recovery, and change nothing. An open log must always match its files.
func TestVerify_AfterCrash(t *testing.T) {
	sample.Slow(t)
	notes, seen := 0, 0
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			for n := 0; ; n += 2 * stride(n) {
				r := rand.New(rand.NewPCG(uint64(n), 15))
				m := s.machine(t)
				m.fs.SetPlan(dies(n, r))
				err := s.run(m)
				if !m.fs.Fired() {
					m.ok(err)
					m.fs.SetPlan(faultfs.Plan{})
					if err := m.l.Check(t.Context()); err != nil && !errors.Is(err, ErrClosed) {
						t.Error(err)
					}
					break
				}
				for i, l := range leaves(m.mem, r, 2) {
					c := m.on(l.mem)
					before := c.files()
					report := c.verifyAsLeft()
					seen, notes = seen+1, notes+report.Notes+report.Warnings
					c.same(before)
					if report.Damage > 0 {
						t.Errorf("%v", findingsText(report))
					}
					c.ok(c.open())
					if end := c.l.Frontiers().LogEnd; report.LogEnd != end {
						t.Errorf("verify saw the log end at %d, recovery at %d%s", report.LogEnd, end, findingsText(report))
					}
					c.ok(c.l.Check(t.Context()))
					c.ok(c.close())
					if report = c.verifyAsLeft(); report.Damage > 0 {
						t.Errorf("after recovery and a clean close: %v", findingsText(report))
					}
					if t.Failed() {
						t.Fatalf("what crash %d at operation %d leaves", i, n)
					}
				}
			}
		})
	}
	t.Logf("%d directories, %d notes and warnings", seen, notes)
	if seen == 0 || notes == 0 {
		t.Error("nothing was torn")
	}
}

// Every flipped bit in a log that oncelog wrote must be found.
func TestVerify_FlippedBitsOwnLog(t *testing.T) {
	m := newMachine(t, small)
	for _, n := range []int{12, 9} {
		m.ok(m.appendMany(n))
		m.ok(m.maintain())
		m.ok(m.close())
		m.ok(m.open())
		m.epoch++
		m.ok(m.l.BeginEpoch(m.epoch))
	}
	m.ok(m.appendMany(3))
	m.ok(m.close())
	o, r := m.o, m.verifyAsLeft()
	o.host.Clean = true
	var err error
	if o.host.Points, err = m.points(); err != nil {
		t.Fatal(err)
	}
	if r.Segments < 3 || r.Producers == 0 || r.Aborted == 0 || len(m.l.Epochs()) < 2 {
		t.Fatalf("%+v has too little in it", r)
	}
	s := readStill(t, vfs.FS(m.mem), "/d")
	findsAll(t, s, o, VerifyOptions{}, logFlips(t, s, 1, 1), SeverityDamage)
}
