package consume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/follow"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// NewCommand returns the command consume.
func NewCommand() *cobra.Command {
	c := &consumer{source: source{fs: vfs.Machine()}}
	var given options
	cmd := &cobra.Command{
		Use:     "consume {DIR... | --server HOST:PORT} --topic T",
		Short:   "Print the records of topics, as a consumer gets them",
		Long:    consumeHelp,
		Example: consumeExamples,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := c.checkArgs(args); err != nil {
				return ui.UsageError(cmd, err)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if !cmd.Flags().Changed("partition") {
				c.source.index = allPartitions
			} else if c.source.index < 0 {
				return ui.UsageError(cmd, fmt.Errorf("--partition %d: partitions are counted from 0", c.source.index))
			}
			slices.Sort(c.source.topics)
			c.source.dirs, c.source.topics = args, slices.Compact(c.source.topics)
			if err := c.source.choosePartition(); err != nil {
				return err
			}
			given.hasUntil = cmd.Flags().Changed("until")
			if err := errors.Join(c.checkShare(cmd.Flags()), c.parse(given)); err != nil {
				return ui.UsageError(cmd, err)
			}
			if c.print.out, err = ui.NewOutput(cmd.OutOrStdout(), given.output); err != nil {
				return ui.UsageError(cmd, err)
			}
			if err := c.print.choose(cmd.Flags().Changed("format"), given.format); err != nil {
				return ui.UsageError(cmd, err)
			}
			ctx, stop := ui.Interruptible(cmd.Context())
			defer stop()
			c.stderr, c.progress = cmd.ErrOrStderr(), &ui.Progress{}
			if ui.TerminalWidth(cmd.OutOrStdout()) == 0 { // otherwise the records show the progress
				c.progress = ui.NewProgress(c.stderr)
			}
			if c.shareGroup != "" {
				return c.runShare(ctx, cmd.Flags().Changed("from"))
			}
			if len(args) == 0 {
				return c.runRemote(ctx)
			}
			return c.run(ctx)
		},
	}
	c.addFlags(cmd, &given)
	return cmd
}

// checkArgs returns an error unless the command line names either directories or a broker.
func (c *consumer) checkArgs(args []string) error {
	switch {
	case len(args) > 0 && len(c.source.topics) == 0 && c.broker.Available() && isTopic(args[0]):
		return fmt.Errorf("%q is not a directory: to read the topic of that name, write --topic %[1]s", args[0])
	case len(args) > 0 && c.broker.Given(), len(args) == 0 && !c.broker.Available():
		return errors.New("consume needs either a log directory or --server")
	}
	return nil
}

// isTopic reports whether an argument can be the name of a topic, and is not a directory.
func isTopic(arg string) bool {
	info, err := os.Stat(arg)
	return topic.CheckName(arg) == nil && (err != nil || !info.IsDir())
}

// options has the flags that still have to be parsed.
type options struct {
	output, format, from, until, isolation string
	hasUntil                               bool
}

func (c *consumer) addFlags(cmd *cobra.Command, given *options) {
	flags := cmd.Flags()
	flags.StringSliceVar(&c.source.topics, "topic", nil, "`topic` (required); can be repeated, or separated by commas")
	flags.Int32Var(&c.source.index, "partition", 0, "only this partition of each topic (default all)")
	flags.StringVar(&given.from, "from", "earliest",
		"earliest, earliest-local, latest, an offset, -N for the last N records, a time, or a time ago such as -1h")
	flags.StringVar(&given.until, "until", "", "stop before this offset or time")
	flags.StringVar(&given.isolation, "isolation", log.ReadCommitted.String(), "read_committed or read_uncommitted")
	flags.Int64VarP(&c.max, "max", "n", 0, "print at most so many records; 0: all")
	flags.BoolVarP(&c.follow, "follow", "f", false, "wait for more at the end, until Ctrl-C")
	flags.StringVar(&c.groupName, "group", "",
		"with --server: read as a member of this consumer group, and commit what is printed")
	flags.StringVar(&c.shareGroup, "share-group", "",
		"with --server: read as a member of this share `group`, and accept what is printed")
	c.filter.addFlags(flags)
	c.broker.Add(cmd)
	c.broker.CompleteFlag(cmd, "topic", client.Topics)
	c.broker.CompleteFlag(cmd, "group", client.Groups)
	c.broker.CompleteFlag(cmd, "share-group", client.Groups)
	ui.CompleteChoices(cmd, "isolation", log.ReadUncommitted.String(), log.ReadCommitted.String())
	ui.OutputFlag(cmd, &given.output)
	flags.BoolVar(&c.print.text, "text", false, "with -o json: add keys and values as text")
	flags.StringVar(&given.format, "format", "", "print each record in this format, such as '%k %v\\n'")
	flags.BoolVar(&c.print.pretty, "pretty", false, "print whole values, and indent those that are JSON")
}

// consumer is one run of consume. Not safe for concurrent use.
type consumer struct {
	source     source // with a broker only its topics and index
	broker     client.Flags
	groupName  string
	shareGroup string
	from       startingPoint
	until      endingPoint
	filter     filter
	isolation  log.Isolation
	max        int64 // records; 0: all
	follow     bool
	print      recordPrinter
	stderr     io.Writer
	progress   *ui.Progress

	merged    []*partitionReader // partitions with a current record, ordered by its timestamp
	shown     int64              // records
	unmatched int64              // records that the filter left out
	ended     bool               // everything available was printed
	code      int                // exit code of partitions that failed while others were read

	holds map[topic.Partition]hold // for --follow
}

// parse checks the flags that cobra does not check.
func (c *consumer) parse(given options) (err error) {
	for _, name := range c.source.topics {
		if err := topic.CheckName(name); err != nil {
			return fmt.Errorf("--topic: %w", err)
		}
	}
	c.print.named = len(c.source.topics) > 1
	switch {
	case len(c.source.topics) == 0:
		return errors.New("consume needs --topic; 'oncelog topics DIR' lists the topics, 'oncelog topic list' those of a broker")
	case given.hasUntil && c.follow:
		return errors.New("--until and --follow exclude each other")
	case c.groupName != "" && len(c.source.dirs) > 0:
		return errors.New("--group needs --server")
	case c.groupName != "" && c.source.index != allPartitions:
		return errors.New("--group and --partition exclude each other: the group assigns the partitions")
	case c.max < 0:
		return fmt.Errorf("--max %d: want a number of records, or 0 for all", c.max)
	}
	if c.isolation, err = offline.ParseIsolation(given.isolation); err != nil {
		return err
	}
	if c.from, err = parseStartingPoint(given.from); err == nil && given.hasUntil {
		c.until, err = parseEndingPoint(given.until, c.from)
	}
	return err
}

// run prints the records, and then reports which were skipped.
func (c *consumer) run(ctx context.Context) error {
	c.source.fs = offline.Interruptible(ctx, c.source.fs, c.read)
	defer c.source.close()
	err := c.consume(ctx)
	c.progress.Done()
	if e := c.print.out.Flush(); e != nil && (err == nil || errors.Is(err, ui.ErrOutput)) {
		err = fmt.Errorf("write the output: %w", e)
	}
	c.reportLeftOut()
	if c.ended {
		c.reportEnds()
	}
	switch {
	case err != nil && ctx.Err() != nil && c.follow:
		return nil
	case err != nil && ctx.Err() != nil:
		return &ui.ExitError{Code: ui.ExitFailed, Err: c.stopped()}
	case err != nil:
		return &ui.ExitError{Code: exitCodeOf(err), Err: err}
	case c.code != ui.ExitOK:
		return &ui.ExitError{Code: c.code}
	}
	return nil
}

// exitCodeOf returns the exit code for an error of reading.
func exitCodeOf(err error) int {
	if offline.IsDamage(err) {
		return ui.ExitDamaged
	}
	return ui.ExitFailed
}

// consume prints the records from the starting point to the end, and with --follow also new
// ones.
func (c *consumer) consume(ctx context.Context) error {
	if err := c.source.open(); err != nil {
		return err
	}
	for {
		c.print.placed = len(c.source.partitions) > 1
		if err := c.drain(ctx); err != nil || c.full() || !c.follow {
			return err
		}
		if !slices.ContainsFunc(c.source.partitions, func(p *partitionReader) bool { return p.failed == nil }) {
			return nil // the errors were reported
		}
		if err := c.print.out.Flush(); err != nil {
			return ui.ErrOutput
		}
		if err := c.await(ctx); err != nil {
			return err
		}
	}
}

// begin reports partitions that could not be loaded, and sets the starting points of new
// partitions.
func (c *consumer) begin(ctx context.Context) error {
	var outside []error
	fresh := 0
	for _, p := range c.source.partitions {
		if p.failed != nil && !p.reported {
			if err := c.fail(p, p.failed); err != nil {
				return err
			}
		}
		if !p.fresh || p.failed != nil {
			continue
		}
		fresh++
		p.view.Isolation = c.isolation
		at, err := c.find(ctx, p)
		if err != nil && (ctx.Err() != nil || errors.Is(err, errRemovedFile)) {
			return err
		}
		if out, ok := errors.AsType[*rangeError](err); ok {
			outside = append(outside, err)
			at = out.nearest()
		} else if err != nil {
			if err = c.fail(p, err); err != nil {
				return err
			}
		}
		p.view.Position, p.fresh = at, false
	}
	c.from = startingPoint{} // partitions that are created later are read from their start
	if len(outside) > 0 && len(outside) == fresh {
		return outside[0]
	}
	for _, err := range outside {
		c.note("%v", err)
	}
	return nil
}

// fail stops reading a partition. If it is the only one, its error ends the run. Otherwise the
// error is reported, and the others are read.
func (c *consumer) fail(p *partitionReader, err error) error {
	p.failed, p.reported = err, true
	if len(c.source.partitions) == 1 {
		return err
	}
	c.progress.Done()
	c.note("%s: %v", p, err)
	c.code = max(c.code, exitCodeOf(err))
	return nil
}

// drain prints all available records. It loads the partitions again if files were removed.
func (c *consumer) drain(ctx context.Context) error {
	for try := 1; ; try++ {
		before := c.shown
		err := c.begin(ctx)
		if err == nil {
			err = c.merge(ctx)
		}
		if c.shown > before {
			try = 1
		}
		if !errors.Is(err, errRemovedFile) || try >= follow.Tries {
			return err
		}
		if err := c.source.load(); err != nil {
			return err
		}
	}
}

// merge prints the records of all partitions, ordered by timestamp. Each partition keeps its
// order.
func (c *consumer) merge(ctx context.Context) error {
	c.ended, c.merged = false, c.merged[:0]
	for _, p := range c.source.partitions {
		if err := c.advance(ctx, p); err != nil {
			return err
		}
	}
	for len(c.merged) > 0 && !c.full() {
		p := c.merged[0]
		c.merged = slices.Delete(c.merged, 0, 1)
		c.print.record(p.Partition, p.view.Record(), p.view.Batch().Timestamps(), p.view.Batch().LeaderEpoch())
		p.ready = false
		if c.shown++; c.full() {
			return nil
		}
		if err := c.advance(ctx, p); err != nil {
			return err
		}
	}
	c.ended = !c.full()
	return nil
}

// readBytes is how much is read at once from all partitions together, and readBytesMin the
// minimum for each.
const (
	readBytes    = 16 << 20
	readBytesMin = 64 << 10
)

// advance moves to the next record of a partition, and inserts the partition into merged.
func (c *consumer) advance(ctx context.Context, p *partitionReader) error {
	if p.failed != nil {
		return nil
	}
	there := p.ready
	for !there {
		if p.fetched == nil && c.print.out.Failed() {
			return ui.ErrOutput
		}
		var err error
		there, err = p.next(ctx, min(log.DefaultReadBytes, max(readBytes/len(c.source.partitions), readBytesMin)))
		if err != nil && (ctx.Err() != nil || errors.Is(err, errRemovedFile)) {
			return err
		}
		if err != nil {
			return c.fail(p, err)
		}
		if !there {
			break
		}
		if !c.filter.matches(p.view.Record()) {
			there, p.ready = false, false
			c.unmatched++
		}
	}
	if there {
		at := p.view.Record().Timestamp
		i, _ := slices.BinarySearchFunc(c.merged, at, func(o *partitionReader, at int64) int {
			if o.view.Record().Timestamp <= at {
				return -1
			}
			return 1
		})
		c.merged = slices.Insert(c.merged, i, p)
	}
	return nil
}

func (c *consumer) full() bool { return c.max > 0 && c.shown >= c.max }

// stopped returns the error of a run that Ctrl-C stopped.
func (c *consumer) stopped() error {
	switch n := len(c.source.partitions); {
	case n == 0 || c.shown == 0 && c.source.partitions[n-1].fresh:
		return errors.New("stopped before the first record")
	case n == 1:
		return fmt.Errorf("stopped: continue with %s", c.source.partitions[0].from(c.source.partitions[0].position()))
	}
	var all []string
	for _, p := range c.source.partitions {
		all = append(all, p.from(p.position()))
	}
	return fmt.Errorf("stopped: continue each partition with its own offset: %s", ui.JoinSome(all))
}

// read adds n bytes to the progress, and shows the position in the log.
func (c *consumer) read(n int) {
	name := strings.Join(c.source.topics, ", ")
	if len(c.source.partitions) == 1 && c.source.partitions[0].log != nil {
		p := c.source.partitions[0]
		name = fmt.Sprintf("%s: offset %d of %d", p, p.view.Position, p.log.Frontiers().LogEnd)
	}
	c.progress.Add(name, int64(n))
}
