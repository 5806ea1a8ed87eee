package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// rule is an ACL.
type rule = kmsg.CreateACLsRequestCreation

// rules is one run of a subcommand of acl.
type rules struct {
	Session
	ruleFlags
	dryRun bool
}

// NewACLCommand returns the command acl.
func NewACLCommand() *cobra.Command {
	r := &rules{}
	list := r.Command(&cobra.Command{Use: "list", Short: "List ACLs", Long: aclListHelp, Example: aclListExamples, Args: cobra.NoArgs},
		func([]string) error { return r.parse() }, r.list)
	add := r.Command(&cobra.Command{Use: "add", Short: "Add ACLs", Long: aclAddHelp, Example: aclAddExamples, Args: cobra.NoArgs},
		func([]string) error { return cmp.Or(r.parse(), r.complete(), r.canMatch()) }, r.add)
	remove := r.Command(&cobra.Command{Use: "remove", Short: "Remove ACLs", Long: aclRemoveHelp, Example: aclRemoveExamples, Args: cobra.NoArgs},
		func([]string) error {
			if r.user == "" && r.principal == "" && len(r.resources()) == 0 {
				return errors.New("name a user or a resource whose rules are to be removed")
			}
			return r.parse()
		}, r.remove)
	for _, c := range []*cobra.Command{list, add, remove} {
		r.flags(c)
		r.Broker.CompleteFlag(c, "user", client.Users)
		r.Broker.CompleteFlag(c, "topic", client.Topics)
		r.Broker.CompleteFlag(c, "group", client.Groups)
		r.Broker.CompleteFlag(c, "transactional-id", client.TransactionalIDs)
	}
	for _, c := range []*cobra.Command{add, remove} {
		c.Flags().BoolVar(&r.dryRun, "dry-run", false, "show the ACLs, and change nothing")
	}
	return parent("acl", "List, add and remove the ACLs of a broker", aclHelp, list, add, remove)
}

// stored returns the rules of the broker that the flags select, in order.
func (r *rules) stored(ctx context.Context) (found []rule, err error) {
	request := kmsg.NewPtrDescribeACLsRequest()
	request.ResourceType, request.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	request.Operation, request.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	response, err := request.RequestWith(ctx, r.Client)
	if err == nil {
		err = refusal(response.ErrorCode, response.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("list the ACLs: %w", err)
	}
	for _, of := range response.Resources {
		for _, a := range of.ACLs {
			one := rule{ResourceType: of.ResourceType, ResourceName: of.ResourceName, ResourcePatternType: of.ResourcePatternType,
				Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.PermissionType}
			if r.selects(&one) {
				found = append(found, one)
			}
		}
	}
	slices.SortFunc(found, func(a, b rule) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.ResourceType, b.ResourceType), cmp.Compare(a.ResourceName, b.ResourceName),
			cmp.Compare(a.ResourcePatternType, b.ResourcePatternType), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Host, b.Host), cmp.Compare(a.PermissionType, b.PermissionType))
	})
	return found, nil
}

func (r *rules) list(ctx context.Context, _ []string) error {
	found, err := r.stored(ctx)
	if err == nil && len(found) == 0 {
		r.Note("the broker has no such ACLs")
	}
	for i := range found {
		r.show(&found[i], "")
	}
	return err
}

func (r *rules) add(ctx context.Context, _ []string) error {
	request := kmsg.NewPtrCreateACLsRequest()
	request.Creations = r.named()
	return r.change(request.Creations, "added", func() (errs []error, err error) {
		response, err := request.RequestWith(ctx, r.Client)
		if err != nil {
			return nil, err
		}
		for _, result := range response.Results {
			errs = append(errs, refusal(result.ErrorCode, result.ErrorMessage))
		}
		return errs, nil
	})
}

// remove names each rule exactly, so that it removes what a dry run shows and nothing else.
func (r *rules) remove(ctx context.Context, _ []string) error {
	r.Broker.Announce()
	found, err := r.stored(ctx)
	// To take a right away must not remove a rule that denies it.
	found = slices.DeleteFunc(found, func(one rule) bool { return one.PermissionType != r.permission() })
	if err != nil || len(found) == 0 {
		return cmp.Or(err, errors.New("the broker has no such ACLs: see 'oncelog acl list'"))
	}
	request := kmsg.NewPtrDeleteACLsRequest()
	for i := range found {
		f := &found[i]
		request.Filters = append(request.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: f.ResourceType, ResourceName: &f.ResourceName,
			ResourcePatternType: f.ResourcePatternType, Principal: &f.Principal, Host: &f.Host, Operation: f.Operation, PermissionType: f.PermissionType})
	}
	return r.change(found, "removed", func() (errs []error, err error) {
		response, err := request.RequestWith(ctx, r.Client)
		if err != nil {
			return nil, err
		}
		for _, result := range response.Results {
			refused := refusal(result.ErrorCode, result.ErrorMessage)
			for i := range result.MatchingACLs {
				refused = cmp.Or(refused, refusal(result.MatchingACLs[i].ErrorCode, result.MatchingACLs[i].ErrorMessage))
			}
			errs = append(errs, refused)
		}
		return errs, nil
	})
}

// change calls send, which returns an outcome for each rule, and prints the rules that were changed.
func (r *rules) change(all []rule, change string, send func() ([]error, error)) (err error) {
	errs := make([]error, len(all))
	if r.dryRun {
		change = "would be " + change
	} else if errs, err = send(); err != nil {
		return err
	}
	if len(errs) != len(all) {
		return fmt.Errorf("the broker answered for %d of %d rules: see 'oncelog acl list'", len(errs), len(all))
	}
	for i := range all {
		if one := &all[i]; errs[i] == nil {
			r.show(one, change)
		} else {
			err = ui.AddError(err, fmt.Errorf("%s on %s %q was not %s: %w", word(one.Operation), word(one.ResourceType), one.ResourceName, change, errs[i]))
		}
	}
	return err
}

func (r *rules) show(one *rule, change string) {
	r.Out.Begin("rule")
	r.Out.String("principal", one.Principal)
	r.Out.String("permission", word(one.PermissionType))
	r.Out.String("operation", word(one.Operation))
	r.Out.String("resource", word(one.ResourceType))
	r.Out.String("name", one.ResourceName)
	r.Out.String("pattern", word(one.ResourcePatternType))
	r.Out.String("host", one.Host)
	if change != "" {
		r.Out.String("change", change)
	}
	r.Out.End()
}

// word returns a constant of the protocol as the flags take it.
func word(constant fmt.Stringer) string {
	return strings.ReplaceAll(strings.ToLower(constant.String()), "_", "-")
}
