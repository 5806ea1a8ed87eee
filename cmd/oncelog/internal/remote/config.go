package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// configs is one run of a subcommand of config.
type configs struct {
	Session
	topic, group string
	node, logger int32
	defaults     bool
	all, dryRun  bool

	kind  kmsg.ConfigResourceType
	name  string // as the protocol has it
	title string // for messages
}

// NewConfigCommand returns the command config.
func NewConfigCommand() *cobra.Command {
	c := &configs{}
	show := &cobra.Command{Use: "show [NAME...]", Short: "Show configurations", Long: configShowHelp, Example: configShowExamples, Args: cobra.ArbitraryArgs}
	c.Command(show, func([]string) error { return c.choose(show) }, c.show)
	show.Flags().BoolVar(&c.all, "all", false, "also those that have their default")
	set := &cobra.Command{Use: "set NAME=VALUE...", Short: "Set configurations", Long: configSetHelp, Example: configSetExamples, Args: cobra.MinimumNArgs(1)}
	c.Command(set, func(args []string) error {
		if i := slices.IndexFunc(args, func(a string) bool { return strings.Index(a, "=") < 1 }); i >= 0 {
			return fmt.Errorf("%q: want NAME=VALUE, such as retention.ms=86400000", args[i])
		}
		return c.choose(set)
	}, func(ctx context.Context, args []string) error {
		return c.alter(ctx, kmsg.IncrementalAlterConfigOpSet, args)
	})
	unset := &cobra.Command{Use: "unset NAME...", Short: "Return configurations to their defaults", Long: configUnsetHelp, Example: configUnsetExamples, Args: cobra.MinimumNArgs(1)}
	c.Command(unset, func(args []string) error {
		if i := slices.IndexFunc(args, func(a string) bool { return strings.Contains(a, "=") }); i >= 0 {
			return fmt.Errorf("%q: want a name without a value", args[i])
		}
		return c.choose(unset)
	}, func(ctx context.Context, args []string) error {
		if err := client.CheckConfigNames(ctx, c.Client, c.kind, c.name, args); err != nil {
			return c.about(err)
		}
		return c.alter(ctx, kmsg.IncrementalAlterConfigOpDelete, args)
	})
	for _, cmd := range []*cobra.Command{show, set, unset} {
		cmd.Flags().StringVar(&c.topic, "topic", "", "of the topic of this `name`")
		cmd.Flags().StringVar(&c.group, "group", "", "of the group of this `name`")
		cmd.Flags().BoolVar(&c.defaults, "defaults", false, "of all brokers, such as the defaults of topics")
		cmd.Flags().Int32Var(&c.node, "node", 0, "of the broker with this `id`")
		cmd.Flags().Int32Var(&c.logger, "logger", 0, "the log levels of the broker with this `id`")
		c.Broker.CompleteFlag(cmd, "topic", client.Topics)
		c.Broker.CompleteFlag(cmd, "group", client.Groups)
	}
	for _, cmd := range []*cobra.Command{set, unset} {
		cmd.Flags().BoolVar(&c.dryRun, "dry-run", false, "let the broker check the change, and change nothing")
	}
	return parent("config", "Show and change configurations while a broker runs", configHelp, show, set, unset)
}

// choose sets the resource that the flags name.
func (c *configs) choose(cmd *cobra.Command) error {
	given := 0
	one := func(is bool, kind kmsg.ConfigResourceType, name, title string) {
		if is {
			given, c.kind, c.name, c.title = given+1, kind, name, title
		}
	}
	node, logger := strconv.Itoa(int(c.node)), strconv.Itoa(int(c.logger))
	one(c.topic != "", kmsg.ConfigResourceTypeTopic, c.topic, fmt.Sprintf("topic %q", c.topic))
	one(c.group != "", kmsg.ConfigResourceTypeGroupConfig, c.group, fmt.Sprintf("group %q", c.group))
	one(c.defaults, kmsg.ConfigResourceTypeBroker, "", "the defaults of all brokers")
	one(cmd.Flags().Changed("node"), kmsg.ConfigResourceTypeBroker, node, "node "+node)
	one(cmd.Flags().Changed("logger"), kmsg.ConfigResourceTypeBrokerLogger, logger, "the log levels of node "+logger)
	if given != 1 {
		return errors.New("give one of --topic, --group, --defaults, --node and --logger")
	}
	return nil
}

// about names the resource in an error.
func (c *configs) about(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return fmt.Errorf("the broker has no %s: see 'oncelog topic list'", c.title)
	case err.Error() == "unknown broker": // the library does not export it
		return fmt.Errorf("%s: no broker of that id runs", c.title)
	}
	return fmt.Errorf("%s: %w", c.title, err)
}

// sourceWords says where a value is from, by the numbers of the protocol.
var sourceWords = map[kmsg.ConfigSource]string{1: "topic", 2: "node", 3: "all brokers", 4: "properties", 5: "default", 6: "logger", 8: "group"}

func (c *configs) show(ctx context.Context, names []string) error {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: c.kind, ResourceName: c.name}}
	response, err := request.RequestWith(ctx, c.Client)
	if err != nil {
		return c.about(err)
	}
	var all []kmsg.DescribeConfigsResponseResourceConfig
	for _, r := range response.Resources {
		all, err = append(all, r.Configs...), cmp.Or(err, refusal(r.ErrorCode, r.ErrorMessage))
	}
	if err != nil {
		return c.about(err)
	}
	slices.SortFunc(all, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return strings.Compare(a.Name, b.Name) })
	shown := map[string]bool{}
	for i := range all {
		one := &all[i]
		if slices.Contains(names, one.Name) || len(names) == 0 && (c.all || one.Source != kmsg.ConfigSourceDefaultConfig) {
			c.showOne(one)
			shown[one.Name] = true
		}
	}
	for _, name := range names {
		if !shown[name] {
			err = ui.AddError(err, c.about(fmt.Errorf("no configuration %q; --all shows those that there are", name)))
		}
	}
	if err == nil && len(shown) == 0 {
		c.Note("nothing is set for %s", c.title)
	}
	return err
}

func (c *configs) showOne(one *kmsg.DescribeConfigsResponseResourceConfig) {
	c.Out.Begin("config")
	c.Out.String("config", one.Name)
	c.Out.OptionalString("value", OrEmpty(one.Value))
	c.Out.String("source", cmp.Or(sourceWords[one.Source], word(one.Source)))
	c.Out.Bool("read_only", one.ReadOnly)
	c.Out.Bool("secret", one.IsSensitive)
	c.Out.End()
}

// alter sets or deletes configurations, all or none.
func (c *configs) alter(ctx context.Context, op kmsg.IncrementalAlterConfigOp, args []string) error {
	c.Broker.Announce()
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: c.kind, ResourceName: c.name}
	change := "unset"
	for _, arg := range args {
		one := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: arg, Op: op}
		if name, value, found := client.CutConfig(arg); found {
			one.Name, one.Value, change = name, &value, "set"
		}
		resource.Configs = append(resource.Configs, one)
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources, request.ValidateOnly = append(request.Resources, resource), c.dryRun
	response, err := request.RequestWith(ctx, c.Client)
	if err != nil {
		return c.about(err)
	}
	for _, r := range response.Resources {
		if err := refusal(r.ErrorCode, r.ErrorMessage); err != nil {
			return c.about(err)
		}
	}
	if c.dryRun {
		change = "would be " + change
	}
	for _, one := range resource.Configs {
		c.Out.Begin("change")
		c.Out.String("config", one.Name)
		c.Out.String("change", change)
		c.Out.End()
	}
	return nil
}
