package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// TestLoad_EndsBelowRecoveryPoint removes parts of the log that were durable: half a segment,
// the last one, all. The log must not open or change, and must be complete once the files are
// restored. It must not open after a restart either, although the first attempt removed the
// clean mark.
func TestLoad_EndsBelowRecoveryPoint(t *testing.T) {
	for _, own := range []bool{true, false} {
		origin := newMachine(t, small)
		origin.ok(origin.appendMany(33))
		origin.ok(origin.close())
		origin.o.host.OwnOnly = own
		segments := origin.names(".log")
		last := segments[len(segments)-1]
		base, _ := segment.ParseName(last)
		beforeLast := segments[len(segments)-2]
		first := origin.batches[0]
		for how, lost := range map[string]struct {
			take func(m *machine)
			want CorruptionError
		}{
			"half a segment": {func(m *machine) {
				for _, name := range segments[1:] {
					m.remove(name)
				}
				m.write(logFile, m.read(logFile)[:len(first)])
			}, CorruptionError{File: logFile, Pos: int64(len(first)), Offset: first.NextOffset()}},
			"the last segment": {func(m *machine) { m.remove(last) },
				CorruptionError{File: beforeLast, Pos: int64(len(origin.read(beforeLast))), Offset: base.Offset}},
			"content of the last segment": {func(m *machine) { m.write(last, nil) }, CorruptionError{File: last, Offset: base.Offset}},
			"all segments": {func(m *machine) {
				for _, name := range segments {
					m.remove(name)
				}
			}, CorruptionError{File: logFile}},
		} {
			m := origin.on(origin.mem.KillClone())
			kept := m.files()
			lost.take(m)
			before := m.files()
			for _, clean := range []bool{true, false} {
				if !clean {
					m.ok(m.mem.Remove("/clean"))
				}
				err := m.open()
				c, ok := errors.AsType[*CorruptionError](err)
				if !ok || !errors.Is(err, ErrCorrupt) || filepath.Base(c.File) != lost.want.File || c.Pos != lost.want.Pos || c.Offset != lost.want.Offset || c.ReadableFrom != -1 {
					t.Fatalf("own %v, clean %v, %s: %v; want %+v", own, clean, how, err, lost.want)
				}
				if point := fmt.Sprint(m.end()); !strings.Contains(err.Error(), point) {
					t.Errorf("%s: %v does not contain %s", how, err, point)
				}
				m.same(before)
			}
			for name := range kept {
				m.write(name, []byte(kept[name]))
			}
			m.ok(m.open())
			m.compare()
			m.goOn()
		}
	}
}

// TestLoad_EvidenceOfLostEnd: after a crash, a recovery point after the log end is an error if
// any other file has later offsets. If another program wrote to the log, only a snapshot
// counts.
func TestLoad_EvidenceOfLostEnd(t *testing.T) {
	origin := newMachine(t, Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 100})
	origin.ok(origin.appendMany(9))
	kept := sizeOf(origin.batches)
	origin.ok(origin.beginEpoch(1)) // begins at the remaining log end, so this alone does not prove that a batch existed
	origin.ok(origin.appendMany(30))
	origin.ok(origin.beginEpoch(2))
	origin.ok(origin.append())
	origin.ok(origin.close())
	origin.ok(origin.mem.Remove("/clean"))
	epochs := origin.read(layout.LeaderEpochs)
	index := strings.TrimSuffix(logFile, ".log")
	for _, witness := range []string{"", "high watermark", layout.LeaderEpochs, index + ".index", index + ".timeindex", index + ".txnindex", origin.names(".snapshot")[0]} {
		for _, own := range []bool{true, false} {
			m := origin.on(origin.mem.KillClone())
			m.o.host.OwnOnly = own
			m.forget(31)
			m.write(logFile, m.read(logFile)[:kept])
			for name := range m.files() {
				switch {
				case name == layout.LeaderEpochs && witness != name:
					m.write(name, []byte("0\n2\n0 0\n1 "+fmt.Sprint(m.end())+"\n"))
				case name != logFile && name != witness && name != layout.LeaderEpochs:
					m.remove(name)
				}
			}
			if witness == layout.LeaderEpochs {
				m.write(witness, epochs)
			}
			if witness != "high watermark" {
				m.ok(m.Record(t.Context(), m.o.Partition, Points{RecoveryPoint: origin.end(), HighWatermark: m.end()}))
			}
			err := m.open()
			if refused := own && witness != "" || strings.HasSuffix(witness, ".snapshot"); refused {
				if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), witness) {
					t.Errorf("own %v, %q: %v", own, witness, err)
				}
				continue
			}
			if err != nil {
				t.Errorf("own %v, %q: %v", own, witness, err)
				continue
			}
			if f := m.l.Frontiers(); f.LogEnd != m.end() {
				t.Errorf("own %v, %q: %+v, want the end at %d", own, witness, f, m.end())
			}
			if events := m.eventsOf(EventPointBeyondEnd); len(events) != 1 || events[0].From != m.end() || events[0].To != origin.end() {
				t.Errorf("own %v, %q: events %+v", own, witness, events)
			}
			m.ok(m.l.Abandon())
		}
	}
}

// TestLoad_NoSegmentLeft: a log that only oncelog wrote always has a segment, so a recovery
// point without a segment means loss, even without other evidence. Otherwise the recovery point
// may be that of a deleted topic with the same name.
func TestLoad_NoSegmentLeft(t *testing.T) {
	for _, own := range []bool{true, false} {
		m := newMachine(t, small)
		m.ok(m.appendMany(5))
		m.ok(m.checkpoint())
		m.kill()
		m.o.host.OwnOnly = own
		for name := range m.files() {
			m.remove(name)
		}
		err := m.open()
		if own {
			if !errors.Is(err, ErrCorrupt) {
				t.Errorf("our own log without segments: %v", err)
			}
			continue
		}
		m.ok(err)
		if events := m.eventsOf(EventPointBeyondEnd); len(events) != 1 || events[0].From != 0 || events[0].To != m.end() {
			t.Errorf("events %+v", events)
		}
		m.ok(m.l.Abandon())
	}
}
