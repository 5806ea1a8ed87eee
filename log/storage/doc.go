// Package storage declares the types that the other packages share: the name of a
// partition, what a log remembers of producers and epochs, file systems, the reports of
// verify and repair, and errors that several packages report. It does no I/O of its own and
// imports none of those packages except batch.
//
// Programs use these types under their names in the packages oncelog and log.
package storage
