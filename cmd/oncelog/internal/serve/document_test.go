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
	c, err := readConfiguration("", nil)
	if err != nil {
		t.Fatal(err)
	}
	c.Set("log.dirs", "data", "--data")
	c.Set("listeners", ":9092", "--listen")
	if err := new(serving).apply(c); err != nil {
		t.Fatal(err)
	}
	var documented []string
	for line := range strings.Lines(string(content)) {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		first, _, _ := strings.Cut(line[2:], "|")
		for _, found := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(first, -1) {
			documented = append(documented, found[1])
		}
	}
	for name := range c.Used {
		if !slices.Contains(documented, name) && !strings.HasPrefix(name, "ssl.") && !strings.HasPrefix(name, "sasl.") && name != "controller.listener.names" {
			t.Errorf("docs/broker.md lacks %s", name)
		}
	}
	for _, name := range documented {
		if !c.Used[name] && name != "oncelog.user.NAME" {
			t.Errorf("%s in docs/broker.md has no effect", name)
		}
	}
}
