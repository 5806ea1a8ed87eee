// Command demo does the work in scripts/run.sh ("make run"), which kills it. It runs a pipeline in
// a data directory and notes each acknowledgement in a file. Later it compares that file with the
// content of the directory.
//
//	demo feed  -dir DIR -acks FILE -records N   put purchases there
//	demo work  -dir DIR -acks FILE -round N     consume them, transform, produce bills
//	demo tally -dir DIR -acks FILE              read-only: one bill a purchase?
//
// Exit status: 0 if all checks pass, 1 if one fails, 2 if the checks could not run.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"
)

// settings come from the command line.
type settings struct {
	dir, acks string
	limit     time.Duration // work ends after this time, if it is not killed
	ended     bool          // tally: no transaction may be ongoing, and all input must be processed
	records   int64         // feed: number of records
	round     int           // work: number of the process, unique for the directory
}

// errBroken is returned after a failed check. The output has the details.
var errBroken = errors.New("not as promised")

func main() {
	err := run(context.Background(), os.Args[1:])
	switch {
	case err == nil:
		return
	case errors.Is(err, errBroken):
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	default:
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(2)
	}
}

func run(ctx context.Context, args []string) error {
	modes := map[string]func(context.Context, settings) error{
		"feed": feed, "work": work, "tally": tallyUp,
	}
	if len(args) == 0 || modes[args[0]] == nil {
		return errors.New("give one of the commands feed, work and tally")
	}
	var s settings
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	flags.StringVar(&s.dir, "dir", "", "data directory")
	flags.StringVar(&s.acks, "acks", "", "file of acknowledgements")
	flags.DurationVar(&s.limit, "limit", 30*time.Second, "work: end after this time")
	flags.BoolVar(&s.ended, "ended", false, "tally: fail if a transaction of the demo is ongoing or a purchase has no bill")
	flags.Int64Var(&s.records, "records", 1000, "feed: number of purchases")
	flags.IntVar(&s.round, "round", 0, "work: number of the process, unique for the directory")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	if s.dir == "" || s.acks == "" {
		return errors.New("-dir and -acks are required")
	}
	return modes[args[0]](ctx, s)
}
