package verify

import (
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/storage"
)

// Many minor findings must not hide damage: all are counted, and the worst are kept, the
// earliest first.
func TestVerify_KeepsWorstFindings(t *testing.T) {
	const kept = 10
	for _, c := range []struct {
		notes, warnings, damage int
		want                    [storage.SeverityDamage + 1]int
	}{
		{100, 0, 0, [...]int{kept, 0, 0}},
		{100, 3, 0, [...]int{7, 3, 0}},
		{100, 3, 4, [...]int{3, 3, 4}},
		{0, 100, 4, [...]int{0, 6, 4}},
		{100, 100, 100, [...]int{0, 0, kept}},
		{2, 3, 4, [...]int{2, 3, 4}},
	} {
		v := newVerifier(t.Context(), logscan.Source{}, storage.VerifyOptions{FindingsMax: kept})
		for severity, n := range []int{c.notes, c.warnings, c.damage} {
			for i := range n {
				v.addFinding(storage.Finding{Severity: storage.Severity(severity), Pos: int64(i)})
			}
			v.addFinding(storage.Finding{Severity: storage.SeverityNote, Pos: 1 << 40}) // one too many, which must not replace another
		}
		var got [storage.SeverityDamage + 1]int
		for _, f := range v.report.Findings {
			if f.Pos < 1<<40 {
				if f.Pos != int64(got[f.Severity]) && c.want[f.Severity] == kept {
					t.Errorf("%+v: %d is not the next", c, f.Pos)
				}
				got[f.Severity]++
			}
		}
		if all := c.notes + c.warnings + c.damage; all >= kept && got != c.want {
			t.Errorf("%+v: kept %v", c, got)
		}
		if r := v.report; r.Notes != c.notes+3 || r.Warnings != c.warnings || r.Damage != c.damage || len(r.Findings) > kept {
			t.Errorf("%+v: counted %s", c, fmt.Sprint(r.Notes, r.Warnings, r.Damage))
		}
	}
}
