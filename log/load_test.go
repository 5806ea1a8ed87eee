package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestLoad_DerivedFiles replaces each file that can be rebuilt from the log: by nothing, zeros,
// random bytes, a part of itself, a directory. The log must open with the same content and
// state as before, in memory and after it was closed again.
//
// Empty or missing transaction indexes are omitted, because they mean that nothing was aborted.
// So are indexes that end between two entries: Kafka's format does not show that.
func TestLoad_DerivedFiles(t *testing.T) {
	sample.Slow(t)
	r := rand.New(rand.NewPCG(3, 3))
	random := make([]byte, 997)
	for i := range random {
		random[i] = byte(r.Uint32())
	}
	for _, clean := range []bool{true, false} {
		origin := newMachine(t, small)
		origin.ok(origin.appendMany(35))
		origin.ok(origin.checkpoint())
		origin.ok(origin.appendMany(2))
		if clean {
			origin.ok(origin.close())
		}
		origin.kill()
		n := 0
		for _, name := range slices.Concat(origin.names("index"), origin.names(".snapshot"), []string{layout.LeaderEpochs}) {
			whole := origin.read(name)
			contents := map[string][]byte{
				"empty": {}, "zeros": make([]byte, max(len(whole), 100)), "random": random, "cut": whole[:max(len(whole)-5, 0)], "directory": nil,
			}
			if strings.HasSuffix(name, ".txnindex") {
				delete(contents, "empty")
				if !clean {
					delete(contents, "cut") // it may end in the middle of an entry
				}
			}
			for how, content := range contents {
				m := origin.on(origin.mem.KillClone())
				if content != nil {
					m.write(name, content)
				} else {
					m.remove(name)
					m.ok(m.mem.Mkdir("/d/"+name, 0o755))
				}
				n++
				m.readOnly()
				if err := m.open(); name == layout.LeaderEpochs && how == "directory" {
					if link := (*os.LinkError)(nil); !errors.As(err, &link) {
						t.Errorf("the epochs are a directory: %v", err)
					}
					continue
				} else if err != nil {
					t.Errorf("%s, %s: %v", name, how, err)
					continue
				}
				m.compare()
				m.goOn()
				if t.Failed() {
					t.Fatalf("%s, %s, clean %v", name, how, clean)
				}
			}
		}
		if n < 60 {
			t.Errorf("%d cases", n)
		}
	}
}

// readOnly opens the log read-only, on a file system that forbids every change.
func (m *machine) readOnly() {
	m.t.Helper()
	n := m.on(m.mem)
	n.o.ReadOnly = true
	n.o.host.Clean = false
	if _, err := n.mem.Stat("/clean"); err == nil {
		n.o.host.Clean = true
	}
	var err error
	n.o.host.Points, err = n.points()
	n.ok(err)
	n.fs.SetPlan(faultfs.FailFrom(0, syscall.EROFS, faultfs.Write, faultfs.Truncate, faultfs.Allocate, faultfs.Sync, faultfs.SyncDir,
		faultfs.Remove, faultfs.Rename, faultfs.Mkdir))
	n.l, err = loadLog(n.o)
	if err != nil {
		m.t.Errorf("read-only: %v", err)
		return
	}
	n.compare()
	n.ok(n.l.Abandon())
	if n.fs.Fired() {
		m.t.Error("a log opened for reading tried to write")
	}
}

// TestLoad_SnapshotDamaged damages the newest producer snapshot in every way. The older one and
// the log must give the same state.
func TestLoad_SnapshotDamaged(t *testing.T) {
	sample.Slow(t)
	origin := newMachine(t, small)
	origin.ok(origin.appendMany(37))
	origin.ok(origin.close())
	origin.kill()
	names := origin.names(".snapshot")
	if len(names) < 2 {
		t.Fatalf("snapshots %v: two are kept", names)
	}
	newest := names[len(names)-1]
	whole := origin.read(newest)
	for n := range len(whole) {
		flipped := bytes.Clone(whole)
		flipped[n] ^= 1 << (n % 8)
		for _, content := range [][]byte{whole[:n], flipped} {
			m := origin.on(origin.mem.KillClone())
			m.write(newest, content)
			m.ok(m.open())
			m.compare()
			if events := m.eventsOf(EventSnapshotBad); len(events) != 1 || events[0].File != "/d/"+newest || events[0].Err == nil {
				t.Fatalf("byte %d: events %+v", n, events)
			}
			if slices.Contains(m.names(".snapshot"), newest) {
				t.Fatal("the damaged snapshot is still there")
			}
			if n%10 == 0 {
				m.goOn()
			}
		}
	}
}

// TestLoad_ProducerStateLost removes all files that have the producers of the deleted part of
// the log.
func TestLoad_ProducerStateLost(t *testing.T) {
	origin := newMachine(t, small)
	origin.ok(origin.appendMany(40))
	origin.ok(origin.deleteRecords(origin.batches[30].BaseOffset()))
	origin.ok(origin.close())
	origin.kill()
	m := origin.on(origin.mem.KillClone())
	m.ok(m.open())
	m.compare()
	if events := m.eventsOf(EventProducerStateLost); len(events) != 0 {
		t.Errorf("nothing is lost, events %+v", events)
	}
	m = origin.on(origin.mem.KillClone())
	for _, name := range m.names(".snapshot") {
		m.remove(name)
	}
	m.ok(m.open())
	if events := m.eventsOf(EventProducerStateLost); len(events) != 1 {
		t.Errorf("events %+v", events)
	}
	m.readable(m.l.Frontiers())

	// A snapshot from before the first segment cannot be used: the markers of its ongoing
	// transactions are missing.
	m = origin.on(origin.mem.KillClone())
	n := 8
	table := producerstate.New(producerstate.Options{})
	for _, b := range m.batches[:n] {
		h := b.Header()
		table.Apply(&h, logscan.MarkerOf(b), 0)
	}
	for _, name := range m.names(".snapshot") {
		m.remove(name)
	}
	m.write(fmt.Sprintf("%020d.snapshot", nextOf(m.batches[:n])), table.AppendSnapshot(nil))
	m.ok(m.open())
	if events, open := m.eventsOf(EventProducerStateLost), m.l.Ongoing(); len(events) != 1 || slices.ContainsFunc(open, func(o producerstate.OngoingTxn) bool { return o.First < bases(m.l)[0] }) {
		t.Errorf("events %+v, open %+v", events, open)
	}

	// If the log exists from its first segment on, nothing is lost either.
	m = newMachine(t, Config{SegmentBytes: 1 << 20})
	m.ok(m.appendMany(20))
	m.ok(m.deleteRecords(m.batches[15].BaseOffset()))
	m.kill()
	m.ok(m.open())
	m.compare()
	if events := m.eventsOf(EventProducerStateLost); len(events) != 0 {
		t.Errorf("events %+v", events)
	}
}

// TestLoad_SnapshotUnreadable: an I/O error does not mean that the file is damaged, so the log
// must not open without it, or remove it.
func TestLoad_SnapshotUnreadable(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(37))
	m.ok(m.close())
	m.kill()
	before := m.files()
	m.fs.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Read}, Forever: true, Match: func(op faultfs.Op) bool {
		return strings.HasSuffix(op.Name, ".snapshot")
	}}}})
	if err := m.open(); !errors.Is(err, syscall.EIO) {
		t.Errorf("opened with %v", err)
	}
	m.same(before)
}

// TestRead_WrongIndexes gives sealed segments indexes that are valid and wrong: those of
// another segment, positions that are off by one byte, positions after the end. Every offset
// must still be read and every lookup be right, and the metrics must count the wrong entries.
func TestRead_WrongIndexes(t *testing.T) {
	origin := newMachine(t, Config{SegmentBytes: 3000, IndexIntervalBytes: 200})
	origin.ok(origin.appendMany(80))
	origin.ok(origin.close())
	origin.kill()
	logs := origin.names(".log")
	a, b := logs[1][:20], logs[2][:20]
	shift := func(by uint32) func(*machine) {
		return func(m *machine) {
			for _, name := range m.names(".index") {
				content := m.read(name)
				for at := 4; at < len(content); at += 8 {
					binary.BigEndian.PutUint32(content[at:], binary.BigEndian.Uint32(content[at:])+by)
				}
				m.write(name, content)
			}
		}
	}
	for how, damage := range map[string]func(*machine){
		"swapped": func(m *machine) {
			for _, ext := range []string{".index", ".timeindex"} {
				x, y := m.read(a+ext), m.read(b+ext)
				m.write(a+ext, y)
				m.write(b+ext, x)
			}
		},
		"one byte off":   shift(1),
		"past the end":   shift(1 << 20),
		"negative":       shift(1 << 31),
		"a batch behind": shift(uint32(len(origin.batches[1]))),
		"middle": func(m *machine) { // all but the last entry, which is checked
			content := m.read(a + ".index")
			for at := 4; at < len(content)-8; at += 8 {
				binary.BigEndian.PutUint32(content[at:], binary.BigEndian.Uint32(content[at:])+3)
			}
			m.write(a+".index", content)
		},
	} {
		for _, clean := range []bool{true, false} {
			m := origin.on(origin.mem.KillClone())
			damage(m)
			if !clean {
				m.ok(m.mem.Remove("/clean"))
			}
			m.readOnly()
			m.ok(m.open())
			for i, v := range m.batches {
				r, err := m.l.Read(v.LastOffset(), ReadOptions{})
				m.ok(err)
				for got := range r.Batches() {
					if !bytes.Equal(got, v) {
						t.Errorf("%s: offset %d gives another batch than %d", how, v.LastOffset(), i)
					}
					break
				}
				r.Close()
			}
			m.compare()
			if m.l.Metrics().IndexFallbacks == 0 && len(m.eventsOf(EventIndexRebuilt)) == 0 {
				t.Errorf("%s, clean %v: not counted", how, clean)
			}
			m.ok(m.l.Abandon())
			if t.Failed() {
				t.Fatalf("%s, clean %v", how, clean)
			}
		}
	}
}

// TestLoad_BytesRead checks that after a crash only the segments above the recovery point and
// one more are read, whether an index is damaged or not.
func TestLoad_BytesRead(t *testing.T) {
	const segmentBytes = 32 << 10
	m := newMachine(t, Config{SegmentBytes: segmentBytes, IndexIntervalBytes: 1024, Durability: DurabilityOS})
	for range 4 {
		m.ok(m.appendMany(500))
		m.ok(m.maintain())
		m.ok(m.checkpoint())
	}
	m.ok(m.appendMany(40))
	m.kill()
	segments := m.names(".log")
	if len(segments) < 8 {
		t.Fatalf("%d segments", len(segments))
	}
	for _, damaged := range []bool{false, true} {
		if damaged {
			m.write(segments[2][:20]+".index", []byte("garbage"))
		}
		n := m.on(m.mem.KillClone())
		n.o.host.Points, _ = n.points()
		bytesRead := int64(0)
		n.fs.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Read {
				f, err := n.mem.Open(op.Name)
				n.ok(err)
				size, err := f.Size()
				n.ok(errors.Join(err, f.Close()))
				bytesRead += max(min(op.Size, size-op.Pos), 0)
			}
			return nil
		}})
		n.ok(n.open())
		// The scan, the rewrite and the replay read the same bytes.
		if limit := int64(3 * 2 * segmentBytes); bytesRead > limit {
			t.Errorf("damaged %v: %d bytes read, want at most %d", damaged, bytesRead, limit)
		}
		n.fs.SetPlan(faultfs.Plan{})
		n.follow(true)
		n.compare()
		n.ok(n.l.Abandon())
	}
}

// TestLoad_FailureChangesNothing makes Load fail at every file operation, and for other
// reasons.
func TestLoad_FailureChangesNothing(t *testing.T) {
	m := newMachine(t, small)
	m.killed(t, 12, 29, true)
	m.write("00000000000000000000.log.deleted", []byte("old"))
	before := m.files()
	for n := 0; ; n++ {
		m.fs.SetPlan(faultfs.FailNth(n, nil))
		l, err := loadLog(m.o)
		m.same(before)
		if err == nil {
			_ = l.Abandon() // the failing operation may be in here
			m.same(before)
		}
		if !m.fs.Fired() {
			m.ok(err)
			break
		}
	}
	m.fs.SetPlan(faultfs.Plan{})
	for _, o := range []struct {
		dir  string
		want error
	}{{"/missing", os.ErrNotExist}, {"/points", syscall.ENOTDIR}} {
		bad := m.o
		bad.Dir = o.dir
		if _, err := loadLog(bad); !errors.Is(err, o.want) {
			t.Errorf("%s: %v, want %v", o.dir, err, o.want)
		}
	}
	m.same(before)
}

// TestLoad_EmptyLogKeepsOffsets checks that the next offset never decreases, whatever files are
// missing.
func TestLoad_EmptyLogKeepsOffsets(t *testing.T) {
	for _, how := range []string{"kill", "close", "newest only", "no files"} {
		m := newMachine(t, small)
		m.ok(m.appendMany(33))
		m.ok(m.deleteRecords(m.end()))
		m.ok(m.l.Roll())
		m.ok(m.deleteRecords(m.end()))
		if how == "close" {
			m.ok(m.close())
		}
		m.kill()
		for name := range m.files() {
			if how == "no files" || how == "newest only" && name[:20] < fmt.Sprintf("%020d", m.end()) {
				m.remove(name)
			}
		}
		m.ok(m.open())
		end := m.end()
		if f := m.l.Frontiers(); f != (Frontiers{end, end, end, end, end}) {
			t.Errorf("%s: %+v, want all at %d", how, f, end)
		}
		a, err := m.l.Append(t.Context(), plain(1, "next"), AppendOptions{})
		if err != nil || a.BaseOffset != end {
			t.Errorf("%s: next append at %+v, %v, want %d", how, a, err, end)
		}
		m.ok(m.l.Abandon())
	}
}

// TestLoad_FinishesSwap opens a log in the middle of a swap, as after kill -9, also above the
// recovery point.
func TestLoad_FinishesSwap(t *testing.T) {
	for _, clean := range []bool{true, false} {
		m := newMachine(t, small)
		m.ok(m.appendMany(40))
		if clean {
			m.ok(m.close())
		} else {
			m.ok(m.maintain())
		}
		m.kill()
		m.o.host.OwnOnly = false
		segments := m.names(".log")
		base := segments[1][:20]
		for _, ext := range []string{".log", ".index", ".timeindex", ".txnindex"} {
			m.ok(m.mem.Rename("/d/"+base+ext, "/d/"+base+ext+".swap"))
		}
		m.write(base+".log", []byte("replaced"))
		m.write(base+".index", []byte("replaced"))
		m.readOnly()
		m.ok(m.open())
		m.compare()
		for name := range m.files() {
			if n, ok := segment.ParseName(name); ok && n.Suffix != segment.SuffixNone {
				t.Errorf("%s is left", name)
			}
		}
		m.goOn()
	}
}

// TestLoad_FileInPlaceOfDirectory also checks the reverse. The error must name the file.
func TestLoad_FileInPlaceOfDirectory(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(5))
	m.kill()
	m.remove(logFile)
	m.ok(m.mem.Mkdir("/d/"+logFile, 0o755))
	path := (*fs.PathError)(nil)
	if err := m.open(); !errors.As(err, &path) || path.Path != "/d/"+logFile {
		t.Errorf("a directory in place of a segment: %v", err)
	}
}
