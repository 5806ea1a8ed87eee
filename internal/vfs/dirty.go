package vfs

import (
	"os"
	"strconv"
	"strings"
)

// DirtyThreshold returns how many modified bytes the page cache holds before the kernel starts to write them by
// itself. It returns false if the system does not report that.
func DirtyThreshold() (bytes int64, known bool) {
	statistics, err := os.ReadFile("/proc/vmstat")
	if err != nil {
		return 0, false
	}
	return parseDirtyThreshold(string(statistics), os.Getpagesize())
}

func parseDirtyThreshold(statistics string, pageBytes int) (bytes int64, known bool) {
	for line := range strings.Lines(statistics) {
		if value, found := strings.CutPrefix(line, "nr_dirty_background_threshold "); found {
			pages, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
			return pages * int64(pageBytes), err == nil && pages > 0
		}
	}
	return 0, false
}
