package vfs

import (
	"runtime"
	"testing"
)

func TestDirtyThreshold(t *testing.T) {
	for statistics, want := range map[string]int64{
		"nr_dirty 7\nnr_dirty_threshold 500\nnr_dirty_background_threshold 250\npgpgin 1\n": 250 * 4096,
		"nr_dirty_background_threshold 0\n":                                                 0,
		"nr_dirty_background_threshold many\n":                                              0,
		"nr_dirty 7\n":                                                                      0,
	} {
		if got, known := parseDirtyThreshold(statistics, 4096); got != want || known != (want > 0) {
			t.Errorf("%q gives %d and %v, want %d", statistics, got, known, want)
		}
	}
	if _, known := DirtyThreshold(); known != (runtime.GOOS == "linux") {
		t.Errorf("on %s, the threshold is known: %v", runtime.GOOS, known)
	}
}
