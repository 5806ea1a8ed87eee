package serve

import (
	"slices"
	"testing"
)

// TestSections_Complete checks that the manual describes each property with an effect once, and no other.
func TestSections_Complete(t *testing.T) {
	effective := []string{"oncelog.user.NAME", "config.providers"}
	for _, row := range new(serving).effective() {
		effective = append(effective, row.name)
	}
	described := map[string]int{}
	for _, section := range Sections() {
		for _, d := range section.Properties {
			described[d.Name]++
			if !slices.Contains(effective, d.Name) {
				t.Errorf("descriptions.go has %s, which has no effect", d.Name)
			}
			if d.Type == "" || d.Text == "" {
				t.Errorf("%s lacks its type or its description", d.Name)
			}
		}
	}
	for _, name := range effective {
		if described[name] != 1 {
			t.Errorf("descriptions.go has %s %d times, want once", name, described[name])
		}
	}
}
