package auth

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/persisted"
)

// Properties of the store that hold the ACLs and the users.
const (
	RulesProperty = "access.rules"
	UsersProperty = "access.users"
)

// Policy says how ACLs apply. It has the fields of broker.AccessOptions.
type Policy struct {
	Enforce          bool
	SuperUsers       []string
	AllowWithoutRule bool
}

// Authorizer decides what users may do. Its methods are safe for concurrent use, and decisions take no lock.
type Authorizer struct {
	policy Policy
	store  *oncelog.Store
	rules  atomic.Pointer[ruleSet]

	mu sync.Mutex // held while the rules change
}

// LoadAuthorizer returns an authorizer with the ACLs of a store.
func LoadAuthorizer(store *oncelog.Store, policy Policy) (*Authorizer, error) {
	var list []Rule
	if err := persisted.Load(store, RulesProperty, &list); err != nil {
		return nil, err
	}
	a := &Authorizer{policy: policy, store: store}
	a.rules.Store(newRuleSet(list))
	return a, nil
}

// Exempt reports whether a user may do everything, whatever the ACLs say.
func (a *Authorizer) Exempt(user string) bool {
	return !a.policy.Enforce || slices.Contains(a.policy.SuperUsers, user)
}

// Allows reports whether an action is allowed.
func (a *Authorizer) Allows(action *Action) bool {
	return a.Exempt(action.User) || a.rules.Load().allows(action, a.policy.AllowWithoutRule)
}

// AllowsSome reports whether an action without a name is allowed on at least one resource of its kind.
func (a *Authorizer) AllowsSome(action *Action) bool {
	return a.Exempt(action.User) || a.rules.Load().allowsSome(action, a.policy.AllowWithoutRule)
}

// Version returns a comparable value that changes whenever the ACLs change.
func (a *Authorizer) Version() any { return a.rules.Load() }

// Len returns the number of ACLs.
func (a *Authorizer) Len() int { return len(a.rules.Load().list) }

// Find returns the ACLs that a filter selects. The ACLs of one resource are adjacent.
func (a *Authorizer) Find(f kmsg.DeleteACLsRequestFilter) ([]Rule, error) {
	return (*filter)(&f).among(a.rules.Load().list, math.MaxInt)
}

// Add adds ACLs in one change, and returns those that did not exist.
func (a *Authorizer) Add(ctx context.Context, rules []Rule) (added []Rule, err error) {
	err = a.change(ctx, func(list []Rule) []Rule {
		added = rulesBeyond(rules, list)
		return append(list, added...)
	})
	return added, err
}

// Delete deletes the ACLs that the filters select in one change, and returns them. It calls report for each
// filter with all ACLs that it selects, or with the reason why it is refused.
func (a *Authorizer) Delete(ctx context.Context, filters []kmsg.DeleteACLsRequestFilter,
	report func(filter int, selected []Rule, err error)) (deleted []Rule, err error) {
	err = a.change(ctx, func(list []Rule) []Rule {
		var all []Rule
		for i := range filters {
			selected, err := (*filter)(&filters[i]).among(list, selectedMax-len(all))
			report(i, selected, err)
			all = append(all, selected...)
		}
		kept := rulesBeyond(list, all)
		deleted = rulesBeyond(list, kept)
		return kept
	})
	return deleted, err
}

// change replaces the ACLs by the result of edit, once that is durable.
func (a *Authorizer) change(ctx context.Context, edit func([]Rule) []Rule) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	next := newRuleSet(edit(slices.Clone(a.rules.Load().list)))
	if slices.Equal(next.list, a.rules.Load().list) {
		return nil
	}
	if err := persisted.Save(ctx, a.store, RulesProperty, next.list); err != nil {
		return err
	}
	a.rules.Store(next)
	return nil
}

// rulesBeyond returns the rules of a list that another lacks.
func rulesBeyond(list, other []Rule) []Rule {
	known := make(map[Rule]bool, len(other))
	for _, r := range other {
		known[r] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(r Rule) bool { return known[r] })
}

// selectedMax limits the rules that one DeleteAcls reports, as in Kafka.
const selectedMax = 10_000
