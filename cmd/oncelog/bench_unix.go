//go:build unix

package main

import (
	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/measure"
)

func addBench(root *cobra.Command) { root.AddCommand(measure.NewCommand()) }
