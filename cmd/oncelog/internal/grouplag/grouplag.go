// Package grouplag defines how far a consumer group is behind. The status page, the metrics and the
// commands all use this definition.
package grouplag

// NoOffset stands for the committed offset of a partition in which a group has committed nothing.
const NoOffset = -1

// Of returns the lag of a group in a partition: the offsets from its committed offset to the high
// watermark, as in Kafka's tools. The lag includes offsets that wait behind an ongoing transaction, and
// offsets that were deleted before the group read them. Without a committed offset it counts from the
// log start. The lag is not known if the committed offset is beyond the high watermark.
func Of(committed, logStart, highWatermark int64) (offsets int64, known bool) {
	if committed < 0 {
		committed = logStart
	}
	if committed > highWatermark {
		return 0, false
	}
	return highWatermark - committed, true
}
