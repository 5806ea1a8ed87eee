// Package chance gives tests their random seeds. If the variable SEED is set, they all follow from it, so that a second run
// tries the same histories in the same order. "make release-check" derives that variable from the commit.
package chance

import (
	"crypto/sha256"
	"math/rand/v2"
	"os"
	"testing"
)

// Source returns the seeds of a test. It is not safe for concurrent use.
func Source(t testing.TB) *rand.Rand {
	given := os.Getenv("SEED")
	if given == "" {
		return rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	return rand.New(rand.NewChaCha8(sha256.Sum256([]byte(given + " " + t.Name()))))
}
