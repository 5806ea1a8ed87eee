package rig

import (
	"flag"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Tuning returns the rare paths of the journal that a seed's store takes. It draws no random number.
func Tuning(seed uint64) vfs.Tuning {
	return vfs.Tuning{PortionBytes: PortionBytes(seed), CutBytes: CutBytes(seed), WindowBytes: WindowBytes(seed), Overlap: Overlaps(seed)}
}

// The values of the flags of OverlapFlag.
var alwaysOverlap, alwaysManyCores bool

// OverlapFlag declares the flags that make the flushes of all stores of a test program overlap.
func OverlapFlag(flags *flag.FlagSet) {
	flags.BoolVar(&alwaysOverlap, "overlap", false, "overlap the flushes of every store, and not only of those that the seed chooses")
	flags.BoolVar(&alwaysManyCores, "many.cores", false, "run every store as on many cores, and not only those that the seed chooses")
}

// overlapArgument returns the flags as they must be repeated to replay a seed.
func overlapArgument() (arguments string) {
	if alwaysOverlap {
		arguments += " -overlap"
	}
	if alwaysManyCores {
		arguments += " -many.cores"
	}
	return arguments
}

// Overlaps reports whether the flushes of a seed's store overlap as on a slow disk. Unless the flag
// decides, they do for two of seven seeds. It draws no random number.
func Overlaps(seed uint64) bool { return alwaysOverlap || seed%7 >= 5 }

// ManyCores is the number of processors of a test that runs as on a large server.
const ManyCores = 64

// CutBytes returns the size of the runs into which a seed's store cuts a backlog as on many cores, or 0 if it runs
// as on few. Unless the flag decides, six of seventeen seeds have many cores. Most of them get a tiny size,
// because tests seldom have a backlog of the real one. It draws no random number.
func CutBytes(seed uint64) int64 {
	sizes := [...]int64{1, 1, 500, 500, 5000, 128 << 10}
	if i := int(seed % 17); i < len(sizes) || alwaysManyCores {
		return sizes[i%len(sizes)]
	}
	return 0
}

// WindowBytes returns how many queued bytes make the larger appends of a seed's store wait, or 0 if the journal decides
// that as usual. Three of eleven seeds have such a size. It draws no random number.
func WindowBytes(seed uint64) int64 {
	sizes := [...]int64{2, 250, 3000}
	if i := int((seed + 2) % 11); i < len(sizes) {
		return sizes[i]
	}
	return 0
}
