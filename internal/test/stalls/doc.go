// Package stalls checks that background I/O yields to appends. Its tests count the calls of the file system, and its
// benchmarks measure the latency of appends beside the freeing of segments, checkpoints and bulk load.
//
// The benchmarks are in one file that uses only the public API. To compare with another release, copy that file into
// a new folder of its source, and run both with -benchtime 1x in alternating rounds.
package stalls
