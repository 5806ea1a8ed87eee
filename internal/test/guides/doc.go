// Package guides tests the Go code of the guides "Produce and read", "Run a worker pool on a queue" and "Embed the
// broker or a cluster". The tests build the complete program of each page and run the page's commands. Every other
// block of Go code must be part of an example that has a test.
package guides
