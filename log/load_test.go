package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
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

// placed returns a batch at an offset.
func (m *machine) placed(offset int64, b batch.Batch) batch.Batch {
	b = slices.Clone(b)
	b.Stamp(offset, 0)
	return b
}

// emptied returns what compaction leaves of a batch without remaining records: its header, with
// offsets and sequences.
func emptied(b batch.Batch) batch.Batch {
	e := slices.Clone(b[:batch.HeaderSize])
	binary.BigEndian.PutUint32(e[8:], batch.HeaderSize-12) // batchLength
	binary.BigEndian.PutUint32(e[57:], 0)                  // record count
	binary.BigEndian.PutUint32(e[17:], crc32.Checksum(e[21:], crc32.MakeTable(crc32.Castagnoli)))
	return e
}

// foreign creates a directory as Kafka's cleaner may leave it, with the given batches in each
// segment. It has no indexes; other tests compare Kafka's own.
func foreign(t *testing.T, segments map[int64][]batch.Batch) *machine {
	m := newMachine(t, small)
	m.kill()
	for name := range m.files() {
		m.remove(name)
	}
	m.o.host.OwnOnly = false
	for base, batches := range segments {
		var content []byte
		for _, b := range batches {
			content = append(content, b...)
		}
		m.write(fmt.Sprintf("%020d.log", base), content)
	}
	m.ok(m.mem.SyncDir("/d"))
	return m
}

// seen returns base offset and last offset of all batches that are read from an offset on.
func (m *machine) seen(from int64) (offsets [][2]int64) {
	m.t.Helper()
	for {
		f, err := m.l.Read(from, ReadOptions{BytesMax: 300})
		m.ok(err)
		for b := range f.Batches() {
			offsets = append(offsets, [2]int64{b.BaseOffset(), b.LastOffset()})
		}
		next := f.NextOffset()
		f.Close()
		if next == from {
			return offsets
		}
		from = next
	}
}

// TestLoad_Compacted loads segments with gaps inside and between them, batches without records,
// control batches without records, and an empty segment.
func TestLoad_Compacted(t *testing.T) {
	p, q := batch.Producer{ID: 7, Epoch: 2}, batch.Producer{ID: 8}
	m := &machine{}
	marker := batch.Batch(batch.AppendMarker(nil, batch.Marker{Producer: q, CoordinatorEpoch: 3, Timestamp: epoch2023}))
	open := m.placed(61, transactional(q, 0, 1))
	m = foreign(t, map[int64][]batch.Batch{
		0:   {m.placed(3, plain(2, "a")), m.placed(17, emptied(idempotent(p, 4, 5)))},
		40:  {},
		60:  {open, emptied(m.placed(70, marker)), m.placed(80, marker), m.placed(81, plain(1, "b"))},
		100: {m.placed(100, emptied(transactional(q, 1, 3))), m.placed(120, plain(2, "c"))},
	})
	want := [][2]int64{{3, 4}, {17, 21}, {61, 61}, {70, 70}, {80, 80}, {81, 81}, {100, 102}, {120, 121}}
	check := func() {
		t.Helper()
		for from := range int64(122) {
			i := slices.IndexFunc(want, func(w [2]int64) bool { return w[1] >= from })
			if got := m.seen(from); !slices.Equal(got, want[i:]) {
				t.Fatalf("from %d: %v, want %v", from, got, want[i:])
			}
		}
		// A marker without its record has no effect. A batch without records has sequences, and
		// begins a transaction.
		aborted, err := m.l.Aborted(0, 122)
		if wanted := []index.AbortedTxn{{ProducerID: 8, First: 61, Last: 80, LastStable: 81}}; err != nil || !slices.Equal(aborted, wanted) {
			t.Errorf("aborted %+v, %v", aborted, err)
		}
		states := []state{{7, 2, 8, 21, 4, -1, 1_700_000_000_004, -1}, {8, 0, 3, 102, 2, 3, 1_700_000_000_002, 100}}
		if got := m.producers(); !slices.Equal(got, states) {
			t.Errorf("producers %+v, want %+v", got, states)
		}
		if f := m.l.Frontiers(); f != (Frontiers{0, 100, 122, 122, 122}) {
			t.Errorf("frontiers %+v", f)
		}
	}
	for range 2 {
		m.ok(m.open())
		check()
		m.ok(m.close())
	}
	m.ok(m.open())
	check()
	a, err := m.l.Append(t.Context(), idempotent(p, 4, 5), AppendOptions{})
	if err != nil || !a.Duplicate || a.BaseOffset != 17 {
		t.Errorf("a batch that compaction emptied is %+v, %v, want a duplicate at 17", a, err)
	}
}

// TestLoad_SparseOffsets checks that batches with offsets that differ by 2^31 or more are in
// different segments, and can be read, found and continued there.
func TestLoad_SparseOffsets(t *testing.T) {
	m := &machine{}
	far, further := int64(math.MaxInt32)+10, int64(1)<<40
	m = foreign(t, map[int64][]batch.Batch{
		0:       {m.placed(0, plain(1, "a")), m.placed(math.MaxInt32, plain(1, "b"))},
		far:     {m.placed(far+5, plain(1, "c"))},
		further: {m.placed(further, plain(3, "d"))},
	})
	want := [][2]int64{{0, 0}, {math.MaxInt32, math.MaxInt32}, {far + 5, far + 5}, {further, further + 2}}
	for range 2 {
		m.ok(m.open())
		if got := m.seen(0); !slices.Equal(got, want) {
			t.Errorf("read %v", got)
		}
		for i, from := range []int64{1, math.MaxInt32 + 1, far + 6} {
			if got := m.seen(from); !slices.Equal(got, want[i+1:]) {
				t.Errorf("from %d: %v", from, got)
			}
		}
		m.ok(m.close())
	}
	m.ok(m.open())
	if a, err := m.l.Append(t.Context(), plain(1, "e"), AppendOptions{}); err != nil || a.BaseOffset != further+3 {
		t.Errorf("appended %+v, %v", a, err)
	}
}

// TestLoad_OffsetsTooFarApart: a segment cannot have an offset that is 2^31 from its base. If a
// leader assigned such offsets the log rolls. A file with one is refused and stays unchanged.
func TestLoad_OffsetsTooFarApart(t *testing.T) {
	m := newMachine(t, Config{})
	wide := func(offset int64) batch.Batch { // all records but the last are compacted away
		b := m.placed(offset, plain(1, "wide"))
		binary.BigEndian.PutUint32(b[23:], math.MaxInt32) // lastOffsetDelta
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
		return b
	}
	const step = int64(math.MaxInt32) + 1
	for i := range int64(3) {
		a, err := m.l.AppendReplica(t.Context(), wide(i*step), ReplicaOptions{})
		if err != nil || a.BaseOffset != i*step || a.LastOffset != i*step+math.MaxInt32 {
			t.Fatalf("append %d: %+v, %v", i, a, err)
		}
	}
	if _, err := m.l.AppendReplica(t.Context(), slices.Concat(wide(3*step), wide(4*step)), ReplicaOptions{}); !errors.Is(err, ErrBatchTooLarge) {
		t.Errorf("two at once: %v", err)
	}
	if got := len(m.names(".log")); got != 3 {
		t.Errorf("%d segments", got)
	}
	m.ok(m.close())
	m.ok(m.open())
	if got := m.seen(step + 5); !slices.Equal(got, [][2]int64{{step, 2*step - 1}, {2 * step, 3*step - 1}}) {
		t.Errorf("read %v", got)
	}

	m = foreign(t, map[int64][]batch.Batch{0: {m.placed(0, plain(1, "a")), m.placed(1<<32, plain(1, "b"))}})
	m.ok(m.Record(t.Context(), m.o.Partition, Points{RecoveryPoint: 1<<32 + 1}))
	before := m.files()
	c := (*CorruptionError)(nil)
	if err := m.open(); !errors.As(err, &c) || !errors.Is(err, ErrUnexpectedOffset) || c.Pos != int64(len(plain(1, "a"))) {
		t.Errorf("opened with %v", err)
	}
	m.same(before)
}

// TestLoad_LegacyFormat checks that a log in a format older than record batches is refused and
// not treated as a torn tail.
func TestLoad_LegacyFormat(t *testing.T) {
	message := make([]byte, 34)
	binary.BigEndian.PutUint32(message[8:], 22)
	message[16] = 1 // magic
	binary.BigEndian.PutUint64(message[18:], epoch2023)
	binary.BigEndian.PutUint32(message[26:], math.MaxUint32)
	binary.BigEndian.PutUint32(message[30:], math.MaxUint32)
	binary.BigEndian.PutUint32(message[12:], crc32.ChecksumIEEE(message[16:]))
	m := foreign(t, map[int64][]batch.Batch{0: {message}})
	before := m.files()
	if err := m.open(); !errors.Is(err, batch.ErrLegacyMagic) {
		t.Errorf("opened with %v", err)
	}
	m.same(before)
	message[33] ^= 1 // bytes that only look like an old message are a torn tail
	m = foreign(t, map[int64][]batch.Batch{0: {message}})
	m.ok(m.open())
	if cuts := m.names(".cut"); len(cuts) != 1 {
		t.Errorf("kept as %v", cuts)
	}
}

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

// crash leaves the log as after kill -9, with the points of its last checkpoint.
func (b *bed) crash(points Points) {
	b.t.Helper()
	mem := b.fs.(*vfs.Mem).KillClone()
	if err := b.l.Abandon(); err != nil {
		b.t.Fatal(err)
	}
	b.fs, b.o.FS, b.o.host.Points, b.o.host.Clean = mem, mem, points, false
}

func (b *bed) remove(name string) {
	b.t.Helper()
	if err := b.fs.Remove(filepath.Join("d", name)); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bed) checkpoint() Points {
	b.t.Helper()
	p, err := b.l.Checkpoint(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	return p
}

// hasEvent reports whether there was an event of a kind about a file.
func (b *bed) hasEvent(k EventKind, name string) bool {
	return slices.ContainsFunc(b.events, func(e Event) bool { return e.Kind == k && filepath.Base(e.File) == name })
}

const firstSegment = "00000000000000000000"

// at returns a batch of one record with a timestamp.
func at(timestamp int64) batch.Batch {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(timestamp, nil, []byte("some value that takes a little room"))
	b, err := w.Finish()
	if err != nil {
		panic(err)
	}
	return b
}

// TestLoad_LostTimeIndex: the greatest timestamp is far before the recovery point, and only the
// index had it.
func TestLoad_LostTimeIndex(t *testing.T) {
	b := newDirectBed(t, Config{IndexIntervalBytes: 100})
	const greatest = 1_700_000_009_000
	b.append(at(greatest))
	for i := range int64(20) {
		b.append(at(1_700_000_000_000 + i))
	}
	b.crash(b.checkpoint())
	b.remove(firstSegment + ".timeindex")
	b.open()
	want := TimeOffset{Timestamp: greatest, Offset: 0}
	if got, err := b.l.MaxTimestamp(ReadUncommitted); err != nil || got != want {
		t.Errorf("greatest timestamp: %+v, %v; want %+v", got, err, want)
	}
	if got, err := b.l.OffsetForTime(greatest, ReadUncommitted); err != nil || got != want {
		t.Errorf("offset for time: %+v, %v; want %+v", got, err, want)
	}
	if !b.hasEvent(EventIndexRebuilt, firstSegment+".timeindex") {
		t.Errorf("events %+v do not report the lost index", b.events)
	}
}

// TestLoad_LostEpochs checks that a lost file of leader epochs is rebuilt from the whole log,
// including segments that recovery does not scan otherwise.
func TestLoad_LostEpochs(t *testing.T) {
	for _, clean := range []bool{true, false} {
		b := newBed(t, Config{})
		for _, epoch := range []int32{2, 5, 7} {
			if err := b.l.BeginEpoch(epoch); err != nil {
				t.Fatal(err)
			}
			b.append(plain(3, "value"))
			if err := b.l.Roll(); err != nil {
				t.Fatal(err)
			}
		}
		want := []checkpoint.EpochEntry{{Epoch: 2, Start: 0}, {Epoch: 5, Start: 3}, {Epoch: 7, Start: 6}}
		if clean {
			p, err := b.l.Close(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			b.o.host.Points, b.o.host.Clean = p, true
		} else {
			b.crash(b.checkpoint())
		}
		b.remove(layout.LeaderEpochs)
		b.open()
		if got := b.l.Epochs(); !slices.Equal(got, want) {
			t.Errorf("clean %v: epochs %v, want %v", clean, got, want)
		}
	}
}

// TestLoad_EpochWithoutBatch checks that an epoch that began without a batch is kept, and that
// batches of the previous epoch do not remove it.
func TestLoad_EpochWithoutBatch(t *testing.T) {
	for _, clean := range []bool{true, false} {
		b := newDirectBed(t, Config{})
		b.append(plain(3, "value"))
		if err := b.l.BeginEpoch(4); err != nil {
			t.Fatal(err)
		}
		want := []checkpoint.EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 4, Start: 3}}
		if clean {
			b.reopen()
		} else {
			b.crash(Points{})
			b.open()
		}
		if got := b.l.Epochs(); !slices.Equal(got, want) {
			t.Errorf("clean %v: epochs %v, want %v", clean, got, want)
		}
		if err := b.l.BeginEpoch(3); err == nil {
			t.Errorf("clean %v: an older epoch was taken", clean)
		}
	}
}

// TestLoad_TxnIndex checks that a valid transaction index is used and an invalid one is
// rebuilt.
func TestLoad_TxnIndex(t *testing.T) {
	b := newDirectBed(t, Config{})
	p := batch.Producer{ID: 9}
	var want []index.AbortedTxn
	for i := range int32(3) {
		a := b.append(transactional(p, i*2, 2))
		m := b.mark(p, false)
		want = append(want, index.AbortedTxn{ProducerID: 9, First: a.BaseOffset, Last: m.BaseOffset, LastStable: m.BaseOffset + 1})
	}
	damage := func(pos int64) {
		f, err := b.fs.OpenFile(filepath.Join("d", firstSegment+".txnindex"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte{0x7f}, pos); err != nil {
			t.Fatal(err)
		}
	}
	for name, spoil := range map[string]func(){
		"sound":                func() {},
		"without offset index": func() { b.remove(firstSegment + ".index") },
		"damaged":              func() { damage(index.TxnEntrySize + 10) },
	} {
		b.events = nil
		points, err := b.l.Close(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		b.o.host.Points, b.o.host.Clean = points, true
		spoil()
		b.open()
		if got, err := b.l.Aborted(0, 100); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %+v, %v; want %+v", name, got, err, want)
		}
		if got := b.hasEvent(EventIndexRebuilt, firstSegment+".txnindex"); got != (name == "damaged") {
			t.Errorf("%s: an index is reported as rebuilt: %v", name, got)
		}
	}
}

// TestDeleteRecords_InsideTransaction checks that the last stable offset is the log start if an
// ongoing transaction began before it.
func TestDeleteRecords_InsideTransaction(t *testing.T) {
	b := newBed(t, Config{})
	p := batch.Producer{ID: 9}
	b.append(transactional(p, 0, 5))
	b.append(plain(5, "value"))
	for range 2 {
		if _, err := b.l.DeleteRecords(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		if f := b.l.Frontiers(); f.LogStart != 3 || f.LastStable != 3 {
			t.Errorf("%+v, want log start and last stable offset 3", f)
		}
		b.reopen()
	}
	b.mark(p, true)
	if f := b.l.Frontiers(); f.LastStable != 11 {
		t.Errorf("%+v, want last stable offset 11", f)
	}
}

// TestLoad_EpochsOlderThanLog: a batch from a leader has an epoch that was not in the file
// before the crash.
func TestLoad_EpochsOlderThanLog(t *testing.T) {
	b := newDirectBed(t, Config{})
	b.append(plain(3, "value"))
	points := b.checkpoint()
	raw := plain(2, "value")
	raw.Stamp(3, 6)
	if _, err := b.l.AppendReplica(t.Context(), raw, ReplicaOptions{}); err != nil {
		t.Fatal(err)
	}
	b.crash(points)
	b.open()
	want := []checkpoint.EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 6, Start: 3}}
	if got := b.l.Epochs(); !slices.Equal(got, want) {
		t.Errorf("epochs %v, want %v", got, want)
	}
}

// TestLoad_EpochsCutBeforeLogStart: retention failed after it had cut the leader epochs and
// before the new log start was recorded. The old records are still there, and keep their epoch.
func TestLoad_EpochsCutBeforeLogStart(t *testing.T) {
	b := newDirectBed(t, Config{})
	b.o.host.OwnOnly = true
	for range 4 {
		b.append(plain(3, "value"))
	}
	if err := b.l.BeginEpoch(1); err != nil {
		t.Fatal(err)
	}
	b.append(plain(3, "value"))
	b.append(plain(3, "value"))
	if _, err := b.l.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.o.host.Clean, b.o.host.Points = true, Points{RecoveryPoint: 18}
	cut := checkpoint.AppendEpochs(nil, []checkpoint.EpochEntry{{Epoch: 1, Start: 15}})
	if err := vfs.Replace(b.fs, filepath.Join("d", layout.LeaderEpochs), cut); err != nil {
		t.Fatal(err)
	}
	b.open()
	if got, want := b.read(0, ReadOptions{}), []int64{0, 3, 6, 9, 12, 15}; !slices.Equal(got, want) {
		t.Errorf("batches at %v, want %v", got, want)
	}

	f, err := b.fs.OpenFile(filepath.Join("d", firstSegment+".log"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte{0, 0, 0, 2}, 12); err != nil { // the leader epoch of the first batch
		t.Fatal(err)
	}
	if r, err := b.l.Read(0, ReadOptions{}); !errors.Is(err, ErrStaleLeaderEpoch) {
		t.Errorf("epoch 2 before epoch 1: %+v, %v", r, err)
	}
}

// transactionsOver appends aborted and committed transactions of three producers, some of them
// over several small segments. It returns the values that read_committed shows.
func transactionsOver(b *bed) map[int64]string {
	committed := map[int64]string{}
	for i := range 12 {
		p := batch.Producer{ID: int64(i % 3)}
		var bases []int64
		for n := range 3 {
			bases = append(bases, b.append(transactional(p, int32(i/3*6+n*2), 2)).BaseOffset)
			b.append(plain(1, "between"))
		}
		b.mark(p, i%2 == 0)
		if i%2 == 0 {
			for _, base := range bases {
				committed[base], committed[base+1] = "", ""
			}
		}
	}
	return committed
}

// committedOf reads all records that read_committed shows, skipping damage.
func committedOf(t *testing.T, l *Log) (shown map[int64]bool, failed int) {
	t.Helper()
	shown = map[int64]bool{}
	for at := l.Frontiers().LogStart; at >= 0 && at < l.Frontiers().LastStable; {
		f, err := l.Read(at, ReadOptions{Isolation: ReadCommitted, BytesMax: 300})
		if bad, ok := errors.AsType[*CorruptionError](err); ok {
			if bad.ReadableFrom >= 0 && bad.ReadableFrom <= at {
				t.Fatalf("no progress at offset %d: %v", at, err)
			}
			at, failed = bad.ReadableFrom, failed+1
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		for b := range f.Batches() {
			aborted := slices.ContainsFunc(f.Aborted, func(a index.AbortedTxn) bool {
				return a.ProducerID == b.ProducerID() && a.First <= b.BaseOffset() && b.BaseOffset() < a.Last
			})
			for o := b.BaseOffset(); b.IsTransactional() && !b.IsControl() && !aborted && o <= b.LastOffset(); o++ {
				shown[o] = true
			}
		}
		at = f.NextOffset()
		f.Close()
	}
	return shown, failed
}

// TestRead_LostOutcomes removes the transaction index of each segment, and each segment with
// all its files. No aborted record may be shown as committed. If only the index is missing, no
// committed record may be missing.
func TestRead_LostOutcomes(t *testing.T) {
	var committed map[int64]string
	origin := closedLog(t, func(b *bed) { committed = transactionsOver(b) })
	if len(origin.logs) < 5 {
		t.Fatalf("%d segments", len(origin.logs))
	}
	for i := range origin.logs {
		for _, whole := range []bool{false, true} {
			for _, readOnly := range []bool{true, false} {
				d := *origin
				d.t, d.mem = t, origin.mem.KillClone()
				d.o.FS, d.o.ReadOnly = d.mem, readOnly
				stem := strings.TrimSuffix(d.logs[i], ".log")
				for _, extension := range []string{".txnindex", ".log", ".index", ".timeindex", ".snapshot"} {
					if extension == ".txnindex" || whole {
						if err := d.mem.Remove(stem + extension); err != nil && !errors.Is(err, fs.ErrNotExist) {
							t.Fatal(err)
						}
					}
				}
				l, err := loadLog(d.o)
				if errors.Is(err, ErrCorrupt) && whole {
					o := d.o
					o.ReadOnly, o.ReadAround = true, true
					l, err = loadLog(o)
				} else if err == nil && !readOnly {
					_, err = owner.Inside(l).Recover(t.Context())
				}
				d.ok(err)
				shown, failed := committedOf(t, l)
				for offset := range shown {
					if _, ok := committed[offset]; !ok {
						t.Errorf("without %s, whole %v, read-only %v: offset %d was aborted, and is shown", filepath.Base(stem), whole, readOnly, offset)
					}
				}
				if !whole && (failed > 0 || len(shown) != len(committed)) {
					t.Errorf("without the index of %s, read-only %v: %d records, want %d; %d errors", filepath.Base(stem), readOnly, len(shown), len(committed), failed)
				}
				if whole && failed == 0 {
					t.Errorf("without %s: no error", filepath.Base(stem))
				}
				d.ok(l.Abandon())
			}
		}
	}
}

// A transaction that ended above the high watermark must not be stable after reopening either.
func TestLoad_TransactionAboveHighWatermark(t *testing.T) {
	b := newBed(t, Config{})
	b.o.Replicated = true
	b.reopen()
	p := batch.Producer{ID: 1}
	b.append(transactional(p, 0, 2))
	b.append(plain(1, "between"))
	b.mark(p, false)
	b.l.AdvanceHighWatermark(3)
	b.reopen()
	if f := b.l.Frontiers(); f.HighWatermark != 3 || f.LastStable != 0 {
		t.Fatalf("got %+v, want the high watermark at 3 and the last stable offset at 0", f)
	}
	b.l.AdvanceHighWatermark(4)
	if f := b.l.Frontiers(); f.LastStable != 4 {
		t.Fatalf("got %+v, want the last stable offset at 4", f)
	}
}

// An epoch that began without a batch is only in the file of leader epochs. If that cannot be
// read once, the epoch must not be lost.
func TestLoad_EpochsFileUnreadable(t *testing.T) {
	b := newBed(t, Config{})
	b.append(plain(1, "of epoch 0"))
	if err := b.l.BeginEpoch(7); err != nil {
		t.Fatal(err)
	}
	want := slices.Clone(b.l.Epochs())
	points, err := b.l.Close(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	inner := b.fs
	b.o.host.Points, b.o.host.Clean = points, false
	b.o.FS = faultfs.New(inner, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Read && op.Name == "d/"+layout.LeaderEpochs {
			return syscall.EIO
		}
		return nil
	}})
	if _, err := loadLog(b.o); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	b.o.FS = inner
	b.open()
	if got := b.l.Epochs(); !slices.Equal(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

// A truncation at the log end removes epochs without a batch, but not the one of the log start,
// even if all its batches were deleted.
func TestTruncate_KeepsEpochOfLogStart(t *testing.T) {
	b := newBed(t, Config{Delete: true})
	if err := b.l.BeginEpoch(5); err != nil {
		t.Fatal(err)
	}
	b.append(plain(3, "deleted"))
	if _, err := b.l.DeleteRecords(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if err := b.l.Truncate(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	b.reopen()
	b.append(plain(1, "of epoch 5"))
	if e := b.l.EpochFor(3); e != 5 {
		t.Fatalf("the next batch has epoch %d, want 5: %+v", e, b.l.Epochs())
	}
}

// A replica that has led without a record must be able to follow a leader with records of an earlier epoch.
func TestTruncate_RemovesEpochOfEmptyLog(t *testing.T) {
	b := newBed(t, Config{})
	succeed(t, b.l.BeginEpoch(5))
	succeed(t, b.l.Truncate(t.Context(), 0))
	b.reopen()
	earlier := plain(1, "of epoch 4")
	earlier.Stamp(0, 4)
	_, err := b.l.AppendReplica(t.Context(), earlier, ReplicaOptions{})
	succeed(t, err)
}
