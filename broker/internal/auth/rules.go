package auth

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/broker/internal/refusal"
)

// Rule is an ACL: it allows or denies a user an operation on resources.
type Rule struct {
	Kind       kmsg.ACLResourceType        `json:"resource"`
	Pattern    kmsg.ACLResourcePatternType `json:"pattern"`
	Name       string                      `json:"name"` // of the resource, or its prefix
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

// ClusterName is the name of the only resource of the kind cluster.
const ClusterName = "kafka-cluster"

// Action is an operation that a user wants to perform on a resource.
type Action struct {
	User, Host string
	Operation  kmsg.ACLOperation
	Kind       kmsg.ACLResourceType
	Name       string // of the resource
}

// impliedBy has the operations that include the right to describe something.
var impliedBy = map[kmsg.ACLOperation][]kmsg.ACLOperation{
	kmsg.ACLOperationDescribe: {kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete,
		kmsg.ACLOperationAlter},
	kmsg.ACLOperationDescribeConfigs: {kmsg.ACLOperationAlterConfigs},
}

// concerns reports whether a rule on the resource is about the user and the operation.
func (r *Rule) concerns(a *Action) bool {
	if r.User != a.User && r.User != anyUser || r.Host != a.Host && r.Host != anyHost {
		return false
	}
	return r.Operation == a.Operation || r.Operation == kmsg.ACLOperationAll ||
		r.Permission == kmsg.ACLPermissionTypeAllow && slices.Contains(impliedBy[a.Operation], r.Operation)
}

// covers reports whether a rule is about all resources of another rule.
func (r *Rule) covers(other *Rule) bool {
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
	list     []Rule             // sorted, without duplicates
	byName   map[ruleKey][]Rule // with hosts as connections have them
	prefixes []int              // lengths of the prefixes, ascending
}

func newRuleSet(list []Rule) *ruleSet {
	s := &ruleSet{list: slices.Compact(slices.SortedFunc(slices.Values(list), compareRules)),
		byName: map[ruleKey][]Rule{}}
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

func compareRules(a, b Rule) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Pattern, b.Pattern),
		cmp.Compare(a.User, b.User),
		cmp.Compare(a.Host, b.Host), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
}

// allows reports whether the rules allow an action: one must allow it, and none deny it.
// otherwise is the answer if there is no rule for the resource.
func (s *ruleSet) allows(a *Action, otherwise bool) bool {
	allowed, denied, found := false, false, false
	check := func(pattern kmsg.ACLResourcePatternType, name string) {
		rules := s.byName[ruleKey{a.Kind, pattern, name}]
		found = found || len(rules) > 0
		for i := range rules {
			if r := &rules[i]; r.concerns(a) {
				denied = denied || r.Permission == kmsg.ACLPermissionTypeDeny
				allowed = allowed || r.Permission == kmsg.ACLPermissionTypeAllow
			}
		}
	}
	check(kmsg.ACLResourcePatternTypeLiteral, a.Name)
	if a.Name != anyName {
		check(kmsg.ACLResourcePatternTypeLiteral, anyName)
	}
	for _, n := range s.prefixes {
		if n > len(a.Name) {
			break
		}
		check(kmsg.ACLResourcePatternTypePrefixed, a.Name[:n])
	}
	if !found {
		return otherwise
	}
	return allowed && !denied
}

// allowsSome reports whether the rules allow an action on some resource of the kind. The action has
// no name.
func (s *ruleSet) allowsSome(a *Action, otherwise bool) bool {
	if s.allows(a, otherwise) { // on a resource that no rule names
		return true
	}
	var allowing, denying []*Rule
	for key, rules := range s.byName {
		for i := range rules {
			switch r := &rules[i]; {
			case key.kind != a.Kind || !r.concerns(a):
			case r.Permission == kmsg.ACLPermissionTypeAllow:
				allowing = append(allowing, r)
			default:
				denying = append(denying, r)
			}
		}
	}
	return slices.ContainsFunc(allowing, func(r *Rule) bool {
		return !slices.ContainsFunc(denying, func(d *Rule) bool { return d.covers(r) })
	})
}

// Check returns an error for a rule that Kafka refuses too, or that could not be read back. As in
// Kafka, a rule may have an operation that its type of resource does not have.
func (r *Rule) Check() error {
	bad := func(text string) error { return refusal.New(errorcode.InvalidRequest, text) }
	switch {
	case r.Kind <= kmsg.ACLResourceTypeAny || r.Kind > kmsg.ACLResourceTypeUser:
		return bad("the rule is for an unknown type of resource")
	case r.Pattern != kmsg.ACLResourcePatternTypeLiteral && r.Pattern != kmsg.ACLResourcePatternTypePrefixed:
		return bad("the pattern type of the resource must be literal or prefixed")
	case r.Name == "":
		return bad("the rule has no resource name")
	case r.Kind == kmsg.ACLResourceTypeCluster && r.Name != ClusterName:
		return bad("the only name of a cluster is " + ClusterName)
	case !strings.Contains(r.User, ":"):
		return bad("the user must have the form User:alice")
	case r.Operation <= kmsg.ACLOperationAny || r.Operation > lastOperation:
		return bad("the rule has an unknown operation")
	case r.Permission != kmsg.ACLPermissionTypeAllow && r.Permission != kmsg.ACLPermissionTypeDeny:
		return bad("the permission must be allow or deny")
	case !persisted.ValidText(r.Name) || !persisted.ValidText(r.User) || !persisted.ValidText(r.Host):
		return bad("a text of the rule is not UTF-8, or too long")
	}
	return nil
}

// String describes the ACL for the log.
func (r Rule) String() string {
	return fmt.Sprintf("%v %.200s from %.200s %v %v %v %.200s",
		r.Permission, r.User, r.Host, r.Operation, r.Kind, r.Pattern, r.Name)
}

// lastOperation is TwoPhaseCommit, which this version of kmsg does not name.
const lastOperation kmsg.ACLOperation = 15
