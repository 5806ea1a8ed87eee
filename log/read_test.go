package log

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// timed returns a batch of n records. The last one has the given time, the others are a little
// older.
func timed(n int, ms int64) batch.Batch {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for i := range n {
		w.Add(ms-int64(n-1-i), []byte("k"), []byte(strings.Repeat("v", 200)))
	}
	b, err := w.Finish()
	if err != nil {
		panic(err)
	}
	return b
}

// TestRead_FlippedIndex flips every bit of the offset and the time index of a sealed segment,
// one at a time. Every record must still be found, by offset and by time.
func TestRead_FlippedIndex(t *testing.T) {
	sample.Slow(t)
	const spacing = 10 // ms from batch to batch
	b := newBed(t, Config{SegmentBytes: 6000, IndexIntervalBytes: 300})
	var batches []batch.Batch
	for i := range 24 {
		v := timed(i%3+1, epoch2023+int64(i)*spacing)
		a := b.append(v)
		v.Stamp(a.BaseOffset, 0)
		batches = append(batches, v)
	}
	var err error
	if b.o.host.Points, err = b.l.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.o.host.Clean = true
	if n := len(bases(b.l)); n != 2 {
		t.Fatalf("%d segments", n)
	}
	for _, name := range []string{"d/00000000000000000000.index", "d/00000000000000000000.timeindex"} {
		good, err := vfs.ReadFile(b.fs, name, 1<<20)
		if err != nil || len(good) < 6*8 {
			t.Fatalf("%s: %d bytes, %v", name, len(good), err)
		}
		for bit := range 8 * len(good) {
			if sample.Skips(bit, 3) {
				continue
			}
			bad := []byte(string(good))
			bad[bit/8] ^= 1 << (bit % 8)
			if err := vfs.Replace(b.fs, name, bad); err != nil {
				t.Fatal(err)
			}
			b.o.host.OwnOnly = bit%2 == 0
			what := fmt.Sprintf("%s, bit %d of byte %d", name, bit%8, bit/8)
			// Each with a new index, in which no error was detected yet.
			for i, want := range batches[:20] {
				b.open()
				if i%2 == bit%2 {
					found(t, what, b.l, want.LastOffset(), want.BaseOffset())
				}
				timeFound(t, what, b.l, epoch2023+int64(i)*spacing, want.LastOffset())
				found(t, what, b.l, want.LastOffset(), want.BaseOffset())
				_ = b.l.Abandon()
			}
			if t.Failed() {
				return
			}
		}
		if err := vfs.Replace(b.fs, name, good); err != nil {
			t.Fatal(err)
		}
	}
}

// found reads at an offset and expects that the first batch is the one with it.
func found(t *testing.T, what string, l *Log, offset, base int64) {
	t.Helper()
	f, err := l.Read(offset, ReadOptions{BytesMax: 1})
	if err != nil {
		t.Errorf("%s: read %d: %v", what, offset, err)
		return
	}
	defer f.Close()
	for v := range f.Batches() {
		if v.BaseOffset() == base {
			return
		}
		break
	}
	t.Errorf("%s: read %d answered %d bytes, next is %d, want the batch from %d", what, offset, len(f.Bytes()), f.NextOffset(), base)
}

func timeFound(t *testing.T, what string, l *Log, ms, offset int64) {
	t.Helper()
	want := TimeOffset{Timestamp: ms, Offset: offset}
	if got, err := l.OffsetForTime(ms, ReadUncommitted); err != nil || got != want {
		t.Errorf("%s: %+v of time %d, want %+v, %v", what, got, ms, want, err)
	}
}

// TestRead_BytesMax checks that any value of BytesMax works.
func TestRead_BytesMax(t *testing.T) {
	b := newBed(t, Config{})
	b.append(plain(3, "x"))
	b.append(plain(3, "y"))
	one := len(plain(3, "x"))
	for asked, want := range map[int]int{
		math.MaxInt: 2 * one, math.MaxInt - readSlack: 2 * one, math.MaxInt32: 2 * one, 2 * one: 2 * one, 0: 2 * one,
		2*one - 1: one, 1: one, -1: one, math.MinInt: one,
	} {
		f, err := b.l.Read(0, ReadOptions{BytesMax: asked})
		if err != nil {
			t.Errorf("%d bytes: %v", asked, err)
			continue
		}
		if len(f.Bytes()) != want {
			t.Errorf("%d bytes asked for: %d answered, want %d", asked, len(f.Bytes()), want)
		}
		f.Close()
	}
	f, err := b.l.Read(0, ReadOptions{BytesMax: -1, NoOversize: true})
	if err != nil || len(f.Bytes()) != 0 {
		t.Errorf("no byte allowed: %d answered, %v", len(f.Bytes()), err)
	}
	f.Close()
}

// TestRead_OutOfRange checks that the error has the range of the log.
func TestRead_OutOfRange(t *testing.T) {
	b := newBed(t, Config{Delete: true})
	for range 5 {
		b.append(plain(2, "x"))
	}
	if _, err := b.l.DeleteRecords(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	for _, offset := range []int64{-1, 0, 2, 11, math.MaxInt64} {
		_, err := b.l.Read(offset, ReadOptions{})
		if got, ok := errors.AsType[*OffsetError](err); !ok || *got != (OffsetError{Requested: offset, LogStart: 3, LogEnd: 10}) {
			t.Errorf("read %d: %v", offset, err)
		}
	}
}

// A read without checksums ends before a batch whose last offset is damaged so that it precedes the first.
func TestRead_UncheckedNeverGoesBack(t *testing.T) {
	const posLastOffsetDelta = 23
	b := newDirectBed(t, Config{})
	one := plain(1, "value")
	b.append(one)
	b.append(one)
	b.reopen()
	path := b.paths(segment.KindLog)[0]
	b.overwrite(path, flipped(b.content(path), len(one)+posLastOffsetDelta, 7))
	f, err := b.l.Read(0, ReadOptions{Isolation: ReadCommitted, Unchecked: true})
	b.ok(err)
	defer f.Close()
	if f.Len() != len(one) || f.NextOffset() != 1 {
		t.Errorf("the read has %d bytes and ends at offset %d, want %d and 1", f.Len(), f.NextOffset(), len(one))
	}
}

func (b *bed) ok(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// content returns the bytes of a file, or nil if it does not exist.
func (b *bed) content(path string) []byte {
	b.t.Helper()
	content, err := vfs.ReadFile(b.fs, path, 1<<20)
	if !errors.Is(err, os.ErrNotExist) {
		b.ok(err)
	}
	return content
}

// overwrite changes a file in place, as a failing disk does. It removes the file for nil.
func (b *bed) overwrite(path string, content []byte) {
	b.t.Helper()
	if content == nil {
		b.ok(b.fs.Remove(path))
		return
	}
	f, err := b.fs.OpenFile(path, os.O_RDWR, 0)
	b.ok(err)
	_, err = f.WriteAt(content, 0)
	b.ok(errors.Join(err, f.Truncate(int64(len(content))), f.Close()))
}

func flipped(content []byte, pos, bit int) []byte {
	content = slices.Clone(content)
	content[pos] ^= 1 << bit
	return content
}

// closedCopy returns a bed with a copy of the files of a closed log.
func (b *bed) closedCopy() *bed {
	c := &bed{t: b.t, fs: b.fs.(*vfs.Mem).KillClone(), o: b.o, now: b.now}
	c.o.FS, c.o.Events = c.fs, func(e Event) { c.events = append(c.events, e) }
	return c
}

func (b *bed) closeCleanly() {
	b.t.Helper()
	p, err := b.l.Close(b.t.Context())
	b.ok(err)
	b.o.host.Points, b.o.host.Clean = p, true
}

// paths returns the files of a kind, one for each segment.
func (b *bed) paths(k segment.Kind) (paths []string) {
	for _, s := range b.l.view.Load().segments {
		paths = append(paths, s.Path(k))
	}
	return paths
}

// mixedTransactions appends overlapping transactions of producers whose ids differ in one bit, and
// returns the offsets of the committed batches.
func mixedTransactions(b *bed, seed uint64, steps int) (committed []int64) {
	r := rand.New(rand.NewPCG(seed, 1))
	var sequences [3]int32
	var open [3][]int64
	end := func(i int) {
		commit := r.IntN(2) == 0
		if b.mark(batch.Producer{ID: int64(4*seed) + int64(i)}, commit); commit {
			committed = append(committed, open[i]...)
		}
		open[i] = nil
	}
	for range steps {
		if i := r.IntN(3); len(open[i]) > 0 && r.IntN(2) == 0 {
			end(i)
		} else {
			open[i] = append(open[i], b.append(transactional(batch.Producer{ID: int64(4*seed) + int64(i)}, sequences[i], 1)).BaseOffset)
			sequences[i]++
		}
	}
	for i := range open {
		if len(open[i]) > 0 {
			end(i)
		}
	}
	slices.Sort(committed)
	return committed
}

// consume returns the offsets of the batches that a consumer takes from a result, by the rule of
// Kafka's protocol: a producer is skipped from the first offset of an entry to its next ABORT marker.
func consume(f *Fetched, aborted []index.AbortedTxn) (offsets []int64) {
	waiting, skipped := slices.Clone(aborted), map[int64]bool{}
	for b := range f.Batches() {
		waiting = slices.DeleteFunc(waiting, func(t index.AbortedTxn) bool {
			skipped[t.ProducerID] = skipped[t.ProducerID] || t.First <= b.LastOffset()
			return t.First <= b.LastOffset()
		})
		if m, isMarker, _ := batch.ReadMarker(b); isMarker && !m.Commit {
			delete(skipped, b.ProducerID())
		} else if !b.IsControl() && !skipped[b.ProducerID()] {
			offsets = append(offsets, b.BaseOffset())
		}
	}
	return offsets
}

// committed returns what a consumer gets in results of a size. With separately it takes the aborted
// transactions from Log.Aborted.
func (b *bed) committed(bytesMax int, separately bool) (offsets []int64) {
	b.t.Helper()
	for at := int64(0); at < b.l.Frontiers().LastStable; {
		o := ReadOptions{Isolation: ReadCommitted, BytesMax: bytesMax}
		if separately {
			o.Isolation = ReadUncommitted
		}
		f, err := b.l.Read(at, o)
		b.ok(err)
		aborted := f.Aborted
		if separately {
			aborted, err = b.l.Aborted(at, f.NextOffset())
			b.ok(err)
		}
		offsets, at = append(offsets, consume(f, aborted)...), f.NextOffset()
		f.Close()
	}
	return offsets
}

// txnIndexHarms returns damaged versions of a transaction index. The low bits of each field give the
// values that look valid.
func txnIndexHarms(whole []byte) map[string][]byte {
	harms := map[string][]byte{"missing": nil}
	for at := 0; at < len(whole); at += index.TxnEntrySize {
		harms[fmt.Sprint("cut at byte ", at)] = whole[:at]
		for _, field := range []int{9, 17, 25, 33} {
			for bit := range 5 {
				harms[fmt.Sprintf("bit %d of byte %d", bit, at+field)] = flipped(whole, at+field, bit)
			}
			harms[fmt.Sprint("byte ", at+field-3)] = flipped(whole, at+field-3, 0)
		}
	}
	return harms
}

func TestRead_DamagedTxnIndexChangesNoOutcome(t *testing.T) {
	sample.Slow(t)
	origin := newDirectBed(t, Config{SegmentBytes: 1600})
	want := mixedTransactions(origin, 1, 56)
	paths := origin.paths(segment.KindTxnIndex)
	origin.closeCleanly()
	tried := 0
	for _, path := range paths {
		whole := origin.content(path)
		if whole == nil {
			continue
		}
		for name, content := range txnIndexHarms(whole) {
			for way, bytesMax := range []int{-1, 300, 0, 300} {
				b := origin.closedCopy()
				b.overwrite(path, content)
				b.open()
				want := want
				if way == 1 { // damage in the active segment must not affect what is appended later
					want = slices.Concat(want, mixedTransactions(b, 2, 8))
				}
				if got := b.committed(bytesMax, way == 3); !slices.Equal(got, want) {
					t.Fatalf("%s, %s, way %d: a consumer gets\n%v, want\n%v", path, name, way, got, want)
				}
				b.ok(b.l.Abandon())
				tried++
			}
		}
	}
	if len(paths) < 3 || tried < 500 {
		t.Fatalf("only %d segments and %d tries", len(paths), tried)
	}
}

// A segment that this process has sealed reads its transaction index from the file again.
func TestRead_TxnIndexDamagedWhileOpen(t *testing.T) {
	fill := func() (*bed, []int64, string) {
		b := newDirectBed(t, Config{SegmentBytes: 1600})
		want := mixedTransactions(b, 1, 40)
		b.checkpoint()
		return b, want, b.paths(segment.KindTxnIndex)[0]
	}
	b, _, path := fill()
	for name, content := range txnIndexHarms(b.content(path)) {
		b, want, _ := fill()
		b.overwrite(path, content)
		if got := b.committed(300, false); !slices.Equal(got, want) {
			t.Fatalf("%s: a consumer gets\n%v, want\n%v", name, got, want)
		}
	}
}

func TestRead_ContradictedTxnIndexIsRewritten(t *testing.T) {
	b := newDirectBed(t, Config{SegmentBytes: 1600})
	mixedTransactions(b, 1, 56)
	path := b.paths(segment.KindTxnIndex)[1]
	b.closeCleanly()
	whole := b.content(path)
	b.overwrite(path, flipped(whole, 9, 0))
	b.open()
	b.committed(0, false)
	if _, err := b.l.view.Load().segments[1].RepairIndexes(); err != nil || !slices.Equal(b.content(path), whole) {
		t.Fatalf("the index is not restored: %v", err)
	}
}

// A damaged marker must not overrule the index: the search for the outcome would find the next one.
func TestRead_DamagedMarkerExposesNothing(t *testing.T) {
	origin, p := newDirectBed(t, Config{}), batch.Producer{ID: 7}
	size := len(transactional(p, 0, 1))
	for i := range int32(60) { // so many that opening does not read the first ones
		origin.append(transactional(p, i, 1))
		origin.mark(p, i > 0)
	}
	path := origin.paths(segment.KindLog)[0]
	origin.closeCleanly()
	for pos := range len(batch.AppendMarker(nil, batch.Marker{})) {
		b := origin.closedCopy()
		b.overwrite(path, flipped(b.content(path), size+pos, 0))
		if b.l, _ = loadLog(b.o); b.l == nil {
			continue
		}
		if f, err := b.l.Read(0, ReadOptions{Isolation: ReadCommitted, BytesMax: -1}); err == nil && len(consume(f, f.Aborted)) > 0 {
			t.Errorf("byte %d of the marker: the aborted record is exposed", pos)
		}
	}
}

// appendTimed appends batches of one record, whose timestamps are ten times their offsets.
func appendTimed(b *bed, n int64) {
	for i := range n {
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(10*i, nil, []byte("value"))
		v, err := w.Finish()
		b.ok(err)
		b.append(v)
	}
}

func TestOffsetForTime_DamageGivesNoWrongOffset(t *testing.T) {
	sample.Slow(t)
	const n = 18
	origin := newDirectBed(t, Config{SegmentBytes: 500, IndexIntervalBytes: 100})
	appendTimed(origin, n)
	paths := []string{origin.paths(segment.KindLog)[1], origin.paths(segment.KindTimeIndex)[1], origin.paths(segment.KindOffsetIndex)[1]}
	origin.closeCleanly()
	for kind, path := range paths {
		whole := origin.content(path)
		for pos := range whole {
			for _, content := range [][]byte{flipped(whole, pos, pos%5), whole[:pos]} {
				b := origin.closedCopy()
				b.overwrite(path, content)
				if len(content) == 0 && kind == 0 { // opening refuses it
					continue
				}
				b.open()
				for want := range int64(n) {
					got, err := b.l.OffsetForTime(10*want-3, ReadUncommitted)
					if excused := kind == 0 && errors.Is(err, ErrCorrupt); !excused && (err != nil || got != TimeOffset{10 * want, want}) {
						t.Fatalf("%s, byte %d, %d of %d bytes: got %+v, %v, want offset %d", path, pos, len(content), len(whole), got, err, want)
					}
				}
			}
		}
	}
}

// The batches before the cut stay readable, and the others are reported as damage.
func TestRead_SegmentShortenedWhileOpen(t *testing.T) {
	for _, opened := range []bool{false, true} {
		for _, left := range []int{-1, 0, 30, 73, 146, 200} { // bytes; a batch has 73
			b := newDirectBed(t, Config{SegmentBytes: 500, IndexIntervalBytes: 100})
			appendTimed(b, 18)
			b.checkpoint()
			if opened && left >= 0 {
				b.read(0, ReadOptions{})
			}
			path, content := b.paths(segment.KindLog)[1], []byte(nil)
			if left >= 0 {
				content = b.content(path)[:left]
			}
			b.overwrite(path, content)
			for offset := range int64(18) {
				f, err := b.l.Read(offset, ReadOptions{})
				if lost := offset >= int64(6+left/73) && offset < 12; lost != errors.Is(err, ErrCorrupt) || !lost && (err != nil || f.Len() == 0) {
					t.Errorf("opened %v, %d bytes left: offset %d has %d bytes and the error %v", opened, left, offset, f.Len(), err)
				}
				f.Close()
			}
		}
	}
}

// TestRead_DamageIsReportedToTheOperator: damage is logged once, and stays in the metrics until the log start has passed all of it.
func TestRead_DamageIsReportedToTheOperator(t *testing.T) {
	b := newDirectBed(t, Config{SegmentBytes: 500, IndexIntervalBytes: 100})
	var lines strings.Builder
	b.l.o.Logger = slog.New(slog.NewTextHandler(&lines, nil))
	appendTimed(b, 18) // a segment has 6 batches of 73 bytes
	b.checkpoint()
	if _, err := b.l.Read(19, ReadOptions{}); err == nil || b.l.Metrics().Damage != nil {
		t.Fatalf("a read beyond the end returns %v, and leaves the damage %v", err, b.l.Metrics().Damage)
	}
	for _, path := range b.paths(segment.KindLog)[:2] {
		b.overwrite(path, flipped(b.content(path), 70, 0))
	}
	for _, offset := range []int64{0, 6, 0} {
		if _, err := b.l.Read(offset, ReadOptions{}); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("offset %d: %v", offset, err)
		}
	}
	if n := strings.Count(lines.String(), "a read found damage"); n != 1 {
		t.Errorf("the damage was logged %d times: %s", n, &lines)
	}
	for _, start := range []int64{0, 6, 12} {
		_, err := b.l.DeleteRecords(t.Context(), start)
		b.ok(err)
		if damage := b.l.Metrics().Damage; errors.Is(damage, ErrCorrupt) != (start <= 6) {
			t.Errorf("with the log start at %d, the damage is %v", start, damage)
		}
	}
}

// TestRead_GapBeyondEarlierEnd: a reader has loaded the frontiers, and stalls. Meanwhile the log grows, and loses the
// records around the end that the reader has seen. That is no damage.
func TestRead_GapBeyondEarlierEnd(t *testing.T) {
	m := newMachine(t, Config{Compact: true})
	for _, offset := range []int64{0, 20, 21} {
		_, err := m.l.AppendReplica(t.Context(), m.placed(offset, plain(1, "x")), ReplicaOptions{})
		m.ok(err)
	}
	const earlierEnd = 10
	f := newFetched()
	defer f.Close()
	f.Frontiers = Frontiers{LastStable: earlierEnd, HighWatermark: earlierEnd, LogEnd: earlierEnd}
	f.from, f.next = 5, 5
	if err := m.l.fill(f, earlierEnd, ReadOptions{BytesMax: DefaultReadBytes}); err != nil || f.Len() != 0 || f.NextOffset() != earlierEnd {
		t.Errorf("the read returns %d bytes up to offset %d and the error %v, want nothing up to %d", f.Len(), f.NextOffset(), err, earlierEnd)
	}
}
