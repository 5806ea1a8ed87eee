package log

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// closedLog returns a log that oncelog wrote and closed cleanly, with these batches in small
// segments.
func closedLog(t testing.TB, fill func(b *bed)) *damagedLog {
	t.Helper()
	b := newDirectBed(t, Config{SegmentBytes: 1000, IndexIntervalBytes: 100})
	fill(b)
	p, err := b.l.Close(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	d := &damagedLog{t: t, mem: b.fs.(*vfs.Mem), o: b.o}
	d.o.host.Points, d.o.host.Clean, d.o.Events = p, true, nil
	entries, err := d.mem.ReadDir(d.o.Dir)
	d.ok(err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".log") {
			d.logs = append(d.logs, filepath.Join(d.o.Dir, e.Name()))
		}
	}
	return d
}

func fiftyBatches(b *bed) {
	for i := range 50 {
		b.append(idempotent(batch.Producer{ID: int64(i % 3)}, int32(i/3*2), 2))
	}
}

// noise overwrites the batch at an offset with other bytes.
func (d *damagedLog) noise(offset int64) (size int) {
	d.t.Helper()
	for _, path := range d.logs {
		b := d.read(path)
		at := starts(b)
		for i := range len(at) - 1 {
			if batch.Batch(b[at[i]:]).BaseOffset() == offset {
				for n := at[i]; n < at[i+1]; n++ {
					b[n] = byte(n*7 + 3)
				}
				d.write(path, b)
				return at[i+1] - at[i]
			}
		}
	}
	d.t.Fatalf("no batch at offset %d", offset)
	return 0
}

// TestRepair_OwnLogLosesAnySegment: if only oncelog wrote the log, a missing first segment is
// detected too, and consumers with an offset in it continue where the next one begins.
func TestRepair_OwnLogLosesAnySegment(t *testing.T) {
	n := len(closedLog(t, fiftyBatches).logs)
	for i := range n {
		d := closedLog(t, fiftyBatches)
		values, batches := d.records()
		lost := len(starts(d.read(d.logs[i]))) - 1
		d.remove(d.logs[i])
		p := d.repair()
		if len(p.Steps) == 0 || p.Steps[0].Kind != RepairSkip {
			t.Errorf("segment %d of %d lost: steps %+v", i, n, p.Steps)
		}
		d.same(values, batches, lost)
		if d.o.host.Points.RecoveryPoint != 100 || d.o.host.Points.LogStart != 0 {
			t.Errorf("segment %d of %d lost: points %+v", i, n, d.o.host.Points)
		}
		l, err := loadLog(d.readOnly())
		d.ok(err)
		for offset := range int64(100) {
			f, err := l.Read(offset, ReadOptions{})
			if err != nil || f.NextOffset() <= offset {
				t.Fatalf("a reader stops at offset %d: %v", offset, err)
			}
			f.Close()
		}
		d.ok(l.Abandon())
	}
}

// TestRepair_TwoSegmentsClaimOffsets checks that the batches of the earlier segment are kept,
// and those of the later one that follow them.
func TestRepair_TwoSegmentsClaimOffsets(t *testing.T) {
	d := closedLog(t, fiftyBatches)
	values, batches := d.records()
	first, second := d.read(d.logs[2]), d.read(d.logs[3])
	at := starts(second)
	d.write(d.logs[2], slices.Concat(first, second[:at[2]]))
	p := d.repair()
	if len(p.Steps) == 0 || p.Steps[0].Batches != 2 || p.Steps[0].Kind != RepairCut || p.LostOffsets() != 0 {
		t.Errorf("steps %+v", p.Steps)
	}
	d.same(values, batches, 0)
}

func TestRepair_UndamagedLogIsUnchanged(t *testing.T) {
	d := closedLog(t, fiftyBatches)
	before := d.tree()
	if p := d.repair(); p.Needed() || p.Batches != 50 || p.LogEnd != 100 {
		t.Errorf("plan %+v", p)
	}
	if !slices.Equal(d.tree(), before) {
		t.Error("files have changed")
	}
}

// tree returns names and contents of all files of the partition.
func (d *damagedLog) tree() (all []string) {
	d.t.Helper()
	entries, err := d.mem.ReadDir(d.o.Dir)
	d.ok(err)
	for _, e := range entries {
		if !e.IsDir() {
			all = append(all, e.Name(), string(d.read(filepath.Join(d.o.Dir, e.Name()))))
		}
	}
	return all
}

// transactions appends three transactions of producer 7, committed, aborted and committed,
// between plain records, and an ongoing one of producer 8. Markers are at offsets 7, 13 and 18.
func transactions(b *bed) {
	p, other := batch.Producer{ID: 7}, batch.Producer{ID: 8}
	b.append(plain(1, "first"))       // 0
	b.append(transactional(p, 0, 3))  // 1–3
	b.append(transactional(p, 3, 3))  // 4–6
	b.mark(p, true)                   // 7
	b.append(transactional(p, 6, 5))  // 8–12
	b.mark(p, false)                  // 13
	b.append(transactional(p, 11, 4)) // 14–17
	b.mark(p, true)                   // 18
	b.append(transactional(other, 0, 2))
	b.append(plain(1, "last"))
}

// TestRepair_Transactions checks that the plan has each transaction that loses something, and
// that no outcome changes.
func TestRepair_Transactions(t *testing.T) {
	seven := batch.Producer{ID: 7}
	for _, c := range []struct {
		name   string
		damage func(d *damagedLog)
		want   []RepairTransaction
		kind   RepairKind
	}{
		{"records", func(d *damagedLog) { d.flipBody(4) }, []RepairTransaction{{Producer: seven, First: 1, Certain: true, Outcome: OutcomeCommitted, Marker: 7}}, RepairCut},
		{"all records", func(d *damagedLog) { d.flipBody(14) }, []RepairTransaction{{Producer: seven, First: 14, Certain: true, Outcome: OutcomeCommitted, Marker: 18}}, RepairCut},
		{"something", func(d *damagedLog) { d.noise(4) }, []RepairTransaction{{Producer: seven, First: 1, Certain: false, Outcome: OutcomeCommitted, Marker: 7}}, RepairCut},
		{"an ABORT marker", func(d *damagedLog) { d.noise(13) }, []RepairTransaction{{Producer: seven, First: 8, Certain: false, Outcome: OutcomeAborted, Marker: 13}}, RepairCut},
		{"a bit of a COMMIT marker", func(d *damagedLog) { d.flip(7, batch.HeaderSize+8, 1) }, nil, RepairRestore},
		{"the last COMMIT marker", func(d *damagedLog) { d.noise(18) }, []RepairTransaction{{Producer: seven, First: 14, Certain: false, Outcome: OutcomeCommitted, Marker: 18}}, RepairCut},
		{"a marker that nothing else knows", func(d *damagedLog) {
			d.noise(18)
			for _, name := range []string{".index", ".timeindex", ".txnindex"} {
				d.remove(strings.TrimSuffix(d.logs[0], ".log") + name)
			}
		}, []RepairTransaction{{Producer: seven, First: 14, Certain: false, Outcome: OutcomeOngoing, Marker: -1}}, RepairCut},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := closedLog(t, transactions)
			c.damage(d)
			p := d.repair()
			if !slices.Equal(p.Transactions, c.want) || p.Steps[0].Kind != c.kind {
				t.Errorf("transactions %+v, want %+v; steps %+v", p.Transactions, c.want, p.Steps)
			}
		})
	}
}

// flip changes bits of a byte in the batch at an offset.
func (d *damagedLog) flip(offset int64, pos int, bits byte) {
	d.t.Helper()
	for _, path := range d.logs {
		b := d.read(path)
		for _, at := range starts(b) {
			if at < len(b) && batch.Batch(b[at:]).BaseOffset() == offset {
				b[at+pos] ^= bits
				d.write(path, b)
				return
			}
		}
	}
	d.t.Fatalf("no batch at offset %d", offset)
}

func (d *damagedLog) flipBody(offset int64) { d.flip(offset, batch.HeaderSize+9, 5) }

// TestRepair_Interrupted ends the repair at each file operation, by the end of the process and
// by power losses. Another repair must give the same records.
func TestRepair_Interrupted(t *testing.T) {
	damage := func() *damagedLog {
		d := closedLog(t, fiftyBatches)
		d.flipBody(60)
		d.noise(40)
		d.remove(d.logs[1])
		d.ok(errors.Join(d.mem.SyncDir(d.o.Dir), d.mem.SyncDir(".")))
		return d
	}
	whole := damage()
	whole.repair()
	want, _ := whole.records()
	for n := 0; ; n += stride(n) {
		r := rand.New(rand.NewPCG(uint64(n), 9))
		d := damage()
		p, fsys := d.planFailing(dies(n, r))
		_, err := p.Apply(t.Context())
		if !fsys.Fired() {
			d.ok(err)
			return
		}
		for _, l := range leaves(d.mem, r, 2) {
			left := *d
			left.mem, left.o.FS = l.mem, l.mem
			left.repair()
			left.compare(want)
		}
		if t.Failed() {
			t.Fatalf("ended at operation %d", n)
		}
	}
}

func (d *damagedLog) compare(want map[int64]string) {
	d.t.Helper()
	got, _ := d.records()
	if len(got) != len(want) {
		d.t.Errorf("%d records, want %d", len(got), len(want))
	}
	for offset, v := range want {
		if got[offset] != v {
			d.t.Errorf("offset %d is %q, want %q", offset, got[offset], v)
		}
	}
}

// TestRepair_NoSpace checks that nothing changes if there is no space for the copies.
func TestRepair_NoSpace(t *testing.T) {
	for n := 0; ; n++ {
		d := closedLog(t, fiftyBatches)
		d.flipBody(60)
		d.noise(40)
		before := d.tree()
		p, fsys := d.planFailing(faultfs.FailNth(n, syscall.ENOSPC, faultfs.Write, faultfs.Allocate, faultfs.Mkdir))
		_, err := p.Apply(t.Context())
		if !fsys.Fired() {
			d.ok(err)
			return
		}
		if !errors.Is(err, ErrNoSpace) {
			t.Errorf("error %v", err)
		}
		if !slices.Equal(d.tree(), before) {
			t.Fatalf("without room at operation %d files have changed", n)
		}
		if entries, err := d.mem.ReadDir(d.o.Dir); err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.IsDir() }) {
			t.Fatalf("a directory is left: %v", err)
		}
	}
}

// TestRepair_AfterCrash: recovery cuts a log at the first damage above its recovery point. A
// repair before that keeps the batches after it. A torn tail is left to recovery.
func TestRepair_AfterCrash(t *testing.T) {
	crashed := func() *damagedLog {
		d := closedLog(t, fiftyBatches)
		d.o.host.Clean, d.o.host.Points.RecoveryPoint = false, 10
		return d
	}
	tear := func(d *damagedLog) {
		last := d.logs[len(d.logs)-1]
		d.write(last, append(d.read(last), "a torn batch"...))
	}
	d := crashed()
	tear(d)
	if p := d.repair(); p.Needed() {
		t.Errorf("a torn end is repaired: %+v", p.Steps)
	}
	d = crashed()
	values, batches := d.records()
	d.flipBody(40)
	tear(d)
	if p := d.repair(); len(p.Steps) != 1 || p.LostOffsets() != 2 {
		t.Errorf("steps %+v", p.Steps)
	}
	d.same(values, batches, 1)
	if d.o.host.Points.RecoveryPoint != 100 {
		t.Errorf("the log ends at %d", d.o.host.Points.RecoveryPoint)
	}
}
