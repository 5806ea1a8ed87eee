package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// NewTopicCommand returns the command topic.
func NewTopicCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "topic",
		Short:   "List, create, change, trim and delete the topics of a broker",
		Long:    topicHelp + topicHelpEnd,
		Example: topicListExamples + "\n" + topicCreateExamples,
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	t := &topicAdmin{ping: (*kgo.Client).Ping}
	list := t.command("list", "List the topics", topicSizesHelp, topicListExamples, t.list)
	list.Args = ui.Usage(cobra.NoArgs)
	list.PreRun = func(*cobra.Command, []string) { t.ping = t.findLeader }
	create := t.command("create TOPIC...", "Create topics", topicSeveralHelp, topicCreateExamples, t.create)
	create.Flags().Int32Var(&t.partitions, "partitions", 0, "number of partitions (default the broker's)")
	create.Flags().Int16Var(&t.replicas, "replicas", 0, "replication factor (default the broker's)")
	alter := t.command("alter TOPIC", "Add partitions to a topic, or change its configuration", "",
		topicAlterExamples, t.alter)
	alter.Flags().Int32Var(&t.partitions, "partitions", 0, "new number of partitions, larger than before")
	alter.Flags().StringArrayVar(&t.unset, "unset", nil, "return the configuration `NAME` to its default; can be repeated")
	for _, c := range []*cobra.Command{create, alter} {
		c.Flags().StringArrayVar(&t.set, "config", nil, "set a configuration, `NAME=VALUE`; can be repeated")
	}
	describe := t.command("describe TOPIC", "Show the partitions of a topic, and what is configured for it",
		topicSizesHelp, topicDescribeExamples, t.describe)
	remove := t.command("delete TOPIC...", "Delete topics with all their records", topicSeveralHelp,
		topicDeleteExamples, t.delete)
	create.Args, remove.Args = ui.Usage(cobra.MinimumNArgs(1)), ui.Usage(cobra.MinimumNArgs(1))
	cmd.AddCommand(list, create, alter, describe, remove)
	return cmd
}

// topicAdmin is one run of a subcommand of topic.
type topicAdmin struct {
	ui.Session
	broker     Flags
	ping       pinger
	leaderless []int // indexes of the servers that have answered, if none knows a leader
	client     *kgo.Client
	admin      *kadm.Client
	names      []string // the arguments, each once
	name       string   // the first of them
	partitions int32
	replicas   int16
	set, unset []string
	configs    map[string]*string // set, parsed
}

// command returns a subcommand that connects to the broker and calls run.
func (t *topicAdmin) command(use, short, details, examples string, run func(context.Context) error) *cobra.Command {
	cmd := &cobra.Command{
		Use: use + " --server HOST:PORT", Short: short, Long: short + "." + details + topicHelpEnd,
		Example: examples, Args: ui.Usage(cobra.ExactArgs(1)),
	}
	t.broker.Add(cmd)
	cmd.ValidArgsFunction = t.broker.Complete(Topics)
	t.Bind(cmd, func(ctx context.Context, args []string) error {
		if err := t.parse(args); err != nil {
			return ui.UsageError(cmd, err)
		}
		client, err := t.broker.connect(ctx, t.ping)
		if err != nil {
			return err
		}
		defer client.Close()
		t.client, t.admin = client, kadm.NewClient(client)
		t.admin.SetTimeoutMillis(int32(min(t.broker.Timeout.Milliseconds(), math.MaxInt32)))
		return errors.Join(t.broker.Within(ctx, run), t.Out.Flush())
	})
	return cmd
}

func (t *topicAdmin) parse(args []string) error {
	if len(args) > 0 {
		t.name = args[0]
	}
	t.names = slices.Compact(slices.Sorted(slices.Values(args)))
	if t.partitions < 0 || t.replicas < 0 {
		return errors.New("--partitions and --replicas cannot be negative")
	}
	t.configs = map[string]*string{}
	for _, one := range t.set {
		name, value, found := CutConfig(one)
		if !found {
			return fmt.Errorf("--config %q: want NAME=VALUE, such as retention.ms=86400000", one)
		}
		if before := t.configs[name]; before != nil && *before != value {
			return fmt.Errorf("--config gives %s two values: write a list as %[1]s=[a,b]", name)
		}
		t.configs[name] = &value
	}
	return nil
}

// findLeader asks one server after the other, until one knows a leader. It notes those that know none.
func (t *topicAdmin) findLeader(client *kgo.Client, ctx context.Context) (last error) {
	for i, server := range client.SeedBrokers() {
		resp, err := askMetadata(ctx, server, false)
		switch {
		case err != nil:
			last = err
		case resp.ControllerID >= 0:
			t.leaderless = nil
			return nil
		default:
			t.leaderless = append(t.leaderless, i)
		}
	}
	if len(t.leaderless) > 0 {
		return nil
	}
	return last
}

// allTopics returns the topics of the cluster, or without a leader those that a node has.
func (t *topicAdmin) allTopics(ctx context.Context) (kadm.TopicDetails, error) {
	if len(t.leaderless) == 0 {
		return t.admin.ListTopicsWithInternal(ctx)
	}
	client, err := t.broker.Client() // A node without a leader closes the connection after its response.
	if err != nil {
		return nil, err
	}
	defer client.Close()
	resp, err := askMetadata(ctx, client.SeedBrokers()[t.leaderless[0]], true)
	if err != nil || resp.ControllerID >= 0 { // The ordinary request is repeated until a node can answer it.
		return t.admin.ListTopicsWithInternal(ctx)
	}
	ui.Note(t.Stderr, "the list may be outdated, because the node knows no leader: see 'oncelog cluster status'")
	topics := kadm.TopicDetails{}
	for _, described := range resp.Topics {
		if described.Topic == nil {
			continue
		}
		d := kadm.TopicDetail{Topic: *described.Topic, IsInternal: described.IsInternal, Partitions: kadm.PartitionDetails{}}
		d.Err = kerr.ErrorForCode(described.ErrorCode)
		for _, p := range described.Partitions {
			d.Partitions[p.Partition] = kadm.PartitionDetail{Topic: d.Topic, Partition: p.Partition, Leader: p.Leader, Replicas: p.Replicas}
		}
		topics[d.Topic] = d
	}
	return topics, nil
}

func (t *topicAdmin) list(ctx context.Context) error {
	topics, err := t.allTopics(ctx)
	if err == nil && len(topics) == 0 {
		fmt.Fprintln(t.Stderr, "oncelog: the broker shows no topics")
	}
	sizes := t.sizesOf(ctx, topics)
	for _, d := range topics.Sorted() {
		if failure := lookupErr(d); failure != nil {
			err = ui.AddError(err, topicError(d.Topic, failure, ""))
			continue
		}
		t.Out.Begin("topic")
		t.Out.String("topic", d.Topic)
		t.Out.Int("partitions", int64(len(d.Partitions)))
		t.Out.Int("replicas", int64(d.Partitions.NumReplicas()))
		t.Out.Bool("internal", d.IsInternal)
		sizes.show(t.Out, d.Topic, d.Partitions.Numbers()...)
		t.Out.End()
	}
	return err
}

// TopicDetail returns the partitions of a topic and their leaders.
func TopicDetail(ctx context.Context, admin *kadm.Client, name string) (kadm.TopicDetail, error) {
	topics, err := admin.ListTopicsWithInternal(ctx, name)
	return topics[name], topicError(name, errors.Join(err, lookupErr(topics[name])), "")
}

// lookupErr returns why a topic is not described. A node of release 0.10.0 without a leader gives an error, but lists
// the partitions, and the requests for them then wait for a leader.
func lookupErr(d kadm.TopicDetail) error {
	if errors.Is(d.Err, kerr.LeaderNotAvailable) && len(d.Partitions) > 0 {
		return nil
	}
	return d.Err
}

// PartitionNumbers returns the given partitions of a topic in order, or all its partitions if none is given.
// It fails if the topic or a partition does not exist.
func PartitionNumbers(ctx context.Context, admin *kadm.Client, name string, only []int32) ([]int32, error) {
	d, err := TopicDetail(ctx, admin, name)
	if err != nil {
		return nil, err
	}
	if len(only) == 0 {
		only = d.Partitions.Numbers()
	}
	for _, p := range only {
		if _, found := d.Partitions[p]; !found {
			return nil, fmt.Errorf("topic %q has no partition %d: it has 0 to %d", name, p, len(d.Partitions)-1)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(only))), nil
}

func (t *topicAdmin) describe(ctx context.Context) error {
	d, err := TopicDetail(ctx, t.admin, t.name)
	if err != nil {
		return err
	}
	starts, startErr := t.admin.ListStartOffsets(ctx, t.name)
	stable, stableErr := t.admin.ListCommittedOffsets(ctx, t.name)
	ends, endErr := t.admin.ListEndOffsets(ctx, t.name)
	sizes := t.sizesOf(ctx, kadm.TopicDetails{t.name: d})
	for _, p := range d.Partitions.Sorted() {
		offset := func(name string, of kadm.ListedOffsets) {
			o, found := of.Lookup(t.name, p.Partition)
			t.Out.OptionalInt(name, o.Offset, found && o.Err == nil)
		}
		t.Out.Begin("partition")
		t.Out.Int("partition", int64(p.Partition))
		t.Out.OptionalInt("leader", int64(p.Leader), p.Leader >= 0)
		t.Out.Object("replicas", p.Replicas)
		t.Out.Object("in_sync", p.ISR)
		offset("log_start", starts)
		offset("last_stable", stable)
		offset("high_watermark", ends)
		sizes.show(t.Out, t.name, p.Partition)
		t.Out.End()
	}
	err = cmp.Or(startErr, stableErr, endErr, starts.Error(), stable.Error(), ends.Error())
	return errors.Join(topicError(t.name, err, ""), t.describeConfigs(ctx))
}

// describeConfigs prints the configurations that the topic sets itself.
func (t *topicAdmin) describeConfigs(ctx context.Context) error {
	all, err := t.admin.DescribeTopicConfigs(ctx, t.name)
	for _, r := range all {
		err = ui.AddError(err, topicError(t.name, r.Err, r.ErrMessage))
		slices.SortFunc(r.Configs, func(a, b kadm.Config) int { return strings.Compare(a.Key, b.Key) })
		for _, c := range r.Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				t.Out.Begin("config")
				t.Out.String("config", c.Key)
				t.Out.String("value", c.MaybeValue())
				t.Out.End()
			}
		}
	}
	return err
}

func (t *topicAdmin) create(ctx context.Context) error {
	all, err := t.admin.CreateTopics(ctx, cmp.Or(t.partitions, -1), cmp.Or(t.replicas, -1), t.configs, t.names...)
	return t.doneEach("created", func(name string) (string, error) {
		r, missing := all.On(name, nil)
		return r.ErrMessage, cmp.Or(err, missing, r.Err)
	})
}

// alter changes the configuration first, because new partitions cannot be taken back.
func (t *topicAdmin) alter(ctx context.Context) error {
	t.broker.Announce()
	var changes []kadm.AlterConfig
	for name, value := range t.configs {
		changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value})
	}
	for _, name := range t.unset {
		changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
	}
	if len(changes) == 0 && t.partitions == 0 {
		return errors.New("nothing to change: give --partitions, --config or --unset")
	}
	if err := CheckConfigNames(ctx, t.client, kmsg.ConfigResourceTypeTopic, t.name, t.unset); err != nil {
		return topicError(t.name, err, "")
	}
	if len(changes) > 0 {
		all, err := t.admin.AlterTopicConfigs(ctx, changes, t.name)
		r, missing := all.On(t.name, nil)
		err = t.done(t.name, "configured", cmp.Or(err, missing, r.Err), r.ErrMessage)
		if err != nil || t.partitions == 0 {
			return err
		}
	}
	all, err := t.admin.UpdatePartitions(ctx, int(t.partitions), t.name)
	r, missing := all.On(t.name, nil)
	return t.done(t.name, "partitions added", cmp.Or(err, missing, r.Err), r.ErrMessage)
}

func (t *topicAdmin) delete(ctx context.Context) error {
	if err := checkNoDirectory(t.names); err != nil {
		return err
	}
	t.broker.Announce()
	all, err := t.admin.DeleteTopics(ctx, t.names...)
	return t.doneEach("deleted", func(name string) (string, error) {
		r, missing := all.On(name, nil)
		return r.ErrMessage, cmp.Or(err, missing, r.Err)
	})
}

// checkNoDirectory refuses several names if one of them is a path or a data directory. Other commands take a
// directory as their first argument, and here the remaining arguments would be deleted on the default broker.
func checkNoDirectory(names []string) error {
	if len(names) == 1 {
		return nil
	}
	for _, name := range names {
		if err := topic.CheckName(name); err != nil {
			return fmt.Errorf("%w; nothing was deleted, and this command takes no directory", err)
		}
		if _, err := os.Stat(filepath.Join(name, datadir.LockFile)); err == nil {
			return fmt.Errorf("%q is a data directory, and this command takes only topics of a broker; "+
				"nothing was deleted: if a topic has this name, delete it alone", name)
		}
	}
	return nil
}

// doneEach reports the change or the error of each topic, and returns an error if any topic failed.
func (t *topicAdmin) doneEach(change string, answer func(name string) (message string, err error)) error {
	failed := 0
	for _, name := range t.names {
		message, err := answer(name)
		if err = t.done(name, change, err, message); len(t.names) == 1 {
			return err
		}
		if err != nil {
			ui.Note(t.Stderr, "%v", t.broker.Explain(err))
			failed++
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d topics could not be %s", failed, len(t.names), change)
	}
	return nil
}

// done prints a change, or returns the error with which the broker refused it.
func (t *topicAdmin) done(name, change string, err error, message string) error {
	if err == nil {
		t.Out.Begin("change")
		t.Out.String("topic", name)
		t.Out.String("change", change)
		t.Out.End()
	}
	return topicError(name, err, message)
}
