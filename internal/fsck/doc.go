// Package fsck verifies and repairs a whole data directory. It reads the directory with package
// datadir, as opening does, and gives each partition to the packages verify and repair. Its own
// part is the files at the root, and the order of the steps of a repair.
package fsck
