package sim

import (
	"math/rand/v2"

	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/wal"
)

// setup is the configuration of a history.
type setup struct {
	bare       bool // logs without a store
	alone      bool // bare, and the logs lock their directories and store their own points
	direct     bool // appends are written directly into the segments
	replicated bool // the high watermark is set from outside
	bulk       bool // batches have every size up to the limit
	compacting bool // all topics are compacted, and the cleaner runs

	memory, journal, tail int64 // bytes
	shareBytes            int64 // see rig.PortionBytes
	overlaps              bool  // see rig.Overlaps
	cutBytes              int64 // see rig.CutBytes
	windowBytes           int64 // see rig.WindowBytes
	cleaner               cleaner.Options
}

// journaled reports whether appends at level fsync go through the commit journal.
func (s *setup) journaled() bool { return !s.bare && !s.direct }

// Sizes of memory, journal and mapped write buffer. They are small so that all of them fill up:
// two chunks of memory or many, a journal whose halves have space for seven runs or many, and
// one slot or many.
var (
	memorySizes  = [...]int64{32 << 10, ampleBytes, ampleBytes}
	journalSizes = [...]int64{wal.JournalBytesMin, wal.JournalBytesMin, 256 << 10}
	tailSizes    = [...]int64{20 << 10, 40 << 10, 256 << 10}
)

// ampleBytes of memory are never used up by one history.
const ampleBytes = 4 << 20

// drawSetup draws the configuration of a history. Half of them have a store with a journal and
// a mapped write buffer.
func drawSetup(rng *rand.Rand) setup {
	s := setup{
		memory:  memorySizes[rng.IntN(len(memorySizes))],
		journal: journalSizes[rng.IntN(len(journalSizes))],
		tail:    tailSizes[rng.IntN(len(tailSizes))],
	}
	if s.memory < ampleBytes { // a chunk has space for any batch that the journal accepts
		s.journal = wal.JournalBytesMin
	}
	switch k := rng.IntN(20); {
	case k < 4:
		s.bare, s.direct, s.replicated = true, true, true
	case k < 7:
		s.direct = true
	case k < 10:
		s.replicated = true
	}
	return s
}

// bulkOneIn is the share of histories with batches of up to 1 MiB. They are rare, because they are slow.
const bulkOneIn = 97

// useBulk sets sizes with which large batches take the same paths as with the defaults.
func (s *setup) useBulk() {
	s.bulk, s.memory, s.journal, s.tail = true, 64<<20, 10<<20, 4<<20
}
