package trimcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/groupcmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// trim is one run of 'topic trim'.
type trim struct {
	remote.Session
	name   string // of the topic
	before string
	only   []int32
	dryRun bool

	// before, parsed: an offset, or a time in ms.
	at     int64
	isTime bool
}

// cut is the change of the start of one partition.
type cut struct {
	partition     int32
	from, to, end int64
	confirms      bool // --before names the present start, which tiered storage may want to have confirmed
}

// NewCommand returns the subcommand trim of the command topic.
func NewCommand() *cobra.Command {
	t := &trim{}
	cmd := t.Command(&cobra.Command{
		Use: "trim TOPIC --before WHERE", Short: "Delete the oldest records of a topic", Long: trimHelp,
		Example: trimExamples, Args: cobra.ExactArgs(1), SuggestFor: []string{"trim-prefix"},
		ValidArgsFunction: t.Broker.Complete(client.Topics),
	}, t.parse, t.run)
	cmd.Flags().StringVar(&t.before, "before", "", "an offset, a time, a time ago such as -7d, or latest (required)")
	cmd.Flags().Int32SliceVar(&t.only, "partition", nil, "only these `partitions`, with commas between them")
	cmd.Flags().BoolVar(&t.dryRun, "dry-run", false, "show what would be deleted, and delete nothing")
	ui.CompleteChoices(cmd, "before", "latest")
	return cmd
}

// clockSkewMax is how far in the future a time may be and still count as the present.
const clockSkewMax = time.Minute

func (t *trim) parse(args []string) (err error) {
	t.name = args[0]
	switch t.before {
	case "":
		return errors.New("give --before, such as --before -7d or --before 1234")
	case "latest":
		return nil
	}
	if t.at, t.isTime, err = ui.ParseOffsetOrTime(t.before, "latest, "); err != nil {
		return fmt.Errorf("--before %q: %w", t.before, err)
	}
	if t.isTime && t.at > time.Now().Add(clockSkewMax).UnixMilli() {
		return fmt.Errorf("--before is %s, which is in the future: times are in UTC, and @ takes milliseconds; "+
			"--before latest deletes all records", ui.TimeText(t.at))
	}
	return nil
}

func (t *trim) run(ctx context.Context, _ []string) error {
	t.Admin.SetTimeoutMillis(int32(min(t.Broker.Timeout.Milliseconds(), math.MaxInt32)))
	t.Broker.Announce()
	cuts, err := t.plan(ctx)
	if err != nil {
		return fmt.Errorf("%w; nothing was deleted", err)
	}
	t.warnUnread(ctx, cuts)
	var offsets kadm.Offsets
	if t.dryRun {
		t.Note("dry run: nothing is deleted")
	} else {
		for _, c := range cuts {
			if c.to > c.from || c.confirms {
				offsets.AddOffset(t.name, c.partition, c.to, -1)
			}
		}
	}
	answers, failed := t.Admin.DeleteRecords(ctx, offsets)
	for _, c := range cuts {
		_, asked := offsets.Lookup(t.name, c.partition)
		switch a, answered := answers.Lookup(t.name, c.partition); {
		case !asked:
			t.show(c, false)
		case answered && a.Err == nil:
			c.to = a.LowWatermark
			t.show(c, c.to > c.from)
		default:
			reason := cmp.Or(a.Err, failed, errors.New("the broker did not answer for it"))
			err = ui.AddError(err, fmt.Errorf("trim %s-%d: %w", t.name, c.partition, reason))
		}
	}
	return err
}

func (t *trim) show(c cut, changed bool) {
	t.Out.Begin("trim")
	t.Out.String("topic", t.name)
	t.Out.Int("partition", int64(c.partition))
	t.Out.Int("old_start", c.from)
	t.Out.Int("new_start", c.to)
	t.Out.Int("high_watermark", c.end)
	t.Out.Int("offsets", c.to-c.from)
	t.Out.Bool("changed", changed)
	t.Out.End()
}

// plan returns the cut of each partition that the flags select.
func (t *trim) plan(ctx context.Context) (cuts []cut, err error) {
	partitions, err := client.PartitionNumbers(ctx, t.Admin, t.name, t.only)
	if err == nil {
		err = t.checkTrimmable(ctx)
	}
	if err != nil {
		return nil, err
	}
	// The ends come before the search by time. If that finds no record, the library asks for the end in a
	// second request, and its answer can include new records that must stay.
	starts, startErr := t.Admin.ListStartOffsets(ctx, t.name)
	ends, endErr := t.Admin.ListEndOffsets(ctx, t.name)
	targets := ends
	if t.isTime {
		targets, err = t.Admin.ListOffsetsAfterMilli(ctx, client.ListedTime(t.at), t.name)
	}
	scanner := client.Scanner{Flags: &t.Broker, Client: t.Client}
	for _, p := range partitions {
		var at [3]int64
		for i, listed := range []kadm.ListedOffsets{starts, ends, targets} {
			o, found := listed.Lookup(t.name, p)
			if at[i] = o.Offset; !found || o.Err != nil || o.Offset < 0 {
				reason := cmp.Or(o.Err, startErr, endErr, err, errors.New("the broker returned none"))
				return nil, fmt.Errorf("offsets of %s-%d: %w", t.name, p, reason)
			}
		}
		c := cut{partition: p, from: at[0], end: at[1], to: at[1]}
		if t.isTime {
			tp := topic.Partition{Topic: t.name, Index: p}
			var failed error
			if c.to, failed = scanner.AtTime(ctx, tp, t.at, at[2], c.end); failed != nil {
				return nil, fmt.Errorf("search %s by time: %w", tp, failed)
			}
		} else if t.before != "latest" {
			c.to, c.confirms = t.at, t.at == c.from && t.at > 0
		}
		if c.to > c.end {
			return nil, fmt.Errorf("--before %d: %s-%d ends at %d%s", c.to, t.name, p, c.end, cmp.Or(ui.TimeHint(c.to),
				": choose partitions with --partition, or delete all records with --before latest"))
		}
		c.to = max(c.to, c.from)
		cuts = append(cuts, c)
	}
	return cuts, nil
}

// unreadGroupsMax is how many groups warnUnread names.
const unreadGroupsMax = 10

// warnUnread names the groups that have not read all of the offsets that are deleted.
func (t *trim) warnUnread(ctx context.Context, cuts []cut) {
	ctx, cancel := t.Broker.Optional(ctx)
	defer cancel()
	ranges := map[topic.Partition]groupcmd.Cut{}
	for _, c := range cuts {
		ranges[topic.Partition{Topic: t.name, Index: c.partition}] = groupcmd.Cut{From: c.from, To: c.to}
	}
	losses, err := groupcmd.Losses(ctx, &t.Session, ranges)
	for _, l := range losses[:min(len(losses), unreadGroupsMax)] {
		if l.Share {
			t.Note("share group %q has not finished up to %d of the trimmed offsets", l.Group, l.Offsets)
		} else {
			t.Note("group %q has not read %d of the trimmed offsets", l.Group, l.Offsets)
		}
	}
	if len(losses) > unreadGroupsMax {
		t.Note("%d more groups have not read all of them", len(losses)-unreadGroupsMax)
	}
	if err != nil {
		t.Note("it is unknown whether all groups have read these records: %v", err)
	}
}

// checkTrimmable returns an error for a topic that the broker would refuse to trim, so that a dry run
// reports it too.
func (t *trim) checkTrimmable(ctx context.Context) error {
	if (topic.Partition{Topic: t.name}).Internal() {
		return fmt.Errorf("topic %q holds the state of groups or transactions, and cannot be trimmed", t.name)
	}
	// A user may have the right to delete records but not to read the configuration. The broker decides then.
	all, _ := t.Admin.DescribeTopicConfigs(ctx, t.name)
	for _, r := range all {
		for _, c := range r.Configs {
			if c.Key == "cleanup.policy" && strings.TrimSpace(c.MaybeValue()) == "compact" {
				return fmt.Errorf("topic %q is compacted, so old records can be the current values of their keys: "+
					"to trim it anyway, set cleanup.policy=[compact,delete], which also enables retention", t.name)
			}
		}
	}
	return nil
}
