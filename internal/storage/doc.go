// Package storage declares the types that the other packages share: partition names,
// producer state, leader epochs, file systems, the reports of verify and repair, and common
// errors. It performs no I/O.
//
// Programs use these types under their names in the packages oncelog and log.
package storage
