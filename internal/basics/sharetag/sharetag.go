// Package sharetag defines the tagged field with which the command asks a broker about the deliveries
// of a share group, for which Kafka's protocol has no fields. A broker sends the field only in
// response to a request that has it, so Kafka's clients never see it.
package sharetag

// Describe is a tagged field of DescribeShareGroupOffsets. If a group of the request has it, each
// partition in which that group has state has a Status in it in the response, as JSON.
const Describe = 10_000

// Status describes the deliveries of a share group in one partition.
type Status struct {
	InFlight    int64 `json:"in_flight"`   // records that members hold
	Redelivered int64 `json:"redelivered"` // deliveries after the first, since the broker became the leader
}
