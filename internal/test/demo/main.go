// Command demo does the work in scripts/run.sh ("make run"), which kills it. It appends
// to a data directory and writes the acknowledgements to a file. Later it compares that
// file with the content of the directory.
//
//	demo append -dir DIR -acks FILE   append until killed, on several partitions
//	demo check  -dir DIR -acks FILE   read-only: is every acknowledged record there?
//	demo finish -dir DIR -acks FILE   send last batches again, end open transactions
//
//	demo feed  -dir DIR -acks FILE -records N   put orders there
//	demo work  -dir DIR -acks FILE -round N     consume them, transform, produce bills
//	demo tally -dir DIR -acks FILE              read-only: one bill an order?
//
// Each writer has its own producer id. Idempotent writers append to a topic of the demo
// and to one that Kafka created. Transactional writers commit most of their transactions
// and abort the others. They do not use the coordinator: they append to the log of their
// partition with a guard, and write the markers themselves. feed and work use the
// coordinator.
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
	foreign   string        // topic that Kafka created
	limit     time.Duration // append ends after this time, if it is not killed
	ended     bool          // check, tally: no transaction may be ongoing, and all input must be processed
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
		"append": appendUntilKilled, "check": check, "finish": finish,
		"feed": feed, "work": work, "tally": tallyUp,
	}
	if len(args) == 0 || modes[args[0]] == nil {
		return errors.New("give one of the commands append, check, finish, feed, work and tally")
	}
	var s settings
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	flags.StringVar(&s.dir, "dir", "", "data directory")
	flags.StringVar(&s.acks, "acks", "", "file of acknowledgements")
	flags.StringVar(&s.foreign, "foreign", "orders", "topic that Kafka created; append writes to its partition 0")
	flags.DurationVar(&s.limit, "limit", 30*time.Second, "append, work: end after this time")
	flags.BoolVar(&s.ended, "ended", false, "check, tally: fail if a transaction of the demo is ongoing or an order has no bill")
	flags.Int64Var(&s.records, "records", 1000, "feed: number of orders")
	flags.IntVar(&s.round, "round", 0, "work: number of the process, unique for the directory")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	if s.dir == "" || s.acks == "" {
		return errors.New("-dir and -acks are required")
	}
	return modes[args[0]](ctx, s)
}
