package log

import (
	"bytes"
	"errors"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

func TestCalls_UnknownOptionValues(t *testing.T) {
	ctx, b := t.Context(), newBed(t, Config{})
	errs := map[string]error{}
	_, errs["Durability"] = b.l.Append(ctx, plain(1, "a"), AppendOptions{Durability: 255})
	_, errs["Origin"] = b.l.Append(ctx, plain(1, "a"), AppendOptions{Origin: OriginCoordinator + 1})
	_, errs["Reserve"] = b.l.Append(ctx, plain(1, "a"), AppendOptions{Reserve: ReserveAll + 1})
	_, errs["AppendMarker"] = b.l.AppendMarker(ctx, batch.Marker{}, MarkerOptions{Durability: 255})
	_, errs["Measure"] = b.l.Measure(0, ReadUncommitted+1)
	_, errs["OffsetForTime"] = b.l.OffsetForTime(0, ReadUncommitted+1)
	_, errs["MaxTimestamp"] = b.l.MaxTimestamp(ReadUncommitted + 1)
	for name, err := range errs {
		if !errors.Is(err, ErrInvalidOptions) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if end := b.l.Frontiers().LogEnd; end != 0 {
		t.Errorf("%d records were stored", end)
	}
}

func TestFetched_SecondCloseLeavesLaterReads(t *testing.T) {
	b := newBed(t, Config{})
	b.append(plain(1, "first"))
	b.append(plain(1, "other"))
	read := func(offset int64) *Fetched {
		f, err := b.l.Read(offset, ReadOptions{BytesMax: -1})
		b.ok(err)
		return f
	}
	for name, firstClose := range map[string]func(*Fetched){
		"Close":      (*Fetched).Close,
		"CloseLease": func(f *Fetched) { f.closeLease(f.currentLease()) },
	} {
		closedTwice.Store(false)
		old := read(0)
		firstClose(old)
		for i := range 3 * handlesMax {
			later := read(0)
			if old.Len() != 0 || old.Bytes() != nil {
				t.Fatalf("%s: the closed result shows the bytes of read %d", name, i)
			}
			old.Close()
			other := read(1)
			if !bytes.Contains(later.Bytes(), []byte("first")) {
				t.Fatalf("%s: read %d has %q", name, i, later.Bytes())
			}
			other.Close()
			later.Close()
		}
	}
	closedTwice.Store(false)
}

func TestRegion_SecondRelease(t *testing.T) {
	b := newBed(t, Config{})
	b.append(plain(1, "a"))
	regions, err := pin(b.l.view.Load().segments, 0)
	b.ok(err)
	r, copied := regions[0], *regions[0]
	b.ok(errors.Join(r.Release(), r.Release(), copied.Release()))
	if _, err := r.ReadAt(make([]byte, 1), 0); !errors.Is(err, ErrClosed) {
		t.Errorf("ReadAt after Release: %v", err)
	}
	b.append(plain(1, "b"))
	if bases := b.read(0, ReadOptions{}); len(bases) != 2 {
		t.Errorf("the log has the batches %v", bases)
	}
}
