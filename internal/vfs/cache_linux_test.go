package vfs

import (
	"path/filepath"
	"strings"
	"testing"
)

// diskFile returns a new file on ext4 or XFS, or skips the test.
func diskFile(t *testing.T) File {
	dir := t.TempDir()
	if !hasDirect(machine{}, dir) {
		t.Skip("the temporary directory is not on ext4 or XFS")
	}
	return create(t, machine{}, filepath.Join(dir, "f"))
}

func TestBlockState(t *testing.T) {
	const step, n = 128 << 10, 100 // more extents than one call returns
	f := diskFile(t)
	for i := range int64(n) {
		writeAt(t, f, "x", i*step)
	}
	must(t, f.Sync())
	c := cacheOf(f)
	if got := c.blockState(0, n*step); got != blocksWritten {
		t.Errorf("written blocks and holes have the state %d", got)
	}
	must(t, f.Allocate((n+8)*step))
	must(t, f.Sync())
	if inside, behind := c.blockState(step, 1), c.blockState(0, (n+8)*step); inside != blocksWritten || behind != blocksUnwritten {
		t.Errorf("a written block has the state %d, and allocated ones have %d", inside, behind)
	}
}

// TestRenew takes each way of replacing pages on a real file. Without FIEMAP every page may be stale.
func TestRenew(t *testing.T) {
	defer ForceMissing()
	for name, c := range map[string]struct {
		missing []Feature
		mapped  bool
		want    error
	}{
		"cached":                  {},
		"mapped":                  {mapped: true},
		"without fadvise":         {missing: []Feature{FeatureEvict}},
		"without O_DIRECT":        {missing: []Feature{FeatureDirect}},
		"without both":            {missing: []Feature{FeatureEvict, FeatureDirect}},
		"mapped without O_DIRECT": {missing: []Feature{FeatureDirect}, mapped: true, want: ErrNotStored},
		"mapped on large blocks":  {missing: []Feature{FeatureSmallBlocks}, mapped: true, want: ErrNotStored},
	} {
		t.Run(name, func(t *testing.T) {
			ForceMissing(append(c.missing, FeatureExtents)...)
			f, content := diskFile(t), strings.Repeat("0123456789", sectionBytes/8)
			writeAt(t, f, content, 0)
			if c.mapped {
				m := mapFile(t, f, int64(len(content)), false)
				defer m.Close()
				must(t, m.Populate())
			}
			if err := RewriteBytes(machine{}, f.Name(), f, []byte(content[5000:]), 5000); c.want == nil {
				must(t, err)
			} else {
				wantErr(t, err, c.want)
			}
			if contentOf(t, machine{}, f.Name()) != content {
				t.Error("the file has changed")
			}
		})
	}
}
