package serve

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDocument_Properties: the table in docs/broker.md has exactly the properties with an effect.
func TestDocument_Properties(t *testing.T) {
	content, err := os.ReadFile("../../../../docs/broker.md")
	if err != nil {
		t.Fatal(err)
	}
	var documented []string
	_, table, _ := strings.Cut(string(content), "| Property | |\n")
	table, _, _ = strings.Cut(table, "\n\n")
	for line := range strings.Lines(table) {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		first, _, _ := strings.Cut(line[2:], "|")
		for _, found := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(first, -1) {
			documented = append(documented, found[1])
		}
	}
	effective := []string{"oncelog.user.NAME", "config.providers"}
	for _, row := range new(serving).effective() {
		effective = append(effective, row.name)
	}
	for _, name := range effective {
		if !slices.Contains(documented, name) {
			t.Errorf("docs/broker.md lacks %s", name)
		}
	}
	for _, name := range documented {
		if !slices.Contains(effective, name) {
			t.Errorf("%s in docs/broker.md has no effect", name)
		}
	}
}
