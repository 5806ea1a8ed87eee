package quotacmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// NewCommand returns the command quota.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "quota", Short: "List, set and delete the client quotas of a broker", Long: quotaHelp,
		Example: quotaExamples, Args: ui.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newListCommand(), newSetCommand(), newDeleteCommand())
	return cmd
}

// run is one run of a subcommand.
type run struct {
	remote.Session
	entity entity // of the flags
	dryRun bool
}

// command completes a subcommand. check validates the arguments after r.entity is set, and may be nil.
func (r *run) command(cmd *cobra.Command, check func(args []string) error, do remote.Action) *cobra.Command {
	r.Command(cmd, func(args []string) (err error) {
		if r.entity, err = entityOf(cmd); err != nil || check == nil {
			return err
		}
		return check(args)
	}, do)
	addEntityFlags(cmd)
	r.Broker.CompleteFlag(cmd, typeUser, client.Users)
	return cmd
}

var errNoEntity = errors.New("name the clients with --user, --client-id or --ip, " +
	"or with --default-user, --default-client-id or --default-ip")

func newListCommand() *cobra.Command {
	var r run
	cmd := &cobra.Command{
		Use: "list", Short: "List quotas", Long: listHelp, Example: listExamples, Args: cobra.NoArgs,
		SuggestFor: []string{"describe", "show", "get"},
	}
	return r.command(cmd, nil, func(ctx context.Context, _ []string) error {
		found, err := r.stored(ctx)
		switch {
		case err != nil || len(found) > 0:
		case len(r.entity) == 0:
			r.Note("the broker has no quotas")
		default:
			r.Note("the broker has no quotas for %s; without flags, the list also has the defaults", r.entity)
		}
		for _, q := range found {
			r.show(q, "")
		}
		return err
	})
}

func newSetCommand() *cobra.Command {
	var r run
	var quotas []quota
	cmd := &cobra.Command{
		Use: "set QUOTA=VALUE...", Short: "Set quotas", Long: setHelp, Example: setExamples,
		Args: cobra.MinimumNArgs(1), SuggestFor: []string{"add", "alter", "create"},
		ValidArgsFunction: cobra.FixedCompletions(strings.Fields(strings.Join(kindNames(), "= ")+"="),
			cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace),
	}
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "let the broker check the change, and change nothing")
	check := func(args []string) (err error) {
		if len(r.entity) == 0 {
			return errNoEntity
		}
		quotas, err = parseQuotas(r.entity, args)
		return cmp.Or(err, r.entity.checkNames())
	}
	return r.command(cmd, check, func(ctx context.Context, _ []string) error {
		r.Broker.Announce()
		if id := r.entity[typeClientID]; id != nil && (*id == "*" || *id == defaultText) {
			r.Note("--client-id %q is taken as a name; --default-client-id applies to each client id", *id)
		}
		return r.alter(ctx, quotas, false)
	})
}

func newDeleteCommand() *cobra.Command {
	var r run
	cmd := &cobra.Command{
		Use: "delete [QUOTA...]", Short: "Delete quotas", Long: deleteHelp, Example: deleteExamples,
		Args: cobra.ArbitraryArgs, SuggestFor: []string{"remove", "unset"},
		ValidArgsFunction: cobra.FixedCompletions(kindNames(), cobra.ShellCompDirectiveNoFileComp),
	}
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "let the broker check the change, and change nothing")
	var names []string
	check := func(args []string) error {
		if len(r.entity) == 0 {
			return errNoEntity
		}
		for _, arg := range args {
			k, err := findKind(arg)
			if err != nil {
				return err
			}
			names = append(names, k.name)
		}
		return nil
	}
	return r.command(cmd, check, func(ctx context.Context, _ []string) error { return r.delete(ctx, names) })
}

// stored returns the broker's quotas whose entities include r.entity, in order.
func (r *run) stored(ctx context.Context) (found []quota, err error) {
	response, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(ctx, r.Client)
	if err == nil {
		err = remote.Explained(kerr.ErrorForCode(response.ErrorCode), remote.OrEmpty(response.ErrorMessage))
	}
	if err != nil {
		return nil, fmt.Errorf("list the quotas: %w", err)
	}
	for _, entry := range response.Entries {
		e := entity{}
		for _, part := range entry.Entity {
			e[part.Type] = part.Name
		}
		if !e.includes(r.entity) {
			continue
		}
		for _, v := range entry.Values {
			found = append(found, quota{e, v.Key, v.Value})
		}
	}
	slices.SortFunc(found, func(a, b quota) int {
		return cmp.Or(a.entity.compare(b.entity), strings.Compare(a.name, b.name))
	})
	return found, nil
}

// delete deletes the named quotas of r.entity, or all its quotas without names. It reads them first, because a
// broker reports success for a quota that does not exist.
func (r *run) delete(ctx context.Context, names []string) error {
	r.Broker.Announce()
	found, err := r.stored(ctx)
	if err != nil {
		return err
	}
	found = slices.DeleteFunc(found, func(q quota) bool {
		return !r.entity.includes(q.entity) || len(names) > 0 && !slices.Contains(names, q.name)
	})
	for _, name := range names {
		if !slices.ContainsFunc(found, func(q quota) bool { return q.name == name }) {
			return fmt.Errorf("the broker has no %s for %s, so nothing was deleted: see 'oncelog quota list'",
				name, r.entity)
		}
	}
	if len(found) == 0 {
		return fmt.Errorf("the broker has no quotas for exactly %s: see 'oncelog quota list'", r.entity)
	}
	return r.alter(ctx, found, true)
}

// alter sets or removes quotas, and prints those that have changed. The quotas of one entity are adjacent, and
// change together or not at all.
func (r *run) alter(ctx context.Context, quotas []quota, remove bool) error {
	change := "set"
	if remove {
		change = "deleted"
	}
	if r.dryRun {
		change = "would be " + change
	}
	for len(quotas) > 0 { // Kafka can have several spellings of one IPv6 address.
		n := 1
		for n < len(quotas) && quotas[n].entity.compare(quotas[0].entity) == 0 {
			n++
		}
		if err := r.send(ctx, quotas[:n], remove); err != nil {
			return fmt.Errorf("change the quotas of %s: %w", quotas[0].entity, err)
		}
		for _, q := range quotas[:n] {
			r.show(q, change)
		}
		quotas = quotas[n:]
	}
	return nil
}

// send asks the broker to change the quotas of one entity.
func (r *run) send(ctx context.Context, quotas []quota, remove bool) error {
	var entry kmsg.AlterClientQuotasRequestEntry
	for kind, name := range quotas[0].entity {
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: name})
	}
	for _, q := range quotas {
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: q.name, Value: q.value, Remove: remove})
	}
	request := kmsg.NewPtrAlterClientQuotasRequest()
	request.Entries, request.ValidateOnly = append(request.Entries, entry), r.dryRun
	response, err := request.RequestWith(ctx, r.Client)
	switch {
	case err != nil:
		return err
	case len(response.Entries) != 1:
		return errors.New("the broker did not answer for them: see 'oncelog quota list'")
	}
	answer := &response.Entries[0]
	return remote.Explained(kerr.ErrorForCode(answer.ErrorCode), remote.OrEmpty(answer.ErrorMessage))
}

// show prints a quota. change is "" in a list.
func (r *run) show(q quota, change string) {
	o := r.Out
	o.Begin("quota")
	q.entity.show(o)
	o.String("quota", q.name)
	if o.JSON {
		o.Object("value", q.value)
	} else {
		o.Cell("value", valueText(q.name, q.value), true)
	}
	if change != "" {
		o.String("change", change)
	}
	o.End()
}
