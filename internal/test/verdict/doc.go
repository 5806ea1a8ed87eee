// Package verdict checks two properties of a data directory at rest, for the simulators and the damage
// tests:
//
//   - Opening it again gives the same verdict on each partition and the same records, whatever happens in
//     between, as long as nothing is repaired. A later startup may refuse a partition for damage that only
//     readers had met, or that is among deleted records. With os durability, a power loss may take what a
//     refused partition has not flushed.
//   - If it was only left by a crash, verify and repair do not call it damaged.
//
// The checks work on copies. The package does not import the catalog, so that the catalog's tests can use
// it. Other tests get a Directory from package rig.
//
// The simulators check the second property on every directory that a stop or a crash leaves. They check the
// first on a quarter of them, mostly after damaging a segment of a copy.
package verdict
