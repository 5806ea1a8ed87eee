//go:build invariants

package overlap

import "os"

// Tests that start the program itself, such as "make cluster-chaos", cannot call Force. A release is built
// without the tag, and ignores the variable.
func init() { Force(os.Getenv("TEST_OVERLAP") == "1") }
