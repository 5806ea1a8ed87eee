// Command oncelog reads the log directories of Kafka and of the engine.
//
// A subcommand is in the file with its name, or in several files whose names begin with it. Its
// help is in <command>_help.go. Shared code: session.go (output streams of a command),
// output.go and table.go (JSON lines or tables), terminal.go, progress.go, exit.go (exit
// codes), open.go (read-only opening of a directory in use), logfile.go (batches of a segment
// file), internaltopics.go (records of state topics), interrupt.go (Ctrl-C), client.go (connection
// to a broker).
//
// Output goes to standard output, errors and progress to standard error. The only commands that
// write to a data directory are recover, repair --apply, txn abort and txn hanging --end.
package main

import (
	"fmt"
	"io"
	"os"
)

func main() {
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// run executes one command line and returns the exit code.
func run(args []string, stdout, stderr io.Writer) int {
	root := newRootCommand()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.Execute()
	if err == nil {
		return exitOK
	}
	if text := err.Error(); text != "" {
		fmt.Fprintf(stderr, "oncelog: %s\n", text)
	}
	return exitCode(err)
}
