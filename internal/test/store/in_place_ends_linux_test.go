package store

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestScan_FailedRecordComesAgain ends the function at record 5 of partition 0.
func TestScan_FailedRecordComesAgain(t *testing.T) {
	refused := errors.New("refused")
	for _, pread := range []bool{false, true} {
		b := newMappedBed(t, vfs.NewMem(), oncelog.Options{Pread: pread})
		b.must(b.store.AddPartitions(t.Context(), "t", 2))
		for name, c := range map[string]struct {
			end  func(*oncelog.Reader) error
			want int64
		}{
			"panic":                 {func(*oncelog.Reader) error { panic(refused) }, 5},
			"seek elsewhere, error": {func(r *oncelog.Reader) error { return errors.Join(r.Seek(partition(1), 0), refused) }, 5},
			"close, error":          {func(r *oncelog.Reader) error { r.Close(); return refused }, 5},
			"seek past it, error":   {func(r *oncelog.Reader) error { return errors.Join(r.Seek(partition(0), 6), refused) }, 6},
			"next, error":           {func(r *oncelog.Reader) error { _, err := r.Next(t.Context()); return errors.Join(err, refused) }, 7},
		} {
			r := b.reader()
			err := func() (err error) {
				defer func() {
					if cause := recover(); cause != nil {
						err = cause.(error)
					}
				}()
				return r.Scan(t.Context(), func(record *oncelog.Record) error {
					if record.Offset == 5 {
						return c.end(r)
					}
					return nil
				})
			}()
			if at, _ := r.Position(partition(0)); !errors.Is(err, refused) || at != c.want {
				t.Errorf("%s, Pread %t: position %d, want %d: %v", name, pread, at, c.want, err)
			}
		}
		if b.must(b.store.Close(t.Context())); b.mem.Windows() != 0 {
			t.Errorf("%d windows are left", b.mem.Windows())
		}
	}
}

// TestView_PartitionIsReopened holds a result while its partition fails, loses its end, and gets
// other records in the same place.
func TestView_PartitionIsReopened(t *testing.T) {
	b := newMappedBed(t, nil, oncelog.Options{})
	want, held := b.fetch(1000, oncelog.FetchOptions{}).Bytes(), b.fetch(1000, onlyInPlace)
	mustAppend(t, b.store, partition(0), "last")
	b.fs.SetPlan(faultfs.FailFrom(0, nil, faultfs.Sync))
	if err := b.store.Sync(t.Context()); !errors.Is(err, oncelog.ErrLatched) {
		t.Fatal(err)
	}
	b.fs.SetPlan(faultfs.Plan{})
	b.must(held.View(func() error { return nil }))
	b.change(func(f vfs.File) error { // a page that the kernel failed to write, and dropped
		_, err := f.WriteAt(make([]byte, 4096), 900*1070)
		return err
	})
	b.must(b.store.Reopen(t.Context(), partition(0)))
	for range 700 {
		mustAppend(t, b.store, partition(0), strings.Repeat("x", 1000))
	}
	b.must(b.store.Sync(t.Context()))
	err := held.View(func() error {
		if !bytes.Equal(held.Bytes(), want) {
			t.Error("the batches have changed")
		}
		return nil
	})
	if !errors.Is(err, oncelog.ErrFault) {
		t.Error(err)
	}
}

// TestScan_ReadOnly reads a directory whose store is running, with records in its write buffer,
// and then deletes the mapped segment.
func TestScan_ReadOnly(t *testing.T) {
	for _, pread := range []bool{false, true} {
		b := newMappedBed(t, nil, oncelog.Options{SegmentBytes: 600 << 10})
		mustAppend(t, b.store, partition(0), mappedValue(mappedRecords))
		s, err := oncelog.Open(b.dir, oncelog.Options{ReadOnly: true, Pread: pread})
		b.must(err)
		r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t"})
		b.must(err)
		if end, err := b.scan(r, 0, nil); err != nil || end != mappedRecords+1 || (s.Metrics().MappedBytes == 0) != pread {
			t.Errorf("Pread %t: read up to %d, %d bytes mapped: %v", pread, end, s.Metrics().MappedBytes, err)
		}
		b.must(r.Seek(partition(0), 0))
		end, err := b.scan(r, 0, func(record *oncelog.Record) {
			if record.Offset == 0 {
				b.must(b.store.DeleteTopic(t.Context(), "t"))
			}
		})
		if end < 200 || errors.Is(err, oncelog.ErrFault) {
			t.Errorf("Pread %t: read up to %d of a deleted topic: %v", pread, end, err)
		}
		r.Close()
		if b.must(s.Close(t.Context())); s.Metrics().MappedBytes != 0 {
			t.Errorf("%d bytes stay mapped", s.Metrics().MappedBytes)
		}
	}
}

// loseMarker appends a transaction and more records, damages the marker, and opens the store again.
func (b *mappedBed) loseMarker() {
	t := b.T
	p, err := b.store.NewProducer(t.Context(), oncelog.ProducerOptions{TransactionalID: "x"})
	b.must(err)
	b.must(p.Transact(t.Context(), func(ctx context.Context, txn *oncelog.Txn) error {
		_, err := txn.SendTo(ctx, partition(0), oncelog.Message{Value: bytes.Repeat([]byte("x"), 50_000)})
		return err
	}))
	before := int64(mappedRecords*1070 + len(slices.Collect(b.fetch(mappedRecords, oncelog.FetchOptions{}).Batches())[0]))
	for range 20 {
		mustAppend(t, b.store, partition(0), mappedValue(0))
	}
	b.must(errors.Join(p.Close(t.Context()), b.store.Close(t.Context())))
	b.change(func(f vfs.File) error {
		_, err := f.WriteAt([]byte("damage"), before+batch.HeaderSize)
		return err
	})
	b.store, err = oncelog.Open(b.dir, oncelog.Options{FS: b.fs, Manual: true})
	b.must(err)
}

// TestView_EndsBeforeLostMarker cuts the file behind a result that was shortened, because the
// outcome of a transaction in it is not known.
func TestView_EndsBeforeLostMarker(t *testing.T) {
	b := newMappedBed(t, vfs.NewMem(), oncelog.Options{})
	b.loseMarker()
	held := b.fetch(1400, oncelog.FetchOptions{InPlace: true, Isolation: oncelog.ReadCommitted})
	b.change(func(f vfs.File) error { return f.Truncate(mappedRecords * 1070) })
	if err := held.View(func() error { return nil }); held.NextOffset() != mappedRecords || !errors.Is(err, oncelog.ErrFault) {
		t.Errorf("the result ends at %d: %v", held.NextOffset(), err)
	}
}
