package statetopic

import (
	"math"
	"slices"
)

// The number of partitions of a state topic decides which of them has the records of an id,
// and no file of every directory has that number. It follows from what is present: the
// partitions, and the ids in them. An id with hash h is in partition h mod n, so n divides
// the distance between the two. Ids with consecutive numbers have the same distance, which
// counts once.
//
// A number n explains a distance by chance in one of n cases. A number that does not divide
// the distance explains it only by a record in a wrong partition. Together with what is
// usual, this gives each number a likelihood, in bits. The likeliest number is taken if it is
// clearly ahead of all others.
//
// Partitions without a gap prove nothing, unless there are as many as usual: others may be
// elsewhere. Few ids prove nothing either: with twice as many partitions, all of them might
// be in the same ones by chance.
const (
	usualCount      = 50  // of both topics by default
	usualBits       = 8   // how much likelier that is than another number of its size
	completeBits    = 4   // likewise if all partitions of the usual number are present
	storedBits      = 10  // likewise the number that placed ids here before
	alikeBits       = 3   // likewise the number of the other state topic, if that has more
	misplacedBits   = 10  // how unlikely a record in a wrong partition is
	aheadBits       = 3.5 // how far the likeliest number has to be ahead
	countSearched   = 4096
	evidenceIDs     = 256 // that are enough
	evidenceIDsEach = 4   // of a partition, at least
	evidenceBytes   = 64 << 10
)

// evidence is what directories show of the number of partitions of a state topic.
type evidence struct {
	least  int32 // the largest index that is present, plus 1
	gaps   bool  // a partition below that is absent
	stored int32 // number that an earlier opening found; 0: none
	other  int32 // least of the other state topic; 0: it is absent
	// distances between hash and partition of the ids, each once, without 0, which every
	// number divides.
	distances []int32
}

// add adds an id with a hash that is in a partition.
func (e *evidence) add(hash, partition int32) {
	if d := hash - partition; d != 0 && !slices.Contains(e.distances, d) {
		e.distances = append(e.distances, d)
	}
}

// total returns the number of partitions, or 0 if the evidence does not decide. It is proven
// if an earlier opening found the same, or the ids alone show it.
func (e *evidence) total() (total int32, proven bool) {
	if e.stored < e.least { // an opening that used this number may have put ids there
		e.distances = slices.DeleteFunc(e.distances, func(d int32) bool { return e.stored > 0 && divides(e.stored, d) })
	}
	if len(e.distances) == 0 && e.gaps && e.stored <= e.least {
		return 0, false
	}
	total = e.likeliest(true)
	return total, total > 0 && (total == e.stored || total == e.likeliest(false))
}

// likeliest returns the number that is clearly ahead of all others, or 0. With stored, the
// number that an earlier opening found counts.
func (e *evidence) likeliest(stored bool) int32 {
	best, first, second := int32(0), math.Inf(-1), math.Inf(-1)
	for n := e.least; n <= max(countSearched, e.least, e.stored); n++ {
		switch bits := e.bits(n, stored); {
		case bits > first:
			best, first, second = n, bits, first
		case bits > second:
			second = bits
		}
	}
	if first-second < aheadBits || 2*e.misplaced(best) > len(e.distances) {
		return 0
	}
	return best
}

// misplaced returns how many distances n does not explain.
func (e *evidence) misplaced(n int32) (count int) {
	for _, d := range e.distances {
		if !divides(n, d) {
			count++
		}
	}
	return count
}

// divides reports whether an id at a distance is in the right partition of n. A hash below
// its partition never is.
func divides(n, distance int32) bool { return distance > 0 && distance%n == 0 }

// bits returns how likely n is, on a scale that all numbers share.
func (e *evidence) bits(n int32, stored bool) float64 {
	size := math.Log2(float64(n))
	bits := -2 * size // large numbers are rare
	if n == usualCount {
		bits += usualBits
	}
	switch {
	case stored && n == e.stored:
		bits += storedBits + size
	case n == usualCount && n == e.least && !e.gaps:
		bits += completeBits + size
	}
	if n == e.other && n > e.least && n != usualCount {
		bits += alikeBits
	}
	wrong := float64(e.misplaced(n))
	return bits + (float64(len(e.distances))-wrong)*size - wrong*misplacedBits
}
