package broker

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/broker/internal/stored"
	"github.com/oncelog/oncelog/internal/plant"
)

// rule is an access rule (ACL): it allows or denies a user an operation on resources.
type rule struct {
	Kind       kmsg.ACLResourceType        `json:"resource"`
	Pattern    kmsg.ACLResourcePatternType `json:"pattern"`
	Name       string                      `json:"name"` // of the resource, or its beginning
	User       string                      `json:"user"` // as in "User:alice"
	Host       string                      `json:"host"`
	Operation  kmsg.ACLOperation           `json:"operation"`
	Permission kmsg.ACLPermissionType      `json:"permission"`
}

// Values in rules that match everything.
const (
	anyName = "*"
	anyUser = "User:*"
	anyHost = "*"
)

// clusterName is the name of the only resource of the kind cluster.
const clusterName = "kafka-cluster"

// action is what a user wants to do.
type action struct {
	user, host string
	operation  kmsg.ACLOperation
	kind       kmsg.ACLResourceType
	name       string // of the resource
}

// impliedBy has the operations that include the right to describe something.
var impliedBy = map[kmsg.ACLOperation][]kmsg.ACLOperation{
	kmsg.ACLOperationDescribe:        {kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter},
	kmsg.ACLOperationDescribeConfigs: {kmsg.ACLOperationAlterConfigs},
}

// concerns reports whether a rule on the resource is about the user and the operation.
func (r *rule) concerns(a *action) bool {
	if r.User != a.user && r.User != anyUser || r.Host != a.host && r.Host != anyHost {
		return false
	}
	return r.Operation == a.operation || r.Operation == kmsg.ACLOperationAll ||
		r.Permission == kmsg.ACLPermissionTypeAllow && slices.Contains(impliedBy[a.operation], r.Operation)
}

// covers reports whether a rule is about all resources of another rule.
func (r *rule) covers(other *rule) bool {
	if r.Pattern == kmsg.ACLResourcePatternTypePrefixed {
		return strings.HasPrefix(other.Name, r.Name)
	}
	return r.Name == anyName || r.Name == other.Name && other.Pattern == kmsg.ACLResourcePatternTypeLiteral
}

// ruleKey is where rules are found.
type ruleKey struct {
	kind    kmsg.ACLResourceType
	pattern kmsg.ACLResourcePatternType
	name    string
}

// ruleSet is a set of rules. It never changes.
type ruleSet struct {
	list     []rule             // sorted, without duplicates
	byName   map[ruleKey][]rule // with hosts as connections have them
	prefixes []int              // lengths of names that are beginnings, ascending
}

func newRuleSet(list []rule) *ruleSet {
	s := &ruleSet{list: slices.Compact(slices.SortedFunc(slices.Values(list), compareRules)), byName: map[ruleKey][]rule{}}
	lengths := map[int]bool{}
	for _, r := range s.list {
		if ip, err := netip.ParseAddr(r.Host); err == nil {
			r.Host = ip.Unmap().String() // Kafka writes ::1 as 0:0:0:0:0:0:0:1
		}
		key := ruleKey{r.Kind, r.Pattern, r.Name}
		s.byName[key] = append(s.byName[key], r)
		if r.Pattern == kmsg.ACLResourcePatternTypePrefixed {
			lengths[len(r.Name)] = true
		}
	}
	s.prefixes = slices.Sorted(maps.Keys(lengths))
	return s
}

func compareRules(a, b rule) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Pattern, b.Pattern), cmp.Compare(a.User, b.User),
		cmp.Compare(a.Host, b.Host), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
}

// allows reports whether the rules allow an action: one must allow it, and none deny it.
// otherwise is the answer if there is no rule for the resource.
func (s *ruleSet) allows(a *action, otherwise bool) bool {
	allowed, denied, found := false, false, false
	check := func(pattern kmsg.ACLResourcePatternType, name string) {
		rules := s.byName[ruleKey{a.kind, pattern, name}]
		found = found || len(rules) > 0
		for i := range rules {
			if r := &rules[i]; r.concerns(a) {
				denied = denied || r.Permission == kmsg.ACLPermissionTypeDeny
				allowed = allowed || r.Permission == kmsg.ACLPermissionTypeAllow
			}
		}
	}
	check(kmsg.ACLResourcePatternTypeLiteral, a.name)
	if a.name != anyName {
		check(kmsg.ACLResourcePatternTypeLiteral, anyName)
	}
	for _, n := range s.prefixes {
		if n > len(a.name) {
			break
		}
		check(kmsg.ACLResourcePatternTypePrefixed, a.name[:n])
	}
	if !found {
		return otherwise
	}
	return allowed && !denied
}

// allowsSome reports whether the rules allow an action on some resource of the kind. The action has
// no name.
func (s *ruleSet) allowsSome(a *action, otherwise bool) bool {
	if s.allows(a, otherwise) { // on a resource that no rule names
		return true
	}
	var allowing, denying []*rule
	for key, rules := range s.byName {
		for i := range rules {
			switch r := &rules[i]; {
			case key.kind != a.kind || !r.concerns(a):
			case r.Permission == kmsg.ACLPermissionTypeAllow:
				allowing = append(allowing, r)
			default:
				denying = append(denying, r)
			}
		}
	}
	return slices.ContainsFunc(allowing, func(r *rule) bool {
		return !slices.ContainsFunc(denying, func(d *rule) bool { return d.covers(r) })
	})
}

// filter selects rules. The zero value of a field that is a pointer selects all.
type filter struct {
	kind       kmsg.ACLResourceType
	pattern    kmsg.ACLResourcePatternType
	name       *string
	user, host *string
	operation  kmsg.ACLOperation
	permission kmsg.ACLPermissionType
}

// selects reports whether a filter selects a rule.
func (f *filter) selects(r *rule) bool {
	fits := func(want *string, have string) bool { return want == nil || *want == have }
	return (f.kind == kmsg.ACLResourceTypeAny || f.kind == r.Kind) && f.selectsName(r) &&
		fits(f.user, r.User) && fits(f.host, r.Host) &&
		(f.operation == kmsg.ACLOperationAny || f.operation == r.Operation) &&
		(f.permission == kmsg.ACLPermissionTypeAny || f.permission == r.Permission)
}

func (f *filter) selectsName(r *rule) bool {
	switch f.pattern {
	case kmsg.ACLResourcePatternTypeAny:
		return f.name == nil || *f.name == r.Name
	case kmsg.ACLResourcePatternTypeMatch: // all rules that apply to the resource
		return f.name == nil || r.covers(&rule{Name: *f.name, Pattern: kmsg.ACLResourcePatternTypeLiteral})
	}
	return f.pattern == r.Pattern && (f.name == nil || *f.name == r.Name)
}

// check returns an error for a rule that Kafka refuses too, or that could not be read back. As in
// Kafka, a rule may have an operation that its type of resource does not have.
func (r *rule) check() error {
	bad := func(text string) error { return refusal.New(errorcode.InvalidRequest, text) }
	switch {
	case r.Kind <= kmsg.ACLResourceTypeAny || r.Kind > kmsg.ACLResourceTypeUser,
		plant.Enabled && plant.Is(plant.TxnRuleRefused) && r.Kind == kmsg.ACLResourceTypeTransactionalId:
		return bad("the rule is for an unknown type of resource")
	case r.Pattern != kmsg.ACLResourcePatternTypeLiteral && r.Pattern != kmsg.ACLResourcePatternTypePrefixed:
		return bad("the pattern type of the resource must be literal or prefixed")
	case r.Name == "":
		return bad("the rule has no resource name")
	case r.Kind == kmsg.ACLResourceTypeCluster && r.Name != clusterName:
		return bad("the only name of a cluster is " + clusterName)
	case !strings.Contains(r.User, ":"):
		return bad("the user must have the form User:alice")
	case r.Operation <= kmsg.ACLOperationAny || r.Operation > lastOperation:
		return bad("the rule has an unknown operation")
	case r.Permission != kmsg.ACLPermissionTypeAllow && r.Permission != kmsg.ACLPermissionTypeDeny:
		return bad("the permission must be allow or deny")
	case !stored.ValidText(r.Name) || !stored.ValidText(r.User) || !stored.ValidText(r.Host):
		return bad("a text of the rule is not UTF-8, or too long")
	}
	return nil
}

// ruleText describes a rule for the log.
func ruleText(r rule) string {
	return fmt.Sprintf("%v %.200s from %.200s %v %v %v %.200s", r.Permission, r.User, r.Host, r.Operation, r.Kind, r.Pattern, r.Name)
}

// lastOperation is TwoPhaseCommit, which this version of kmsg does not name.
const lastOperation kmsg.ACLOperation = 15

// check returns an error for a filter with values that do not exist.
func (f *filter) check() error {
	if f.kind < kmsg.ACLResourceTypeAny || f.kind > kmsg.ACLResourceTypeUser ||
		f.pattern < kmsg.ACLResourcePatternTypeAny || f.pattern > kmsg.ACLResourcePatternTypePrefixed ||
		f.operation < kmsg.ACLOperationAny || f.operation > lastOperation ||
		f.permission < kmsg.ACLPermissionTypeAny || f.permission > kmsg.ACLPermissionTypeAllow {
		return refusal.New(errorcode.InvalidRequest, "the filter has an unknown type, pattern, operation or permission")
	}
	return nil
}

// among returns the rules that a filter selects, or an error if there are more than most.
func (f *filter) among(list []rule, most int) (selected []rule, err error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	for i := range list {
		if !f.selects(&list[i]) {
			continue
		}
		if len(selected) == most {
			return nil, refusal.New(errorcode.InvalidRequest,
				fmt.Sprintf("one request deletes at most %d rules: use narrower filters", selectedMax))
		}
		selected = append(selected, list[i])
	}
	return selected, nil
}
