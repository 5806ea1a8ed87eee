package hook

// Pauser is a batch.Budget that makes Store.Fetch keep no results while it waits. That costs one more read.
type Pauser interface {
	// Pause is called before a wait. If it returns false, Fetch returns what it has instead.
	Pause() bool
	// Resume is called after that wait, before Fetch reads again or returns. It may block.
	Resume()
}
