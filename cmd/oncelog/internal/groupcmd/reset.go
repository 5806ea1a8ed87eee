package groupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// reset is one run of 'group reset'.
type reset struct {
	broker
	topics     []string
	partitions []int32
	to         string
	by         int64
	dryRun     bool

	// to, parsed: an offset, or a time in ms. Neither is negative.
	offset, millis int64
	isTime         bool
}

func newResetCommand() *cobra.Command {
	r := &reset{broker: broker{&remote.Session{}}}
	cmd := &cobra.Command{Use: "reset GROUP {--to WHERE | --by N}", Short: "Move the committed offsets of a group", Long: groupResetHelp,
		Example: groupResetExamples, Args: cobra.ExactArgs(1), ValidArgsFunction: r.Broker.Complete(client.Groups)}
	r.Command(cmd, func([]string) error { return r.parse(cmd.Flags().Changed("by")) }, r.run)
	cmd.Flags().StringVar(&r.to, "to", "", "earliest, latest, an offset, a time or @milliseconds")
	cmd.Flags().Int64Var(&r.by, "by", 0, "move by this many offsets; a negative number moves back")
	cmd.Flags().StringArrayVar(&r.topics, "topic", nil, "all partitions of this `topic`; can be repeated (default those with an offset)")
	cmd.Flags().Int32SliceVar(&r.partitions, "partition", nil, "only these `partitions` of --topic, with commas between them")
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "show what would change, and change nothing")
	r.Broker.CompleteFlag(cmd, "topic", client.Topics)
	ui.CompleteChoices(cmd, "to", "earliest", "latest")
	return cmd
}

func (r *reset) parse(shifts bool) (err error) {
	switch {
	case shifts == (r.to != ""):
		return errors.New("give either --to or --by")
	case len(r.partitions) > 0 && len(r.topics) != 1:
		return errors.New("--partition needs one --topic")
	case shifts || r.to == "earliest" || r.to == "latest":
		return nil
	}
	if r.millis, r.isTime, err = ui.ParseMillis(r.to); err == nil && !r.isTime {
		r.offset, err = ui.ParseDigits(r.to)
	}
	if errors.Is(err, ui.ErrSeconds) {
		return fmt.Errorf("--to %q: %w", r.to, err)
	}
	if err != nil {
		return fmt.Errorf("--to %q: want earliest, latest, an offset, a time like '2026-01-02 15:04' (UTC), or one like @1700000000000", r.to)
	}
	r.millis = max(r.millis, 0)
	return nil
}

// move is the change of one offset.
type move struct {
	topic     string
	partition int32
	from, to  int64 // from is −1 if nothing was committed
	remote.Extent
}

func (r *reset) run(ctx context.Context, args []string) error {
	name := args[0]
	g, err := r.group(ctx, name)
	switch {
	case errors.Is(err, errNoGroup) && len(r.topics) > 0 && name != "":
		r.Note("the broker shows no group %q: it is new", name)
	case err != nil:
		return err
	case len(g.members) > 0 && r.dryRun:
		r.Note("group %q has members: stop its consumers before the reset", name)
	case len(g.members) > 0:
		return fmt.Errorf("group %q has members, which would overwrite the offsets: stop its consumers first; 'oncelog group describe' shows them", name)
	}
	moves, err := r.plan(ctx, name)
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
	for done := 0; done < len(moves); {
		some := moves[done : done+movesInCommit(name, moves[done:])]
		answers, failed := r.commit(ctx, name, some)
		if failed != nil {
			return ui.AddError(err, fmt.Errorf("commit the offsets of group %q, after %d of %d: %w", name, done, len(moves), failed))
		}
		for _, m := range some {
			if c, answered := answers.Lookup(m.topic, m.partition); c.Err != nil || !answered {
				err = ui.AddError(err, fmt.Errorf("%s-%d was not reset: %w", m.topic, m.partition, cmp.Or(c.Err, errors.New("the broker did not answer for it"))))
			} else {
				r.show(&m)
			}
		}
		done += len(some)
	}
	return err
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
		if bytes += len(group) + len(moves[i].topic) + recordOverhead; bytes > commitBytesMax {
			return max(i, 1)
		}
	}
	return len(moves)
}

// commit commits the new offsets of some moves. If the broker refuses them as too large, which Kafka
// reports as an unknown error, it commits each half by itself.
func (r *reset) commit(ctx context.Context, group string, moves []move) (kadm.OffsetResponses, error) {
	var offsets kadm.Offsets
	for _, m := range moves {
		offsets.AddOffset(m.topic, m.partition, m.to, -1)
	}
	answers, err := r.Admin.CommitOffsets(ctx, group, offsets)
	refused := answers.Error()
	if err != nil || len(moves) == 1 || !errors.Is(refused, kerr.UnknownServerError) && !errors.Is(refused, kerr.InvalidCommitOffsetSize) {
		return answers, err
	}
	for half := range slices.Chunk(moves, (len(moves)+1)/2) {
		more, err := r.commit(ctx, group, half)
		if err != nil {
			return nil, err
		}
		more.Each(func(o kadm.OffsetResponse) { answers.Add(o) })
	}
	return answers, nil
}

func (r *reset) show(m *move) {
	r.Out.Begin("reset")
	r.Out.String("topic", m.topic)
	r.Out.Int("partition", int64(m.partition))
	r.Out.OptionalInt("old_offset", m.from, m.from >= 0)
	r.Out.Int("new_offset", m.to)
	r.Out.Int("log_start", m.Start)
	r.Out.Int("log_end", m.End)
	r.Out.Int("lag", m.End-m.to)
	r.Out.Bool("changed", !r.dryRun)
	r.Out.End()
}

// plan returns the move of each partition that the flags select.
func (r *reset) plan(ctx context.Context, name string) (moves []move, err error) {
	committed, err := r.Admin.FetchOffsets(ctx, name)
	if err = cmp.Or(err, committed.Error()); err != nil {
		return nil, fmt.Errorf("offsets of group %q: %w", name, err)
	}
	partitions := committed.Partitions()
	if len(r.topics) > 0 {
		if partitions, err = r.Partitions(ctx, r.topics, r.partitions...); err != nil {
			return nil, err
		}
	}
	if len(partitions) == 0 {
		return nil, fmt.Errorf("group %q has no offsets: name a topic with --topic", name)
	}
	var atTime kadm.ListedOffsets
	if r.isTime {
		if r.millis > time.Now().Add(time.Hour).UnixMilli() { // as with microseconds, or a wrong year
			r.Note("--to is %s, which is in the future; times are in UTC, and @ takes milliseconds", ui.TimeText(r.millis))
		}
		if atTime, err = r.Admin.ListOffsetsAfterMilli(ctx, r.millis, partitions.Topics()...); cmp.Or(err, atTime.Error()) != nil {
			return nil, fmt.Errorf("offsets at %s: %w", ui.TimeText(r.millis), cmp.Or(err, atTime.Error()))
		}
	}
	e, err := r.Extents(ctx, partitions.Topics())
	if err != nil {
		return nil, err
	}
	for _, t := range partitions.Sorted() {
		for _, p := range t.Partitions {
			m := move{topic: t.Topic, partition: p, from: -1, Extent: e.Of(t.Topic, p)}
			if c, found := committed.Lookup(t.Topic, p); found {
				m.from = c.At
			}
			if err := r.aim(&m, atTime[t.Topic][p].Offset); err != nil {
				return nil, err
			}
			moves = append(moves, m)
		}
	}
	return moves, nil
}

// aim sets the new offset. One outside of the partition becomes its nearest end, as with Kafka's tool.
func (r *reset) aim(m *move, atTime int64) error {
	switch {
	case !m.Known:
		return fmt.Errorf("the broker has no partition %s-%d: choose the others with --topic", m.topic, m.partition)
	case r.to == "earliest":
		m.to = m.Start
	case r.to == "latest":
		m.to = m.End
	case r.isTime:
		m.to = atTime
	case r.to != "":
		m.to = r.offset
	case m.from < 0:
		return fmt.Errorf("--by: the group has no offset for %s-%d", m.topic, m.partition)
	default:
		m.to = m.from + min(r.by, m.End+1) // which cannot overflow
	}
	if inside := min(max(m.to, m.Start), m.End); inside != m.to {
		r.Note("%s-%d starts at %d and ends at %d: its offset becomes %d", m.topic, m.partition, m.Start, m.End, inside)
		m.to = inside
	}
	return nil
}
