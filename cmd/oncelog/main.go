// Command oncelog is a Kafka-compatible broker, a client for any Kafka broker, and a tool for the log
// directories of oncelog and Apache Kafka. Run "oncelog --help" for a list of its subcommands.
package main

import (
	"io"
	"os"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/units"
)

func main() {
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// run executes one command line and returns the exit code.
func run(args []string, stdout, stderr io.Writer) int {
	units.Trust()
	return ui.Execute(newRootCommand(), withImageCommand(args), stdout, stderr)
}
