// Command oncelog is a broker, a client of any broker, and a tool for the log directories of Kafka
// and of the engine. The subcommands are in the packages below internal; root.go lists them.
package main

import (
	"io"
	"os"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

func main() {
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// run executes one command line and returns the exit code.
func run(args []string, stdout, stderr io.Writer) int {
	return ui.Execute(newRootCommand(), args, stdout, stderr)
}
