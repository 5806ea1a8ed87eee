// Package upkeep tests compaction, verification, repair and restore points through a whole store.
// The name of each file begins with the package that it tests: cleaner, fsck or points.
//
// The store imports those packages, and they have tests of their private parts. If these tests were
// beside them, the go command would compile every package in between once more for each of the three.
package upkeep
