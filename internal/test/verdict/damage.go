package verdict

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Damaged returns a copy of the directory with one damaged segment, and what was done to it. The seed chooses
// the last segment of a partition more often than the others, because startup reads it.
func (d Directory) Damaged(seed uint64) (_ Directory, what string, err error) {
	d = d.clone()
	rng := rand.New(rand.NewPCG(seed, 3))
	_, partitions, err := d.list()
	if err != nil || len(partitions) == 0 {
		return d, "nothing", err
	}
	listing, err := segment.List(d.Mem, filepath.Join(d.Dir, partitions[rng.IntN(len(partitions))].String()))
	if err != nil || len(listing.Segments) == 0 {
		return d, "nothing", err
	}
	n := len(listing.Segments)
	f := listing.Segments[min(rng.IntN(2*n), n-1)]
	name := f.Paths[segment.KindLog]
	content, err := vfs.ReadFile(d.Mem, name, f.Size)
	if err != nil {
		return d, "", err
	}
	pos, size := pickBatch(content, rng)
	switch kind := rng.IntN(5); {
	case kind == 0 || size == 0:
		return d, name + " is lost", d.Mem.Remove(name)
	case kind == 1:
		content, what = content[:pos], "ends"
	case kind == 2:
		clear(content[pos:])
		what = "has zeros"
	default:
		pos += rng.IntN(size)
		content[pos] ^= 1 << rng.IntN(8)
		what = "has a wrong bit"
	}
	return d, fmt.Sprintf("%s %s at byte %d", name, what, pos), vfs.Replace(d.Mem, name, content)
}

// pickBatch returns one of the whole batches at the start of a segment. Its size is 0 if there is none.
func pickBatch(content []byte, rng *rand.Rand) (pos, size int) {
	for at, n := 0, 1; ; n++ {
		b, err := batch.Parse(content[at:])
		if err != nil {
			return pos, size
		}
		if rng.IntN(n) == 0 {
			pos, size = at, len(b)
		}
		at += len(b)
	}
}
