package broker

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/stored"
)

// rulesProperty is where the rules are stored.
const rulesProperty = "access.rules"

// access decides what users may do.
type access struct {
	AccessOptions
	store *oncelog.Store
	rules atomic.Pointer[ruleSet]

	mu sync.Mutex // held while rules change
}

func newAccess(o AccessOptions, store *oncelog.Store) (*access, error) {
	a := &access{AccessOptions: o, store: store}
	var list []rule
	if err := stored.Load(store, rulesProperty, &list); err != nil {
		return nil, err
	}
	a.rules.Store(newRuleSet(list))
	return a, nil
}

// change replaces the rules by what edit makes of them. They count when they are durable.
func (a *access) change(ctx context.Context, edit func([]rule) []rule) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	next := newRuleSet(edit(slices.Clone(a.rules.Load().list)))
	if slices.Equal(next.list, a.rules.Load().list) {
		return nil
	}
	if err := stored.Save(ctx, a.store, rulesProperty, next.list); err != nil {
		return err
	}
	a.rules.Store(next)
	return nil
}

// free reports whether the user needs no rule.
func (a *access) free(user string) bool { return !a.Enforce || slices.Contains(a.SuperUsers, user) }

// rulesBeyond returns the rules of a list that another lacks.
func rulesBeyond(list, other []rule) []rule {
	known := make(map[rule]bool, len(other))
	for _, r := range other {
		known[r] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(r rule) bool { return known[r] })
}

// selectedMax limits the rules that one DeleteAcls reports, as in Kafka.
const selectedMax = 10_000
