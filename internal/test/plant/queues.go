package plant

// Bugs that show only with queues.
const (
	// ExpiredCommits: a transaction commits although it could not store its acknowledgements.
	ExpiredCommits Bug = "output committed without its acknowledgement"
	// AckEarly: an acknowledgement is answered before the flush.
	AckEarly Bug = "acknowledgement answered before the flush"
	// PinExpires: the lock of a record expires while its transaction is being committed or is prepared.
	PinExpires Bug = "pinned lock expires"
	// PinForgotten: startup does not lock the records of ongoing and prepared transactions.
	PinForgotten Bug = "pins forgotten at startup"
	// AbortAccepts: the acknowledgements of an aborted transaction take effect.
	AbortAccepts Bug = "aborted acknowledgement applied"
	// PinTrimmed: trimming removes the acknowledgements of a transaction that has not ended.
	PinTrimmed Bug = "pending acknowledgement trimmed"
	// OwnerIgnored: any worker of a queue can acknowledge a record that another one holds.
	OwnerIgnored Bug = "owner of a lock ignored"
	// QueueNotRewound: a group stays beyond the end of a partition that has lost records.
	QueueNotRewound Bug = "queue not rewound after a power loss"
	// StagedAsAccepted: the record of an ongoing transaction has its offsets as accepted, which Kafka applies.
	StagedAsAccepted Bug = "pending acknowledgement stored as accepted"
)

// Queues lists these bugs.
var Queues = []Bug{ExpiredCommits, AckEarly, PinExpires, PinForgotten, AbortAccepts, PinTrimmed, OwnerIgnored, QueueNotRewound, StagedAsAccepted}
