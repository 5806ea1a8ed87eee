// Package releases tests that the stores of earlier releases open whole. They are in
// testdata/releases, written by the library, the broker and a node of a cluster, closed and killed,
// beside the programs that filled them. Those programs are where the expected values come from.
package releases
