package catalog

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/vfs"
)

func TestClockFile_GapSavedAfterFailure(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	reports := 0
	f := &clockFile{fs: vfs.NewMem(), dir: "data", clock: clock.New(func() time.Time { return now }), report: func(Event) { reports++ }}
	now = now.AddDate(0, 0, -8)
	for range 3 { // The directory is missing, so these fail.
		f.saveAfterGap()
	}
	if err := f.fs.Mkdir(f.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	f.saveAfterGap()
	if spans, _ := f.read(); len(spans) != 2 || spans[1].To != now.UnixMilli() || reports != 1 {
		t.Errorf("the file has %v after %d reports, want both spans and one report", spans, reports)
	}
}
