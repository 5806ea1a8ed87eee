package log

import (
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/segment"
)

// An empty segment whose base offset is inside the log can be left by a failed roll if a crash
// restores its directory entry. Recovery must remove only that one, even if the segment before
// it ends with unwritten space.
func TestRecover_LeftoverSegment(t *testing.T) {
	for _, own := range []bool{true, false} {
		for name, content := range map[string][]byte{"empty": nil, "zeros": make([]byte, 900)} {
			for _, before := range []int{0, 300} {
				m := newMachine(t, small)
				m.ok(m.appendMany(8))
				m.ok(m.checkpoint())
				m.ok(m.appendMany(30))
				m.kill()
				m.o.host.OwnOnly = own
				segments := m.names(".log")
				if len(segments) < 4 {
					t.Fatalf("%d segments", len(segments))
				}
				first, _ := segment.ParseName(segments[2])
				left := segment.FileName(first.Offset-1, segment.KindLog)
				if slices.Contains(segments, left) {
					t.Fatalf("%s is a segment", left)
				}
				m.write(left, content)
				m.write(segments[1], append(m.read(segments[1]), make([]byte, before)...))
				m.must = len(m.batches)

				r := m.verifyAsLeft()
				for _, f := range r.Findings {
					if f.Severity != SeverityNote {
						t.Errorf("%s, %d zeros before: %+v", name, before, f)
					}
				}
				if !slices.ContainsFunc(r.Findings, func(f Finding) bool { return strings.HasSuffix(f.File, left) }) {
					t.Errorf("%s is not reported: %+v", left, r.Findings)
				}
				m.ok(m.open())
				m.compare()
				if slices.Contains(m.names(".log"), left) || len(m.names(".cut")) > 0 {
					t.Errorf("%s, %d zeros before: left are %v", name, before, m.names(""))
				}
				m.goOn()
			}
		}
	}
}
