package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// damagedLog is a partition that Kafka wrote, in memory, for tests that damage and repair it.
type damagedLog struct {
	t    testing.TB
	mem  *vfs.Mem
	o    Options
	vo   VerifyOptions
	logs []string // paths of the .log files with batches, in order
}

func newDamaged(t testing.TB, root, name string) *damagedLog {
	t.Helper()
	d := &damagedLog{t: t, mem: vfs.NewMem()}
	d.o, d.vo = kafkaPartition(t, root, name)
	from := d.o.Dir
	d.o.Dir, d.o.FS, d.o.ReadOnly = name, d.mem, false
	d.ok(d.mem.Mkdir(name, 0o755))
	entries, err := os.ReadDir(from)
	d.ok(err)
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(from, e.Name()))
		d.ok(err)
		d.write(filepath.Join(name, e.Name()), b)
		if strings.HasSuffix(e.Name(), ".log") && len(b) > 0 {
			d.logs = append(d.logs, filepath.Join(name, e.Name()))
		}
	}
	d.ok(errors.Join(d.mem.SyncDir(name), d.mem.SyncDir(".")))
	return d
}

func (d *damagedLog) ok(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *damagedLog) read(path string) []byte {
	d.t.Helper()
	b, err := vfs.ReadFile(d.mem, path, 1<<30)
	d.ok(err)
	return b
}

func (d *damagedLog) write(path string, b []byte) {
	d.t.Helper()
	d.ok(vfs.WriteTemp(d.mem, path, b))
}

// records returns the value of each record by its offset, including markers, and the last
// offset of each batch by its first.
func (d *damagedLog) records() (values map[int64]string, batches map[int64]int64) {
	d.t.Helper()
	values, batches = map[int64]string{}, map[int64]int64{}
	entries, err := d.mem.ReadDir(d.o.Dir)
	d.ok(err)
	for _, e := range entries {
		if n, ours := segment.ParseName(e.Name()); !ours || n.Kind != segment.KindLog {
			continue
		}
		rest := d.read(filepath.Join(d.o.Dir, e.Name()))
		for len(rest) > 0 {
			b, err := batch.Parse(rest)
			d.ok(err)
			d.ok(b.Check())
			var records batch.Records
			for records.Reset(b); records.Next(); {
				r := records.Record()
				values[r.Offset] = fmt.Sprintf("%x=%x", r.Key, r.Value)
			}
			batches[b.BaseOffset()] = b.LastOffset()
			rest = rest[len(b):]
		}
	}
	return values, batches
}

// starts returns the positions of the batches of a file, and its end.
func starts(b []byte) (all []int) {
	for pos := 0; pos < len(b); {
		all = append(all, pos)
		n, err := batch.Frame(b[pos:])
		if err != nil {
			panic(err)
		}
		pos += int(n)
	}
	return append(all, len(b))
}

// repair plans and applies repairs until there is nothing left to do, as the repair of a
// directory does, and returns the first plan.
func (d *damagedLog) repair() *RepairPlan {
	d.t.Helper()
	var first *RepairPlan
	for range 4 {
		l, refused := loadLog(d.readOnly())
		if refused == nil {
			d.ok(l.Abandon())
		}
		p, err := PlanRepair(d.t.Context(), d.o, RepairOptions{Refused: refused})
		d.ok(err)
		if first == nil {
			first = p
		}
		if !p.Needed() {
			if refused != nil {
				d.t.Fatalf("nothing to repair in a partition that refuses: %v", refused)
			}
			return first
		}
		_, err = p.Apply(d.t.Context())
		d.ok(err)
		if !p.Renames() { // otherwise recovery would cut damage above the recovery point
			d.reopen()
		}
	}
	d.t.Fatal("still not sound after 4 repairs")
	return nil
}

func (d *damagedLog) readOnly() Options {
	o := d.o
	o.ReadOnly = true
	return o
}

// reopen recovers the log and closes it cleanly.
func (d *damagedLog) reopen() {
	d.t.Helper()
	d.o.host.Clean = false
	l, err := loadLog(d.o)
	d.ok(err)
	_, err = owner.Inside(l).Recover(d.t.Context())
	d.ok(err)
	d.o.host.Points, err = l.Close(d.t.Context())
	d.ok(err)
	d.o.host.Clean = true
}

// damages are the ways to damage a file at a batch in its middle. Each returns how many batches
// may lose their records.
var damages = []struct {
	name string
	do   func(b []byte, at []int) (damaged []byte, batches int)
}{
	{"body", func(b []byte, at []int) ([]byte, int) {
		i := len(at) / 2
		if i == len(at)-1 {
			i--
		}
		b[at[i+1]-2] ^= 0x10
		b[at[i+1]-3] ^= 0x10
		return b, 1
	}},
	{"length", field(8, 4, 0)},
	{"length too large", field(9, 0x40, 0)},
	{"base offset", field(7, 1, 0)},
	{"base offset too large", field(2, 4, 0)},
	{"leader epoch", field(15, 4, 0)},
	{"magic", field(16, 0x80, 0)},
	{"checksum", field(18, 2, 0)},
	{"producer id", field(50, 1, 0)},
	{"last offset delta", field(26, 8, 0)},
	{"zeros", func(b []byte, at []int) ([]byte, int) {
		i := max(len(at)/2-1, 0)
		clear(b[at[i]:at[i+1]])
		return b, 1
	}},
	{"foreign bytes over two batches", func(b []byte, at []int) ([]byte, int) {
		i := max(len(at)/2-1, 0)
		to := at[min(i+2, len(at)-1)]
		for n := at[i] + 5; n < to-5; n++ {
			b[n] = byte(n * 31)
		}
		return b, 2
	}},
	{"foreign bytes in between", func(b []byte, at []int) ([]byte, int) {
		i := max(len(at)/2-1, 0)
		return slices.Concat(b[:at[i]], []byte(strings.Repeat("noise", 100)), b[at[i]:]), 0
	}},
	{"a batch taken out", func(b []byte, at []int) ([]byte, int) {
		i := max(len(at)/2-1, 0)
		return slices.Concat(b[:at[i]], b[at[i+1]:]), 1
	}},
}

// field flips bits of one byte in the header of a batch in the middle.
func field(pos int, bits byte, batches int) func([]byte, []int) ([]byte, int) {
	return func(b []byte, at []int) ([]byte, int) {
		b[at[max(len(at)/2-1, 0)]+pos] ^= bits
		return b, batches
	}
}

// TestRepair_EachDamage damages each partition that a real Kafka closed cleanly, in each way.
// The repair must keep every record of all other batches at its offset, and leave an undamaged
// log with the same end.
func TestRepair_EachDamage(t *testing.T) {
	sample.Slow(t)
	tried := 0
	eachClean(t, func(short string, fresh func(testing.TB) *damagedLog) {
		for _, damage := range damages {
			t.Run(filepath.Join(short, damage.name), func(t *testing.T) {
				d := fresh(t)
				values, batches := d.records()
				path := d.logs[len(d.logs)/2]
				b := d.read(path)
				b, lost := damage.do(b, starts(b))
				d.write(path, b)
				p := d.repair()
				if !p.Needed() {
					if d.vo.Compacted || d.o.Partition.Internal() {
						t.Skip("compaction may have left it so")
					}
					t.Fatal("the damage is not found")
				}
				if d.vo.Compacted && strings.HasPrefix(damage.name, "base offset") {
					return // inside a gap it cannot be known
				}
				d.same(values, batches, lost)
				if !sameEnd(d.o.host.Points, p) {
					t.Errorf("the log ends at %d, planned %d", d.o.host.Points.RecoveryPoint, p.LogEnd)
				}
			})
			tried++
		}
	})
	if tried == 0 {
		t.Fatal("nothing was tried")
	}
}

func sameEnd(p Points, plan *RepairPlan) bool { return p.RecoveryPoint == plan.LogEnd }

// eachClean calls do for each partition that a real Kafka closed cleanly, with a function that
// returns a new copy of it.
func eachClean(t *testing.T, do func(short string, fresh func(testing.TB) *damagedLog)) {
	for _, root := range kafkaRoots(t) {
		for _, name := range partitionsIn(t, root) {
			d := newDamaged(t, root, name)
			if !d.o.host.Clean || len(d.logs) == 0 || name == "refused-deltas-0" { // the records in refused-deltas-0 have repeated offsets
				continue
			}
			short, err := filepath.Rel(kafkaDir, root)
			d.ok(err)
			do(filepath.Join(short, name), func(t testing.TB) *damagedLog { return newDamaged(t, root, name) })
		}
	}
}

// TestRepair_LostSegment removes a segment. The records of the others must keep their offsets,
// and the offsets must have no gap.
func TestRepair_LostSegment(t *testing.T) {
	sample.Slow(t)
	tried := 0
	eachClean(t, func(short string, fresh func(testing.TB) *damagedLog) {
		n := len(fresh(t).logs)
		if n < 2 {
			return
		}
		for i := 1; i < n; i++ { // retention may have deleted the first segments of Kafka's logs
			t.Run(fmt.Sprint(short, "/", i, " of ", n), func(t *testing.T) {
				d := fresh(t)
				values, batches := d.records()
				lost := len(starts(d.read(d.logs[i]))) - 1
				name := strings.TrimSuffix(d.logs[i], ".log")
				for _, extension := range []string{".log", ".index", ".timeindex", ".txnindex"} {
					d.remove(name + extension)
				}
				end := d.o.host.Points.RecoveryPoint
				if p := d.repair(); !p.Needed() && !d.vo.Compacted && !d.o.Partition.Internal() {
					t.Error("the loss is not found")
				}
				d.same(values, batches, lost)
				if d.o.host.Points.RecoveryPoint != end {
					t.Errorf("the log ends at %d, was %d", d.o.host.Points.RecoveryPoint, end)
				}
			})
			tried++
		}
	})
	if tried == 0 {
		t.Fatal("nothing was tried")
	}
}

// same compares the records with those from before the damage. At most lost batches may be
// missing.
func (d *damagedLog) same(values map[int64]string, batches map[int64]int64, lost int) {
	d.t.Helper()
	now, _ := d.records()
	// A lost marker is written again somewhere in the lost range, possibly with another
	// coordinator epoch.
	marker := func(v string) bool { return len(v) == 21 && strings.HasPrefix(v, "0000000") }
	for offset, v := range now {
		if values[offset] != v && !marker(v) {
			d.t.Errorf("offset %d is %s, was %s", offset, v, values[offset])
		}
	}
	gone := 0
	for _, first := range slices.Sorted(maps.Keys(batches)) {
		lacks := false
		for offset := first; offset <= batches[first]; offset++ {
			was, is := values[offset], now[offset]
			lacks = lacks || was != "" && was != is && !(marker(was) && marker(is))
		}
		if lacks {
			gone++
		}
	}
	if gone > lost {
		d.t.Errorf("%d batches lost records, want at most %d", gone, lost)
	}
}

func (d *damagedLog) remove(path string) {
	d.t.Helper()
	if err := d.mem.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.t.Fatal(err)
	}
}

// planFailing plans a repair that is applied on a file system with faults.
func (d *damagedLog) planFailing(faults faultfs.Plan) (*RepairPlan, *faultfs.FS) {
	fsys, o := faultfs.New(d.mem, faultfs.Plan{}), d.o
	o.FS = fsys
	p, err := PlanRepair(d.t.Context(), o, RepairOptions{})
	d.ok(err)
	fsys.SetPlan(faults)
	return p, fsys
}

// withEpochs returns a log without a file of leader epochs, whose batches have these epochs,
// with ten batches in a segment.
func withEpochs(t *testing.T, epochs []int32) *damagedLog {
	d := closedLog(t, func(b *bed) {
		for i := range epochs {
			b.append(idempotent(batch.Producer{}, int32(2*i), 2))
		}
	})
	d.remove(filepath.Join(d.o.Dir, layout.LeaderEpochs))
	n := 0
	for _, path := range d.logs {
		b := d.read(path)
		for _, at := range starts(b) {
			if at < len(b) {
				binary.BigEndian.PutUint32(b[at+12:], uint32(epochs[n]))
				n++
			}
		}
		d.write(path, b)
	}
	return d
}

// epochs returns the leader epochs of all batches.
func (d *damagedLog) epochs() (all []int32) {
	for _, path := range d.logs {
		for rest := d.read(path); len(rest) > 0; {
			b, err := batch.Parse(rest)
			d.ok(err)
			all, rest = append(all, b.LeaderEpoch()), rest[len(b):]
		}
	}
	return all
}

// TestRepair_EpochsWithoutFile checks that without a file of leader epochs an epoch is
// corrected only if the batches on both sides prove it wrong.
func TestRepair_EpochsWithoutFile(t *testing.T) {
	for _, c := range []struct {
		name     string
		is, want []int32
		stays    bool // still damaged, because it is unknown which one is wrong
	}{
		{name: "higher", is: []int32{0, 0, 4, 0, 0}, want: []int32{0, 0, 0, 0, 0}},
		{name: "lower", is: []int32{5, 5, 1, 5, 5}, want: []int32{5, 5, 5, 5, 5}},
		{name: "higher, or the one behind it lower", is: []int32{0, 0, 4, 0}, want: []int32{0, 0, 4, 0}, stays: true},
		{name: "higher, where one begins", is: []int32{1, 1, 6, 2, 2}, want: []int32{1, 1, 2, 2, 2}},
		{name: "higher, before one begins", is: []int32{1, 1, 9, 2, 2}, want: []int32{1, 1, 1, 2, 2}},
		{name: "an epoch begins", is: []int32{0, 0, 4, 4, 4}, want: []int32{0, 0, 4, 4, 4}},
		{name: "either of two", is: []int32{0, 0, 1, 0, 1, 1}, want: []int32{0, 0, 1, 0, 1, 1}, stays: true},
		{name: "between two epochs, a bit from both", is: []int32{1, 1, 3, 2, 2}, want: []int32{1, 1, 3, 2, 2}, stays: true},
		{name: "the first", is: []int32{4, 0, 0, 0}, want: []int32{0, 0, 0, 0}},
		{name: "lower, the last", is: []int32{4, 4, 4, 0}, want: []int32{4, 4, 4, 4}},
		{name: "last of a segment", is: []int32{0, 0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0}, want: make([]int32, 13)},
		{name: "first of a segment", is: []int32{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0}, want: make([]int32, 13)},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := withEpochs(t, c.is)
			p, err := PlanRepair(t.Context(), d.o, RepairOptions{})
			if c.stays != errors.Is(err, ErrCorrupt) || !c.stays && err != nil {
				t.Fatalf("error %v", err)
			}
			if err == nil {
				_, err = p.Apply(t.Context())
				d.ok(err)
			}
			if got := d.epochs(); !slices.Equal(got, c.want) {
				t.Errorf("epochs %v, want %v", got, c.want)
			}
		})
	}
}

// TestRepair_EpochBeforeDamage checks that the damaged batch after a wrong epoch does not get
// that epoch.
func TestRepair_EpochBeforeDamage(t *testing.T) {
	d := withEpochs(t, []int32{0, 0, 4, 0, 0, 0})
	d.flipBody(6)
	d.repair()
	if got := d.epochs(); !slices.Equal(got, make([]int32, 6)) {
		t.Errorf("epochs %v", got)
	}
}

// TestRepair_EpochsFromWrongBatch: a file of leader epochs that was rebuilt, by Kafka or an
// earlier version, can have the epoch of a wrong batch, and proves nothing.
func TestRepair_EpochsFromWrongBatch(t *testing.T) {
	for after := 2; after < 5; after++ {
		epochs := make([]int32, 10+after)
		epochs[9] = 4 // the last one of its segment, which Load does not compare with the next segment
		d := withEpochs(t, epochs)
		if _, err := loadLog(d.o); !errors.Is(err, ErrStaleLeaderEpoch) {
			t.Errorf("a startup that rebuilds the file: %v", err)
		}
		d.write(filepath.Join(d.o.Dir, layout.LeaderEpochs), []byte("0\n2\n0 0\n4 18\n"))
		d.repair()
		if got := d.epochs(); !slices.Equal(got, make([]int32, 10+after)) {
			t.Errorf("epochs %v", got)
		}
		if got := string(d.read(filepath.Join(d.o.Dir, layout.LeaderEpochs))); got != "0\n1\n0 0\n" {
			t.Errorf("file %q", got)
		}
	}
}

// TestRepair_EpochOfRestoredBatch checks that a batch with a wrong bit elsewhere keeps its
// leader epoch if the next batch has the same.
func TestRepair_EpochOfRestoredBatch(t *testing.T) {
	for _, epochs := range [][]int32{{0, 0, 1, 1, 1}, {0, 0, 0, 1, 1}} {
		d := withEpochs(t, epochs)
		d.flip(4, batch.MagicEnd, 2)
		d.repair()
		if got := d.epochs(); !slices.Equal(got, epochs) {
			t.Errorf("epochs %v, want %v", got, epochs)
		}
	}
}

// exchange gives two segments each other's names.
func (d *damagedLog) exchange(i, j int) {
	d.t.Helper()
	a, b := d.read(d.logs[i]), d.read(d.logs[j])
	d.write(d.logs[i], b)
	d.write(d.logs[j], a)
}

// TestRepair_Exchanged renames two segments that have each other's names, wherever the recovery
// point is, and repairs other damage in one of them.
func TestRepair_Exchanged(t *testing.T) {
	for _, point := range []int64{0, 50, 100} {
		for i := range 5 {
			for j := range i {
				for _, damaged := range []int{0, 1} {
					t.Run(fmt.Sprint(point, "/", j, " and ", i, "/", damaged), func(t *testing.T) {
						d := closedLog(t, fiftyBatches) // ten batches with 20 offsets in each segment
						values, batches := d.records()
						if damaged > 0 {
							d.flipBody(int64(20*i + 6))
						}
						d.o.host.Clean, d.o.host.Points.RecoveryPoint = point == 100, point
						d.exchange(i, j)
						p := d.repair()
						if !p.Renames() || len(p.Steps) != 2 || p.Steps[0].File != d.logs[j] || p.Steps[0].First != int64(20*i) || p.LostOffsets() != 0 {
							t.Errorf("steps %+v", p.Steps)
						}
						d.same(values, batches, damaged)
						if d.reopen(); d.o.host.Points.RecoveryPoint != 100 {
							t.Errorf("the log ends at %d", d.o.host.Points.RecoveryPoint)
						}
					})
				}
			}
		}
	}
}

// TestRepair_ExchangedInterrupted ends the repair at each file operation, by the end of the
// process and by power losses, with and without hard links. Another repair must restore all
// records.
func TestRepair_ExchangedInterrupted(t *testing.T) {
	sample.Slow(t)
	origin := closedLog(t, fiftyBatches)
	want, _ := origin.records()
	origin.exchange(1, 3)
	origin.ok(errors.Join(origin.mem.SyncDir(origin.o.Dir), origin.mem.SyncDir(".")))
	origin.mem.WriteBack(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll})
	for n := 0; ; n++ {
		r := rand.New(rand.NewPCG(uint64(n), 9))
		d := *origin
		d.t, d.mem = t, origin.mem.KillClone()
		d.o.FS = d.mem
		p, fsys := d.planFailing(dies(n, r))
		_, err := p.Apply(t.Context())
		if !fsys.Fired() {
			d.ok(err)
			if n < 10 {
				t.Errorf("only %d operations", n)
			}
			return
		}
		for _, l := range leaves(d.mem, r, 4) {
			left := d
			left.mem, left.o.FS = l.mem, l.mem
			left.repair()
			left.compare(want)
		}
		if t.Failed() {
			t.Fatalf("ended at operation %d", n)
		}
	}
}

// TestRepair_MisnamedAndDamaged checks that the reason has the offsets on both sides of a
// damaged batch.
func TestRepair_MisnamedAndDamaged(t *testing.T) {
	d := closedLog(t, fiftyBatches)
	b := d.read(d.logs[3])
	b[starts(b)[4]+batch.HeaderSize+9] ^= 5
	d.write(d.logs[1], b)
	p, err := PlanRepair(t.Context(), d.o, RepairOptions{})
	d.ok(err)
	if len(p.Steps) == 0 || p.Steps[0].Batches != 9 || !strings.Contains(p.Steps[0].Reason, "offsets 60 to 67, 70 to 79:") {
		t.Errorf("steps %+v", p.Steps)
	}
}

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
