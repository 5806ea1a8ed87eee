package log

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/layout"
)

// withEpochs returns a log without a file of leader epochs, whose batches have these epochs,
// with ten batches in a segment.
func withEpochs(t *testing.T, epochs []int32) *damagedLog {
	d := closedLog(t, func(b *bed) {
		for i := range epochs {
			b.append(idempotent(batch.Producer{}, int32(2*i), 2))
		}
	})
	d.remove(filepath.Join(d.o.Dir, layout.LeaderEpochs))
	n := 0
	for _, path := range d.logs {
		b := d.read(path)
		for _, at := range starts(b) {
			if at < len(b) {
				binary.BigEndian.PutUint32(b[at+12:], uint32(epochs[n]))
				n++
			}
		}
		d.write(path, b)
	}
	return d
}

// epochs returns the leader epochs of all batches.
func (d *damagedLog) epochs() (all []int32) {
	for _, path := range d.logs {
		for rest := d.read(path); len(rest) > 0; {
			b, err := batch.Parse(rest)
			d.ok(err)
			all, rest = append(all, b.LeaderEpoch()), rest[len(b):]
		}
	}
	return all
}

// TestRepair_EpochsWithoutFile checks that without a file of leader epochs an epoch is
// corrected only if the batches on both sides prove it wrong.
func TestRepair_EpochsWithoutFile(t *testing.T) {
	for _, c := range []struct {
		name     string
		is, want []int32
		stays    bool // still damaged, because it is unknown which one is wrong
	}{
		{name: "higher", is: []int32{0, 0, 4, 0, 0}, want: []int32{0, 0, 0, 0, 0}},
		{name: "lower", is: []int32{5, 5, 1, 5, 5}, want: []int32{5, 5, 5, 5, 5}},
		{name: "higher, or the one behind it lower", is: []int32{0, 0, 4, 0}, want: []int32{0, 0, 4, 0}, stays: true},
		{name: "higher, where one begins", is: []int32{1, 1, 6, 2, 2}, want: []int32{1, 1, 2, 2, 2}},
		{name: "higher, before one begins", is: []int32{1, 1, 9, 2, 2}, want: []int32{1, 1, 1, 2, 2}},
		{name: "an epoch begins", is: []int32{0, 0, 4, 4, 4}, want: []int32{0, 0, 4, 4, 4}},
		{name: "either of two", is: []int32{0, 0, 1, 0, 1, 1}, want: []int32{0, 0, 1, 0, 1, 1}, stays: true},
		{name: "between two epochs, a bit from both", is: []int32{1, 1, 3, 2, 2}, want: []int32{1, 1, 3, 2, 2}, stays: true},
		{name: "the first", is: []int32{4, 0, 0, 0}, want: []int32{0, 0, 0, 0}},
		{name: "lower, the last", is: []int32{4, 4, 4, 0}, want: []int32{4, 4, 4, 4}},
		{name: "last of a segment", is: []int32{0, 0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0}, want: make([]int32, 13)},
		{name: "first of a segment", is: []int32{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0}, want: make([]int32, 13)},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := withEpochs(t, c.is)
			p, err := PlanRepair(t.Context(), d.o, RepairOptions{})
			if c.stays != errors.Is(err, ErrCorrupt) || !c.stays && err != nil {
				t.Fatalf("error %v", err)
			}
			if err == nil {
				_, err = p.Apply(t.Context())
				d.ok(err)
			}
			if got := d.epochs(); !slices.Equal(got, c.want) {
				t.Errorf("epochs %v, want %v", got, c.want)
			}
		})
	}
}

// TestRepair_EpochBeforeDamage checks that the damaged batch after a wrong epoch does not get
// that epoch.
func TestRepair_EpochBeforeDamage(t *testing.T) {
	d := withEpochs(t, []int32{0, 0, 4, 0, 0, 0})
	d.flipBody(6)
	d.repair()
	if got := d.epochs(); !slices.Equal(got, make([]int32, 6)) {
		t.Errorf("epochs %v", got)
	}
}

// TestRepair_EpochsFromWrongBatch: a file of leader epochs that was rebuilt, by Kafka or an
// earlier version, can have the epoch of a wrong batch, and proves nothing.
func TestRepair_EpochsFromWrongBatch(t *testing.T) {
	for after := 2; after < 5; after++ {
		epochs := make([]int32, 10+after)
		epochs[9] = 4 // the last one of its segment, which Load does not compare with the next segment
		d := withEpochs(t, epochs)
		if _, err := loadLog(d.o); !errors.Is(err, ErrStaleLeaderEpoch) {
			t.Errorf("an opening that makes the file anew: %v", err)
		}
		d.write(filepath.Join(d.o.Dir, layout.LeaderEpochs), []byte("0\n2\n0 0\n4 18\n"))
		d.repair()
		if got := d.epochs(); !slices.Equal(got, make([]int32, 10+after)) {
			t.Errorf("epochs %v", got)
		}
		if got := string(d.read(filepath.Join(d.o.Dir, layout.LeaderEpochs))); got != "0\n1\n0 0\n" {
			t.Errorf("file %q", got)
		}
	}
}

// TestRepair_EpochOfRestoredBatch checks that a batch with a wrong bit elsewhere keeps its
// leader epoch if the next batch has the same.
func TestRepair_EpochOfRestoredBatch(t *testing.T) {
	for _, epochs := range [][]int32{{0, 0, 1, 1, 1}, {0, 0, 0, 1, 1}} {
		d := withEpochs(t, epochs)
		d.flip(4, batch.MagicEnd, 2)
		d.repair()
		if got := d.epochs(); !slices.Equal(got, epochs) {
			t.Errorf("epochs %v, want %v", got, epochs)
		}
	}
}
