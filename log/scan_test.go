package log_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/poison"
	"github.com/oncelog/oncelog/log"
)

// interleaved is a log with overlapping transactions, and a model of what they have committed.
type interleaved struct {
	*log.Log
	sequences map[int64]int32
	ongoing   map[int64][]int64 // the offsets of each producer's transaction
	committed []int64
}

func newInterleaved(t testing.TB, dir string, o log.Options) *interleaved {
	o.Config.Durability = log.DurabilityOS
	l := must(log.Open(dir, o))
	t.Cleanup(func() { l.Close(context.Background()) })
	return &interleaved{Log: l, sequences: map[int64]int32{}, ongoing: map[int64][]int64{}}
}

// send appends records whose values begin with their offsets. The producer -1 has no transactions.
func (l *interleaved) send(id int64, records, padding int, codec batch.Codec) {
	o, guard := batch.Plain, log.Guard(0)
	if id >= 0 {
		o = batch.BuilderOptions{Producer: batch.Producer{ID: id}, BaseSequence: l.sequences[id], Transactional: true}
		guard, _, _ = l.Guard(o.Producer, o.BaseSequence, false) // The append fails without it.
		l.sequences[id] += int32(records)
	}
	o.Codec = codec
	var builder batch.Builder
	builder.Reset(nil, o)
	for i := range int64(records) {
		offset := l.Frontiers().LogEnd + i
		builder.Add(1, nil, fmt.Appendf(nil, "%d %s", offset, strings.Repeat("x", padding)))
		l.ongoing[id] = append(l.ongoing[id], offset)
	}
	must(l.Append(context.Background(), must(builder.Finish()), log.AppendOptions{Guard: guard}))
	if id < 0 {
		l.committed = append(l.committed, l.ongoing[id]...)
		delete(l.ongoing, id)
	}
}

func (l *interleaved) end(id int64, commit bool) {
	must(l.AppendMarker(context.Background(), batch.Marker{Producer: batch.Producer{ID: id}, Commit: commit, Timestamp: 1}, log.MarkerOptions{}))
	if commit {
		l.committed = append(l.committed, l.ongoing[id]...)
	}
	delete(l.ongoing, id)
}

// want returns the offsets that a scan must return, and where it must end.
func (l *interleaved) want(from int64) (offsets []int64, next int64) {
	next = l.Frontiers().LogEnd
	for _, ongoing := range l.ongoing {
		next = min(next, ongoing[0])
	}
	offsets = slices.DeleteFunc(slices.Sorted(slices.Values(l.committed)), func(o int64) bool { return o < from || o >= next })
	return offsets, max(next, from)
}

func TestScan_MatchesModel(t *testing.T) {
	errStop := errors.New("stop")
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		l := newInterleaved(t, "d", log.Options{FS: oncelog.NewMemFS(), Config: log.Config{SegmentBytes: 2 << 20}})
		for range 150 {
			if id := rng.Int64N(5) - 1; l.ongoing[id] != nil && rng.IntN(3) == 0 {
				l.end(id, rng.IntN(2) == 0)
			} else {
				l.send(id, 1+rng.IntN(4), rng.IntN(2)*20_000, batch.Codec(rng.IntN(2))*batch.CodecLZ4)
			}
		}
		for range 10 {
			from := rng.Int64N(l.Frontiers().LogEnd + 1)
			want, wantNext := l.want(from)
			var got []int64
			next, err := from, errStop
			for err == errStop { // A record whose function has failed must come again.
				next, err = l.Scan(t.Context(), next, func(r *batch.Record) error {
					if !strings.HasPrefix(string(r.Value), fmt.Sprint(r.Offset, " ")) {
						t.Fatalf("seed %d: offset %d has the value %.20q", seed, r.Offset, r.Value)
					}
					if rng.IntN(40) == 0 {
						return errStop
					}
					got = append(got, r.Offset)
					return nil
				})
			}
			if err != nil || next != wantNext || !slices.Equal(got, want) {
				t.Fatalf("seed %d, from %d: got %v up to %d (%v), want %v up to %d", seed, from, got, next, err, want, wantNext)
			}
		}
	}
}

func TestScan_EndsAlthoughAppendsGoOn(t *testing.T) {
	l := newInterleaved(t, "d", log.Options{FS: oncelog.NewMemFS()})
	for range 3 {
		l.send(-1, 1, 200<<10, batch.CodecNone) // Each takes a read of its own.
	}
	next, err := l.Scan(t.Context(), 0, func(*batch.Record) error {
		l.send(-1, 1, 0, batch.CodecNone)
		return nil
	})
	if end := l.Frontiers().LogEnd; err != nil || next != 3 || end != 6 {
		t.Errorf("the scan ends at %d of %d with %v, want 3 of 6", next, end, err)
	}
}

func TestScan_Errors(t *testing.T) {
	l := newInterleaved(t, "d", log.Options{FS: oncelog.NewMemFS()})
	l.send(-1, 5, 0, batch.CodecNone)
	ctx, cancel := context.WithCancel(t.Context())
	next, err := l.Scan(ctx, 1, func(*batch.Record) error {
		cancel()
		return nil
	})
	if next != 2 || err != context.Canceled {
		t.Errorf("a cancelled scan returns %d and %v, want 2 and the error of its context", next, err)
	}
	for _, offset := range []int64{-1, 6} {
		if next, err := l.Scan(t.Context(), offset, nil); next != offset || !errors.Is(err, log.ErrOffsetOutOfRange) {
			t.Errorf("a scan from %d returns %d and %v", offset, next, err)
		}
	}
	must(l.Close(t.Context()))
	if _, err := l.Scan(t.Context(), 0, nil); !errors.Is(err, log.ErrClosed) {
		t.Errorf("a scan of a closed log returns %v", err)
	}
}

func TestScan_FileCutMeanwhile(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux maps segments")
	}
	dir := t.TempDir()
	l := newInterleaved(t, dir, log.Options{})
	for range 100 {
		l.send(-1, 1, 10<<10, batch.CodecNone)
	}
	must(l.Checkpoint(t.Context()))
	var seen int64
	next, err := l.Scan(t.Context(), 0, func(r *batch.Record) error {
		if !strings.HasPrefix(string(r.Value), fmt.Sprint(seen, " ")) {
			t.Errorf("record %d has the value %.20q", seen, r.Value)
		}
		seen++
		return os.Truncate(filepath.Join(dir, "00000000000000000000.log"), 0)
	})
	if (!errors.Is(err, log.ErrFault) && !errors.Is(err, log.ErrCorrupt)) || next > seen {
		t.Errorf("the scan returns %d and %v after %d records", next, err, seen)
	}
}

// withAborts returns a log in which every second one of n overlapping transactions is aborted.
func withAborts(t testing.TB, n int64) *interleaved {
	l := newInterleaved(t, t.TempDir(), log.Options{})
	for id := range n + 10 {
		if id < n {
			l.send(id, 10, 90, batch.CodecNone)
		}
		if id >= 10 {
			l.end(id-10, id%2 == 0)
		}
	}
	return l
}

func TestScan_AllocatesNothing(t *testing.T) {
	if poison.IsEnabled {
		t.Skip("not under the race detector")
	}
	l := withAborts(t, 1000)
	records := 0
	count := func(*batch.Record) error {
		records++
		return nil
	}
	const runs = 20
	if n := testing.AllocsPerRun(runs, func() { must(l.Scan(t.Context(), 0, count)) }); n != 0 || records != (runs+1)*len(l.committed) {
		t.Errorf("%v allocations for each scan, and %d records in all", n, records)
	}
}

func BenchmarkScan(b *testing.B) {
	for _, n := range []int64{1000, 100_000} {
		b.Run(fmt.Sprintf("transactions=%d", n), func(b *testing.B) {
			l := withAborts(b, n)
			b.ReportAllocs()
			for b.Loop() {
				must(l.Scan(b.Context(), 0, func(*batch.Record) error { return nil }))
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(n), "ns/transaction")
		})
	}
}

func TestAppend_ErrorsOfProducers(t *testing.T) {
	l := newInterleaved(t, "d", log.Options{FS: oncelog.NewMemFS()})
	send := func(epoch int16, sequence int32, isTransactional bool) error {
		var builder batch.Builder
		builder.Reset(nil, batch.BuilderOptions{Producer: batch.Producer{ID: 7, Epoch: epoch}, BaseSequence: sequence, Transactional: isTransactional})
		builder.Add(1, nil, []byte("value"))
		_, err := l.Append(t.Context(), must(builder.Finish()), log.AppendOptions{})
		return err
	}
	for sequence := range int32(7) {
		must(0, send(1, sequence, false))
	}
	for _, c := range []struct{ got, want, ofRoot error }{
		{send(0, 7, false), log.ErrFenced, oncelog.ErrFenced},
		{send(1, 9, false), log.ErrOutOfOrder, oncelog.ErrOutOfOrder},
		{send(1, 0, false), log.ErrDuplicate, oncelog.ErrDuplicate},
		{send(1, 7, true), log.ErrTxnState, oncelog.ErrTxnState},
	} {
		if !errors.Is(c.got, c.want) || c.want != c.ofRoot {
			t.Errorf("got %v, want %v", c.got, c.want)
		}
	}
}
