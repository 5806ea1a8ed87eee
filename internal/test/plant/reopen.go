package plant

// Bugs of a commit in which one log fails and is opened again.
const (
	// MarkerForgotten: a later attempt to complete a transaction skips the partitions to which a marker was appended.
	MarkerForgotten Bug = "marker lost in a reopened log"
	// LostDataCommitted: a transaction commits although a reopened log has lost its records.
	LostDataCommitted Bug = "commit without the records that a reopened log has lost"
)

// Reopening has those bugs.
var Reopening = []Bug{MarkerForgotten, LostDataCommitted}
