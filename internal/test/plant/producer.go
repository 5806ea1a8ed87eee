package plant

// Bugs that make an answer of a Producer wrong.
const (
	// LossToldOnce: a loss is reported to the first Flush only, even if that is another goroutine's.
	LossToldOnce Bug = "loss kept for no sender"
	// LossToldForEver: sending again does not end the reports of a loss.
	LossToldForEver Bug = "loss never forgotten"
	// ReopenTrusted: a batch counts as stored if the next log has reached its offset, whatever Reopen has kept.
	ReopenTrusted Bug = "batch lost in Reopen taken for stored"
	// DeletionUnseen: a batch of a deleted topic stays on its way.
	DeletionUnseen Bug = "batch of a deleted topic never resolved"
	// ClaimsDropped: a Flush that cannot wait forgets what it was waiting for.
	ClaimsDropped Bug = "batches forgotten after a failed Flush"
)

// ProducerAnswers lists these bugs.
var ProducerAnswers = []Bug{LossToldOnce, LossToldForEver, ReopenTrusted, DeletionUnseen, ClaimsDropped}
