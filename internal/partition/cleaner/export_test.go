package cleaner

import "testing"

// LimitSegments lowers the size of the largest segment until the end of a test.
func LimitSegments(t *testing.T, bytes int64) {
	before := segmentBytesMax
	segmentBytesMax = bytes
	t.Cleanup(func() { segmentBytesMax = before })
}
