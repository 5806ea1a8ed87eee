package sim

// copyOnWrite reports whether the disk of the history never overwrites a stored block, as btrfs
// does. Even a write into allocated space then fails on a full disk. This depends on the seed
// alone, so that it does not change the other random choices.
func (h *history) copyOnWrite() bool { return h.seed%3 == 0 }
