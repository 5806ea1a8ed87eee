package log

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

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
