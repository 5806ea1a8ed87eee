// Package mainfigure lists the rows of the benchmark suite by which people choose a machine. The suite repeats them
// until they are steady, its report ends with them, and its page opens with them.
package mainfigure

import "slices"

// Figure is a row of the suite, with the sentences that report it.
type Figure struct {
	ID        string
	Sentence  string // %s stands for the result
	Caption   string // stands below the result on a page
	Reference string // the sentence for the reference; "": it is not reported
}

// All has the figures in the order of the report.
var All = []Figure{
	{ID: "bulk/256KiB", Sentence: "Large batches are appended at %s with fsync durability",
		Caption: "large batches with fsync durability", Reference: "The drive itself writes and flushes %s"},
	{ID: "P2/1KiB", Sentence: "One writer appends %s in records of 1 KiB with os durability",
		Caption: "records of 1 KiB from one writer, with os durability"},
	{ID: "P4/64x1", Sentence: "64 writers append records of 1 KiB at %s with fsync durability",
		Caption: "records of 1 KiB from 64 writers, with fsync durability"},
	{ID: "P9/1x1", Sentence: "A transaction of one record takes %s with fsync durability",
		Caption: "for a transaction of one record, with fsync durability"},
	{ID: "loop/run/os", Sentence: "A pipeline handles records of 100 B at %s with os durability",
		Caption: "records of 100 B through a pipeline, with os durability"},
	{ID: "loop/run/fsync", Sentence: "A pipeline handles records of 100 B at %s with fsync durability",
		Caption: "records of 100 B through a pipeline, with fsync durability"},
	{ID: "P6/1KiB", Sentence: "One reader reads %s in records of 1 KiB from the page cache",
		Caption: "records of 1 KiB from the page cache to one reader"},
}

// Is reports whether the row with this id is a main figure.
func Is(id string) bool {
	return slices.ContainsFunc(All, func(f Figure) bool { return f.ID == id })
}
