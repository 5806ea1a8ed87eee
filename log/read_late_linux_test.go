package log

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// mappedBed returns a log that reads in place.
func mappedBed(t *testing.T) *bed {
	b := newDirectBed(t, Config{Durability: DurabilityOS})
	b.fs.(*vfs.Mem).SetWindows()
	b.o.host.Files = segment.NewFiles(4, 4).WithWindows(segment.WindowLimits{Count: 4, Stride: segment.WindowStride, ReadMin: segment.WindowReadMin})
	b.reopen()
	return b
}

// The batches of these tests have lateRecords records, and lateBatches of them are enough for late verification.
const (
	lateRecords = 10
	lateBatches = 16
)

// appendLarge appends lateBatches batches. With transactions, the first three are one that is aborted.
func (b *bed) appendLarge(transactions bool) {
	aborts := batch.Producer{ID: 7}
	for i := range lateBatches {
		o := batch.Plain
		if transactions && i < 3 {
			o.Producer, o.BaseSequence, o.Transactional = aborts, int32(i*lateRecords), true
		}
		b.append(sized(o, lateRecords, 10<<10))
		if transactions && i == 2 {
			b.mark(aborts, false)
		}
	}
}

var lateCommitted = inside{}.AllowLate(ReadOptions{Isolation: ReadCommitted, InPlace: true}, 0)

func isVerified(f *Fetched) bool { return f.verified() == f.Len() }

// released verifies a result one batch at a time, and returns the bytes that may leave.
func released(f *Fetched) (out []byte, err error) {
	for err == nil && len(out) < f.Len() {
		err = f.verifyTo(len(out) + 1)
		out = f.bytes[:f.verified()]
	}
	return out, err
}

// Whichever byte of a header or a record changes, a read with late verification releases the same batches as one that
// verifies first, and lists their aborted transactions.
func TestReadLate_ReleasesOnlyIntactBatches(t *testing.T) {
	b := mappedBed(t)
	b.appendLarge(true)
	s := b.l.view.Load().segments[0]
	path := s.Path(segment.KindLog)
	content := b.content(path)[:s.Size()]
	var starts []int
	for pos := 0; pos < len(content); pos += int(batch.Batch(content[pos:]).Header().Size) {
		starts = append(starts, pos)
	}
	foundLate := 0
	for _, i := range []int{0, 1, 3, len(starts) - 1} { // The fourth batch is the marker.
		for pos := starts[i]; pos < starts[i]+batch.HeaderSize+8; pos++ {
			for _, bit := range []int{0, 7} {
				s.Damaged.Store(false)
				b.l.metrics.damage.cut(-1)
				b.overwrite(path, flipped(content, pos, bit))
				late, err := compareLate(b.l, content[:starts[i]])
				if err != nil {
					t.Fatalf("bit %d of byte %d of batch %d: %v", bit, pos-starts[i], i, err)
				}
				if late {
					foundLate++
				}
			}
		}
	}
	if foundLate == 0 {
		t.Error("no damage was found late")
	}
}

// compareLate reads a log that has the batches intact before its damage. It reports whether the damage was found late.
func compareLate(l *Log, intact []byte) (late bool, err error) {
	f, err := l.Read(0, lateCommitted)
	var got []byte
	if err == nil {
		defer f.Close()
		got, err = released(f)
		late = err != nil
	}
	if err != nil && (!errors.Is(err, ErrCorrupt) || l.Metrics().Damage == nil) {
		return late, fmt.Errorf("the error is not reported as damage: %w", err)
	}
	if !bytes.Equal(got, intact) {
		return late, fmt.Errorf("%d bytes are released, want the %d before the damage", len(got), len(intact))
	}
	if len(got) > 0 && len(f.Aborted) != 1 {
		return late, fmt.Errorf("the aborted transactions are %v, want one", f.Aborted)
	}
	again, _ := l.Read(0, lateCommitted) // It fails if the first batch is damaged.
	defer again.Close()
	if late && (!isVerified(again) || again.Len() != len(intact)) {
		return late, fmt.Errorf("the next read has %d bytes, and has verified them: %t", again.Len(), isVerified(again))
	}
	return late, nil
}

func TestReadLate_OnlyIfHeadersDecideNothingElse(t *testing.T) {
	plainLog := func(b *bed) { b.appendLarge(false) }
	for name, c := range map[string]struct {
		fill   func(*bed)
		reopen bool
		o      ReadOptions
		isLate bool
	}{
		"new transactions":               {fill: func(b *bed) { b.appendLarge(true) }, o: lateCommitted, isLate: true},
		"transactions before startup":    {fill: func(b *bed) { b.appendLarge(true) }, reopen: true, o: lateCommitted},
		"no transactions before startup": {fill: plainLog, reopen: true, o: lateCommitted, isLate: true},
		"not allowed":                    {fill: plainLog, o: ReadOptions{InPlace: true}},
		"copied":                         {fill: plainLog, o: inside{}.AllowLate(ReadOptions{}, 0)},
		"little after the first bytes":   {fill: plainLog, o: inside{}.AllowLate(ReadOptions{InPlace: true}, 100<<10)},
		"small batches": {o: lateCommitted, fill: func(b *bed) {
			for range 200 {
				b.append(sized(batch.Plain, 1, 1<<10))
			}
		}},
	} {
		b := mappedBed(t)
		c.fill(b)
		if c.reopen {
			b.reopen()
		}
		f, err := b.l.Read(0, c.o)
		b.ok(err)
		if f.Len() < lateBytesMin || isVerified(f) == c.isLate {
			t.Errorf("%s: the read has %d bytes, and has verified them: %t", name, f.Len(), isVerified(f))
		}
		f.Close()
	}
}

// A copy of a result has no unverified batch, and the damage does not concern the next segment.
func TestReadLate_CopyAndNextSegment(t *testing.T) {
	b := mappedBed(t)
	b.appendLarge(false)
	config := b.l.Config()
	config.SegmentBytes = 165 << 10
	b.l.setConfig(config)
	b.appendLarge(false)
	segments := b.l.view.Load().segments
	path := segments[0].Path(segment.KindLog)
	b.overwrite(path, flipped(b.content(path), 100_000, 0))
	f, err := b.l.Read(0, lateCommitted)
	b.ok(err)
	defer f.Close()
	if isVerified(f) || len(f.Bytes()) > 0 || f.NextOffset() != 0 {
		t.Errorf("the copy has %d bytes, and ends at offset %d", f.Len(), f.NextOffset())
	}
	next, err := b.l.Read(segments[1].Base, lateCommitted)
	b.ok(err)
	defer next.Close()
	if isVerified(next) {
		t.Error("a read of the next segment verifies first")
	}
}
