package nvme

// extent is the bytes [from, to) of a file.
type extent struct{ from, to int64 }

// extents is a set of bytes. Its elements do not overlap.
type extents []extent

// add adds bytes to the set.
func (s *extents) add(e extent) {
	s.remove(e)
	if n := len(*s); n > 0 && (*s)[n-1].to == e.from {
		(*s)[n-1].to = e.to
		return
	}
	*s = append(*s, e)
}

// remove takes bytes out of the set, and returns how many of them it had.
func (s *extents) remove(e extent) (size int64) {
	var kept extents
	for _, old := range *s {
		common := min(old.to, e.to) - max(old.from, e.from)
		if common <= 0 {
			kept = append(kept, old)
			continue
		}
		size += common
		if old.from < e.from {
			kept = append(kept, extent{old.from, e.from})
		}
		if e.to < old.to {
			kept = append(kept, extent{e.to, old.to})
		}
	}
	*s = kept
	return size
}
