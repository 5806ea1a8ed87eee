// Package grouplag defines how far a consumer group is behind. The status page, the metrics and the
// commands all use this definition.
package grouplag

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

// Missed returns the number of offsets that were deleted before a group read them.
func Missed(committed, logStart int64) int64 {
	if committed < 0 {
		return 0
	}
	return max(logStart-committed, 0)
}
