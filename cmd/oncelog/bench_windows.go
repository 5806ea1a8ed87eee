package main

import "github.com/spf13/cobra"

// addBench adds nothing: the benchmarks use calls that Windows does not have.
func addBench(*cobra.Command) {}
