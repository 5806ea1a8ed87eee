package index_test

import (
	"fmt"

	"github.com/oncelog/oncelog/index"
)

// An offset index is sparse. A read looks up the nearest entry, and scans the segment from there.
func ExampleOffset() {
	const base = 1000 // the first offset of the segment
	active := index.NewOffset(base)
	for _, e := range []index.OffsetEntry{{Offset: 1040, Pos: 4200}, {Offset: 1085, Pos: 8500}} {
		if err := active.Append(e); err != nil {
			fmt.Println(err)
			return
		}
	}

	// These are the bytes of Kafka's .index file. A view reads them in place.
	file := active.AppendTo(nil, 0)
	sealed, err := index.ViewOffset(base, file)
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, offset := range []int64{1010, 1060, 1085} {
		fmt.Println("offset", offset, "is at or after byte", sealed.Lookup(offset).Pos)
	}
	// Output:
	// offset 1010 is at or after byte 0
	// offset 1060 is at or after byte 4200
	// offset 1085 is at or after byte 8500
}

// After a crash, an index file may end in zeros, or have entries for batches that the log has lost.
func ExampleLoadOffset() {
	written := index.NewOffset(0)
	for _, e := range []index.OffsetEntry{{Offset: 40, Pos: 4200}, {Offset: 85, Pos: 8500}} {
		if err := written.Append(e); err != nil {
			fmt.Println(err)
			return
		}
	}
	file := append(written.AppendTo(nil, 0), make([]byte, 64)...)

	const endOffset, endPos = 60, 6000 // where the recovered segment ends
	loaded := index.LoadOffset(0, file, endOffset, endPos)
	fmt.Printf("%d entry: %+v\n", loaded.Len(), loaded.At(0))
	// Output: 1 entry: {Offset:40 Pos:4200}
}

// A time index keeps the running maximum of the timestamps, so records may arrive out of order.
func ExampleTime() {
	times := index.NewTime(0)
	for _, e := range []index.TimeEntry{{Timestamp: 5000, Offset: 40}, {Timestamp: 4000, Offset: 85}, {Timestamp: 9000, Offset: 120}} {
		appended, err := times.MaybeAppend(e)
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(e.Timestamp, "is a new maximum:", appended)
	}
	fmt.Println("the search for 7000 starts at offset", times.Lookup(7000).Offset)
	// Output:
	// 5000 is a new maximum: true
	// 4000 is a new maximum: false
	// 9000 is a new maximum: true
	// the search for 7000 starts at offset 40
}

// A read at read_committed lists the aborted transactions in its range, so that the consumer can skip them.
func ExampleTxn_Overlapping() {
	aborted := index.NewTxn(0)
	for _, t := range []index.AbortedTxn{
		{ProducerID: 7, First: 10, Last: 20, LastStable: 21},
		{ProducerID: 8, First: 30, Last: 60, LastStable: 61},
		{ProducerID: 7, First: 70, Last: 80, LastStable: 81},
	} {
		if err := aborted.Append(t); err != nil {
			fmt.Println(err)
			return
		}
	}
	found, complete := aborted.Overlapping(nil, 25, 50)
	for _, t := range found {
		fmt.Println("skip producer", t.ProducerID, "from offset", t.First, "to its marker at", t.Last)
	}
	fmt.Println("later segments must be searched:", !complete)
	// Output:
	// skip producer 8 from offset 30 to its marker at 60
	// later segments must be searched: false
}
