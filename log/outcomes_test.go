package log

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// longTransactions appends transactions of 300 batches, the n-th of which is aborted, and if
// overlapped some short ones that overlap them. It returns where each begins, and its marker.
func longTransactions(b *bed, transactions, aborted int, overlapped bool) (all []index.AbortedTxn) {
	long, short := batch.Producer{ID: 7}, batch.Producer{ID: 8}
	sequence, shorts := int32(0), int32(0)
	for n := range transactions {
		t := index.AbortedTxn{ProducerID: long.ID, First: -1}
		for i := range 300 {
			o := batch.Plain
			o.Producer, o.BaseSequence, o.Transactional = long, sequence, true
			a := b.append(build(o, 2, strings.Repeat("x", 500)))
			if sequence += 2; t.First < 0 {
				t.First = a.BaseOffset
			}
			if overlapped && i%50 == 20 {
				b.append(transactional(short, shorts, 1))
				shorts++
				b.mark(short, true)
			}
		}
		t.Last = b.mark(long, n != aborted).BaseOffset
		t.LastStable = t.Last + 1
		all = append(all, t)
	}
	return all
}

// TestRead_ReopenedReadsNoSegment checks that a read costs its own bytes and a search for the
// markers of its transactions, but no scan of the segment, and that further reads in a long
// transaction do not search again.
func TestRead_ReopenedReadsNoSegment(t *testing.T) {
	for _, overlapped := range []bool{false, true} {
		b := newDirectBed(t, Config{SegmentBytes: 64 << 20})
		txns := longTransactions(b, 10, -1, overlapped)
		disk := faultfs.New(b.fs, faultfs.Plan{})
		b.o.FS = disk
		b.reopen()
		read := int64(0)
		disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, ".log") {
				read += op.Size
			}
			return nil
		}})
		for n, at := 0, txns[3].First; at < txns[3].Last; n++ {
			read = 0
			f, err := b.l.Read(at, ReadOptions{Isolation: ReadCommitted, BytesMax: 20_000})
			if err != nil || len(f.Aborted) > 0 || f.NextOffset() <= at {
				t.Fatalf("offset %d: %+v, %v", at, f, err)
			}
			limit := int64(20_000 + readSlack)
			if n == 0 && overlapped {
				limit += 400 << 10 // the transaction, and no other
			} else if n == 0 {
				limit += 8 * lookMin
			}
			if read > limit && f.NextOffset() <= txns[3].Last {
				t.Errorf("overlapped %v: answer %d read %d bytes, want at most %d", overlapped, n, read, limit)
			}
			at = f.NextOffset()
			f.Close()
		}
	}
}

// TestRead_LostEntryFarBehind: the marker of an aborted transaction is far after the result, in
// the same segment or a later one, and its index is lost.
func TestRead_LostEntryFarBehind(t *testing.T) {
	for _, segmentBytes := range []int64{64 << 20, 100 << 10} {
		for _, overlapped := range []bool{false, true} {
			b := newDirectBed(t, Config{SegmentBytes: segmentBytes})
			want := longTransactions(b, 4, 2, overlapped)[2]
			p, err := b.l.Close(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			b.o.host.Points, b.o.host.Clean = p, true
			removed := 0
			entries, err := b.fs.ReadDir("d")
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if filepath.Ext(e.Name()) == ".txnindex" {
					b.remove(e.Name())
					removed++
				}
			}
			b.open()
			what := fmt.Sprintf("segments of %d bytes, overlapped %v", segmentBytes, overlapped)
			f, err := b.l.Read(want.First, ReadOptions{Isolation: ReadCommitted, BytesMax: 5000})
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			if !slices.Equal(f.Aborted, []index.AbortedTxn{want}) || removed != 1 {
				t.Errorf("%s: aborted %+v, want %+v; %d indexes were there", what, f.Aborted, want, removed)
			}
			f.Close()
			if got, err := b.l.Aborted(0, want.LastStable); err != nil || !slices.Equal(got, []index.AbortedTxn{want}) {
				t.Errorf("%s: Aborted returns %+v, %v, want %+v", what, got, err, want)
			}
		}
	}
}
