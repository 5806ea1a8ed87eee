// Package thresholds has a benchmark that looks for cliffs: loads that get much slower when they grow past a constant
// of the write or read path. Its table lists those constants, so add a row when you add one.
//
//	go test -run '^$' -bench . -benchtime 5x ./internal/test/thresholds
//
// It takes about three minutes, with one and two processors. Each iteration is one short round below a threshold and one
// above it, on the disk of TMPDIR. The result "ratio" is the median of the rate above divided by the rate below, and
// "lowest" and "highest" are its range. Look for the cause if the ratio stays under two thirds.
package thresholds
