// Package txntag defines the tagged fields with which the command asks a broker about prepared
// transactions, for which Kafka's protocol has no fields. A broker sends such a field only in
// response to a request that has one, so Kafka's clients never see it.
package txntag

const (
	// Describe is a tagged field of DescribeTransactions. If the request has it, each transactional id
	// of the response has a Status in it, as JSON.
	Describe = 10_000

	// Force is a tagged field of EndTxn, and has the id of a prepared transaction. The broker ends that
	// transaction in place of its producer. The request has no producer id, so a broker that skips the
	// field refuses the request.
	Force = 10_000
)

// Status describes the prepared transactions of a transactional id.
type Status struct {
	Prepared      string `json:"prepared_id,omitempty"` // of the transaction that waits for its outcome
	PreparedMs    int64  `json:"prepared_ms,omitempty"`
	LastCommitted string `json:"last_committed_id,omitempty"`
}
