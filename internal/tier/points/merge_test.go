package points

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
)

// A segment grows by a point each minute for a month, at steady and at changing rates.
func TestKeptRuns_BoundsRunsAndUploads(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for name, added := range map[string]func() int64{
		"a record":  func() int64 { return 70 },
		"20 KB":     func() int64 { return 20_000 },
		"irregular": func() int64 { return 61 + rng.Int64N(1<<rng.IntN(19)) },
	} {
		var runs []run
		var size, uploaded int64
		for range 30 * 24 * 60 {
			n := added()
			kept := keptRuns(runs, n, false)
			size += n
			for _, r := range runs[kept:] {
				n += r.Size
			}
			runs, uploaded = append(runs[:kept], run{Size: n}), uploaded+n
			// Sizes from 61 bytes to 4 MiB are in 6 classes, and each has at most 7 runs.
			if most := 6*7 + 8*size/(packBytes/4); int64(len(runs)) > most {
				t.Fatalf("%s: %d bytes are in %d runs, want at most %d", name, size, len(runs), most)
			}
		}
		if uploaded > 7*size {
			t.Errorf("%s: %d bytes took uploads of %d", name, size, uploaded)
		}
		kept := keptRuns(runs, 0, true)
		if kept > 0 && kept < len(runs) && isSmall(runs[kept-1].Size) {
			t.Errorf("%s: the closed segment keeps a small run before those that are merged", name)
		}
	}
}

func TestExpired_KeepsAnHourOfPointsAndOneForEachHour(t *testing.T) {
	const retention = 24 * time.Hour
	var names []Name
	now := time.UnixMilli(1_800_000_000_000)
	for minute := range int64(3 * 24 * 60) {
		now = now.Add(time.Minute)
		if names = append(names, Name{Sequence: minute, Time: now}); minute%60 != 0 {
			continue
		}
		gone, kept := map[Name]bool{}, names[:0:0]
		for _, n := range expired(names, clock.New(func() time.Time { return now }), retention) {
			gone[n] = true
		}
		for _, n := range names {
			if !gone[n] {
				kept = append(kept, n)
			}
		}
		if names = kept; minute < 25*60 {
			continue
		}
		if len(names) > 62+25 || now.Sub(names[0].Time) < retention {
			t.Fatalf("after %d minutes %d points are kept, from %v ago", minute, len(names), now.Sub(names[0].Time))
		}
		for i, n := range names[1:] {
			if gap := n.Time.Sub(names[i].Time); gap > time.Hour || gap > time.Minute && now.Sub(n.Time) < time.Hour {
				t.Fatalf("there is no point in the %v before one of %v ago", gap, now.Sub(n.Time))
			}
		}
	}
	if gone := expired(names, clock.New(func() time.Time { return now.Add(1000 * retention) }), retention); len(gone) != len(names)-1 || gone[len(gone)-1] == names[len(names)-1] {
		t.Errorf("after years %d of %d points have expired, want all but the newest", len(gone), len(names))
	}
}
