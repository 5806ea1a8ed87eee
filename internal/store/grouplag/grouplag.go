// Package grouplag defines how far a consumer is behind, in offsets and in records. The library, the status
// page, the metrics and the commands all use these definitions.
package grouplag

import (
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/store/scan"
	"github.com/oncelog/oncelog/log"
)

// NoOffset stands for the committed offset of a partition in which a group has committed nothing.
const NoOffset = -1

// Of returns the lag of a group in a partition: the offsets from its committed offset to the high
// watermark. The lag includes offsets that wait behind an ongoing transaction. Unlike in Kafka's tools,
// it omits offsets before the log start, which the group can never read. Without a committed offset it
// counts from the log start. The lag is not known if the committed offset is beyond the high watermark.
func Of(committed, logStart, highWatermark int64) (offsets int64, known bool) {
	if committed = max(committed, logStart); committed > highWatermark {
		return 0, false
	}
	return highWatermark - committed, true
}

// Backlog returns the lag of a share group in a partition, or -1 if it is unknown. unfinished is the number
// of offsets from its start offset to the high watermark that are not done, which Kafka reports as the lag.
// The start offset passes deleted records only at the next fetch, and the backlog omits them at once.
func Backlog(unfinished, start, logStart, highWatermark int64) int64 {
	offsets, _ := Of(start, logStart, highWatermark)
	return min(unfinished, offsets)
}

// Held returns the part of a lag that waits behind an ongoing transaction.
func Held(lag, lastStable, highWatermark int64) int64 {
	return max(min(lag, highWatermark-lastStable), 0)
}

// Trimmed returns the part of a group's lag that is deleted if the log start moves to newStart.
func Trimmed(committed, logStart, newStart int64) int64 {
	offsets, _ := Of(committed, logStart, newStart)
	return offsets
}

// Missed returns the number of offsets that were deleted before a group read them.
func Missed(committed, logStart int64) int64 {
	if committed < 0 {
		return 0
	}
	return max(logStart-committed, 0)
}

// Records counts the records from an offset on that a consumer at an isolation level receives. It reads the
// headers of their batches, and stops after the batch in which the count reaches most. After an error, next
// is the offset that could not be read.
func Records(read scan.Read, from int64, isolation log.Isolation, most int64) (n, next int64, err error) {
	v := consumerview.View{Isolation: isolation, Position: from}
	defer v.Close()
	for empty := false; !empty && n < most && err == nil; {
		var f *log.Fetched
		if f, err = read(v.Position, log.ReadOptions{Isolation: isolation, Unchecked: true, InPlace: true}); err != nil {
			break
		}
		empty = f.Len() == 0
		err = f.View(func() error {
			v.Reset(f)
			more, err := v.Count(most - n)
			n += more
			return err
		})
		f.Close()
	}
	return n, v.Position, err
}
