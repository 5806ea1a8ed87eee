package segment

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// filedBed has whole indexes, their files, and a handle that gets their entries from those files.
type filedBed struct {
	indexes
	fs      *faultfs.FS
	segment *Segment
}

const filedBase = 1000

func newFiledBed(t *testing.T, entries int) *filedBed {
	b := &filedBed{indexes: indexes{index.NewOffset(filedBase), index.NewTime(filedBase), index.NewTxn(filedBase)}}
	b.fs = faultfs.New(vfs.NewMem(), faultfs.Plan{})
	b.segment = &Segment{Base: filedBase, env: &Environment{FS: b.fs, Dir: ".", Files: NewFiles(1, 1)}}
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range int64(entries) {
		offset := filedBase + 3*i + 2
		check(b.offsets.Append(index.OffsetEntry{Offset: offset, Pos: 5*i + 5}))
		_, err := b.times.MaybeAppend(index.TimeEntry{Timestamp: 2*i + 2, Offset: offset})
		check(err)
		// Each thousandth transaction is long, and holds back the last stable offset.
		txn := index.AbortedTxn{ProducerID: i, First: offset - 1, Last: offset, LastStable: filedBase + 3*(i-i%1000)}
		if i%1000 == 999 {
			txn.First, txn.LastStable = txn.LastStable, offset+1
		}
		check(b.txns.Append(txn))
	}
	check(b.segment.WriteIndexes(b.offsets, b.times, b.txns))
	return b
}

// handle returns a handle whose memory has only the last entries. The others have left it in steps.
func (b *filedBed) handle(step int) *Handle {
	n := b.offsets.Len() - 1
	offsets := filedEntries{next: b.offsets.At(n)}
	txns := filedEntries{lastMarker: b.txns.At(n - 1).Last, abortedMin: b.txns.MinFirst()}
	for i := 0; i < n; i += step {
		offsets.add(KindOffsetIndex, b.offsets.AppendTo(nil, i), min(step, n-i))
		offsets.add(KindTimeIndex, b.times.AppendTo(nil, i), min(step, n-i))
		txns.add(KindTxnIndex, b.txns.AppendTo(nil, i), min(step, n-i))
	}
	return &Handle{
		Offsets:      index.LoadOffset(filedBase, b.offsets.AppendTo(nil, n), 1<<40, 1<<40),
		Times:        index.LoadTime(filedBase, b.times.AppendTo(nil, n), 1<<40),
		Txns:         index.LoadTxn(filedBase, b.txns.AppendTo(nil, n), 1<<40),
		filedOffsets: &filed{filedEntries: offsets, segment: b.segment},
		filedTxns:    &filed{filedEntries: txns, segment: b.segment},
	}
}

func TestBlocks_MatchWholeIndexes(t *testing.T) {
	const entries = 9000
	b := newFiledBed(t, entries)
	for _, step := range []int{70, 777, entries} {
		h := b.handle(step)
		if n := len(h.filedTxns.blocks[KindTxnIndex]); n < blockShares || n > 2*blockShares+1 {
			t.Errorf("steps of %d entries leave %d blocks", step, n)
		}
		for i := int64(-1); i < 5*entries+10; i++ {
			if got, want := h.Lookup(filedBase+i), b.offsets.Lookup(filedBase+i); got != want {
				t.Fatalf("offset %d: %v, want %v", filedBase+i, got, want)
			}
			if got, want := h.lookupTime(i), b.times.Lookup(i); got != want {
				t.Fatalf("time %d: %v, want %v", i, got, want)
			}
			got, _ := h.AfterPos(i)
			if want, _ := b.offsets.AfterPos(i); got != want {
				t.Fatalf("position %d: %v, want %v", i, got, want)
			}
		}
		random := rand.New(rand.NewPCG(1, uint64(step)))
		for range 1000 {
			from := filedBase + random.Int64N(3*entries)
			upper := from + 1 + random.Int64N(1<<random.IntN(12))
			got, complete, err := h.Overlapping(nil, from, upper)
			if want, wantComplete := b.txns.Overlapping(nil, from, upper); err != nil || complete != wantComplete || !slices.Equal(got, want) {
				t.Fatalf("[%d, %d): %d transactions, %v, %v; want %d, %v", from, upper, len(got), complete, err, len(want), wantComplete)
			}
		}
	}
}

// Each handle stands for the active segment of a partition.
func TestBlocks_RoundOfManyPartitions(t *testing.T) {
	b := newFiledBed(t, 513)
	entries, files := b.offsets.AppendTo(nil, 0), b.segment.env.Files
	handles := make([]*Handle, 9000)
	for i := range handles {
		f := &filed{next: b.offsets.At(512), segment: b.segment}
		f.add(KindOffsetIndex, entries, 512)
		handles[i] = &Handle{filedOffsets: f}
	}
	round := func(handles []*Handle) (opens int) {
		b.fs.SetPlan(faultfs.Plan{})
		for _, h := range handles {
			if e, err := h.Find(filedBase + 5); err != nil || e.Pos != 10 {
				t.Fatal(e, err)
			}
		}
		return b.fs.Count(faultfs.Open)
	}
	round(handles[:8000])
	if n := round(handles[:8000]); n > 0 {
		t.Errorf("the second round opens %d files", n)
	}
	round(handles)
	if n := files.blockBytes.Load(); n > blockBytesMax || b.fs.Count(faultfs.Map) > 0 || b.fs.Count(faultfs.Open) != b.fs.Count(faultfs.Close) {
		t.Errorf("the blocks take %d bytes, or keep mappings or descriptors", n)
	}
	files.CloseIdle(idleMillis)
	files.CloseIdle(2 * idleMillis)
	if n := files.blockBytes.Load(); n != 0 {
		t.Errorf("idle blocks take %d bytes", n)
	}
}
