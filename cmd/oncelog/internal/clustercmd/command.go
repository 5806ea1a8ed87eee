package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// NewCommand returns the command cluster.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cluster",
		Short:   "Show and change the nodes of a cluster",
		Long:    clusterHelp,
		Example: clusterExamples,
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	o := &operator{}
	status := o.command("status", "Show each node, and how many more may fail", statusHelp, statusExamples, o.show)
	status.Flags().BoolVar(&o.wait, "wait", false, "wait until all nodes are in sync, for --timeout at most")
	add := o.command("add NODE=HOST:PORT", "Add a node, or change its address", addHelp, addExamples, o.add, o.parsePeer)
	add.Flags().BoolVar(&o.standby, "standby", false, "add a standby, which never votes or leads")
	cmd.AddCommand(newKeyCommand(), status, newDetachCommand(), newFailoverCommand(), add,
		o.command("role NODE voter|standby", "Give a standby a vote, or make a voter a standby", roleHelp, roleExamples, o.setRole, o.parseNode, o.parseRole),
		o.command("remove NODE", "Remove a node", removeHelp, removeExamples, o.remove, o.parseNode),
		o.command("lead NODE", "Make a node the leader", leadHelp, leadExamples, o.lead, o.parseNode),
		o.command("upgrade", "Enable the features that all nodes support", upgradeHelp, upgradeExamples, o.upgrade))
	return cmd
}

// operator is one run of a subcommand that asks a node.
type operator struct {
	ui.Session
	flags   client.Flags
	wait    bool
	node    int32
	address string
	standby bool

	client *kgo.Client
	server *kgo.Broker // that has answered with status
	status cluster.Status
}

// command returns a subcommand that has one argument for each parser.
func (o *operator) command(use, short, long, examples string, run func(context.Context) error, parsers ...func(string) error) *cobra.Command {
	cmd := &cobra.Command{Use: use + " --server HOST:PORT", Short: short, Long: long, Example: examples, Args: ui.Usage(cobra.NoArgs)}
	if len(parsers) > 0 {
		cmd.Args = ui.Usage(cobra.ExactArgs(len(parsers)))
	}
	o.flags.Add(cmd)
	o.Bind(cmd, func(ctx context.Context, args []string) (err error) {
		for i, parse := range parsers {
			if err := parse(args[i]); err != nil {
				return ui.UsageError(cmd, err)
			}
		}
		attemptMax := min(max(changeMax, o.flags.Timeout), client.AttemptMax)
		if o.client, err = o.flags.Client(kgo.MaxVersions(nil), kgo.RequestTimeoutOverhead(attemptMax)); err != nil {
			return err
		}
		defer o.client.Close()
		if err := o.find(ctx); err != nil {
			return o.flags.Explain(err)
		}
		err = o.flags.Within(ctx, run)
		if failed := o.Out.Flush(); failed != nil {
			return failed
		}
		return err
	})
	return cmd
}

// ParseNode returns the number of a node.
func ParseNode(text string) (int32, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 31)
	if err != nil {
		return 0, fmt.Errorf("%.100q is no number of a node: want one such as 2", text)
	}
	return int32(n), nil
}

// ParsePeer returns the number and address in a text such as 1=a.example:9191.
func ParsePeer(text string) (node int32, address string, err error) {
	number, address, found := strings.Cut(text, "=")
	if !found {
		return 0, "", fmt.Errorf("%.300q lacks the number of the node: want one such as 1=a.example:9191", text)
	}
	address = strings.TrimSpace(address)
	if node, err = ParseNode(number); err == nil {
		err = member.CheckAddress(address)
	}
	return node, address, err
}

func (o *operator) parseNode(text string) (err error) {
	o.node, err = ParseNode(text)
	return err
}

func (o *operator) parsePeer(text string) (err error) {
	o.node, o.address, err = ParsePeer(text)
	return err
}

func (o *operator) add(ctx context.Context) error {
	host, text, _ := net.SplitHostPort(o.address) // it was checked
	port, _ := strconv.ParseUint(text, 10, 16)
	role := ""
	if o.standby {
		role = member.RoleStandby
	}
	err := o.requestRole(ctx, role, kmsg.AddRaftVoterRequestListener{Name: "CONTROLLER", Host: host, Port: uint16(port)})
	if err == nil {
		list := []string{fmt.Sprintf("%d=%s", o.node, o.address)}
		for _, m := range o.status.Members {
			if m.Node != o.node {
				list = append(list, fmt.Sprintf("%d=%s", m.Node, m.Address))
			}
		}
		fmt.Fprintf(o.Stderr, "oncelog: start it with --node %d --cluster %s\n", o.node, strings.Join(list, ","))
		isStandby := o.standby || slices.ContainsFunc(o.status.Standbys, func(m cluster.StandbyStatus) bool { return m.Node == o.node })
		if !isStandby && len(list) == 2 {
			ui.Note(o.Stderr, "node %d will vote, so every write needs both nodes until you add a third one. "+
				"For a node at a second site, run 'oncelog cluster role %[1]d standby' before you start it", o.node)
		}
	}
	return o.done("added", err)
}

// requestRole sends AddRaftVoter. The role may be empty; see member.RoleTag.
func (o *operator) requestRole(ctx context.Context, role string, listeners ...kmsg.AddRaftVoterRequestListener) error {
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.VoterID, req.TimeoutMillis = o.node, int32(changeMax.Milliseconds())
	req.Listeners = listeners
	if role != "" {
		if o.status.Level == 0 {
			return errors.New("the server has not joined its cluster yet; wait for that with 'oncelog cluster status --wait'")
		}
		// An older broker would ignore the role, and add a voter.
		if err := node.CheckStandbyLevel(o.status.Level); err != nil {
			return errors.New(strings.TrimPrefix(err.Error(), "cluster: "))
		}
		req.UnknownTags.Set(member.RoleTag, []byte(role))
	}
	resp, err := req.RequestWith(ctx, o.server)
	if err != nil {
		return err
	}
	return refusal(resp.ErrorCode, resp.ErrorMessage)
}

func (o *operator) parseRole(text string) error {
	if text != member.RoleVoter && text != member.RoleStandby {
		return fmt.Errorf("%.100q is no role: want voter or standby", text)
	}
	o.standby = text == member.RoleStandby
	return nil
}

func (o *operator) setRole(ctx context.Context) error {
	o.flags.Announce()
	if o.standby {
		return o.done(member.RoleStandby, o.requestRole(ctx, member.RoleStandby))
	}
	err := o.requestRole(ctx, member.RoleVoter)
	if err == nil {
		err = o.awaitVote(ctx)
	}
	return o.done(member.RoleVoter, err)
}

// awaitVote returns once the node is in sync.
func (o *operator) awaitVote(ctx context.Context) error {
	isInSync := func(m cluster.MemberStatus) bool { return m.Node == o.node && m.InSync }
	for !slices.ContainsFunc(o.status.Members, isInSync) {
		if wait.Sleep(ctx, askPause) != nil {
			return errors.New("it has no vote yet (--timeout), and gets one when it has compacted its partitions and caught up; " +
				"wait for that with 'oncelog cluster status --wait'")
		}
		_ = o.askAll(ctx) // A server that does not answer is asked again.
	}
	return nil
}

func (o *operator) remove(ctx context.Context) error {
	o.flags.Announce()
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID = o.node
	resp, err := req.RequestWith(ctx, o.server)
	if err == nil {
		err = refusal(resp.ErrorCode, resp.ErrorMessage)
	}
	return o.done("removed", err)
}

func (o *operator) lead(ctx context.Context) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: member.MetadataTopic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{o.node}}}}}
	resp, err := req.RequestWith(ctx, o.server)
	if err != nil {
		return o.done("", err)
	}
	err = refusal(resp.ErrorCode, resp.ErrorMessage)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err == nil {
				err = refusal(p.ErrorCode, p.ErrorMessage)
			}
		}
	}
	return o.done("leads", err)
}

// done prints a change of a node, or returns why it was not made.
func (o *operator) done(change string, err error) error {
	if err != nil {
		return fmt.Errorf("node %d: %w", o.node, err)
	}
	o.Out.Begin("change")
	o.Out.Int("node", int64(o.node))
	o.Out.String("change", change)
	o.Out.End()
	return nil
}

func (o *operator) upgrade(ctx context.Context) error {
	o.flags.Announce()
	level := 1 << 14
	for _, m := range o.status.Members {
		if !m.Alive {
			return fmt.Errorf("node %d does not answer, so its program is not known: start it, or remove it", m.Node)
		}
		level = min(level, m.LevelMax)
	}
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: member.Feature, MaxVersionLevel: int16(level), UpgradeType: 1}}
	resp, err := req.RequestWith(ctx, o.server)
	if err == nil {
		err = refusal(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return err
	}
	o.Out.Begin("upgrade")
	o.Out.Int("level_before", int64(o.status.Level))
	o.Out.Int("level", int64(level))
	o.Out.End()
	for _, text := range olderNodes(o.status) {
		fmt.Fprintf(o.Stderr, "oncelog: %s\n", text)
	}
	return nil
}

// olderNodes returns a sentence for each node that supports a lower feature level than another one.
func olderNodes(s cluster.Status) (list []string) {
	highest := 0
	for _, m := range s.Members {
		highest = max(highest, m.LevelMax)
	}
	for _, m := range s.Members {
		if m.LevelMax < highest {
			list = append(list, fmt.Sprintf("node %d runs %s, which supports only level %d; upgrade it, and run this command again for level %d",
				m.Node, ui.InertLine(m.Version), m.LevelMax, highest))
		}
	}
	return list
}

// refusal returns the error for a code, in the words of the broker if it has any.
func refusal(code int16, message *string) error {
	if code != 0 && message != nil {
		return client.Reworded(kerr.ErrorForCode(code), ui.InertLine(strings.TrimPrefix(*message, "cluster: ")))
	}
	return kerr.ErrorForCode(code)
}
