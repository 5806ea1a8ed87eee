package segment

import (
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"testing"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/vfs"
)

// TestSealed_MappingsSurviveTruncation: a reader of a sealed segment can use its mapped
// indexes while the segment is truncated repeatedly. An access after the end of a mapped
// file would end the process.
func TestSealed_MappingsSurviveTruncation(t *testing.T) {
	batches := history(0, 3000)
	b := &bed{TB: t, env: &Environment{FS: vfs.Machine(), Dir: t.TempDir(),
		Txns: func(base, _ int64) (*index.Txn, error) { return index.NewTxn(base), nil }}}
	s := b.sealed(0, 1, batches)
	held, err := s.Acquire()
	b.ok(err)
	want := offsetsOf(held.Offsets)
	if len(want)*index.OffsetEntrySize < 4*4096 {
		t.Fatalf("only %d entries", len(want))
	}
	all := positions(batches)
	for _, n := range []int{2000, 5, 0} {
		cut, err := s.Truncated(batches[n].BaseOffset(), all[n], 1<<20, 1)
		b.ok(err)
		b.ok(s.Retire())
		if i, err := misread(held, want); err != nil || i >= 0 {
			t.Errorf("cut at %d: entry %d of the mapped index is another: %v", n, i, err)
		}
		b.ok(cut.EndTimes())
		b.ok(cut.Trim())
		b.ok(cut.Seal())
		s = cut
	}
	b.ok(held.Release())
	b.ok(s.Retire())
}

// misread returns the first wrong entry, or -1 if there is none.
func misread(h *Handle, want []index.OffsetEntry) (i int, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
		}
	}()
	for i = range want {
		if h.Offsets.At(i) != want[i] {
			return i, nil
		}
	}
	if last, ok := h.Times.Last(); !ok || last.Timestamp < 0 {
		return 0, fmt.Errorf("time index ends with %+v", last)
	}
	return -1, nil
}

// TestSealed_IndexFilesCut: if mapped index files are truncated, searches use the log
// instead.
func TestSealed_IndexFilesCut(t *testing.T) {
	batches := history(0, 3000)
	all := positions(batches)
	for name, use := range map[string]func(b *bed, s *Segment, h *Handle){
		"seek": func(b *bed, s *Segment, h *Handle) {
			s.Seek(h, batches[2000].BaseOffset()) // detects the truncation
			h, err := s.Acquire()
			b.ok(err)
			defer h.Release()
			if pos := s.Seek(h, batches[2000].BaseOffset()); pos == 0 || pos > all[2000] {
				b.Errorf("a search begins at %d, the batch lies at %d", pos, all[2000])
			}
		},
		"after a position": func(b *bed, _ *Segment, h *Handle) {
			if e, ok := h.Offsets.AfterPos(all[2000]); ok || e.Pos != -1 {
				b.Errorf("the next entry is %+v, %t", e, ok)
			}
		},
		"seek time": func(b *bed, s *Segment, h *Handle) {
			if at := s.SeekTime(h, 1005); at > batches[6].LastOffset() {
				b.Errorf("a search by time begins at offset %d", at)
			}
		},
		"times": func(b *bed, s *Segment, _ *Handle) {
			if times, err := s.Times(); err != nil || times.Max.Timestamp != 1010 {
				b.Errorf("%+v, %v", times, err)
			}
		},
		"copy": func(b *bed, _ *Segment, h *Handle) {
			if _, _, err := h.OffsetsBelow(math.MaxInt64); !errors.Is(err, vfs.ErrFault) {
				b.Errorf("a copy gets the unreadable indexes, and %v", err)
			}
		},
		"truncate": func(b *bed, s *Segment, _ *Handle) {
			cut, err := s.Truncated(batches[1000].BaseOffset(), all[1000], 1<<20, 1)
			b.ok(err)
			if last, ok := cut.active.indexer.Offsets.Last(); !ok || last.Offset != batches[999].LastOffset() {
				b.Errorf("the index of what is left ends with %+v", last)
			}
			b.ok(cut.Retire())
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := &bed{TB: t, env: &Environment{FS: vfs.Machine(), Dir: t.TempDir(),
				Txns: func(base, _ int64) (*index.Txn, error) { return index.NewTxn(base), nil }}}
			b.ok(b.sealed(0, 1, batches).Retire())
			l, err := List(b.env.FS, b.env.Dir)
			b.ok(err)
			s := OpenSealed(b.env, l.Segments[0])
			h, err := s.Acquire()
			b.ok(err)
			for _, k := range []Kind{KindOffsetIndex, KindTimeIndex} {
				b.ok(os.Truncate(s.Path(k), 0))
			}
			use(b, s, h)
			b.ok(h.Release())
			b.ok(s.Retire())
		})
	}
}
