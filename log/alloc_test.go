package log

import (
	"testing"

	"github.com/oncelog/oncelog/batch"
)

func TestNoAllocations(t *testing.T) {
	if raced {
		t.Skip("not under the race detector")
	}
	d := diskBed(t, Config{Durability: DurabilityOS, SegmentBytes: 1 << 30})
	v := idempotent(batch.Producer{ID: 7}, 0, 10)
	ctx := t.Context()
	sequence := int32(0)
	add := func() {
		batch.Retarget(v, batch.Producer{ID: 7}, sequence)
		sequence += 10
		if _, err := d.l.Append(ctx, v, AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 {
		add()
	}
	if n := testing.AllocsPerRun(1000, add); n != 0 {
		t.Errorf("append: %v allocations", n)
	}
	read := func() {
		f, err := d.l.Read(100, ReadOptions{Isolation: ReadCommitted, BytesMax: 4096})
		if err != nil || len(f.Bytes()) == 0 {
			t.Fatal(err)
		}
		f.Close()
	}
	read()
	if n := testing.AllocsPerRun(1000, read); n != 0 {
		t.Errorf("read: %v allocations", n)
	}
	measure := func() {
		if m, err := d.l.Measure(100, ReadCommitted); err != nil || m.Bytes == 0 {
			t.Fatal(err)
		}
	}
	if n := testing.AllocsPerRun(1000, measure); n != 0 {
		t.Errorf("measure: %v allocations", n)
	}
}

// TestNoAllocations_Reopened reads committed transactions of a log that was opened again.
func TestNoAllocations_Reopened(t *testing.T) {
	if raced {
		t.Skip("not under the race detector")
	}
	d := diskBed(t, Config{Durability: DurabilityOS, SegmentBytes: 1 << 30})
	p := batch.Producer{ID: 7}
	for n := range int32(100) {
		d.append(transactional(p, 20*n, 10))
		d.append(transactional(p, 20*n+10, 10))
		d.mark(p, true)
	}
	d.reopen()
	from := int64(0)
	read := func() {
		f, err := d.l.Read(from%2000, ReadOptions{Isolation: ReadCommitted, BytesMax: 1000})
		if err != nil || len(f.Bytes()) == 0 {
			t.Fatal(err)
		}
		from += 7
		f.Close()
	}
	read()
	if n := testing.AllocsPerRun(1000, read); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestOpen_AppendsDoNotAllocate(t *testing.T) {
	if raced {
		t.Skip("not under the race detector")
	}
	for _, durability := range []Durability{DurabilityOS, DurabilityFsync} {
		l, err := Open(t.TempDir(), Options{Config: Config{Durability: durability}})
		if err != nil {
			t.Fatal(err)
		}
		b := numbered(0)
		allocations := testing.AllocsPerRun(100, func() {
			if _, err := l.Append(t.Context(), b, AppendOptions{}); err != nil {
				t.Fatal(err)
			}
		})
		if allocations > 0 {
			t.Errorf("an append with %s durability allocates %v times", durability, allocations)
		}
		if _, err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
