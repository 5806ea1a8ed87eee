//go:build invariants

package main

import (
	"os"

	"github.com/oncelog/oncelog/internal/basics/overlap"
)

// "make cluster-chaos OVERLAP=1" sets the variable, so that flushes overlap on any disk. A release is built
// without the tag, and ignores it.
func init() { overlap.Force(os.Getenv("TEST_OVERLAP") == "1") }
