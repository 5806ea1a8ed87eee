package plant

// Bugs that only the tests of the invariants use.
const (
	// OngoingUnlisted: a producer that begins a transaction stays in the list of the idle ones.
	OngoingUnlisted Bug = "transaction not listed as ongoing"
	// StableEarly: a transaction is stable once its marker is appended, even above the high watermark.
	StableEarly Bug = "transaction stable before its marker is visible"
	// FlushUnlocked: a flush does not take the flush lock.
	FlushUnlocked Bug = "flush without its lock"
)
