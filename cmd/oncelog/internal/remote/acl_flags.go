package remote

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// operationWords lists the operations of a rule.
var operationWords = []string{"all", "read", "write", "create", "delete", "alter", "describe", "cluster-action", "describe-configs", "alter-configs", "idempotent-write"}

// ruleFlags describe ACLs: those to add, or those to look for.
type ruleFlags struct {
	user, principal, host          string
	topics, groups, ids, operation []string
	cluster, prefixed, deny        bool
	producer, consumer             bool

	operations []kmsg.ACLOperation
}

func (f *ruleFlags) flags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.user, "user", "", "for the user of this `name`; * is every user")
	flags.StringVar(&f.principal, "principal", "", "for this `principal`, such as User:CN=billing")
	flags.StringVar(&f.host, "host", "", "for clients at this `address` only")
	flags.StringArrayVar(&f.topics, "topic", nil, "on the topic of this `name`; * is every topic; can be repeated")
	flags.StringArrayVar(&f.groups, "group", nil, "on the group of this `name`; * is every group; can be repeated")
	flags.StringArrayVar(&f.ids, "transactional-id", nil, "on this transactional `id`; * is every id; can be repeated")
	flags.BoolVar(&f.cluster, "cluster", false, "on the cluster")
	flags.BoolVar(&f.prefixed, "prefixed", false, "on all names that begin with those given")
	flags.StringSliceVar(&f.operation, "operation", nil, "`operations`, with commas between them: "+strings.Join(operationWords, ", "))
	flags.BoolVar(&f.producer, "producer", false, "the operations that a producer needs")
	flags.BoolVar(&f.consumer, "consumer", false, "the operations that a consumer needs")
	flags.BoolVar(&f.deny, "deny", false, "ACLs that deny access, instead of ACLs that allow it")
	ui.CompleteChoices(cmd, "operation", operationWords...)
}

// parse returns what is wrong with the flags.
func (f *ruleFlags) parse() error {
	switch {
	case f.user != "" && f.principal != "":
		return errors.New("give either --user or --principal")
	case f.user != "":
		f.principal = "User:" + f.user
	case f.principal != "" && !strings.Contains(f.principal, ":"):
		return fmt.Errorf("--principal %q: want a type and a name, such as User:%s", f.principal, f.principal)
	}
	for _, name := range f.operation {
		op, err := kmsg.ParseACLOperation(strings.TrimSpace(name))
		if err != nil || op == kmsg.ACLOperationAny {
			return fmt.Errorf("--operation %q: want some of %s", name, strings.Join(operationWords, ", "))
		}
		f.operations = append(f.operations, op)
	}
	if f.prefixed && slices.Contains(slices.Concat(f.topics, f.groups, f.ids), "*") {
		return errors.New("with --prefixed, * would be the first letter of a name; leave --prefixed out to mean all names")
	}
	return nil
}

// complete returns an error unless the flags name whole rules.
func (f *ruleFlags) complete() error {
	resources := f.resources()
	switch {
	case f.principal == "":
		return errors.New("name a user with --user")
	case len(resources) == 0:
		return errors.New("name a resource with --topic, --group, --transactional-id or --cluster")
	case f.consumer && !f.deny && len(f.topics)+len(f.groups) == 0, f.producer && len(f.topics)+len(f.ids) == 0:
		return errors.New("--producer is for --topic and --transactional-id, --consumer for --topic and --group")
	}
	for i := range resources {
		if len(f.operationsOn(resources[i].ResourceType)) == 0 {
			return fmt.Errorf("no operation on %s %q: give --operation, --producer or --consumer", word(resources[i].ResourceType), resources[i].ResourceName)
		}
	}
	return nil
}

// canMatch returns an error for a rule that would never count, which is a danger if it denies.
func (f *ruleFlags) canMatch() error {
	if name, found := strings.CutPrefix(f.user, "User:"); found {
		return fmt.Errorf("--user takes the name alone: write --user %q, or --principal %q", name, f.user)
	}
	if _, err := netip.ParseAddr(f.host); err != nil && f.host != "" && f.host != "*" {
		return fmt.Errorf("--host %q: want one IP address; brokers compare neither names nor networks", f.host)
	}
	return nil
}

// resources returns the resources that the flags name, as rules without anything else.
func (f *ruleFlags) resources() (all []rule) {
	pattern := kmsg.ACLResourcePatternTypeLiteral
	if f.prefixed {
		pattern = kmsg.ACLResourcePatternTypePrefixed
	}
	add := func(kind kmsg.ACLResourceType, pattern kmsg.ACLResourcePatternType, names ...string) {
		for _, name := range names {
			all = append(all, rule{ResourceType: kind, ResourceName: name, ResourcePatternType: pattern})
		}
	}
	add(kmsg.ACLResourceTypeTopic, pattern, f.topics...)
	add(kmsg.ACLResourceTypeGroup, pattern, f.groups...)
	if f.cluster {
		add(kmsg.ACLResourceTypeCluster, kmsg.ACLResourcePatternTypeLiteral, "kafka-cluster")
	}
	add(kmsg.ACLResourceTypeTransactionalId, pattern, f.ids...)
	return all
}

// operationsOn returns the operations that the flags name for a type of resource. Those of
// --producer and --consumer are the ones of kafka-acls.sh.
func (f *ruleFlags) operationsOn(kind kmsg.ACLResourceType) []kmsg.ACLOperation {
	all, topic := slices.Clone(f.operations), kind == kmsg.ACLResourceTypeTopic
	if f.producer && (topic || kind == kmsg.ACLResourceTypeTransactionalId) {
		all = append(all, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe)
	}
	if f.producer && topic {
		all = append(all, kmsg.ACLOperationCreate)
	}
	if f.consumer && (topic || kind == kmsg.ACLResourceTypeGroup) {
		all = append(all, kmsg.ACLOperationRead)
	}
	if f.consumer && topic {
		all = append(all, kmsg.ACLOperationDescribe)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (f *ruleFlags) permission() kmsg.ACLPermissionType {
	if f.deny {
		return kmsg.ACLPermissionTypeDeny
	}
	return kmsg.ACLPermissionTypeAllow
}

// named returns the rules that complete flags name.
func (f *ruleFlags) named() (all []rule) {
	for _, one := range f.resources() {
		one.Principal, one.Host, one.PermissionType = f.principal, cmp.Or(f.host, "*"), f.permission()
		for _, one.Operation = range f.operationsOn(one.ResourceType) {
			all = append(all, one)
		}
	}
	return all
}

// selects reports whether a rule has what the flags name. Without --deny it may be of either kind.
func (f *ruleFlags) selects(r *rule) bool {
	resources := f.resources()
	onResource := len(resources) == 0 && (!f.prefixed || r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed) ||
		slices.ContainsFunc(resources, func(of rule) bool {
			return of.ResourceType == r.ResourceType && of.ResourceName == r.ResourceName && of.ResourcePatternType == r.ResourcePatternType
		})
	anyOperation := len(f.operations) == 0 && !f.producer && !f.consumer
	return onResource && cmp.Or(f.principal, r.Principal) == r.Principal && cmp.Or(f.host, r.Host) == r.Host &&
		(!f.deny || r.PermissionType == kmsg.ACLPermissionTypeDeny) && (anyOperation || slices.Contains(f.operationsOn(r.ResourceType), r.Operation))
}
