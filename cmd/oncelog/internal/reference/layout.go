package reference

import (
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
)

// FileFormats returns the page on file formats with the parts that come from package layout.
func FileFormats(page string) (string, error) {
	page, err := Replace(page, "layout", directoryListing())
	if err != nil {
		return "", err
	}
	return Replace(page, "losses", lossTable())
}

func shownName(e layout.Entry) string {
	if e.IsDir() {
		return e.Name + "/"
	}
	return e.Name
}

func directoryListing() string {
	const nameColumns = 40
	var b strings.Builder
	list := func(indent string, t layout.Table) {
		for _, e := range t {
			purpose := e.Purpose
			if e.Keeper == layout.ByNode {
				purpose = "cluster: " + purpose
			}
			fmt.Fprintf(&b, "%-*s %s\n", nameColumns, indent+shownName(e), purpose)
		}
	}
	b.WriteString("```text\n<data directory>/\n")
	list("  ", layout.Root)
	b.WriteString("  <topic>-<partition>/\n")
	list("    ", slices.Concat(layout.Segment, layout.Partition))
	b.WriteString("```\n")
	return b.String()
}

// lossTable leaves out the entries whose loss has no effect.
func lossTable() string {
	var b strings.Builder
	b.WriteString("| File | If it is missing or damaged |\n|---|---|\n")
	for _, e := range slices.Concat(layout.Segment, layout.Partition, layout.Root) {
		if e.Loss != layout.NoLoss {
			fmt.Fprintf(&b, "| `%s` | %s |\n", shownName(e), e.Loss)
		}
	}
	return b.String()
}
