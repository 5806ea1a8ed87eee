package leaderepoch

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

func TestOpened(t *testing.T) {
	const clock = 1000
	whole := Found{End: 5, Latest: 2, Greatest: 2}
	for name, c := range map[string]struct {
		entry Entry
		found Found
		want  int32
	}{
		"nothing is lost":           {Entry{}, whole, 0},
		"lost":                      {Entry{Need: NeedLost}, whole, 3},
		"empty":                     {Entry{Need: NeedLost}, Found{Latest: -1, Greatest: -1}, 1},
		"lost with its epoch":       {Entry{Epoch: 7, Start: 5, After: 2, Need: NeedLost}, whole, 8},
		"cut":                       {Entry{}, Found{End: 5, Latest: 2, Greatest: 4, Cut: true}, 5},
		"shorter than it was":       {Entry{Epoch: 3, Start: 9, After: 2}, whole, 4},
		"restored":                  {Entry{Need: NeedRestored}, whole, clock},
		"restored, clock is behind": {Entry{Epoch: 2000, Need: NeedRestored}, whole, 2001},
		"no epoch is left":          {Entry{Epoch: math.MaxInt32, Need: NeedLost}, whole, math.MaxInt32},
	} {
		e := c.entry.Opened(c.found, clock)
		if e.Epoch != c.want || e.Need != NeedNone || e.Awaits(c.found) != (c.want > 0) {
			t.Errorf("%s: %+v, want epoch %d", name, e, c.want)
		}
	}
}

func TestAwaits_LogContinuedByAnother(t *testing.T) {
	e := Entry{Epoch: 9, Start: 5, After: 2}
	for _, f := range []Found{{End: 6, Latest: 2}, {End: 5, Latest: 3}} {
		if e.Awaits(f) {
			t.Errorf("epoch 9 begins in %+v", f)
		}
	}
}

func TestByClock(t *testing.T) {
	for date, want := range map[string]int32{"1999-01-01": 0, "2026-01-02": 86400, "2200-01-01": clockMax} {
		if now, _ := time.Parse(time.DateOnly, date); ByClock(now) != want {
			t.Errorf("%s: %d, want %d", date, ByClock(now), want)
		}
	}
}

func TestRead_EveryFlippedBitIsDamage(t *testing.T) {
	mem := vfs.NewMem()
	table := Table{
		{topic.Partition{Topic: "a.b-c", Index: 3}, checkpoint.TopicID{1}}: {Epoch: 4, Start: 1 << 40, After: -1},
		{Topic: "no-id"}: {Need: NeedRestored},
	}
	if err := errors.Join(mem.Mkdir("d", 0o755), table.Write(mem, "d")); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(mem, "d"); err != nil || !reflect.DeepEqual(got, table) {
		t.Fatalf("read %v, %v, want %v", got, err, table)
	}
	b, err := vfs.ReadFile(mem, "d/"+File, fileMax)
	if err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(b) {
		flipped := slices.Clone(b)
		flipped[bit/8] ^= 1 << (bit % 8)
		if err := vfs.Replace(mem, "d/"+File, flipped); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(mem, "d"); !errors.Is(err, ErrDamaged) {
			t.Fatalf("bit %d: %v", bit, err)
		}
	}
}
