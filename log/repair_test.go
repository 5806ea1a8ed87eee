package log

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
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
