package main

import (
	"strings"

	"github.com/oncelog/oncelog/internal/test/servermodel/load"
)

// The server for which the rows have their required shares.
const (
	standardGBps = 5
	coresMin     = 16
)

// row is a work with the share of the bare writers' rate that it must reach.
type row struct {
	work     load.Work
	required float64 // 0 if there is no requirement
}

var standardRows = []row{
	// These rows depend on the journal's flights, and on writing once.
	{load.Work{ValueBytes: 1 << 10, Partitions: 16, Writers: 1024}, 0.35},
	{load.Work{ValueBytes: 16 << 10, Partitions: 16, Writers: 64}, 0.4},
	{load.Work{ValueBytes: 16 << 10, Partitions: 256, Writers: 512}, 0.4},
	{load.Work{ValueBytes: 16 << 10, Partitions: 2048, Writers: 256}, 0.35},
	{load.Work{ValueBytes: 64 << 10, Partitions: 256, Writers: 512}, 0.7},

	// These rows must not pay for the first ones. Each requires about 95% of what a single flight reaches.
	{load.Work{ValueBytes: 1 << 10, Partitions: 1, Writers: 1}, 0.67},
	{load.Work{ValueBytes: 64 << 10, Partitions: 1, Writers: 256}, 0.28},
	{load.Work{ValueBytes: 64 << 10, Partitions: 16, Writers: 256}, 0.74},
	{load.Work{ValueBytes: 100, Partitions: 16, Writers: 256}, 0.28},
	{load.Work{ValueBytes: 100, Partitions: 16, Writers: 256, Touched: 1}, 0.2},
	{load.Work{ValueBytes: 100, Partitions: 16, Writers: 256, Touched: 10}, 0.08},
}

// chooseRows returns the rows of a list that is separated by commas, or the standard rows if it is empty.
func chooseRows(list string) ([]row, error) {
	if list == "" {
		return standardRows, nil
	}
	var rows []row
	for text := range strings.SplitSeq(list, ",") {
		work, err := load.Parse(text)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row{work, requiredShare(work)})
	}
	return rows, nil
}

func requiredShare(work load.Work) float64 {
	for _, r := range standardRows {
		if r.work == work {
			return r.required
		}
	}
	return 0
}
