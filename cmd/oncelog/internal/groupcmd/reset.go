package groupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/source"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouplag"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/internal/store/scan"
)

// positions has a number for each of some partitions, such as the committed offsets of a group.
type positions = map[topic.Partition]int64

// move is the change of one offset. from and to are grouplag.NoOffset if the group has none.
type move struct {
	topic.Partition
	from, to int64
	metadata string // of the new offset
	remote.Extent
}

// standing is what a reset needs to know about a group.
type standing struct {
	members int       // that are active
	offsets positions // committed offsets, or the start offsets of a share group
	share   bool
	// isPipeline is set if a pipeline has committed offsets. The new ones get its mark too, or they could expire before it runs.
	isPipeline bool
}

// editor reads and changes the offsets of groups, on a broker or in a directory.
type editor interface {
	// announce names the cluster or the directory on standard error.
	announce()
	// committed returns the standing of a group, or errNoGroup.
	committed(ctx context.Context, group string) (standing, error)
	// partitions returns the given partitions of the topics, or all their partitions if none is given.
	partitions(ctx context.Context, topics []string, only []int32) ([]topic.Partition, error)
	// setExtents sets the extents of the moves. Call it before records and offsetsAt.
	setExtents(ctx context.Context, moves []move) error
	// records returns the records of a partition, including aborted ones.
	records(tp topic.Partition) scan.Partition
	// offsetsAt returns the offset of the first record that is not older than each time in ms, or the end.
	offsetsAt(ctx context.Context, times, ends positions) (positions, error)
	// write commits the new offsets and deletes those of removals. It calls done for each stored move.
	write(ctx context.Context, group string, commits, removals []move, done func(*move)) error
	// restart is write for a share group.
	restart(ctx context.Context, group string, moves []move, done func(*move)) error
}

// targetKind is the way in which the command line gives the new offsets.
type targetKind uint8

const (
	toEarliest targetKind = iota
	toLatest
	toOffset
	toTime
	byOffsets
	byTime
	toGroup
	toFile
)

// reset is one run of 'group reset'.
type reset struct {
	source.Run
	editor editor
	topics []string
	only   []int32
	dryRun bool
	share  bool // a new group is a share group

	kind     targetKind
	amount   int64      // offset, time in ms, or the difference of either
	other    string     // group of --to-group, or name of the file
	file     offsetFile // of --to-file or --undo
	restores bool       // --undo

	group string // that is reset
}

// targetFlags are the flags that give the new offsets.
var targetFlags = []string{"to", "by", "to-group", "to-file", "undo"}

func newResetCommand() *cobra.Command {
	r := &reset{}
	cmd := &cobra.Command{
		Use: "reset {DIR | --server HOST:PORT} GROUP", Short: "Move the committed offsets of a group",
		Long: groupResetHelp, Example: groupResetExamples, Args: cobra.ExactArgs(2),
		ValidArgsFunction: r.Broker.Complete(client.Groups), SuggestFor: []string{"seek"},
	}
	r.Command(cmd, 1, func() error { return r.parse(cmd) }, r.run)
	flags := cmd.Flags()
	flags.String("to", "", "earliest, latest, an offset, a time, or a time ago such as -1h")
	flags.String("by", "", "move by a number of offsets, or by a time such as -1h; a negative amount moves back")
	flags.String("to-group", "", "copy the offsets of this `group`")
	flags.String("to-file", "", "set the offsets in this `file`; - is standard input")
	flags.String("undo", "", "restore the old offsets from this `file` with the output of a reset")
	flags.StringArrayVar(&r.topics, "topic", nil,
		"all partitions of this `topic`; can be repeated (default those with an offset)")
	flags.Int32SliceVar(&r.only, "partition", nil, "only these `partitions` of --topic, with commas between them")
	flags.BoolVar(&r.dryRun, "dry-run", false, "show what would change, and change nothing")
	flags.BoolVar(&r.share, "share", false, "make a new group a share group")
	r.Broker.CompleteFlag(cmd, "topic", client.Topics)
	r.Broker.CompleteFlag(cmd, "to-group", client.Groups)
	ui.CompleteChoices(cmd, "to", "earliest", "latest")
	return cmd
}

func (r *reset) parse(cmd *cobra.Command) error {
	var given []string
	for _, name := range targetFlags {
		if cmd.Flags().Changed(name) {
			given = append(given, name)
		}
	}
	switch {
	case len(given) != 1:
		return errors.New("give either --to or --by, or one of --to-group, --to-file and --undo")
	case len(r.only) > 0 && len(r.topics) != 1:
		return errors.New("--partition needs one --topic")
	}
	r.group = cmd.Flags().Arg(cmd.Flags().NArg() - 1)
	value := cmd.Flag(given[0]).Value.String()
	if err := r.parseTarget(given[0], value, cmd.InOrStdin()); err != nil {
		return fmt.Errorf("--%s %q: %w", given[0], value, err)
	}
	return nil
}

func (r *reset) parseTarget(flag, value string, stdin io.Reader) (err error) {
	switch {
	case flag == "to-group":
		r.kind, r.other = toGroup, value
	case flag == "to-file" || flag == "undo":
		r.kind, r.other, r.restores = toFile, value, flag == "undo"
		r.file, err = readOffsetFile(value, stdin, r.group, r.restores)
	case flag == "by":
		if d, ok := ui.ParseDuration(value); ok {
			r.kind, r.amount = byTime, d.Milliseconds()
			return nil
		}
		r.kind = byOffsets
		if r.amount, err = strconv.ParseInt(strings.TrimSpace(value), 10, 64); err != nil {
			return errors.New("want a number of offsets such as -10, or a time such as -1h or 30m")
		}
	case value == "earliest":
		r.kind = toEarliest
	case value == "latest":
		r.kind = toLatest
	default:
		at, isTime, err := ui.ParseOffsetOrTime(value, "earliest, latest, ")
		r.kind, r.amount = toOffset, at
		if isTime {
			r.kind = toTime
		}
		return err
	}
	return err
}

func (r *reset) run(ctx context.Context, args []string) error {
	name := args[0]
	if r.restores {
		if err := r.file.checkUndo(name); err != nil {
			return fmt.Errorf("--undo %q: %w; nothing was changed", r.other, err)
		}
	}
	if r.editor = newBrokerEditor(&r.Session); r.View != nil {
		r.editor = directories{r.View}
	}
	r.editor.announce()
	g, err := r.editor.committed(ctx, name)
	mayBeNew := name != "" && (len(r.topics) > 0 || r.kind == toGroup || r.kind == toFile)
	switch {
	case errors.Is(err, errNoGroup) && mayBeNew:
		r.Note("there is no group %q: it is new", name)
	case err != nil:
		return err
	case r.share && !g.share:
		return fmt.Errorf("--share: %q is a consumer group; choose another name, or delete it first", name)
	case g.members > 0 && r.dryRun:
		r.Note("group %q has members: stop its consumers before the reset", name)
	case g.members > 0:
		return fmt.Errorf("group %q has members, which would overwrite the offsets: stop its consumers first; "+
			"'oncelog group describe %s' shows them", name, ui.LastArgument(name))
	}
	r.remark(g.offsets)
	moves, err := r.plan(ctx, name, g.offsets)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if r.dryRun {
		r.Note("dry run: nothing is changed")
		for i := range moves {
			r.show(&moves[i])
		}
		return nil
	}
	var commits, removals []move
	for _, m := range moves {
		if g.isPipeline {
			m.metadata = offsets.PipelineMark
		}
		switch {
		case m.to != grouplag.NoOffset:
			commits = append(commits, m)
		case m.from != grouplag.NoOffset:
			removals = append(removals, m)
		default:
			r.show(&m)
		}
	}
	if g.share || r.share {
		return r.editor.restart(ctx, name, slices.Concat(commits, removals), r.show)
	}
	return r.editor.write(ctx, name, commits, removals, r.show)
}

// remark points out a target that is probably not what the user wants.
func (r *reset) remark(committed positions) {
	moved := 0
	for tp, after := range r.file.applied {
		if offsetOf(committed, tp) != after {
			moved++
		}
	}
	switch {
	case r.kind == toTime && r.amount > time.Now().Add(time.Hour).UnixMilli(): // as with microseconds, or a wrong year
		r.Note("--to is %s, which is in the future; times are in UTC, and @ takes milliseconds", ui.TimeText(r.amount))
	case r.kind == toOffset && ui.TimeHint(r.amount) != "":
		r.Note("--to %d is taken as an offset%s", r.amount, ui.TimeHint(r.amount))
	case r.restores && moved > 0:
		r.Note("in %d of %d partitions the group is not where that reset left it", moved, len(r.file.applied))
	case !r.restores && len(r.file.applied) > 0:
		r.Note("--to-file sets the new offsets of that reset again; --undo restores the old ones")
	}
}

// offsetOf returns the offset of a partition, or grouplag.NoOffset.
func offsetOf(offsets positions, tp topic.Partition) int64 {
	if at, found := offsets[tp]; found && at >= 0 {
		return at
	}
	return grouplag.NoOffset
}

func (r *reset) show(m *move) {
	lag, _ := grouplag.Of(m.to, m.Start, m.End) // A new offset is never beyond the end.
	r.Out.Begin("reset")
	r.Out.String("topic", m.Topic)
	r.Out.Int("partition", int64(m.Index))
	r.Out.OptionalInt("old_offset", m.from, m.from >= 0)
	r.Out.OptionalInt("new_offset", m.to, m.to >= 0)
	r.Out.Int("log_start", m.Start)
	r.Out.Int("log_end", m.End)
	r.Out.Int("lag", lag)
	r.Out.Bool("changed", !r.dryRun && m.to != m.from)
	r.Out.Bool("dry_run", r.dryRun)
	r.Out.String("group", r.group)
	r.Out.End()
}

// A broker stores the offsets of one commit in one batch, of at most 1 MiB unless it is configured
// otherwise. Each record has the names of the group and the topic.
const (
	commitBytesMax = 512 << 10
	recordOverhead = 64
)

// movesInCommit returns how many of the first moves fit into one commit, and at least one.
func movesInCommit(group string, moves []move) int {
	bytes := 0
	for i := range moves {
		if bytes += len(group) + len(moves[i].Topic) + recordOverhead; bytes > commitBytesMax {
			return max(i, 1)
		}
	}
	return len(moves)
}
