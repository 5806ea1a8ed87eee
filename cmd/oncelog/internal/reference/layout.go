package reference

import (
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/partition/layout"
)

// FileFormats returns the page on file formats with the listing that comes from package layout.
func FileFormats(page string) (string, error) {
	return Replace(page, "layout", directoryListing())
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
