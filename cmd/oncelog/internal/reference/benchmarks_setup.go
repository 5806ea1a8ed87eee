package reference

import (
	"fmt"
	"slices"
)

// sameSetup reports whether two tables are of one version on one kind of machine. The time of a flush
// differs from run to run, so it does not count.
func (t *Table) sameSetup(other *Table) bool {
	return t.Version == other.Version && t.Hardware == other.Hardware
}

// usualSetup returns the largest group of tables with the same setup, or the first of several such groups.
func usualSetup(tables []*Table) (usual []*Table) {
	for _, t := range tables {
		group := slices.DeleteFunc(slices.Clone(tables), func(other *Table) bool { return !t.sameSetup(other) })
		if len(group) > len(usual) {
			usual = group
		}
	}
	return usual
}

// setupText returns the version and the hardware of tables with the same setup, to follow "are from".
func setupText(tables ...*Table) string {
	text := fmt.Sprintf("%s, on %s", tables[0].Version, tables[0].Hardware)
	var flushes []float64
	for _, t := range tables {
		if t.FlushMillis > 0 {
			flushes = append(flushes, t.FlushMillis)
		}
	}
	if len(flushes) == 0 {
		return text
	}
	least, most := slices.Min(flushes), slices.Max(flushes)
	if least == most {
		return fmt.Sprintf("%s, with flushes of %.2g ms", text, least)
	}
	return fmt.Sprintf("%s, with flushes of %.2g to %.2g ms", text, least, most)
}
