package eventlog

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/storage"
)

func TestWrite_LeftWorkIsNoFailure(t *testing.T) {
	for _, why := range []error{work.ErrSkipped, work.ErrNotBegun} {
		var line strings.Builder
		Write(slog.New(slog.NewTextHandler(&line, nil)), storage.Event{Kind: storage.EventMaintenanceFailed, File: "retention", Err: why})
		if want := `msg="background work is left for the next run: retention: ` + why.Error(); !strings.Contains(line.String(), want) {
			t.Errorf("the line is %q, want %q in it", line.String(), want)
		}
	}
}
