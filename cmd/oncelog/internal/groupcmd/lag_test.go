package groupcmd

import (
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// TestSumLag_Unknown: a partition with an unknown lag does not count as zero.
func TestSumLag_Unknown(t *testing.T) {
	extentOf := func(tp topic.Partition) remote.Extent { return remote.Extent{Start: 2, End: 10, Known: tp.Index < 2} }
	for _, c := range []struct {
		offsets positions
		want    totalLag
	}{
		{positions{{Index: 0}: 7, {Index: 1}: -1}, totalLag{3 + 8, true}},
		{positions{{Index: 0}: 7, {Index: 1}: 11}, totalLag{}},
		{positions{{Index: 0}: 7, {Index: 2}: 7}, totalLag{}},
	} {
		if got := sumLag(c.offsets, extentOf); *got != c.want {
			t.Errorf("%v: got %+v, want %+v", c.offsets, *got, c.want)
		}
	}
}
