package log

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestTxnIndex_Rebuilt damages the index of aborted transactions of sealed and active segments,
// after a clean close and a crash, with and without the start of the log. Readers must get the
// same aborted transactions as before.
func TestTxnIndex_Rebuilt(t *testing.T) {
	sample.Slow(t)
	for _, clean := range []bool{true, false} {
		for _, deleted := range []int{0, 1, 25} {
			origin := newMachine(t, small)
			origin.ok(origin.appendMany(59))
			origin.ok(origin.deleteRecords(origin.batches[deleted].BaseOffset()))
			origin.ok(origin.checkpoint())
			origin.ok(origin.appendMany(2))
			f := origin.l.Frontiers()
			want, err := origin.l.Aborted(f.LogStart, f.LogEnd)
			origin.ok(err)
			if clean {
				origin.ok(origin.close())
			}
			origin.kill()
			indexes := origin.names(".txnindex")
			if len(indexes) < 3 || len(want) < 3 {
				t.Fatalf("%d indexes, %d aborted", len(indexes), len(want))
			}
			for _, name := range indexes {
				whole := origin.read(name)
				for at := 0; at < len(whole); at += index.TxnEntrySize {
					// Damage the version, or make a transaction end before it begins.
					for _, pos := range []int{0, 1, 10, 18} {
						damaged := slices.Clone(whole)
						damaged[at+pos] ^= 0x40
						m := origin.on(origin.mem.KillClone())
						m.write(name, damaged)
						m.readsAborted(want)
						if t.Failed() {
							t.Fatalf("%s, byte %d, clean %v, %d deleted", name, at+pos, clean, deleted)
						}
					}
				}
			}
			// The same with all files missing that can be rebuilt.
			m := origin.on(origin.mem.KillClone())
			for name := range m.files() {
				if strings.HasSuffix(name, "index") || deleted < 25 && strings.HasSuffix(name, ".snapshot") {
					m.remove(name)
				}
			}
			m.readsAborted(want)
		}
	}
}

// readsAborted opens the log and compares the aborted transactions, first in the open log, then
// in its files after a clean close.
func (m *machine) readsAborted(want []index.AbortedTxn) {
	m.t.Helper()
	for range 2 {
		m.ok(m.open())
		f := m.l.Frontiers()
		got, err := m.l.Aborted(f.LogStart, f.LogEnd)
		m.ok(err)
		m.sameAborted(got, want)
		if f.LogStart == 0 {
			m.compare()
		}
		m.ok(m.close())
		m.kill()
	}
}

// TestTxnIndex_RebuildInterrupted: another program removed the indexes, and the opening that
// rebuilds them is ended at each of its file operations. What that leaves must not look like a
// log without aborted transactions.
func TestTxnIndex_RebuildInterrupted(t *testing.T) {
	sample.Slow(t)
	origin := newMachine(t, small)
	origin.ok(origin.appendMany(59))
	origin.ok(origin.checkpoint())
	f := origin.l.Frontiers()
	want, err := origin.l.Aborted(f.LogStart, f.LogEnd)
	origin.ok(err)
	origin.kill()
	for name := range origin.files() {
		if strings.HasSuffix(name, "index") {
			origin.remove(name)
		}
	}
	origin.ok(origin.mem.SyncDir("/d"))
	for n := 0; ; n++ {
		r := rand.New(rand.NewPCG(uint64(n), 3))
		m := origin.on(origin.mem.KillClone())
		m.fs.SetPlan(dies(n, r))
		if err = m.open(); err == nil {
			err = m.close()
		}
		if !m.fs.Fired() {
			m.ok(err)
			break
		}
		for i, l := range leaves(m.mem, r, 3) {
			x := m.on(l.mem)
			x.ok(x.open())
			got, err := x.l.Aborted(f.LogStart, f.LogEnd)
			x.ok(err)
			x.sameAborted(got, want)
			if t.Failed() {
				t.Fatalf("ended at operation %d, what crash %d leaves", n, i)
			}
			x.ok(x.l.Abandon())
		}
	}
}

// An index that a reader or the startup has found wrong is right on the disk afterwards, also if the log stays idle.
func TestIndex_RebuiltOnDisk(t *testing.T) {
	origin := newMachine(t, small)
	for len(origin.names(".txnindex")) < 3 || origin.l.active.Size() == 0 || !origin.hasAbortedInActive() {
		origin.ok(origin.append())
		origin.ok(origin.checkpoint())
	}
	origin.ok(origin.close())
	origin.kill()
	steps := map[string]func(*machine){
		"background work": func(m *machine) { m.o.Workers.Run() },
		"close":           func(m *machine) { m.ok(m.close()) },
		"appends":         func(m *machine) { m.ok(m.appendMany(30)); m.ok(m.close()) },
	}
	for _, name := range origin.names("index") {
		whole := origin.read(name)
		damaged := append(slices.Clone(whole), 0xff)
		damaged[0] = 0xff
		if strings.HasSuffix(name, ".txnindex") { // It looks valid without its last entry.
			damaged = whole[:len(whole)-index.TxnEntrySize]
		}
		for then, step := range steps {
			m := origin.on(origin.mem.KillClone())
			m.write(name, damaged)
			if name == slices.Max(origin.names(".index")) { // Startup silently continues after its last valid entry.
				m.remove(name)
			}
			m.o.Workers = ManualWorkers()
			m.ok(m.open())
			_, err := m.l.Aborted(0, m.end())
			m.ok(err)
			step(m)
			if len(m.eventsOf(EventIndexRebuilt)) == 0 {
				t.Errorf("%s, then %s: no index is reported as rebuilt", name, then)
			}
			m.kill()
			if got := m.read(name); bytes.Equal(got, damaged) || (strings.HasSuffix(name, ".txnindex") && !bytes.HasPrefix(got, whole)) {
				t.Errorf("%s, then %s: the file has %x, and had %x before the damage", name, then, got, whole)
			}
			if report := m.verifyAsLeft(); len(report.Findings) > 0 && then != "background work" {
				t.Errorf("%s, then %s: verify finds %+v", name, then, report.Findings)
			}
			m.ok(m.open())
			m.compare()
			if again := m.eventsOf(EventIndexRebuilt); len(again) > 0 {
				t.Errorf("%s, then %s: the next startup reports %v", name, then, again)
			}
		}
	}
}

func (m *machine) hasAbortedInActive() bool {
	first, err := m.l.active.AbortedMin()
	m.ok(err)
	return first < m.end()
}
