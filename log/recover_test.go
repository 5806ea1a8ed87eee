package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// unclean returns a log of one segment after kill -9. Its first batches are below the recovery
// point.
func unclean(t testing.TB, below, above int) *machine {
	m := newMachine(t, Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 1 << 20})
	m.ok(m.appendMany(below))
	m.ok(m.checkpoint())
	m.ok(m.appendMany(above))
	m.kill()
	m.write(logFile, m.read(logFile)[:sizeOf(m.batches)]) // without the space allocated in advance
	return m
}

const logFile = "00000000000000000000.log"

func sizeOf(batches []batch.Batch) (size int) {
	for _, b := range batches {
		size += len(b)
	}
	return size
}

// TestRecover_TornTail cuts the last batch at every byte, and appends nothing, zeros as in
// allocated space, or random bytes. What is appended after the recovery must survive two more
// crashes.
func TestRecover_TornTail(t *testing.T) {
	sample.Slow(t)
	origin := unclean(t, 5, 8)
	last := len(origin.batches[len(origin.batches)-1])
	r := rand.New(rand.NewPCG(1, 1))
	garbage := make([]byte, 300)
	for i := range garbage {
		garbage[i] = byte(r.Uint32())
	}
	whole := origin.read(logFile)
	for n := range last {
		for i, tail := range [][]byte{nil, make([]byte, 4096), garbage, slices.Concat(make([]byte, 100), garbage)} {
			torn := slices.Concat(whole[:len(whole)-last+n], tail)
			if bytes.HasPrefix(torn, whole) {
				continue // the batch ends in a zero
			}
			m := origin.on(origin.mem.KillClone())
			m.write(logFile, torn)
			m.forget(1)
			m.ok(m.open())
			m.compare()
			lost := torn[len(whole)-last:]
			cuts, events := m.names(".cut"), m.eventsOf(EventTailCut)
			if len(bytes.Trim(lost, "\x00")) == 0 {
				if len(cuts) != 0 || len(events) != 0 {
					t.Errorf("zeros were kept as %v, events %+v", cuts, events)
				}
			} else if len(cuts) != 1 || string(m.read(cuts[0])) != string(lost) || len(events) != 1 ||
				events[0].From != m.end() || events[0].To != m.end() || events[0].Bytes != int64(len(lost)) || events[0].ValidAfter || events[0].File != "/d/"+cuts[0] {
				t.Errorf("cut at %d, tail %d: kept as %v, events %+v", n, i, cuts, events)
			}
			for range 2 {
				m.ok(m.appendMany(3))
				m.kill()
				m.ok(m.open())
				m.compare()
			}
			m.sound(false)
			m.ok(m.l.Abandon())
			if t.Failed() {
				t.Fatalf("cut at byte %d of %d, tail %d", n, last, i)
			}
		}
	}
}

// TestRecover_FlippedBit flips bits all over the log. Above the recovery point the log must be
// cut there. Below it, Load must return an error and change nothing.
func TestRecover_FlippedBit(t *testing.T) {
	sample.Slow(t)
	origin := unclean(t, 6, 6)
	whole := origin.read(logFile)
	pos := 0
	for i, b := range origin.batches {
		for at := 0; at < len(b); at += 1 + at%5 {
			if at >= 12 && at < 16 {
				continue // the leader epoch is outside of the checksum
			}
			m := origin.on(origin.mem.KillClone())
			damaged := bytes.Clone(whole)
			damaged[pos+at] ^= 1 << (at % 8)
			m.write(logFile, damaged)
			before := m.files()
			next := int64(-1)
			if i+1 < len(m.batches) {
				next = m.batches[i+1].BaseOffset()
			}
			err := m.open()
			if i < 6 {
				c := (*CorruptionError)(nil)
				if !errors.As(err, &c) || !errors.Is(err, ErrCorrupt) || c.File != "/d/"+logFile || c.Pos != int64(pos) ||
					c.Offset != b.BaseOffset() || c.ReadableFrom != next {
					t.Fatalf("byte %d of batch %d: %v, want damage at %d, readable from %d", at, i, err, pos, next)
				}
				m.same(before)
				continue
			}
			m.ok(err)
			m.batches = m.batches[:i]
			m.compare()
			cuts, events := m.names(".cut"), m.eventsOf(EventTailCut)
			if len(cuts) != 1 || string(m.read(cuts[0])) != string(damaged[pos:]) || len(events) != 1 || events[0].ValidAfter != (next >= 0) || events[0].Err == nil {
				t.Fatalf("byte %d of batch %d: kept as %v, events %+v", at, i, cuts, events)
			}
			m.ok(m.l.Abandon())
		}
		pos += len(b)
	}
}

// TestRecover_RewritesUnsyncedData: after a failed flush the device lacks data that is in the
// page cache. Recovery must write it again before it becomes visible, so that a later power
// loss does not remove it.
func TestRecover_RewritesUnsyncedData(t *testing.T) {
	for _, sealed := range []bool{true, false} {
		m := newMachine(t, withOS(Config{SegmentBytes: 100_000}))
		m.ok(m.appendMany(5))
		m.ok(m.checkpoint())
		for range 12 {
			b := m.data(10, 40, false)
			_, err := m.l.Append(t.Context(), b, AppendOptions{})
			m.ok(err)
			stored := batch.Batch(bytes.Clone(b))
			stored.Stamp(m.end(), 0)
			m.batches = append(m.batches, stored)
		}
		if sealed {
			m.ok(m.l.Roll())
		}
		m.fs.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Match: isLog, Forever: true, Effect: faultfs.Lose}}})
		if err := m.l.Sync(t.Context()); !errors.Is(err, ErrLatched) {
			t.Errorf("sync: %v", err)
		}
		m.fs.SetPlan(faultfs.Plan{})
		if lost := m.on(m.mem.CrashClone(vfsNone)); true {
			m.ok(lost.open())
			if f := lost.l.Frontiers(); f.LogEnd >= m.end() {
				t.Errorf("nothing was lost: %+v", f)
			}
		}
		m.kill()
		m.ok(m.open())
		m.compare()
		n := m.on(m.mem.CrashClone(vfsNone))
		n.ok(n.open())
		n.compare()
		n.sound(false)
	}
}

// TestRecover_CutsLaterSegments damages a segment above the recovery point that others follow.
// They must be cut too, and copies of all must be kept.
func TestRecover_CutsLaterSegments(t *testing.T) {
	for _, own := range []bool{true, false} {
		m := newMachine(t, small)
		m.ok(m.appendMany(8))
		m.ok(m.checkpoint())
		m.ok(m.appendMany(30))
		m.kill()
		m.o.host.OwnOnly = own
		segments := m.names(".log")
		if len(segments) < 4 {
			t.Fatalf("%d segments", len(segments))
		}
		damaged := m.read(segments[1])
		first, _ := segment.ParseName(segments[1])
		n := slices.IndexFunc(m.batches, func(b batch.Batch) bool { return b.BaseOffset() == first.Offset })
		keep := len(m.batches[n])
		damaged[keep+70] ^= 1
		m.write(segments[1], damaged)
		m.batches = m.batches[:n+1]
		m.must, m.mustKill = n+1, n+1
		want := map[string]string{segments[1]: string(damaged[keep:])}
		for _, name := range segments[2:] {
			want[name] = string(m.read(name))
		}
		m.ok(m.open())
		m.compare()
		for name, content := range want {
			cuts := m.names(".cut")
			i := slices.IndexFunc(cuts, func(cut string) bool { return cut[:20] == name[:20] })
			if i < 0 || string(m.read(cuts[i])) != content {
				t.Errorf("%s is not kept: %v", name, cuts)
			}
		}
		events := m.eventsOf(EventTailCut)
		if len(events) != len(want) || !events[0].ValidAfter {
			t.Errorf("events %+v", events)
		}
		for i, e := range events {
			next := e.From // the end of the last one is unknown
			if i+1 < len(events) {
				next = events[i+1].From
			}
			if e.To != next {
				t.Errorf("cut %d is reported as %d to %d, want %d", i, e.From, e.To, next)
			}
		}
		if got := m.names(".log"); len(got) != 2 {
			t.Errorf("segments %v", got)
		}
		m.goOn()
	}
}

// TestRecover_CutsUnwrittenSpace: removing space that was never written loses nothing and needs
// no event, in logs of oncelog and of other programs, unless later segments are removed too.
func TestRecover_CutsUnwrittenSpace(t *testing.T) {
	for _, own := range []bool{true, false} {
		m := newMachine(t, small)
		m.ok(m.appendMany(30))
		m.kill() // with zeros after the last batch
		m.o.host.OwnOnly = own
		segments := m.names(".log")
		last := m.read(segments[len(segments)-1])
		if last[len(last)-1] != 0 {
			t.Fatal("nothing was allocated ahead")
		}
		m.ok(m.open())
		m.compare()
		if events := m.eventsOf(EventTailCut); len(events) != 0 {
			t.Errorf("own %v: events %+v", own, events)
		}
		m.ok(m.checkpoint())
		m.ok(m.appendMany(30))
		m.kill()
		segments = m.names(".log")
		n := len(segments)
		m.remove(segments[n-2])
		m.write(segments[n-3], append(m.read(segments[n-3]), make([]byte, 4096)...))
		gone, _ := segment.ParseName(segments[n-2])
		behind, _ := segment.ParseName(segments[n-1])
		m.ok(m.open())
		events := m.eventsOf(EventTailCut)
		if !own {
			if len(events) != 0 {
				t.Errorf("a gap is legal; events %+v", events)
			}
			continue
		}
		if len(events) != 2 || events[0].From != gone.Offset || events[0].To != behind.Offset || events[0].File != "" || events[0].Bytes < 4096 || !events[0].ValidAfter ||
			events[1].From != behind.Offset || events[1].File == "" {
			t.Errorf("events %+v", events)
		}
	}
}

// TestRead_ContinuesAfterDamage checks that the error of a damaged batch says where reading can
// continue, and that it does, whatever part of the batch is damaged.
func TestRead_ContinuesAfterDamage(t *testing.T) {
	for _, live := range []bool{true, false} {
		origin := newMachine(t, Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 1 << 20})
		origin.ok(origin.appendMany(12))
		if live {
			origin.ok(origin.l.Roll())
		}
		whole := origin.read(logFile)
		n := 6
		pos := sizeOf(origin.batches[:n])
		for at := range len(origin.batches[n]) {
			if at < 8 || at >= 12 && at < 16 {
				continue // outside of the checksum
			}
			m := origin
			if !live {
				m = origin.on(origin.mem.KillClone())
			}
			f, err := m.mem.OpenFile("/d/"+logFile, os.O_RDWR, 0)
			m.ok(err)
			if !live {
				m.ok(m.open())
			}
			_, err = f.WriteAt([]byte{whole[pos+at] ^ 1<<(at%8)}, int64(pos+at))
			m.ok(err)
			for i, b := range m.batches {
				r, err := m.l.Read(b.BaseOffset(), ReadOptions{BytesMax: 1})
				if i == n {
					c := (*CorruptionError)(nil)
					if !errors.As(err, &c) || c.Pos != int64(pos) || c.ReadableFrom != m.batches[n+1].BaseOffset() {
						t.Fatalf("byte %d: %v", at, err)
					}
					continue
				}
				m.ok(err)
				if !bytes.Equal(r.Bytes(), b) {
					t.Fatalf("byte %d: read of %d gives another batch", at, b.BaseOffset())
				}
				r.Close()
			}
			_, err = f.WriteAt([]byte{whole[pos+at]}, int64(pos+at))
			m.ok(errors.Join(err, f.Close()))
		}
	}
}

// TestRecover_GapAboveRecoveryPoint removes a segment. If oncelog alone wrote the log, it must
// end there. Otherwise it continues, and reads in the gap are an error unless compaction
// explains it.
func TestRecover_GapAboveRecoveryPoint(t *testing.T) {
	for _, own := range []bool{true, false} {
		m := newMachine(t, small)
		m.ok(m.appendMany(8))
		m.ok(m.checkpoint())
		m.ok(m.appendMany(30))
		end := m.end()
		m.kill()
		m.o.host.OwnOnly = own
		segments := m.names(".log")
		gone, _ := segment.ParseName(segments[2])
		m.remove(segments[2])
		m.ok(m.open())
		f := m.l.Frontiers()
		if want := map[bool]int64{true: gone.Offset, false: end}[own]; f.LogEnd != want {
			t.Errorf("own %v: the log ends at %d, want %d", own, f.LogEnd, want)
		}
		if kept := len(m.names(".cut")); own == (kept == 0) {
			t.Errorf("own %v: %d pieces kept", own, kept)
		}
		if !own {
			after, _ := segment.ParseName(segments[3])
			c := (*CorruptionError)(nil)
			if _, err := m.l.Read(gone.Offset, ReadOptions{}); !errors.As(err, &c) || c.Offset != gone.Offset || c.ReadableFrom != after.Offset {
				t.Errorf("reading in the gap: %v", err)
			}
			m.l.gaps.source.Gaps.CompactedTo = after.Offset
			r, err := m.l.Read(gone.Offset, ReadOptions{})
			m.ok(err)
			for b := range r.Batches() {
				if b.BaseOffset() != after.Offset {
					t.Errorf("reading in the gap gives %d, want %d", b.BaseOffset(), after.Offset)
				}
				break
			}
			r.Close()
		}
		m.ok(m.close())
	}
}

// TestRead_GapBelowRecoveryPoint removes a segment that was durable. Readers must get an error,
// and can continue after the gap.
func TestRead_GapBelowRecoveryPoint(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(40))
	m.ok(m.close())
	segments := m.names(".log")
	gone, _ := segment.ParseName(segments[2])
	after, _ := segment.ParseName(segments[3])
	m.remove(segments[2])
	m.ok(m.open())
	c := (*CorruptionError)(nil)
	if _, err := m.l.Read(gone.Offset, ReadOptions{}); !errors.As(err, &c) || c.Offset != gone.Offset || c.ReadableFrom != after.Offset {
		t.Errorf("read: %v, want a gap from %d to %d", err, gone.Offset, after.Offset)
	}
	r, err := m.l.Read(after.Offset, ReadOptions{})
	m.ok(err)
	r.Close()
}

// TestLoad_NewestSegmentIncomplete creates the states of a segment whose creation was
// interrupted. They are normal for the last one.
func TestLoad_NewestSegmentIncomplete(t *testing.T) {
	for _, content := range [][]byte{nil, make([]byte, 5000), {}} {
		m := newMachine(t, small)
		m.ok(m.appendMany(30))
		m.ok(m.l.Roll())
		m.ok(m.checkpoint())
		m.kill()
		if name := fmt.Sprintf("%020d.log", m.end()); content == nil {
			m.remove(name)
		} else {
			m.write(name, content)
		}
		m.ok(m.open())
		m.compare()
		m.goOn()
	}
}

// TestLoad_OlderSegmentEmpty creates the same states in a segment that was durable. There they
// are damage.
func TestLoad_OlderSegmentEmpty(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(30))
	m.ok(m.close())
	name := m.names(".log")[1]
	size := len(m.read(name))
	m.write(name, nil)
	before := m.files()
	if err := m.open(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("an empty segment below others: %v", err)
	}
	m.same(before)
	m.write(name, make([]byte, size))
	m.ok(m.open())
	n, _ := segment.ParseName(name)
	if _, err := m.l.Read(n.Offset, ReadOptions{}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("reading zeros: %v", err)
	}
}

// TestLoad_RecoveryPointBeyondEnd checks that a recovery point after the log end is reported as
// an event and then corrected.
func TestLoad_RecoveryPointBeyondEnd(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(25))
	m.ok(m.checkpoint())
	m.kill()
	whole := m.names(".log")
	last := whole[len(whole)-1]
	base, _ := segment.ParseName(last)
	n := slices.IndexFunc(m.batches, func(b batch.Batch) bool { return b.BaseOffset() == base.Offset })
	m.write(last, m.read(last)[:sizeOf(m.batches[n:])])
	m.ok(m.Record(t.Context(), m.o.Partition, Points{RecoveryPoint: m.end() + 1000}))
	m.ok(m.open())
	m.compare()
	if events := m.eventsOf(EventPointBeyondEnd); len(events) != 1 || events[0].From != m.end() || events[0].To != m.end()+1000 {
		t.Errorf("events %+v", events)
	}
	if p, _ := m.points(); p.RecoveryPoint != m.end() {
		t.Errorf("recovery point %d, want %d", p.RecoveryPoint, m.end())
	}
	m.goOn()
}

// TestLoad_IndexesBeyondEnd removes the last three batches but not their index entries. If
// another program wrote the log, that may be how it truncates.
func TestLoad_IndexesBeyondEnd(t *testing.T) {
	for _, own := range []bool{true, false} {
		m := newMachine(t, Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 100})
		m.ok(m.appendMany(39))
		m.ok(m.checkpoint())
		m.kill()
		m.o.host.OwnOnly = own
		m.forget(3) // including two ABORT markers
		m.write(logFile, m.read(logFile)[:sizeOf(m.batches)])
		before := m.files()
		err := m.open()
		if own {
			if !errors.Is(err, ErrCorrupt) {
				t.Errorf("opened with %v", err)
			}
			m.same(before)
			continue
		}
		m.ok(err)
		m.compare()
		m.goOn()
	}
}

// An empty segment whose base offset is inside the log can be left by a failed roll if a crash
// restores its directory entry. Recovery must remove only that one, even if the segment before
// it ends with unwritten space.
func TestRecover_LeftoverSegment(t *testing.T) {
	for _, own := range []bool{true, false} {
		for name, content := range map[string][]byte{"empty": nil, "zeros": make([]byte, 900)} {
			for _, before := range []int{0, 300} {
				m := newMachine(t, small)
				m.ok(m.appendMany(8))
				m.ok(m.checkpoint())
				m.ok(m.appendMany(30))
				m.kill()
				m.o.host.OwnOnly = own
				segments := m.names(".log")
				if len(segments) < 4 {
					t.Fatalf("%d segments", len(segments))
				}
				first, _ := segment.ParseName(segments[2])
				left := segment.FileName(first.Offset-1, segment.KindLog)
				if slices.Contains(segments, left) {
					t.Fatalf("%s is a segment", left)
				}
				m.write(left, content)
				m.write(segments[1], append(m.read(segments[1]), make([]byte, before)...))
				m.must = len(m.batches)

				r := m.verifyAsLeft()
				for _, f := range r.Findings {
					if f.Severity != SeverityNote {
						t.Errorf("%s, %d zeros before: %+v", name, before, f)
					}
				}
				if !slices.ContainsFunc(r.Findings, func(f Finding) bool { return strings.HasSuffix(f.File, left) }) {
					t.Errorf("%s is not reported: %+v", left, r.Findings)
				}
				m.ok(m.open())
				m.compare()
				if slices.Contains(m.names(".log"), left) || len(m.names(".cut")) > 0 {
					t.Errorf("%s, %d zeros before: left are %v", name, before, m.names(""))
				}
				m.goOn()
			}
		}
	}
}

// checkSecondStart opens what a kill leaves after the first start, which returned the error first.
// A log that was refused must be refused for the same reason. A log whose tail was cut must keep its
// offsets and its batches.
func (m *machine) checkSecondStart(first error) {
	m.t.Helper()
	again := m.on(m.mem.KillClone())
	again.mem.SetCapacity(0)
	second := again.openOnce()
	if second == nil {
		defer func() { m.ok(again.l.Abandon()) }()
	}
	if first != nil || second != nil {
		if first == nil || second == nil || first.Error() != second.Error() {
			m.t.Fatalf("the first start returns %v, and the second one %v", first, second)
		}
		return
	}
	if was, now := m.l.Frontiers(), again.l.Frontiers(); was.LogStart != now.LogStart || was.LogEnd != now.LogEnd {
		m.t.Fatalf("the first start has the offsets %+v, and the second one %+v", was, now)
	}
	for _, name := range m.names(".log") {
		if !bytes.Equal(bytes.TrimRight(m.read(name), "\x00"), bytes.TrimRight(again.read(name), "\x00")) {
			m.t.Fatalf("the second start has changed the batches of %s", name)
		}
	}
}
